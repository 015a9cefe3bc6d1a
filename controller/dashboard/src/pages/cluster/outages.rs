//! What a failure of a site or host would do, and who reaches whom.

use pontoon_api::observability::outages::{Gap, Outage};
use pontoon_api::states::{GapKind, Survival};
use pontoon_model::{HostName, SiteName};

use crate::outages::Checked;
use crate::pages::app::overview::servo_list;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/sites/{site}", get(site)), ("/network", get(network))]
}

pub(crate) const SURVIVES: &str = "only requests in flight are lost.";

/// A site of one machine has no entry of its own for that host.
pub(crate) fn find<'a>(checked: Option<&'a Checked>, site: &SiteName, host: Option<&HostName>) -> Option<&'a Outage> {
    checked?.found.outages.iter().rfind(|one| one.site == *site && (one.host.is_none() || one.host.as_ref() == host))
}

/// Nothing for a visitor who may not see the whole cluster.
pub(crate) async fn verdict(api: &Api, app: &AppName) -> Answer<Markup> {
    if !may(Endpoint::ShowOutages) {
        return Ok(html! {});
    }
    let checked = api.outages().await?;
    let Some(verdict) = checked.as_ref().and_then(|checked| checked.found.verdict_of(app)) else { return Ok(html! {}) };
    let tone = if verdict.survival == Survival::Survives { Tone::Good } else { Tone::Warning };
    Ok(notices(tone, [format!("{verdict}.")]))
}

/// How old the answer is, and what it leaves out.
pub(crate) fn caveats(checked: Option<&Checked>, most: usize) -> Markup {
    let Some(Checked { at, found, .. }) = checked else {
        return notices(Tone::Busy, ["Checking what would survive a failure…"]);
    };
    html! {
        div.hint {
            p { "The effects of a failure were last worked out " (time(*at)) "." }
            @for why in found.unchecked.iter().take(most) { p { "Not checked: " (message(why)) } }
            @if found.unchecked.len() > most { p { (found.unchecked.len() - most) " more are not shown." } }
        }
    }
}

pub(super) fn draw(outage: &Outage) -> Markup {
    let gaps = List::new("consequences", &outage.gaps, |gap| gap.message.clone()).items("rows", |gap| {
        html! {
            li {
                (gap.severity.badge())
                div {
                    p { (message(&gap.message)) }
                    @if let Some(at) = gap.loses_writes_since.filter(|at| *at > 0) { p.hint { "Its newest copy elsewhere was made " (time(at)) "." } }
                    @if let Some(step) = &gap.next_step { p.hint { (advice(step, &gap.actions)) } }
                }
                @if gap.next_step.is_some() { (remedy(gap)) }
            }
        }
    });
    let all_well = outage.gaps.is_empty().then(|| format!("Everything goes on; {}", cost_without_gaps(outage)));
    let content = html! { (gaps) (notices(Tone::Good, all_well)) };
    let what = outage.host.as_ref().map_or(outage.site.as_str(), |host| host.as_str());
    card(&if outage.is_down { format!("{what} has failed") } else { format!("If {what} fails") }).show(content)
}

/// Only a host that is up reports what its servos have written.
pub(crate) fn cost_without_gaps(outage: &Outage) -> &'static str {
    if outage.is_down {
        "only files outside volumes, and those that were set aside, are out of reach."
    } else {
        SURVIVES
    }
}

fn remedy(gap: &Gap) -> Markup {
    if !gap.actions.is_empty() {
        return html! { div.actions { (actions::buttons(&gap.actions)) } };
    }
    match (&gap.kind, gap.subject.parse()) {
        (GapKind::Data, Ok(app)) => ui::offer(Endpoint::SetReplicas, Tab::Data.of(&app), "Open its data"),
        (GapKind::Servos, Ok(app)) => ui::offer(Endpoint::SetScale, Tab::Scaling.of(&app), "Open its scaling"),
        (GapKind::Quorum | GapKind::Balancer, _) => {
            ui::offer(Endpoint::CreateJoinToken, "/hosts#add-a-machine", "Add a machine")
        }
        _ => html! {},
    }
}

async fn site(api: Api, Path(site): Path<SiteName>) -> Answer<Markup> {
    let (all, servos, usage) =
        try_join!(api.outages(), api.send(call::list_all_servos()), api.send(call::show_usage()))?;
    let outage = find(all.as_deref(), &site, None);
    if outage.is_none() && all.as_ref().is_some_and(|all| !all.found.outages.is_empty()) {
        return Err(Failure::not_found(format!(
            "There is no site {site}, or it has only just joined. The overview shows all."
        )));
    }
    Ok(Page::new(Section::Overview, &site).busy(all.is_none()).show(html! {
        @if let Some(outage) = outage { (draw(outage)) (card("Drill").show(super::drill::last(outage))) }
        (caveats(all.as_deref(), 20))
        (card("Servos").show(servo_list(servos.iter().filter(|servo| servo.site == site), &usage, None)))
    }))
}

async fn network(api: Api) -> Answer<Markup> {
    let mut network = api.send(call::show_network()).await?;
    network.paths.sort_by_key(|path| std::cmp::Reverse(path.way.tone()));
    let list = List::new("links", &network.paths, |path| {
        format!("{} {} {} {} {}", path.from.role, path.from.name, path.to.role, path.to.name, path.way)
    });
    let list = list.or(Icon::Globe, "Nothing is measured yet.").table(&["From", "To", "Way", "Round trip"], |path| {
        html! {
            @for end in [&path.from, &path.to] { td { (end.name) span.hint { " " (end.role) " in " (end.site) } } }
            td { (path.way.badge()) @if let Some(relay) = &path.via { " through " (relay) } }
            td { (text::millis(path.round_trip_ms)) }
        }
    });
    Ok(Page::new(Section::Machines, "Network").about("All ways but plain are encrypted from end to end.").show(html! {
        (notices(Tone::Warning, network.silent.iter().map(|one| format!("The {} {} reports nothing.", one.role, one.name))))
        div.card { (list) }
    }))
}
