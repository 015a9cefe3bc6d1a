//! Dumps a database that runs from an image with that image's own programs, and loads the dump into a new server to test it.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use pontoon_model::{Database, Dump, DumpState};
use pontoon_proto::{DumpOrder, Tunnel, TunnelPart};
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Volumes;
use super::folder::Space;
use crate::host::disk;
use crate::host::new_folder::remove;
use crate::runtime::Trial;
use crate::runtime::exec::Exec;

/// How long a dump may put out nothing, as when it waits for a lock.
const SILENCE: Duration = Duration::from_mins(15);
/// Between two looks at the disk that the test restore fills.
const DISK_POLL: Duration = Duration::from_secs(1);

/// The script with the commands `probe`, `dump` and `load`, and the user that runs the server in the official image.
fn script_of(database: Database) -> (&'static str, &'static str) {
    match database {
        Database::Postgres => (include_str!("postgres.sh"), "postgres"),
        Database::Mariadb => (include_str!("mariadb.sh"), "mysql"),
    }
}

impl Volumes {
    /// Stops when the caller closes the tunnel.
    pub(crate) async fn serve_dump(self, order: DumpOrder, mut tunnel: Tunnel) {
        let cancel = self.shutdown.child_token();
        let working = async {
            tunnel.sender.send(TunnelPart::Accepted).await?;
            let (state, error) = match self.dump_and_test(&order, &cancel).await {
                Ok(result) => result,
                Err(error) => (DumpState::Failed, Some(error.to_string())),
            };
            let dump = Dump { app: order.app.clone(), state, error };
            tunnel.sender.send(TunnelPart::Data(serde_json::to_vec(&dump)?.into())).await
        };
        let watching = async {
            let _ = tunnel.receiver.data().await;
            cancel.cancel();
            std::future::pending().await
        };
        let result = tokio::select! {
            result = working => result,
            never = watching => never,
        };
        tunnel.close(result).await;
    }

    async fn dump_and_test(
        &self,
        order: &DumpOrder,
        cancel: &CancellationToken,
    ) -> io::Result<(DumpState, Option<String>)> {
        let folder = self.path(&order.folder)?;
        pontoon_kit::file::make_private_folder(&folder)?;
        let file = folder.join(format!("{}.sql", order.app));
        let written = cancel.run_until_cancelled(self.write_dump(order, &file)).await;
        let written = written.unwrap_or_else(|| Err(io::Error::other("it was stopped")));
        if !written.inspect_err(|_| drop(remove(&file)))? {
            return Ok((DumpState::Unsupported, None));
        }
        Ok(match self.test_dump(order, &file, cancel).await {
            Ok(()) => (DumpState::Verified, None),
            Err(error) => (DumpState::Unverified, Some(error.to_string())),
        })
    }

    /// Returns false if the image has no such database.
    async fn write_dump(&self, order: &DumpOrder, path: &Path) -> io::Result<bool> {
        let start = async |command: &str| {
            let words = ["sh", "-c", script_of(order.database).0, "pontoon", command].map(str::to_owned);
            Exec::start(&*self.runtime, order.servo, &pontoon_kit::shell::line(&words)).await
        };
        if timeout(SILENCE, start("probe").await?.output()).await??.is_none() {
            return Ok(false);
        }
        let (mut dump, mut file, mut space) =
            (start("dump").await?, tokio::fs::File::create(path).await?, Space::of(path));
        // For the user of the test. The folder is private.
        file.set_permissions(Permissions::from_mode(0o644)).await?;
        while let Some(data) = timeout(SILENCE, dump.output()).await?? {
            space.take(data.len())?;
            file.write_all(&data).await?;
        }
        file.flush().await.map(|()| true)
    }

    async fn test_dump(&self, order: &DumpOrder, file: &Path, cancel: &CancellationToken) -> io::Result<()> {
        let ((script, user), cancel) = (script_of(order.database), cancel.child_token());
        let trial =
            Trial { servo: order.servo, user, script, argument: "load", file: file.to_owned(), cancel: cancel.clone() };
        let storage = Vec::from_iter(self.runtime.storage().await.into_iter().filter(|folder| folder.exists()));
        let mut running = self.runtime.run_trial(trial);
        loop {
            tokio::select! {
                result = &mut running => return result.map_err(io::Error::other),
                () = sleep(DISK_POLL) => {}
            }
            if let Err(full) = storage.iter().try_for_each(|folder| disk::check_room(folder, 0)) {
                cancel.cancel();
                return running.await.map_err(|_| full);
            }
        }
    }
}
