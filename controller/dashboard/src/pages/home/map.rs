//! The sites: what is in each, how they are linked, and what happens if one fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pontoon_api::data::services::Service;
use pontoon_api::machines::network::Network;
use pontoon_api::observability::outages::{Gap, Outage};
use pontoon_api::problems::{Problem, Severity};
use pontoon_api::states::{ControllerRole, HostState, NetworkWay};
use pontoon_api::{Balancer, Controller, Host, Servo};
use pontoon_model::SiteName;

use crate::outages::Checked;
use crate::pages::cluster::{drill, outages};
use crate::pages::prelude::*;

/// For each site. Other pages have all of them.
const MOST_NAMES: usize = 10;
const MOST_GAPS: usize = 2;
/// More do not fit into one row.
const MOST_WITH_LINES: usize = 4;

struct Map {
    hosts: Vec<Host>,
    controllers: Vec<Controller>,
    balancers: Vec<Balancer>,
    servos: Vec<Servo>,
    services: Vec<Service>,
    network: Network,
    outages: Option<Arc<Checked>>,
    /// Their servos may be ready all the same, as a primary without its standbys is.
    failing: BTreeSet<AppName>,
}

pub(super) async fn draw(api: &Api, problems: &[Problem]) -> Answer<Markup> {
    let (hosts, controllers, balancers, servos, services, network, outages) = try_join!(
        api.send(call::list_hosts()),
        api.send(call::list_controllers()),
        api.send(call::list_balancers()),
        api.send(call::list_all_servos()),
        api.send(call::list_services()),
        api.send(call::show_network()),
        api.outages(),
    )?;
    let failing =
        problems.iter().filter(|one| one.severity.tone() == Tone::Bad).filter_map(|one| one.app.clone()).collect();
    let map = Map { hosts, controllers, balancers, servos, services, network, outages, failing };
    let sites = map.hosts.iter().map(|one| &one.site).chain(map.controllers.iter().map(|one| &one.site));
    let sites = Vec::from_iter(BTreeSet::from_iter(sites.chain(map.balancers.iter().map(|one| &one.site))));
    Ok(html! {
        section.map #sites aria-label="Map of the sites" {
            @if (2..=MOST_WITH_LINES).contains(&sites.len()) { (map.lines(&sites)) }
            ul.sites { @for site in &sites { (map.site(site, &sites)) } }
        }
        (outages::caveats(map.outages.as_deref(), MOST_GAPS))
    })
}

impl Map {
    /// The worst way between any two machines of these sites.
    fn link(&self, one: &SiteName, other: &SiteName) -> (Tone, String) {
        let paths = self
            .network
            .paths
            .iter()
            .filter(|path| [(one, other), (other, one)].contains(&(&path.from.site, &path.to.site)));
        let fastest = paths.clone().filter_map(|path| path.round_trip_ms).reduce(f64::min);
        let has = |way| paths.clone().any(|path| path.way == way);
        let time = fastest.map(|ms| format!(", {}", text::millis(Some(ms)))).unwrap_or_default();
        match paths.clone().any(|path| path.way != NetworkWay::Unreachable) {
            false if has(NetworkWay::Unreachable) => (Tone::Bad, "unreachable".into()),
            false => (Tone::Neutral, "not measured".into()),
            true if has(NetworkWay::Unreachable) => (Tone::Bad, "partly unreachable".into()),
            true if has(NetworkWay::Relayed) => (Tone::Warning, format!("relayed{time}")),
            true => (Tone::Good, format!("direct{time}")),
        }
    }

