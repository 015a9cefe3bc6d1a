//! Files outside volumes: those of running servos, and those that hosts have set aside.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::apps::findings::Finding;
use pontoon_api::states::FindingCode as Code;
use pontoon_core::level;
use pontoon_kit::shell::quoted;
use pontoon_model::{ProcessName, SettingKey, Timestamp, VolumeSettings};
use pontoon_proto::observed::{SetAside, Written};

use super::{Case, finding};

const HOME: &str = Written::HOME_OF_LOOSE_FILES;
/// More loose files than these have no fixed names, so links would not help.
const MOST_LINKED: usize = 4;
const MOST_FINDINGS: usize = 10;

struct Place<'a> {
    written: &'a Written,
    in_servos: u64,
    set_aside: u64,
    /// When the first of those is deleted.
    until: Option<Timestamp>,
}

fn set_aside<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a SetAside> {
    case.reports.iter().flat_map(|report| &report.usage.set_aside).filter(|record| record.app == case.app.id)
}

/// What former servos have written that is about to be set aside.
fn leaving<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a Written> {
    let former = case.reports.iter().flat_map(|report| &report.usage.observed).filter(|(id, observed)| {
        let deployment = case.state.deployment(observed.deployment).filter(|one| one.app == case.app.name);
        deployment.is_some_and(|one| case.app.been_live.contains(&one.release))
            && case.servos().all(|servo| servo.id != **id)
            && set_aside(case).all(|record| record.servo != **id)
    });
    former.flat_map(|(_, observed)| &observed.written).filter(|written| !has_volume_for(case, written))
}

fn has_volume_for(case: &Case<'_>, written: &Written) -> bool {
    let mut volumes = case.release().into_iter().flat_map(|release| release.settings.volumes.values());
    volumes.any(|volume| written.place_of(written.path.as_ref(), &volume.path).is_some())
}

fn places<'a>(case: &'a Case<'_>) -> Vec<Place<'a>> {
    let live =
        case.all_observed().flat_map(|observed| &observed.written).chain(leaving(case)).map(|written| (written, None));
    let kept = set_aside(case).flat_map(|record| record.kept.iter().map(|written| (written, Some(record.at))));
    let mut places = BTreeMap::new();
    for (written, at) in live.chain(kept) {
        let place = places.entry(&written.path).or_insert(Place { written, in_servos: 0, set_aside: 0, until: None });
        match at {
            Some(_) => place.set_aside += written.files,
            None => place.in_servos += written.files,
        }
        place.until = place.until.into_iter().chain(at.map(|at| at.plus(SetAside::KEPT_FOR))).min();
    }
    places.into_values().collect()
}

pub(super) fn findings(case: &Case<'_>) -> Vec<Finding> {
    let mut findings = Vec::from_iter(places(case).iter().take(MOST_FINDINGS).map(|place| describe(case, place)));
    findings.extend(set_aside(case).filter(|record| record.has_loss()).map(loss));
    findings
}

fn loss(SetAside { servo, lost, is_incomplete, .. }: &SetAside) -> Finding {
    let (bytes, count) = (SetAside::MOST_BYTES, SetAside::MOST_FILES);
    let what = match is_incomplete {
        true => format!("servo {servo} had more files or deeper folders than are searched, so some were not set aside"),
        false => format!("{} of servo {servo} could not be set aside", files(*lost)),
    };
    let evidence = format!("{what}. A host keeps up to {bytes} in {count} files of an app, if its disk takes them");
    finding(Code::FilesLost, &servo.to_string(), evidence, "They cannot be brought back; use a volume".into())
}

