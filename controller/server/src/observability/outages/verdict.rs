//! The one place that says whether an app survives. It counts all that a visitor needs: the names, the cluster, and the
//! servos and data of the app and of what it links to.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::observability::outages::{Gap, Outage, SiteGap, Verdict};
use pontoon_api::problems::Problem;
use pontoon_api::problems::Severity::Critical;
use pontoon_api::states::{GapKind, Survival};
use pontoon_core::State;
use pontoon_model::{AppName, SiteName};

use super::domains;
use crate::latest_gaps::Resolved;

pub(super) fn all(state: &State, outages: &[Outage], names: &Resolved) -> Vec<Verdict> {
    let running = state.apps().filter(|app| app.live.is_some() && state.primary_of(&app.name).is_none());
    let judge = Judge::new(state, outages, names, &|_| true);
    let subjects = BTreeSet::from_iter(running.map(|app| state.data_owner(&app.name)));
    subjects.into_iter().map(|subject| judge.verdict(subject)).collect()
}

/// Knows the gaps of all sites by what they concern.
pub(super) struct Judge<'a> {
    state: &'a State,
    names: &'a Resolved,
    sites: usize,
    of_cluster: Vec<SiteGap>,
    of_names: BTreeMap<&'a str, Vec<SiteGap>>,
    of_apps: BTreeMap<&'a str, Vec<SiteGap>>,
}

impl<'a> Judge<'a> {
    /// The gaps of apps that are not `visible` count too, but no sentence names or describes these.
    pub(super) fn new(
        state: &'a State,
        outages: &'a [Outage],
        names: &'a Resolved,
        visible: &dyn Fn(&AppName) -> bool,
    ) -> Self {
        let of_sites = Vec::from_iter(outages.iter().filter(|outage| outage.host.is_none()));
        let (mut of_cluster, mut of_names, mut of_apps) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (site, gap) in of_sites.iter().flat_map(|outage| outage.gaps.iter().map(|gap| (&outage.site, gap))) {
            let mut shown = gap.clone();
            let list = match gap.kind {
                GapKind::Domain => of_names.entry(gap.subject.as_str()).or_default(),
                _ if gap.is_of_cluster() => &mut of_cluster,
                _ => of_apps.entry(gap.subject.as_str()).or_default(),
            };
            if !gap.is_of_cluster() && !gap.subject.parse().is_ok_and(|app| visible(&app)) {
                shown.message = described_without_name(gap);
            }
            list.push(SiteGap { site: site.clone(), gap: shown });
        }
        Self { state, names, sites: of_sites.len(), of_cluster, of_names, of_apps }
    }

    /// `subject` is an app outside any group, or a group.
    pub(super) fn verdict(&self, subject: &AppName) -> Verdict {
        let state = self.state;
        let (own, needs) = (state.apps_of_owner(subject), needs(state, subject));
        let names = BTreeMap::from_iter(
            own.iter().flat_map(|app| domains::names_of(state, app).into_iter().map(move |name| (name, *app))),
        );
        let apps = BTreeSet::from_iter(own.iter().chain(&needs).flat_map(|app| [*app, state.data_owner(app)]));
        let zone = state.edge().zone().filter(|_| !names.is_empty()).map(|zone| &zone.name);
        let of_apps = apps.iter().filter_map(|app| self.of_apps.get(app.as_str()));
        let of_names = names.keys().chain(zone).filter_map(|name| self.of_names.get(name.as_str()));
        let mut gaps = Vec::from_iter(of_apps.chain(of_names).flatten().chain(&self.of_cluster).cloned());
        gaps.sort_by(|one, other| one.site.cmp(&other.site));

        let doubt = names.iter().find_map(|(name, app)| Some((domains::doubt(state, self.names, name)?, *app)));
        let (survival, answer, next_step) = match (self.failure(&gaps), doubt) {
            (Some(failure), _) => {
                let of_name = |(name, app): (&String, &&AppName)| {
                    let spread = self.of_names.get(name.as_str())?.first()?.gap.next_step.as_ref()?;
                    Some(domains::or_declare(spread, app))
                };
                (Survival::Fails, failure, names.iter().find_map(of_name))
            }
            (None, Some((why, app))) => {
                let step = domains::or_declare("point that name to the balancers of two sites", app);
                (Survival::Uncertain, format!("may not survive the loss of a site: {why}"), Some(step))
            }
            (None, None) => {
                let has_data = apps.iter().any(|app| state.volumes_of(app).is_some());
                (Survival::Survives, format!("survives the loss of any site{}", loss(&gaps, has_data)), None)
            }
        };
        Verdict {
            subject: subject.clone(),
            services: own.into_iter().filter(|app| *app != subject).cloned().collect(),
            needs: needs.into_iter().cloned().collect(),
            survival,
            sentence: format!("{subject} {answer}"),
            next_step,
            gaps,
        }
    }

