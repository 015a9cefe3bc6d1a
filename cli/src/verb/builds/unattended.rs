//! Deploys a folder to an app that exists, for other commands: it asks nothing, and prints nothing on standard output.

use std::path::Path;

use anyhow::Context;
use pontoon_model::AppName;

use super::staged::Staged;
use super::{deploy, secrets};
use crate::client::Client;
use crate::manifest::{self, Manifest};
use crate::pack::{self, Limits, Packed};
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
    let packed = pack(folder, manifest).await?;
    let mut staged = Staged::new(client, app);
    secrets::stage(client, app, &mut staged, values, &Progress::start()).await?;
    let deploying = async { deploy::until_live(client, app, deploy::start_build(client, app, &packed).await?).await };
    staged.undo_if_failed(deploying.await).await.map(drop)
}

pub(crate) async fn pack(folder: &Path, manifest: Option<&Path>) -> anyhow::Result<Packed> {
    let (folder, manifest) = (folder.to_owned(), manifest.map(Path::to_owned));
    on_thread(move || Ok(pack::pack_with(&folder, manifest.as_deref(), Limits::default())?)).await
}

/// Packs on another thread, so that Ctrl-C works meanwhile.
pub(super) async fn on_thread(
    pack: impl FnOnce() -> anyhow::Result<Packed> + Send + 'static,
) -> anyhow::Result<Packed> {
    pontoon_kit::spawn_blocking(pack).await.context("packing failed unexpectedly")?
}
