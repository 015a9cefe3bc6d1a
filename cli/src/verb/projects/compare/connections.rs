//! Compares what leads to and from an app: its domains, links and attachments.

use pontoon_api::data::services::ChangeLinks;
use pontoon_api::dry_run::AppChange;
use pontoon_api::traffic::edge::{AddDomain, AwaitDomain, MoveDomain};
use pontoon_model::{Domain, Link};

use super::app::Pair;
use super::{Comparison, Phase};

impl Comparison<'_> {
    pub(super) fn domains(&mut self, pair @ Pair { app, now, facts, .. }: Pair<'_>) {
        if !self.wanted.has_domains {
            return;
        }
        let new = Vec::from_iter(app.domains.difference(&now.domains));
        let late = new.iter().find(|domain| domain.wildcard().is_none() && self.is_served(domain));
        if let Some(domain) = late.filter(|_| !facts.is_live && pair.gets_release()) {
            let (text, what) = (domain.to_string(), format!("prepare for the domain {domain}"));
            let awaited = AppChange::AwaitDomain(AwaitDomain { domain: text.clone() });
            self.change(&["domains", &text], Phase::Settings, what, awaited);
        }
        for domain in new {
            self.add_domain(pair, domain);
        }
        let wanted = self.wanted;
        for domain in now.domains.iter().filter(|domain| !wanted.domains.contains_key(*domain)) {
            if self.prunes(&format!("the domain {domain}")) {
                let what = format!("remove the domain {domain}");
                self.change(&[], Phase::Removals, what, AppChange::RemoveDomain(domain.to_string()));
            }
        }
    }

    fn add_domain(&mut self, Pair { name, .. }: Pair<'_>, domain: &Domain) {
        let (text, wanted, current) = (domain.to_string(), self.wanted, self.current);
        let keys = ["domains", text.as_str()];
        let owner = current.domains.get(domain).filter(|owner| current.file.apps.contains_key(*owner));
        let keeper = owner.filter(|owner| wanted.file.apps.get(*owner).is_some_and(|app| app.domains.contains(domain)));
        if let Some(other) = keeper.or(wanted.domains.get(domain)).filter(|other| *other != name) {
            return self.refuse(&keys, format!("the domain {domain} is also listed for {other}; remove one of them"));
        }
        match owner {
            Some(owner) if !wanted.prunes => {
                self.refuse(&keys, format!("the domain {domain} belongs to {owner}; --prune moves it"));
            }
            Some(owner) => {
                let request = MoveDomain { domain: text.clone(), from: owner.clone() };
                let what = format!("take over the domain {domain} from {owner}");
                self.change(&keys, Phase::Domains, what, AppChange::MoveDomain(request));
            }
            None => {
                let phase = if self.is_served(domain) { Phase::Domains } else { Phase::Settings };
                let request = AddDomain::of(&text);
                self.change(&keys, phase, format!("add the domain {domain}"), AppChange::AddDomain(request));
            }
        }
    }

    /// Whether an app gets requests for its host name now, if only by another path or by a wildcard.
    fn is_served(&self, domain: &Domain) -> bool {
        let (host, hosts) = (domain.host(), &self.current.hosts);
        hosts.contains(host) || host.find('.').is_some_and(|dot| hosts.contains(&format!("*{}", &host[dot..])))
    }

    /// If so, it keeps its servos until that domain has moved.
    pub(super) fn gives_domain_away(&self, Pair { name, now, .. }: Pair<'_>) -> bool {
        let goes = |domain| self.wanted.domains.get(domain).is_some_and(|next| next != name);
        self.wanted.has_domains && now.domains.iter().any(goes)
    }

    pub(super) fn links(&mut self, pair @ Pair { app, facts, .. }: Pair<'_>) {
        let (mut change, mut parts) = (ChangeLinks { replace: true, ..ChangeLinks::default() }, Vec::new());
        let mut keys = Vec::new();
        for (host, link) in app.links.iter().map(|(host, link)| (host, link.link())) {
            if facts.links.get(host).is_some_and(|now| now.variable.is_some()) {
                self.refuse(&["links", host], format!("an attachment has the name {host}; choose another one"));
            } else if self.stays(&["links", host], &link) && facts.links.get(host) != Some(&link) {
                parts.push(format!("link {host} to {}", link.app));
                keys.push(["links", host.as_str()]);
                change.set.insert(host.clone(), link);
            }
        }
        for (variable, attachment) in &app.attach {
            let link = attachment.link(variable);
            if let Some(host) = self.name_for_attachment(pair, variable, &link, &change) {
                parts.push(format!("attach {} as {variable}", link.app));
                keys.push(["attach", variable.as_str()]);
                change.set.insert(host, link);
            }
        }
        for (host, link) in &facts.links {
            let (is_listed, what) = match &link.variable {
                Some(variable) => (app.attach.contains_key(variable), format!("the attachment {variable}")),
                None => (app.links.contains_key(host), format!("the link {host}")),
            };
            if !is_listed && self.prunes(&what) {
                parts.push(format!("remove {what}"));
                change.unset.push(host.clone());
            }
        }
        if !parts.is_empty() {
            let keys: &[&str] = match &keys[..] {
                [] => &[],
                [only] => only,
                [first, ..] => &first[..1],
            };
            self.change(keys, Phase::Settings, parts.join("; "), AppChange::Links(change));
        }
    }

    /// The internal name in its URL. `None` if it is attached already, or cannot be.
    fn name_for_attachment(
        &mut self,
        Pair { name, app, now, facts }: Pair<'_>,
        variable: &str,
        link: &Link,
        change: &ChangeLinks,
    ) -> Option<String> {
        let keys = ["attach", variable];
        if facts.links.values().any(|present| present == link) {
            return None;
        }
        if now.secrets.contains(variable) {
            let command = format!("pontoon env unset {variable} --app {name}");
            self.refuse(&keys, format!("this would overwrite a secret; save its value, and run `{command}`"));
            return None;
        }
        let is_free = |host: &String| {
            let is_in_use = facts.links.get(host).is_some_and(|present| present.variable != link.variable);
            !is_in_use && !change.set.contains_key(host) && !app.links.contains_key(host)
        };
        let usual = if link.read { format!("{}-read", link.app) } else { link.app.to_string() };
        [usual.clone()].into_iter().chain((2..).map(|number| format!("{usual}-{number}"))).find(is_free)
    }

    /// Whether the target of a link is not about to be pruned.
    fn stays(&mut self, keys: &[&str], Link { app: target, .. }: &Link) -> bool {
        let is_prunable = self.current.facts.get(target).is_some_and(|facts| !facts.has_volumes);
        let is_pruned = self.wanted.prunes && is_prunable && !self.wanted.file.apps.contains_key(target);
        if is_pruned {
            self.refuse(keys, format!("--prune would remove {target}; add it to the file"));
        }
        !is_pruned
    }
}
