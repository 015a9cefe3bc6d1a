//! The fork of a database that the preview of a pull request gets.

use std::time::Duration;

use pontoon_core::operations::steps::{self, NewService};
use pontoon_model::CollectMap;
use pontoon_model::operations::{Author, Step};
use pontoon_model::{AppName, Link};

use crate::rest::Cluster;
use crate::rest::error::ApiResult;
use crate::rest::extract::Key;
use crate::rest::params::find_app;

/// The app's other previews wait meanwhile. The operation goes on after that, and the next check waits for it again.
const TIMEOUT: Duration = Duration::from_secs(3_600);

/// Makes `copy` a fork of `service`, or an empty one of its kind, and attaches it to `preview` as that is to `app`.
pub(crate) async fn attach(
    cluster: &Cluster,
    (app, service): (&AppName, &AppName),
    (preview, copy): (&AppName, &AppName),
    is_empty: bool,
) -> ApiResult<()> {
    let state = cluster.newest_state().await?;
    if state.attachments(preview, copy).is_ok() {
        return Ok(());
    }
    if let Some(running) = state.running_operations().find(|operation| operation.plan.app.as_ref() == Some(copy)) {
        return cluster.until_succeeded(running.id, TIMEOUT).await;
    }
    let to_copy = |(name, link)| (name, Link { app: copy.clone(), read: false, ..link });
    let links = state.attachments(app, service)?.into_iter().map(to_copy).collect_map();
    let new = NewService {
        like: Some(service.clone()),
        data: (!is_empty).then(|| (service.clone(), None)),
        attach: Some(Step::Link { app: preview.clone(), links, replace: true, stage: true }),
        ..NewService::default()
    };
    let plan = steps::create_service(copy, find_app(&state, copy)?.project_name(), new, Author::Cluster);
    let started = cluster.start_operation(Key::none(), plan, None).await?;
    cluster.until_succeeded(started.body.id, TIMEOUT).await
}
