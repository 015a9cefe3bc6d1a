//! Variables that a deploy stages for its release, and takes back if it fails.

use std::collections::BTreeMap;

use pontoon_api::{ChangeEnv, call};
use pontoon_model::{AppName, CollectMap};

use crate::client::{Client, ClientError};

pub(super) struct Staged<'a> {
    client: &'a Client,
    app: &'a AppName,
    /// The previous values; `None` if there was none.
    env: BTreeMap<String, Option<String>>,
}

impl<'a> Staged<'a> {
    pub(super) fn new(client: &'a Client, app: &'a AppName) -> Self {
        Self { client, app, env: BTreeMap::new() }
    }

    /// `now` has the app's variables.
    pub(super) async fn variables(
        &mut self,
        set: BTreeMap<String, String>,
        now: &BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        self.stage(set.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect_map()).await?;
        self.env.extend(set.into_keys().map(|name| (name.clone(), now.get(&name).cloned())));
        Ok(())
    }

    /// Restores the previous values if the deploy has failed. If that is not possible, the error names what stays.
    pub(super) async fn undo_if_failed<T>(&self, deployed: anyhow::Result<T>) -> anyhow::Result<T> {
        let Err(error) = deployed else { return deployed };
        let names: Vec<&str> = self.env.keys().map(String::as_str).collect();
        // Without an answer the deploy may still succeed, and needs them.
        let is_unknown = error.downcast_ref::<ClientError>().is_some_and(|error| error.code().is_none());
        if names.is_empty() || (!is_unknown && self.restore().await.unwrap_or(false)) {
            return Err(error);
        }
        anyhow::bail!(
            "{error:#}. The new values of {} stay staged for the next release of {}",
            names.join(", "),
            self.app
        )
    }

    /// Returns false if another deployment has begun, whose release may have the new values.
    async fn restore(&self) -> Result<bool, ClientError> {
        if self.client.send(call::show_app(self.app)).await?.deployment.is_some() {
            return Ok(false);
        }
        self.stage(self.env.clone()).await?;
        Ok(true)
    }

    async fn stage(&self, values: BTreeMap<String, Option<String>>) -> Result<(), ClientError> {
        if values.is_empty() {
            return Ok(());
        }
        let unset = values.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name.clone()).collect();
        let set = values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        self.client.send(call::change_env(self.app, &ChangeEnv { set, unset, stage: true })).await.map(drop)
    }
}
