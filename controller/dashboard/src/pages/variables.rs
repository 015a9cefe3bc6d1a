//! The environment variables of an app.

use axum::extract::{Form, Path};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::{ChangeEnv, call};
use pontoon_model::{AppName, Digest};
use serde::Deserialize;

use super::then_watch;
use crate::api::{Answer, Api, Failure};
use crate::layout;

pub(crate) async fn show(api: Api, Path(name): Path<AppName>) -> Answer<Markup> {
    let variables = api.send(call::show_env(&name)).await?;
    let action = format!("/apps/{name}/variables");
    Ok(layout::app_page(
        &name,
        "/variables",
        html! {
            p { "A change starts new servos with the new values. No request is lost." }
            div.scroll tabindex="0" role="region" aria-label="List of variables" {
            table {
                    caption { "Variables" }
                    thead { tr { th scope="col" { "Name" } th scope="col" { "Value" } th scope="col" { "Action" } } }
                    tbody {
                        @for (variable, value) in &variables {
                            tr {
                                th scope="row" { code { (variable) } }
                                td { details { summary { "Show " span.hidden { (variable) } } pre { (value) } } }
                                td {
                                    form.inline method="post" action=(action) {
                                        (layout::once())
                                        input type="hidden" name="remove" value=(variable);
                                        input type="hidden" name="seen" value=(fingerprint((variable, value)));
                                        button { "Remove " span.hidden { (variable) } }
                                    }
                                }
                            }
                        }
                    }
                }
        }
            section aria-labelledby="set" {
                h2 #set { "Set a variable" }
                form method="post" action=(action) {
                    (layout::once())
                    input type="hidden" name="seen" value=(variables.iter().map(fingerprint).collect::<Vec<_>>().join(" "));
                    label for="name" { "Name" }
                    input #name name="name" required autocomplete="off" spellcheck="false";
                    label for="value" { "Value" }
                    textarea #value name="value" rows="3" autocomplete="off" spellcheck="false" {}
                    label.check { input type="checkbox" name="stage" value="true"; " Use it with the next release only" }
                    button { "Set" }
                }
            }
        },
    ))
}

fn fingerprint((name, value): (&String, &String)) -> String {
    Digest::of(format!("{name}={value}").as_bytes()).short()
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Change {
    key: Option<String>,
    /// The fingerprints of the variables that the page has shown.
    seen: String,
    name: String,
    value: String,
    stage: bool,
    remove: Option<String>,
}

pub(crate) async fn change(api: Api, Path(app): Path<AppName>, Form(form): Form<Change>) -> Answer<Redirect> {
    let mut change = ChangeEnv { stage: form.stage, ..ChangeEnv::default() };
    match form.remove {
        Some(name) => change.unset.push(name),
        None if form.name.trim().is_empty() => return Err(Failure::invalid("The variable needs a name.")),
        // Browsers send line ends as CR LF.
        None => drop(change.set.insert(form.name.trim().to_owned(), form.value.replace("\r\n", "\n"))),
    }
    let now = api.send(call::show_env(&app)).await?;
    let mut overwritten = now
        .iter()
        .filter(|(name, value)| change.unset.contains(name) || change.set.get(*name).is_some_and(|new| new != *value));
    if let Some((name, _)) = overwritten.find(|variable| !form.seen.contains(&fingerprint(*variable))) {
        return Err(Failure::outdated(format!("Somebody has set {name}")));
    }
    then_watch(
        api.send_once(call::change_env(&app, &change), form.key.as_deref()).await,
        &app,
        &format!("/apps/{app}/variables"),
    )
}
