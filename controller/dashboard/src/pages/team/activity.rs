//! Who changed what.

use pontoon_api::query::AuditQuery;
use pontoon_api::{Audit, AuditRecord};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/activity", get(show))]
}

async fn show(api: Api) -> Answer<Markup> {
    let audit =
        api.send(call::show_audit(&AuditQuery { limit: Some(Audit::MOST as usize), ..AuditQuery::default() })).await?;
    let list = List::new("changes", audit.records.iter().rev(), |record| columns(record).join(" "))
        .or(Icon::Pulse, "Nothing has been changed yet.");
    let list = list.table(&["When", "What", "Subject", "Who", "Result"], |record| {
        html! {
            td { (time(record.at)) }
            @for text in columns(record) { td.wraps { (text) } }
            td { @if record.status < 400 { (badge(Tone::Good, "accepted")) } @else { (badge(Tone::Bad, format!("refused ({})", record.status))) } }
        }
    });
    let page = Page::of(Section::Activity)
        .about(format!("The latest {} changes. `pontoon audit --since 30d` shows older ones.", Audit::MOST));
    Ok(page.show(html! { (notices(Tone::Warning, &audit.missing)) div.card { (list) } }))
}

fn columns(record: &AuditRecord) -> [String; 3] {
    let who =
        record.user.as_ref().map(|user| user.as_str()).or(record.token_name.as_deref()).or(record.machine.as_deref());
    [words(&record.action), or_dash(record.app.clone().or(record.path.as_deref().map(subject))), or_dash(who)]
}

/// `/v1/users/me%40example.org` becomes "users me@example.org".
fn subject(path: &str) -> String {
    let escaped = path.trim_start_matches("/v1").replace('+', "%2B").replace('=', "%3D").replace(['/', '&'], " ");
    form_urlencoded::parse(escaped.trim().as_bytes()).map(|(text, _)| text).collect()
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
        assert_eq!(super::subject("/v1/users/me+x%40example.org"), "users me+x@example.org");
    }
}
