//! Snapshots in restic's format (docs/decisions/0039). The agent that has the volumes does all the work, and the controller at the other end
//! of its tunnel only stores files.

mod backup;
mod care;
mod nodes;
mod read;
mod remote;
mod store;

use std::io;
use std::path::Path;
use std::sync::Arc;

use pontoon_proto::Tunnel;
use pontoon_proto::volumes::RepositoryJob;
use rustic_core::{Repository, RepositoryBackends, RepositoryOptions, RusticError, RusticResult};
pub(super) use store::serve;

use super::pipe::Pipe;
use super::{Volumes, folder};
use read::Snapshot;
use remote::Remote;

pub(super) fn work(volumes: &Volumes, password: &str, job: RepositoryJob, pipe: &mut Pipe) -> io::Result<()> {
    // The library's threads need a backend that borrows nothing.
    let lent = std::mem::replace(pipe, Pipe::new(pipe.waiter.clone(), Tunnel::pair().0));
    let remote = Arc::new(Remote::new(lent));
    let result = run(volumes, password, job, &remote).or_else(|error| remote.report_damage().and(Err(error)));
    let (returned, failure) = remote.close();
    *pipe = returned.ok_or_else(|| io::Error::other("the tunnel is gone"))?;
    // The library's error would only be a consequence.
    failure.map_or(result, Err)
}

fn run(volumes: &Volumes, password: &str, job: RepositoryJob, remote: &Arc<Remote>) -> io::Result<()> {
    let open = |id| Snapshot::open(remote, password, id, &volumes.scratch()?);
    match job {
        RepositoryJob::Backup(backup) => remote.send(&backup::run(volumes, password, &backup, remote)?, &[]),
        RepositoryJob::Restore { snapshot, folders } => {
            folder::create_all(&volumes.paths(&folders)?, |new| open(snapshot)?.restore(new))
        }
        RepositoryJob::Export { snapshot, path } => open(snapshot)?.export(&path, remote.output()),
        RepositoryJob::List { snapshot, path } => open(snapshot)?.list(&path, remote.output()),
        RepositoryJob::Check { snapshot } => open(snapshot)?.check(),
    }
}

/// `cache` is a folder for the index and the lists of files.
fn repository(remote: &Arc<Remote>, cache: &Path) -> RusticResult<Repository<()>> {
    let backends = RepositoryBackends::new(Arc::clone(remote) as _, None);
    Repository::new(&RepositoryOptions::default().cache_dir(cache), &backends)
}

/// The library's errors take many lines, and ask people to report them there.
fn brief(error: impl AsRef<RusticError>) -> io::Error {
    let whole = error.as_ref().display_log().split_whitespace().collect::<Vec<_>>().join(" ");
    tracing::warn!(error = whole, "the library for snapshots has failed");
    let text = whole.strip_prefix("Error: ").unwrap_or(&whole);
    let what = text.split(" (kind:").next().unwrap_or(text);
    // A cause of its own comes with all of those lines.
    let cause = text.split_once("caused by: ").map(|(_, cause)| cause).filter(|cause| !cause.contains("rustic"));
    io::Error::other(cause.map_or_else(|| what.to_owned(), |cause| format!("{what}: {cause}")))
}
