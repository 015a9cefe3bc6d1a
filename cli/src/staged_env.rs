//! Tells of the staged variables that a new release gets, although the command has not named them.

use pontoon_api::apps::staged::StagedEnv;
use pontoon_api::call;
use pontoon_model::AppName;

use crate::client::Client;
use crate::output;

/// None for a token that may not read variables, and from a controller of the previous version.
pub(crate) async fn of(client: &Client, app: &AppName) -> StagedEnv {
    client.send(call::show_staged_env(app)).await.unwrap_or_default()
}

/// Call it before a change that makes a release. `is_named` selects those that the change sets or removes itself.
pub(crate) async fn note(client: &Client, app: &AppName, is_named: impl Fn(&String) -> bool) {
    let mut others = of(client, app).await;
    others.0.retain(|name, _| !is_named(name));
    if !others.0.is_empty() {
        output::note(&format!("note: the new release also gets what was staged earlier: {}", others.summary()));
    }
}
