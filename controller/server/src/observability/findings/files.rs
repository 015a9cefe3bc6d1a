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
        true => format!("some files of servo {servo} were not set aside: they were too many, too deep or unreadable"),
        false => format!("{} of servo {servo} could not be set aside", files(*lost)),
    };
    let evidence = format!("{what}. A host keeps up to {bytes} in {count} files of an app, if it has the space");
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
    // The deploy would start the app without the places that it leaves out.
    let is_wanted = |one: &&Written| {
        let is_dismissed = case.app.dismissed.contains(&format!("{}:{}", Code::NoVolume, one.path));
        one.path == written.path || !is_dismissed
    };
    let all = Vec::from_iter(places(case).iter().map(|place| place.written).filter(is_wanted));
    let (loose, folders): (Vec<_>, Vec<_>) = all.into_iter().partition(|one| one.is_loose);
    let linked = linking_commands(case, &loose, migrate);
    let mut paths = BTreeSet::from_iter(folders.iter().take(MOST_FINDINGS).map(|one| one.path.as_str()));
    paths.extend([folder].into_iter().chain(linked.is_some().then_some(HOME)));
    let volume = |path: &&str| format!(" {}", quoted(&format!("volume.{}={path}", volume_name(case, path))));
    let commands = match (&linked, command_of(case, &ProcessName::release()), migrate) {
        (Some(commands), ..) => commands.clone(),
        (None, None, Some(line)) => format!(" release={}", quoted(line)),
        _ => String::new(),
    };
    let set = case.command(&format!("settings set{}{commands}", String::from_iter(paths.iter().map(volume))));
    match (written.is_loose, linked) {
        (true, None) => format!("It lies among the app's code. Make the app keep it in {HOME}; {set} moves it there"),
        _ if paths.len() > 1 => {
            format!("This moves the files of all such findings that you have not dismissed into volumes: {set}")
        }
        (true, Some(_)) => {
            format!("This moves the file into a volume, and puts it among the app's code at each start: {set}")
        }
        (false, _) => format!("Make the folder a volume, with these files in it: {set}"),
    }
}

fn command_of<'a>(case: &'a Case<'_>, process: &ProcessName) -> Option<&'a str> {
    Some(&case.release()?.processes.get(process)?.command)
}

/// The settings by which the app finds its loose files in their volume, if that is possible.
fn linking_commands(case: &Case<'_>, loose: &[&Written], migrate: Option<&str>) -> Option<String> {
    let start = command_of(case, &ProcessName::web()).filter(|start| !start.is_empty())?;
    let kept_at = |one: &Written| format!("{HOME}/{}", one.path.rsplit('/').next().unwrap_or_default());
    let have_own_names = BTreeSet::from_iter(loose.iter().copied().map(kept_at)).len() == loose.len();
    let has_workers = case.servos().any(|servo| servo.process != ProcessName::web());
    if !case.shows_commands || !(1..=MOST_LINKED).contains(&loose.len()) || !have_own_names || has_workers {
        return None;
    }
    // Behind a link, a script would look for its neighbours in the volume.
    let is_script = |one: &&Written| [".php", ".js"].iter().any(|ending| one.path.ends_with(ending));
    let (scripts, others): (Vec<_>, Vec<_>) = loose.iter().copied().partition(is_script);
    let [copies, links] = [("cp", scripts), ("ln -sf", others)].map(|(program, files)| {
        String::from_iter(
            files.iter().map(|one| format!("{program} {} {} && ", quoted(&kept_at(one)), quoted(&one.path))),
        )
    });
    // It runs before the volume gets the files, so it has nothing to copy.
    let release = command_of(case, &ProcessName::release()).or(migrate);
    let release = release.map(|line| format!(" release={}", quoted(&format!("{links}{line}")))).unwrap_or_default();
    Some(format!(" start={}{release}", quoted(&format!("{copies}{links}{start}"))))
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
