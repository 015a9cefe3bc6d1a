//! Files outside volumes: those of running servos, and those that hosts have set aside.

use std::collections::BTreeMap;

use pontoon_api::apps::findings::Finding;
use pontoon_api::states::FindingCode as Code;
use pontoon_core::data::adoption;
use pontoon_core::level;
use pontoon_model::{Action, Advice, Fate, SetAside, VolumeSettings, Written, advice};

use super::{Case, finding};

const MOST_FINDINGS: usize = 10;

struct Place<'a> {
    written: &'a Written,
    in_servos: u64,
    set_aside: u64,
}

/// The state knows them from feature level 8 on, a moment after their hosts.
fn set_aside<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a SetAside> {
    let reported =
        case.reports.iter().flat_map(|report| report.usage.set_aside.iter().map(|copy| (&report.host, copy)));
    let is_adopted = adoption::is_automatic(case.state, case.app);
    let unknown = reported.filter(move |(host, copy)| !is_adopted && !adoption::is_known(case.state, host, copy));
    let all = adoption::set_aside_of(case.state, case.app).chain(unknown).map(|(_, copy)| copy);
    all.filter(|copy| copy.app == case.app.id && matches!(copy.fate, Fate::Waiting | Fate::Undecided))
}

/// What former servos have written that is about to be set aside.
fn leaving<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a Written> {
    let former = case.reports.iter().flat_map(|report| &report.usage.observed).filter(|(id, observed)| {
        let deployment = case.state.deployment(observed.deployment).filter(|one| one.app == case.app.name);
        deployment.is_some_and(|one| case.app.been_live.contains(&one.release))
            && case.servos().all(|servo| servo.id != **id)
            && case.reports.iter().flat_map(|report| &report.usage.set_aside).all(|record| record.servo != **id)
    });
    former.flat_map(|(_, observed)| &observed.written).filter(|written| !has_volume_for(case, written))
}

fn has_volume_for(case: &Case<'_>, written: &Written) -> bool {
    let mut volumes = case.release().into_iter().flat_map(|release| release.settings.volumes.values());
    volumes.any(|volume| written.is_below(&volume.path) || (written.is_loose && volume.path == Written::LOOSE_FILES))
}

fn places<'a>(case: &'a Case<'_>) -> Vec<Place<'a>> {
    let live = case.all_observed().flat_map(|observed| &observed.written);
    let live =
        live.filter(|written| !adoption::is_adopted(case.state, &case.app.name, &written.path)).chain(leaving(case));
    let kept = set_aside(case).flat_map(|record| &record.kept);
    let mut places = BTreeMap::new();
    for (written, is_set_aside) in live.map(|written| (written, false)).chain(kept.map(|written| (written, true))) {
        let place = places.entry(&written.path).or_insert(Place { written, in_servos: 0, set_aside: 0 });
        *if is_set_aside { &mut place.set_aside } else { &mut place.in_servos } += written.files;
    }
    // Dismissing it would make all of the app's files disposable.
    places.into_values().filter(|place| place.written.path != Written::ELSEWHERE).collect()
}

pub(super) fn findings(case: &Case<'_>) -> Vec<Finding> {
    places(case).iter().take(MOST_FINDINGS).map(|place| describe(case, place)).collect()
}

fn describe(case: &Case<'_>, Place { written, in_servos, set_aside }: &Place<'_>) -> Finding {
    let (path, mut parts) = (&written.path, Vec::new());
    if *in_servos > 0 {
        let what = if written.is_loose { path.clone() } else { format!("{} to {path}", files(*in_servos)) };
        let fate = match adoption::is_automatic(case.state, case.app) {
            true => "no snapshot has that until the next deploy or restart moves it into one",
            false => "each deploy and restart begins without that",
        };
        parts.push(format!("it has written {what}, outside any volume; {fate}"));
    }
    if *set_aside > 0 {
        parts.push(format!("set aside: {} of earlier servos from {path}", files(*set_aside)));
    }
    let fix = how_to_keep(case, written).and(". If you dismiss this, the files are deleted with each servo");
    let fix = if case.state.feature_level() >= level::ADOPTION { fix } else { how_to_keep(case, written) };
    finding(Code::NoVolume, path, parts.join("; "), fix)
}

pub(super) fn how_to_keep(case: &Case<'_>, written: &Written) -> Advice {
    let adopt = Action::Adopt { app: case.app.name.clone(), prefer: None };
    if case.state.feature_level() < level::ADOPTION {
        return advice!("They stay set aside until you run `pontoon upgrade --finalize`. Then {} keeps them", adopt);
    }
    let is_folder = !written.is_loose && VolumeSettings { path: written.path.clone(), size: None }.check("a").is_ok();
    let what =
        if is_folder { "Make the folder a volume now, with these files in it" } else { "Keep it in a volume now" };
    match adoption::is_automatic(case.state, case.app) {
        true => advice!("{what}: {}", adopt),
        false => advice!("{what}, after which all servos run on one host: {}", adopt),
    }
}

fn files(count: u64) -> String {
    format!("{count} file{}", if count == 1 { "" } else { "s" })
}