fn describe(case: &Case<'_>, Place { written, in_servos, set_aside, until }: &Place<'_>) -> Finding {
    let (path, mut parts) = (&written.path, Vec::new());
    if *in_servos > 0 {
        let what = if written.is_loose { path.clone() } else { format!("{} to {path}", files(*in_servos)) };
        parts.push(format!("it has written {what}, outside any volume; each deploy and restart begins without that"));
    }
    if let Some(until) = until {
        let hours = until.since(case.now).as_secs() / 3_600;
        parts.push(format!("set aside for {hours} more hours: {} of earlier servos from {path}", files(*set_aside)));
    }
    let is_on_its_way = *in_servos == 0 && has_volume_for(case, written);
    let fix = match is_on_its_way {
        true => "Wait a minute: they move into the volume while the app runs, if its disk has the space".into(),
        false => how_to_keep(case, written, None),
    };
    finding(Code::NoVolume, path, parts.join("; "), fix)
}

/// `migrate` becomes the release command, if the app has none.
pub(super) fn how_to_keep(case: &Case<'_>, written: &Written, migrate: Option<&str>) -> String {
    let folder = if written.is_loose { HOME } else { &written.path };
    if case.state.feature_level() < level::FINDINGS {
        return "Add a volume under [volumes] in pontoon.toml. Until the upgrade is finalized it starts empty, so save \
                the files with `pontoon cp` first"
            .into();
    }
    if case.state.project_of(&case.app.name).is_some() {
        return format!("Keep it in a volume at {folder}, which the compose file names. The files are moved there");
    }
    let own_command = |process| Some(case.release()?.processes.get(&process)?.command.as_str());
    let volume = quoted(&format!("volume.{}={folder}", volume_name(case, folder)));
    let (start, release) = (own_command(ProcessName::web()).unwrap_or_default(), own_command(ProcessName::release()));
    let added = match (release, migrate) {
        (None, Some(line)) => format!(" release={}", quoted(line)),
        _ => String::new(),
    };
    let set = case.command(&format!("settings set {volume}{added}"));
    if !written.is_loose {
        return format!("Make the folder a volume, with these files in it: {set}");
    }
    let loose = Vec::from_iter(places(case).iter().map(|place| place.written).filter(|one| one.is_loose));
    let name = |one: &Written| one.path.rsplit('/').next().unwrap_or_default().to_owned();
    let have_own_names = BTreeSet::from_iter(loose.iter().copied().map(name)).len() == loose.len();
    let has_workers = case.servos().any(|servo| servo.process != ProcessName::web());
    if start.is_empty() || !case.shows_commands || loose.len() > MOST_LINKED || !have_own_names || has_workers {
        return format!("It lies among the app's code. Make the app keep it in {HOME}; {set} moves it there");
    }
    let link =
        |one: &&Written| format!("ln -sf {} {} && ", quoted(&format!("{HOME}/{}", name(one))), quoted(&one.path));
    let links = String::from_iter(loose.iter().map(link));
    let commands = [("start", Some(start)), ("release", release.or(migrate))].into_iter();
    let linked = commands.filter_map(|(key, line)| Some(format!(" {key}={}", quoted(&format!("{links}{}", line?)))));
    let set = case.command(&format!("settings set {volume}{}", String::from_iter(linked)));
    format!("This moves the file into a volume, and leaves a link among the app's code: {set}")
}

/// That of the volume at this path, or one that no other has.
fn volume_name(case: &Case<'_>, path: &str) -> String {
    let volumes = case.release().map(|release| release.settings.volumes.clone()).unwrap_or_default();
    let mounted = volumes.iter().find(|(_, volume)| volume.path == path).map(|(name, _)| name.clone());
    let mut name = VolumeSettings::name_for(path);
    let stored = case.state.volumes_of(&case.app.name);
    while name.is_empty() || volumes.contains_key(&name) || stored.is_some_and(|row| row.volumes.contains_key(&name)) {
        name.push('2');
    }
    // Its deploy may have failed after it took the files.
    let planned = case.app.settings.iter().find_map(|(key, value)| match key {
        SettingKey::Volume(name) if value == path => Some(name.clone()),
        _ => None,
    });
    mounted.or(planned).unwrap_or(name)
}

fn files(count: u64) -> String {
    format!("{count} file{}", if count == 1 { "" } else { "s" })
}