    /// A bracket above the cards for each pair; the further apart, the higher. The cards say the same in words.
    fn lines(&self, sites: &[&SiteName]) -> Markup {
        let pairs = (0..sites.len()).flat_map(|left| (left + 1..sites.len()).map(move |right| (left, right)));
        let width = 100.0 / sites.len() as f64;
        html! {
            svg.links aria-hidden="true" {
                @for (left, right) in pairs {
                    @let ((tone, name), span) = (self.link(sites[left], sites[right]), (right - left) as f64);
                    @let (from, to) = ((left as f64 + 0.75 - span * 0.08) * width, (right as f64 + 0.25 + span * 0.08) * width);
                    @let top = 100.0 - span / (sites.len() - 1) as f64 * 76.0;
                    svg viewBox="0 0 100 100" preserveAspectRatio="none" {
                        path.(tone.class()) d=(format!("M{from:.1} 100V{:.1}q0 -16 1 -16H{:.1}q1 0 1 16V100", top + 16.0, to - 1.0)) {}
                    }
                    text.(tone.class()) x=(format!("{:.1}%", (from + to) / 2.0)) y=(format!("{top:.1}%")) dy="-6" text-anchor="middle" { (name) }
                }
            }
        }
    }

    fn site(&self, site: &SiteName, all: &[&SiteName]) -> Markup {
        let outage = outages::find(self.outages.as_deref(), site, None);
        let is_down = outage.is_some_and(|outage| outage.is_down);
        let leads =
            self.controllers.iter().any(|one| one.site == *site && one.role == ControllerRole::Leader && one.reachable);
        html! {
            li.card.site.down[is_down] data-key=(site) {
                div.heading {
                    h2 { (site) }
                    @if is_down { (badge(Tone::Bad, "down")) } @else if leads { span.badge.busy { (Icon::Star) "leader" } }
                }
                (self.machines(site))
                (self.residents(site, false))
                (self.residents(site, true))
                div.neighbours.hint { @for other in all.iter().filter(|other| **other != site) { p { "To " (other) ": " (self.link(site, other).1) } } }
                @if let Some(outage) = outage { (verdict(outage)) @if all.len() > 1 { (drill::last(outage)) } }
            }
        }
    }

    /// The roles of one machine have the same name.
    fn machines(&self, site: &SiteName) -> Markup {
        let hosts = self.hosts.iter().map(|one| (&one.site, one.name.as_str(), "host", true));
        let controllers =
            self.controllers.iter().map(|one| (&one.site, one.name.as_str(), "controller", one.reachable));
        let balancers =
            self.balancers.iter().map(|one| (&one.site, one.name.as_str(), "balancer", one.connected != Some(false)));
        let mut machines = BTreeMap::<_, Vec<_>>::new();
        for (_, name, role, is_up) in hosts.chain(controllers).chain(balancers).filter(|one| one.0 == site) {
            machines.entry(name).or_default().push((role, is_up));
        }
        html! {
            div {
                h3 { "Machines" }
                ul.machines {
                    @for (name, roles) in machines.iter().take(MOST_NAMES) {
                        @let host = self.hosts.iter().find(|host| host.name.as_str() == *name && host.site == *site);
                        li {
                            (Icon::Machine)
                            strong { @if let Some(host) = host { (ui::host_link(&host.name)) } @else { (name) } }
                            span.hint { (joined(roles.iter().map(|role| role.0))) }
                            @for (role, _) in roles.iter().filter(|role| !role.1) { (badge(Tone::Bad, format!("{role} down"))) }
                            @if let Some(host) = host.filter(|host| host.state != HostState::Up) { (host.state.badge()) }
                        }
                    }
                    @if machines.len() > MOST_NAMES { li { a href={ "/hosts?hosts=" (site) } { (machines.len() - MOST_NAMES) " more" } } }
                }
            }
        }
    }