    /// Gives the first reason, each loss of data, and one reason for the sites that these leave out.
    fn failure(&self, gaps: &[SiteGap]) -> Option<String> {
        let critical = Vec::from_iter(gaps.iter().filter(|one| one.gap.severity == Critical));
        let first = critical.iter().min_by_key(|one| (one.gap.is_of_cluster(), one.gap.subject == Problem::CLUSTER))?;
        let sites = BTreeSet::from_iter(critical.iter().map(|one| &one.site));
        let losses = gaps.iter().filter(|one| one.gap.loses_writes && one != first);
        let needs_site = |one: &SiteGap| sites.len() > 1 || one.site != first.site;
        let mut told = Vec::from_iter([*first].into_iter().chain(losses));
        let is_untold = |one: &&&SiteGap| told.iter().all(|other| other.site != one.site);
        told.extend(critical.iter().filter(is_untold).min_by_key(|one| one.gap.is_of_cluster()).copied());
        let reasons = Vec::from_iter(told.into_iter().map(|one| reason(one, needs_site(one))));
        Some(format!("does not survive the loss of {}: {}", self.any_of(&sites), reasons.join("; ")))
    }

    fn any_of(&self, sites: &BTreeSet<&SiteName>) -> String {
        if sites.len() == self.sites && self.sites > 1 {
            return "any of its sites".to_owned();
        }
        Vec::from_iter(sites.iter().map(|site| site.as_str())).join(" or ")
    }
}

/// The apps outside it that it links to, also through others.
fn needs<'a>(state: &'a State, subject: &'a AppName) -> BTreeSet<&'a AppName> {
    let own = state.apps_of_owner(subject);
    let (mut found, mut unvisited) = (BTreeSet::from_iter(own.iter().copied()), own.clone());
    while let Some(app) = unvisited.pop() {
        let linked = state.links_of(app).filter(|(_, link)| !link.standby).map(|(_, link)| &link.app);
        // A service may need any other of its compose project.
        let reached = linked.flat_map(|app| state.apps_of_owner(state.data_owner(app)));
        unvisited.extend(reached.filter(|app| found.insert(app)));
    }
    found.retain(|app| !own.contains(app));
    found
}

/// How the sentence of an app that survives goes on.
fn loss(gaps: &[SiteGap], has_data: bool) -> String {
    let losses = Vec::from_iter(gaps.iter().filter(|one| one.gap.loses_writes).map(|one| reason(one, true)));
    match (&losses[..], has_data) {
        ([], false) => String::new(),
        ([], true) => ", and loses no answered write".to_owned(),
        _ => format!(", but {}", losses.join("; ")),
    }
}

fn reason(SiteGap { site, gap }: &SiteGap, with_site: bool) -> String {
    if with_site { format!("if {site} fails, {}", gap.message) } else { gap.message.clone() }
}

fn described_without_name(gap: &Gap) -> String {
    let effect = if gap.severity == Critical { "is down" } else { "pauses" };
    let loss = if gap.loses_writes { ", and loses writes" } else { "" };
    format!("it links to an app of another project, which {effect}{loss}")
}
