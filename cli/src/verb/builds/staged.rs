//! Variables and links that a deploy stages for its release, and takes back if it fails.

use std::collections::BTreeMap;

use pontoon_api::services::ChangeLinks;
use pontoon_api::{ChangeEnv, call};
use pontoon_model::{AppName, Link};

use crate::client::{Client, ClientError};

pub(super) struct Staged<'a> {
    client: &'a Client,
    app: &'a AppName,
    /// The previous values; `None` if there was none.
    env: BTreeMap<String, Option<String>>,
    links: BTreeMap<String, Option<Link>>,
}

impl<'a> Staged<'a> {
    pub(super) fn new(client: &'a Client, app: &'a AppName) -> Self {
        Self { client, app, env: BTreeMap::new(), links: BTreeMap::new() }
    }

    /// `now` has the app's variables.
    pub(super) async fn variables(
        &mut self,
        set: BTreeMap<String, String>,
        now: &BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        self.stage_env(set.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect()).await?;
        self.env.extend(previous(set, now));
        Ok(())
    }

    /// `now` has the app's links.
    pub(super) async fn links(
        &mut self,
        set: BTreeMap<String, Link>,
        now: &BTreeMap<String, Link>,
    ) -> Result<(), ClientError> {
        self.stage_links(set.iter().map(|(name, link)| (name.clone(), Some(link.clone()))).collect()).await?;
        self.links.extend(previous(set, now));
        Ok(())
    }

    /// Restores the previous values if the deploy has failed. If that is not possible, the error names what stays.
    pub(super) async fn undo_if_failed<T>(&self, deployed: anyhow::Result<T>) -> anyhow::Result<T> {
        let Err(error) = deployed else { return deployed };
        let names: Vec<&str> = self.env.keys().chain(self.links.keys()).map(String::as_str).collect();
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
        self.stage_links(self.links.clone()).await?;
        self.stage_env(self.env.clone()).await?;
        Ok(true)
    }

    async fn stage_env(&self, values: BTreeMap<String, Option<String>>) -> Result<(), ClientError> {
        let Some((set, unset)) = split(values) else { return Ok(()) };
        self.client.send(call::change_env(self.app, &ChangeEnv { set, unset, stage: true })).await.map(drop)
    }

    async fn stage_links(&self, links: BTreeMap<String, Option<Link>>) -> Result<(), ClientError> {
        let Some((set, unset)) = split(links) else { return Ok(()) };
        self.client
            .send(call::change_links(self.app, &ChangeLinks { set, unset, stage: true, replace: false }))
            .await
            .map(drop)
    }
}

fn previous<T: Clone>(
    set: BTreeMap<String, T>,
    now: &BTreeMap<String, T>,
) -> impl Iterator<Item = (String, Option<T>)> {
    set.into_keys().map(|name| (name.clone(), now.get(&name).cloned()))
}

/// What to set and what to unset; `None` if there is neither.
fn split<T>(values: BTreeMap<String, Option<T>>) -> Option<(BTreeMap<String, T>, Vec<String>)> {
    values.first_key_value()?;
    let unset = values.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name.clone()).collect();
    Some((values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(), unset))
}
