//! Measures the disk space of projects that have a quota for it. Hosts cannot cap a folder, so a project above it gets no builds and imports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_core::State;
use pontoon_core::command::NoteDiskUse;
use pontoon_core::data::volumes::disk_use::CountedFolders;
use pontoon_model::{MemoryBytes, Place, Project, ProjectName};
use pontoon_proto::ReportedUsage;

use crate::leader::{LeaderTask, Term};
use crate::rest::Api;

/// As often as agents report sizes.
const MEASURE_EVERY: Duration = pontoon_proto::USAGE_EVERY;

pub(crate) struct DiskMeter(pub(crate) Api);

impl LeaderTask for DiskMeter {
    const NAME: &'static str = "measuring the disk space of projects";

    async fn lead(&mut self, _: &Term) {
        let Self(api) = self;
        loop {
            tokio::time::sleep(MEASURE_EVERY).await;
            let state = api.cluster.feed.snapshot();
            let limited = Vec::from_iter(state.projects().filter(|project| project.quota.disk.is_some()));
            if limited.is_empty() {
                continue;
            }
            let reports = api.usage.of_all(api.consensus.id(), &api.members.peers).await;
            for project in limited {
                let used = used_by(&state, &project.name, &reports);
                if is_news(project, used)
                    && let Err(error) =
                        api.cluster.proposer.propose(NoteDiskUse { project: project.name.clone(), used }.into()).await
                {
                    tracing::debug!(%error, "could not record the disk space of a project; trying again");
                }
            }
        }
    }
}

/// Its folders on all hosts, its snapshots in the backup target, and its releases.
pub(super) fn used_by(state: &State, project: &ProjectName, reports: &[ReportedUsage]) -> MemoryBytes {
    let names = BTreeSet::from_iter(state.names_in(project));
    let counted = &CountedFolders::of(state, project);
    let folders = reports
        .iter()
        .flat_map(|report| report.usage.volumes.iter().filter(|(folder, _)| counted.contains(&report.host, folder)));
    let snapshots = names.iter().filter_map(|name| state.copies_of(name)).flat_map(|copies| &copies.snapshots);
    let stored = snapshots.filter(|snapshot| matches!(snapshot.location.place, Place::Storage(_)));
    let stored = stored.map(|snapshot| MemoryBytes(snapshot.added.unwrap_or(snapshot.size)));
    let blobs = names.iter().flat_map(|name| state.releases(name)).flat_map(|release| release.blobs_for(None));
    let blobs = BTreeMap::from_iter(blobs.map(|blob| (blob.digest, blob.size)));
    folders.map(|(_, size)| *size).chain(stored).chain(blobs.into_values()).sum()
}

/// A database changes its size all the time, and each note is a write to the log.
fn is_news(project: &Project, used: MemoryBytes) -> bool {
    let most = project.quota.disk.unwrap_or_default();
    project.disk_used.is_none_or(|known| (known > most) != (used > most) || known.0.abs_diff(used.0) > most.0 / 100)
}

pub(crate) fn problem(project: &Project) -> Option<Problem> {
    let (name, (used, most)) = (&project.name, project.disk_excess()?);
    let message = format!(
        "the project {name} uses {used} of disk space, and may use {most}, so its deploys and imports are refused"
    );
    let next_step = project.how_to_get_room();
    Some(Problem::new(Severity::Warning, ProblemKind::ProjectDiskFull, name, message).next_step(next_step))
}

#[cfg(test)]
mod tests {
    use pontoon_api::call;
    use pontoon_proto::HostUsage;
    use serde_json::json;

    use super::*;
    use crate::fixture::{Fixture, TOKEN, from_json, parsed};

    #[tokio::test]
    async fn only_the_folders_of_the_project_count_on_every_host() {
        let api = Fixture::with_apps().await;
        api.ok(TOKEN, call::create_project(&from_json(json!({"project": "team"})))).await;
        api.ok(TOKEN, call::create_app(&from_json(json!({"name": "own", "project": "team"})))).await;
        let report = |host: &str| {
            let volumes = [("own/files", 5), ("own-not/files", 70), ("shop/files", 900)];
            let volumes = volumes.map(|(folder, size)| (folder.to_owned(), MemoryBytes(size))).into();
            ReportedUsage { host: parsed(host), heard_ms_ago: 0, usage: HostUsage { volumes, ..HostUsage::default() } }
        };
        assert_eq!(used_by(&api.state(), &parsed("team"), &[report("a"), report("b")]), MemoryBytes(10));
    }
}
