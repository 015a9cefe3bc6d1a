//! `pontoon deploy --dry-run`: shows what a deploy would do.

use std::sync::Arc;

use anyhow::Context as _;
use pontoon_api::call;
use pontoon_api::query::UploadQuery;
use pontoon_model::AppName;
use serde_json::json;

use super::deploy::{DeployArgs, pack_on_thread, processes};
use super::{releases, which_app};
use crate::manifest::Manifest;
use crate::output;
use crate::progress::size;
use crate::session::Session;

pub(super) async fn run(session: &Session, args: &DeployArgs, manifest: &Manifest) -> anyhow::Result<AppName> {
    let named = args.app.app.clone().or_else(|| manifest.name.clone());
    // Only an existing app's name matters: the app stays in the version of its last release.
    let app = named.or_else(|| which_app::name_from_folder(&args.path)).context(
        "the name of this folder is not a valid app name: use --app NAME, or write name = \"...\" to pontoon.toml",
    )?;
    let packed = pack_on_thread(args).await?;
    let source = session
        .client
        .upload(
            call::upload_source(&app, &UploadQuery { dry_run: true }),
            packed.file.path(),
            packed.size,
            Arc::new(|_| {}),
        )
        .await?;
    let runtime = releases::runtime(&source.runtime, source.language);
    let value = json!({
        "runtime": runtime, "because": source.because, "processes": source.processes,
        "files": packed.files, "ignored": packed.ignored, "size": packed.size,
    });
    output::print(session.format, &value, |_| {
        let mut lines = vec![format!("{runtime}, detected by {}", source.because)];
        lines.extend(processes(&source));
        lines.push(format!("\n{} files to upload ({}):", packed.files.len(), size(packed.size)));
        lines.extend(packed.files.iter().map(|path| format!("  {}", path.display())));
        if !packed.ignored.is_empty() {
            lines.push("\nleft out:".into());
            lines.extend(packed.ignored.iter().map(|path| format!("  {}", path.display())));
        }
        lines.join("\n")
    })?;
    Ok(app)
}
