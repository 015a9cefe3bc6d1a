//! Who changed what.

use maud::{Markup, html};
use pontoon_api::query::AuditQuery;
use pontoon_api::{AuditRecord, call};

use crate::api::{Answer, Api};
use crate::layout::{self, State, state};
use crate::text::time;

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let audit = api.send(call::show_audit(&AuditQuery { limit: Some(200), ..AuditQuery::default() })).await?;
    Ok(layout::page(
        "Activity",
        "/activity",
        html! {
            h1 { "Activity" }
            p { "The latest 200 changes. " code { "pontoon audit --since 30d" } " shows older ones." }
            @for missing in &audit.missing { p.problem { (missing) } }
            (layout::live("change-list", 10, table(&audit.records)))
        },
    ))
}

/// The newest first.
pub(crate) fn table(records: &[AuditRecord]) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label="List of changes" {
            table {
                thead { tr { th scope="col" { "When" } th scope="col" { "What" } th scope="col" { "App or address" } th scope="col" { "Who" } th scope="col" { "Result" } } }
                tbody {
                    @for record in records.iter().rev() {
                        tr {
                            td { (time(record.at)) }
                            td { (words(&record.action)) }
                            td {
                                @match (&record.app, &record.path) {
                                    (Some(app), _) => (app),
                                    (None, Some(path)) => (path),
                                    (None, None) => "–",
                                }
                            }
                            td { (record.user.as_ref().map(|user| user.as_str()).or(record.token_name.as_deref()).or(record.machine.as_deref()).unwrap_or("unknown")) }
                            td { @if record.status < 400 { (state(State::Good, "done")) } @else { (state(State::Bad, format!("refused ({})", record.status))) } }
                        }
                    }
                }
            }
        }
    }
}

/// `StartBuild` becomes "Start build".
fn words(action: &str) -> String {
    let mut text = String::new();
    for letter in action.chars() {
        match letter.is_ascii_uppercase() && !text.is_empty() {
            true => text.extend([' ', letter.to_ascii_lowercase()]),
            false => text.push(letter),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_name_of_an_action_becomes_words() {
        assert_eq!(super::words("CreateApiToken"), "Create api token");
    }
}
