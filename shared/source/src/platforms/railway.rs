//! `railway.json` and `railway.toml`. Their settings take precedence over a `nixpacks.toml`.

use anyhow::bail;

use super::draft::{Draft, one_after_another};
use super::nixpacks;
use crate::compose::Node;
use crate::languages::own_image;
use crate::note::Note;
use crate::path::from_top;

pub(super) fn read(mut top: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let (mut build, mut deploy) = (top.take("build"), top.take("deploy"));
    let builder = build.take("builder").text()?.unwrap_or_default().to_ascii_uppercase();
    let dockerfile = build.take("dockerfilePath").text()?.map(|path| from_top(&path).to_owned());
    // Railway builds a Dockerfile whenever it finds one.
    let found = dockerfile.as_deref().or_else(|| draft.source.dockerfile());
    let is_image = found.is_some() || builder == "DOCKERFILE";
    let has_entrypoint = found.is_some_and(|path| own_image::entrypoint(draft.source, path).is_some());
    if is_image {
        draft.runtime("dockerfile", None);
        draft.set(&["build", "dockerfile"], dockerfile);
    } else {
        if draft.source.has_file(nixpacks::FILE) && builder != "RAILPACK" {
            draft.read(nixpacks::FILE, nixpacks::read)?;
        }
        draft.set(&["build", "command"], build.take("buildCommand").text()?.filter(|line| !line.trim().is_empty()));
    }
    let command = deploy.take("startCommand").text()?.filter(|line| !line.trim().is_empty());
    if has_entrypoint && command.is_some() {
        draft.note(
            Note::startup,
            "on Railway startCommand replaces the image's ENTRYPOINT, but here it is passed to that",
        );
    }
    draft.set(&["processes", "web"], command.clone());
    draft.set(&["scale", "web", "count"], deploy.take("numReplicas").parsed::<u32>()?);
    if let Some(schedule) = deploy.take("cronSchedule").text()? {
        let Some(command) = command else {
            bail!("deploy.cronSchedule needs deploy.startCommand, which says what the job runs")
        };
        draft.set(&["cron", "job", "schedule"], Some(schedule));
        draft.set(&["cron", "job", "command"], Some(command));
        draft.set(&["scale", "web", "count"], Some(0));
    }
    draft.set(&["deploy", "release"], one_after_another(&deploy.take("preDeployCommand").texts()?));
    draft.health_path(deploy.take("healthcheckPath").text()?);
    draft.set(&["health", "timeout"], deploy.take("healthcheckTimeout").parsed::<u32>()?);
    draft.stop_grace(deploy.take("drainingSeconds").parsed()?);
    if let Some(path) = deploy.take("requiredMountPath").text()? {
        draft.volume("data", &path, None);
    }
    [build, deploy, top].into_iter().for_each(|node| draft.unused(node));
    Ok(())
}
