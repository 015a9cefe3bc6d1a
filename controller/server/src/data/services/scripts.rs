//! The leader updates the scripts of built-in services in the maintenance window.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::data::volume_replica;
use pontoon_core::operations::steps;
use pontoon_kit::next_tick;
use pontoon_model::AppName;
use pontoon_model::operations::{Author, ServiceUpdate};

use super::update;
use crate::apps::maintenance::{CHECK_EVERY, window};
use crate::builds::start::Builder;
use crate::leader::{LeaderTask, Term};
use crate::rest::Api;
use crate::rest::error::ApiResult;
use crate::rest::extract::Key;

pub(crate) struct ScriptUpdater(pub(crate) Api);

impl LeaderTask for ScriptUpdater {
    const NAME: &'static str = "updating the scripts of databases";

    async fn lead(&mut self, _: &Term) {
        // In this window, as for a source of the user's own.
        let (feed, mut refused) = (&self.0.cluster.feed, BTreeSet::<AppName>::new());
        loop {
            next_tick(CHECK_EVERY).await;
            let (state, now) = (feed.snapshot(), feed.now());
            if !window(state.maintenance(), now).is_open {
                refused.clear();
                continue;
            }
            let Some(service) = state.outdated_services(now).find(|name| !refused.contains(*name)) else { continue };
            if let Err(error) = self.start(&state, service).await {
                tracing::info!(%service, why = error.into_detail().message, "not updating the scripts of a service");
                refused.insert(service.clone());
            }
        }
    }
}

impl ScriptUpdater {
    async fn start(&self, state: &State, service: &AppName) -> ApiResult<()> {
        let (how, replica) = (ServiceUpdate::default(), volume_replica::declared(state, service));
        let commands = update::commands(&Builder::of(&self.0), state, service, &how, replica).await?;
        let plan = steps::update_service(state, service, &how, true, Author::Cluster);
        self.0.cluster.start_operation(Key::none(), plan, Some(commands)).await.map(drop)
    }
}