    /// The apps or the databases that have servos in a site; those in trouble first.
    fn residents(&self, site: &SiteName, are_databases: bool) -> Markup {
        let services = BTreeMap::from_iter(self.services.iter().map(|service| (&service.name, service)));
        let mut apps = BTreeMap::<_, Vec<_>>::new();
        for servo in self.servos.iter().filter(|servo| servo.site == *site && servo.one_off.is_none()) {
            apps.entry(&servo.app).or_default().push(servo);
        }
        let of_kind = apps.into_iter().filter(|(app, _)| services.contains_key(app) == are_databases);
        let mut apps = Vec::from_iter(
            of_kind.filter_map(|(_, all)| Some((*all.iter().max_by_key(|servo| servo.state.tone())?, all.len()))),
        );
        let tone = |servo: &Servo| if self.failing.contains(&servo.app) { Tone::Bad } else { servo.state.tone() };
        apps.sort_by_key(|(worst, _)| tone(worst) != Tone::Bad);
        let (title, tab) = if are_databases { ("Databases", Tab::Data) } else { ("Apps", Tab::Overview) };
        html! {
            @if !apps.is_empty() {
                div {
                    h3 { (title) }
                    ul.chips {
                        @for (worst, count) in apps.iter().take(MOST_NAMES) {
                            @let replication = services.get(&worst.app).and_then(|service| service.replication.as_ref());
                            @let members = replication.iter().flat_map(|all| &all.members).filter(|member| member.site.as_ref() == Some(site));
                            li {
                                a.(tone(worst).class()) href=(tab.of(&worst.app)) {
                                    (tone(worst).icon()) (worst.app) span.hidden { " " @if self.failing.contains(&worst.app) { "has a critical problem" } @else { (worst.state) } }
                                    @if replication.is_some() { span.hint { (joined(members.map(|member| &member.role))) } }
                                    @else if *count > 1 { span.hint { "×" (count) } }
                                }
                            }
                        }
                        @if apps.len() > MOST_NAMES { li { a href={ "/sites/" (site) "#servos" } { (apps.len() - MOST_NAMES) " more" } } }
                    }
                }
            }
        }
    }
}

fn verdict(outage: &Outage) -> Markup {
    let is_harmless = |gap: &Gap| gap.severity != Severity::Critical && !gap.loses_writes;
    let loses_nothing = !outage.is_down && outage.gaps.iter().all(is_harmless);
    let link = if loses_nothing { "Details" } else { "What to do" };
    let content = html! {
        strong { @if outage.is_down { "It has failed: " } @else { "If this fails: " } }
        @if outage.gaps.is_empty() { (outages::cost_without_gaps(outage)) }
        @else {
            @if loses_nothing { "no data is lost; " }
            (affected(outage)) " "
            a.button href={ "/sites/" (outage.site) } { (link) span.hidden { " about " (outage.site) } }
        }
    };
    let worst = outage.gaps.iter().map(|gap| gap.severity.tone()).max().unwrap_or(Tone::Good);
    let tone = match outage.is_down {
        true => worst,
        false if loses_nothing => Tone::Good,
        // What may happen is no problem yet.
        false => Tone::Warning,
    };
    ui::notice(tone, content)
}

/// The site's page has the details, and their buttons.
fn affected(outage: &Outage) -> String {
    let effect_of = |gap: &Gap| match (gap.loses_writes, gap.severity == Severity::Critical) {
        (true, _) => (2, "lost writes for"),
        (false, true) => (1, "lasting trouble for"),
        (false, false) => (0, "a short or partial effect on"),
    };
    // A short effect is not worth naming beside a worse one.
    let least = outage.gaps.iter().map(|gap| effect_of(gap).0).max().unwrap_or_default().min(1);
    let mut by_effect = BTreeMap::<_, BTreeSet<&str>>::new();
    for gap in outage.gaps.iter().filter(|gap| effect_of(gap).0 >= least) {
        let subject = if gap.subject == "cluster" { "the cluster" } else { &gap.subject };
        by_effect.entry(effect_of(gap)).or_default().insert(subject);
    }
    let clause = |((_, effect), subjects): (&(u8, &str), &BTreeSet<&str>)| {
        let more = subjects.len().checked_sub(MOST_GAPS).filter(|more| *more > 0);
        let more = more.map(|more| format!(" and {more} more")).unwrap_or_default();
        format!("{effect} {}{more}", joined(subjects.iter().take(MOST_GAPS)))
    };
    format!("{}.", Vec::from_iter(by_effect.iter().rev().map(clause)).join("; "))
}
