//! Deploys a folder to an app that exists, for other commands: it asks nothing, and prints nothing on standard output.

use std::path::Path;

use pontoon_model::AppName;

use super::staged::Staged;
use super::{deploy, origin, secrets};
use crate::client::Client;
use crate::manifest::{self, Manifest};
use crate::progress::Progress;

/// Returns when the release is live. `manifest` is used as the folder's pontoon.toml.
pub(crate) async fn deploy(
    client: &Client,
    app: &AppName,
    folder: &Path,
    manifest: Option<&Path>,
) -> anyhow::Result<()> {
    let commands = Manifest::load_whole(manifest.unwrap_or(&folder.join(manifest::FILE)))?.unwrap_or_default().secrets;
    let values = secrets::read(&commands, folder).await?;
    let packed = origin::pack(folder, manifest).await?;
    let mut staged = Staged::new(client, app);
    secrets::stage(client, app, &mut staged, values, &Progress::start()).await?;
    let deploying = async { deploy::until_live(client, app, deploy::start_build(client, app, &packed).await?).await };
    staged.undo_if_failed(deploying.await).await.map(drop)
}
