//! What every client command needs: a client for the selected cluster, and the output format.

use std::path::Path;

use pontoon_model::AppName;

use crate::args::{AppArg, Format, GlobalArgs};
use crate::client::Client;
use crate::context::{CA_VARIABLE, Chosen, Context, ContextError, StoredContext, URL_VARIABLE, variables_set};
use crate::error::Usage;
use crate::manifest::Manifest;
use crate::output;
use crate::runtime::block_on;

/// One run of a client command.
#[derive(Debug)]
pub struct Session {
    pub client: Client,
    pub format: Format,
    /// The context in the context file, if it came from there.
    stored: Option<StoredContext>,
}

impl Session {
    /// Runs `work` with the selected cluster, and then saves what it has learned about the cluster in the context.
    pub fn run<T>(global: &GlobalArgs, work: impl AsyncFnOnce(&Self) -> anyhow::Result<T>) -> anyhow::Result<T> {
        block_on(async {
            let session = Self::open(global.output, global.context.as_deref())?;
            let done = work(&session).await;
            // Also after an error: a refusal comes from an authenticated controller too.
            session.save_ca();
            session.save_controllers();
            done
        })
    }

    /// Sends a change, and prints `done` or its JSON.
    pub async fn change(&self, call: pontoon_api::Call<pontoon_api::Changed>, done: String) -> anyhow::Result<()> {
        let changed = self.client.send(call).await?;
        output::print(self.format, &changed, |_| done)?;
        changed.notes.iter().for_each(|note| output::note(note));
        Ok(())
    }

    /// Takes addresses and token from the environment, the context with the given name, or the current context.
    pub(crate) fn open(format: Format, context: Option<&str>) -> anyhow::Result<Self> {
        let Chosen { context, stored } = Context::choose(context).map_err(|error| match error {
            ContextError::Both { .. } => anyhow::Error::from(Usage(error.to_string())),
            error => error.into(),
        })?;
        if stored.is_some() && variables_set().contains(&CA_VARIABLE) {
            output::note(&format!(
                "warning: {CA_VARIABLE} is ignored, as {URL_VARIABLE} is not set: the context has its own CA certificate"
            ));
        }
        Ok(Self { client: Client::new(&context)?, format, stored })
    }

    /// Uses an existing client; nothing is saved to the context file.
    pub fn with_client(client: Client, format: Format) -> Self {
        Self { client, format, stored: None }
    }

    /// Saves the current addresses of the controllers in the context.
    fn save_controllers(&self) {
        let urls = self.client.known_urls();
        if let (Some(stored), false) = (&self.stored, urls.is_empty())
            && let Err(error) = stored.save_known(&urls)
        {
            output::note(&format!("warning: cannot save the controllers' addresses: {error}"));
        }
    }

    /// Saves the cluster's new authority in the context, after a rotation. The old one still proves the new one now,
    /// but not after many more rotations.
    fn save_ca(&self) {
        let Some(ca) = self.client.new_ca() else { return };
        match &self.stored {
            Some(stored) => {
                if let Err(error) = stored.save_ca(&ca) {
                    output::note(&format!("warning: cannot save the cluster's new CA certificate: {error}"));
                }
            }
            None => output::note(&format!(
                "warning: the cluster's CA was rotated; put the new certificate, from `pontoon ca show -o json`, into the file \
                 that {CA_VARIABLE} names before the next rotation"
            )),
        }
    }
}

/// The app given with `--app`, else the one named in `./pontoon.toml`.
pub fn app_of(arg: &AppArg) -> anyhow::Result<AppName> {
    if let Some(app) = &arg.app {
        return Ok(app.clone());
    }
    let manifest = Manifest::load(Path::new("."))?;
    manifest.and_then(|manifest| manifest.name).ok_or_else(|| {
        Usage(
            "no app is named: add --app NAME, or run this in a folder whose pontoon.toml has a line like name = \"guestbook\""
                .into(),
        )
        .into()
    })
}
