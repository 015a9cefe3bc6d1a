//! Says beforehand what a rescue will bring back, and what not.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::operations::rescue::{Inventory, Part};
use pontoon_model::{App, AppName, Architecture, Digest, Loss, MemoryBytes, Release, Timestamp, VolumeSnapshot};

use super::Circumstances;
use crate::data::{rescue, volumes};
use crate::state::State;

/// `before` is the restored state, before [`State::into_rescue`]. `losses` and `has_bundle` say what is missing from the target.
pub fn inventory(
    before: &State,
    circumstances: &Circumstances,
    losses: &BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>,
    has_bundle: &dyn Fn(&Digest) -> bool,
    stored_at: Timestamp,
) -> Inventory {
    let whole = before.clone().into_rescue(circumstances);
    let mut state = whole.clone();
    state.note_losses(losses);
    let live = || state.apps().filter_map(|app| Some((&**app, &**state.live_release(&app.name)?)));
    let owners = BTreeSet::from_iter(live().map(|(app, _)| state.data_owner(&app.name)));
    let mut gaps = Vec::from_iter(owners.iter().filter_map(|owner| gap_in_data(&whole, &state, owner)));
    gaps.extend(live().filter_map(|(app, release)| gap_in_app(app, release, has_bundle)));
    let edge = state.edge();
    let custom = edge.domains().map(|row| row.domain.host().to_owned());
    let has_records = circumstances.base_domain.is_none() && edge.zone().is_none();
    let base = has_records.then(|| format!("*.{}", state.header.settings.base_domain));
    let is_changeable = |host: &String| circumstances.base_domain.as_ref().is_none_or(|own| !host.ends_with(own));
    let dashboard = edge.dashboard().map(|address| address.host.clone()).filter(is_changeable);
    let is_answered_by_balancers = |host: &str| edge.zone().is_some_and(|zone| zone.contains(host));
    Inventory {
        cluster: state.trust().founding().map(|founding| founding.cluster.clone()).unwrap_or_default(),
        stored_at,
        accounts: state.users().count(),
        certificates: edge.certificates().count(),
        host_names: custom.chain(base).chain(dashboard).filter(|host| !is_answered_by_balancers(host)).collect(),
        parts: owners.into_iter().map(|owner| part(&state, owner)).collect(),
        gaps,
        silent_since: None,
        notes: notes(before, circumstances),
    }
}

fn part(state: &State, owner: &AppName) -> Part {
    let copy = state.volumes_of(owner).and_then(|row| rescue::newest_copy(state, row));
    let apps = state.apps_of_owner(owner);
    let releases = || apps.iter().filter_map(|app| state.live_release(app));
    let bundles = releases().flat_map(|release| release.blobs_for(None)).map(|blob| blob.size);
    let memory = volumes::total_memory(state, owner);
    let sizes = apps.iter().filter_map(|app| state.app(app)).flat_map(|app| app.scale.values());
    let largest = sizes.filter(|scale| scale.count.total() > 0).map(|scale| scale.size.memory).max();
    let written_on = copy.as_ref().and_then(|copy| written_on(state, owner, copy.snapshot));
    let data = copy.as_ref().zip(state.copies_of(owner));
    let data = data.map(|(copy, copies)| MemoryBytes(copy.snapshot.size + copies.wal_bytes_after(copy.snapshot)));
    let limits = releases().filter_map(|release| architectures(release)).chain(written_on.map(|one| [one].into()));
    Part {
        name: owner.clone(),
        kind: match state.service(owner) {
            _ if state.group_named(owner).is_some() => "compose".to_owned(),
            Some(service) => service.kind.clone(),
            None => "app".to_owned(),
        },
        data_at: copy.as_ref().map(|copy| copy.at),
        disk: bundles.chain(data).sum(),
        memory,
        memory_on_one_host: if state.volumes_of(owner).is_some() { memory } else { largest.unwrap_or_default() },
        architectures: limits.reduce(|one, other| &one & &other),
    }
}

/// Its source is not kept, so it cannot be built for another.
fn architectures(release: &Release) -> Option<BTreeSet<Architecture>> {
    let own = release.settings.architecture.as_ref()?;
    Some(release.settings.other_bundles.keys().chain([own]).cloned().collect())
}

fn written_on(state: &State, owner: &AppName, snapshot: &VolumeSnapshot) -> Option<Architecture> {
    state.architecture_of(owner, snapshot.number).cloned()
}

/// `whole` is `state` as it would be if the target had all files.
fn gap_in_data(whole: &State, state: &State, owner: &AppName) -> Option<String> {
    let row = state.volumes_of(owner).filter(|_| state.releases_with_volumes(owner).next().is_some())?;
    let (expected, found) = (rescue::newest_copy(whole, row), rescue::newest_copy(state, row));
    let (restore, start_empty) = (rescue::how_to_restore(state, owner), rescue::how_to_start_empty(row));
    let put_back = format!("If you can put them back, run `pontoon backup check`; then {restore}");
    Some(match (expected, found) {
        _ if state.primary_of(owner).is_some() => format!(
            "{owner} is a standby, which has no backups; run `pontoon db remove {owner} --no-backup`, and add a new one"
        ),
        (None, _) => format!("{owner} stays down: the target has no backup of its data; {start_empty}"),
        (_, None) => format!(
            "{owner} stays down: the files of its backups are missing from the target. {put_back}. \
             Otherwise {start_empty}"
        ),
        (Some(expected), Some(found)) if found.at < expected.at => {
            format!("{owner} gets older data: files of its newest backup are missing from the target. {put_back}")
        }
        _ => return None,
    })
}

fn gap_in_app(app: &App, release: &Release, has_bundle: &dyn Fn(&Digest) -> bool) -> Option<String> {
    let name = &app.name;
    if !release.blobs_for(None).all(|blob| has_bundle(&blob.digest)) {
        let command = match release.settings.service {
            Some(_) => format!("`pontoon db update {name}`"),
            None => "`pontoon deploy`".to_owned(),
        };
        Some(format!("{name} stays down until it is deployed again with {command}: the target does not have its build"))
    } else if !release.settings.container.host.is_empty() {
        Some(format!(
            "{name} was granted access to a lost host; it stays down until `pontoon project grant` names a new one"
        ))
    } else if !release.settings.placement.labels.is_empty() {
        Some(format!("{name} stays down until `pontoon host label` gives a host the labels that it asks for"))
    } else {
        None
    }
}

fn notes(before: &State, circumstances: &Circumstances) -> Vec<String> {
    let is_unbound = |app: &&std::sync::Arc<App>| {
        app.scale.values().flat_map(|scale| scale.count.in_site.keys()).any(|site| !circumstances.sites.contains(site))
    };
    let unbound = before
        .apps()
        .filter(is_unbound)
        .map(|app| format!("servos of {} were bound to a lost site, and may run anywhere", app.name));
    let replicated = before
        .replications()
        .map(|row| format!("{} gets its standbys once there are {} hosts", row.app, row.layout.members()));
    let base = circumstances
        .base_domain
        .iter()
        .map(|new| format!("apps are served at APP.{new} instead of APP.{}", before.header.settings.base_domain));
    let folder = circumstances.target.url.starts_with('/').then(|| {
        format!(
            "each controller needs the folder {}, and its service needs `ReadWritePaths` for it",
            circumstances.target.url
        )
    });
    let zone = before.edge().zone().filter(|_| circumstances.base_domain.is_none()).map(|zone| {
        format!("the name servers of {} get new addresses; the rescue ends with the records to change", zone.name)
    });
    unbound.chain(replicated).chain(zone).chain(base).chain(folder).collect()
}
