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
    let list =
        List::new("changes", audit.records.iter().rev(), |record| format!("{} {}", sentence(record), record.action))
            .or(Icon::Pulse, "Nothing has been changed yet.");
    let list = list.table(&["When", "What", "Result"], |record| {
        html! {
            td { (time(record.at)) }
            td.prose { (sentence(record)) }
            td { @if record.status < 400 { (badge(Tone::Good, "accepted")) } @else { (badge(Tone::Bad, format!("refused ({})", record.status))) } }
        }
    });
    let page = Page::of(Section::Activity)
        .about(format!("The latest {} changes. `$ pontoon audit --since 30d` shows older ones.", Audit::MOST));
    Ok(page.show(html! { (notices(Tone::Warning, &audit.missing)) div.card { (list) } }))
}

fn sentence(record: &AuditRecord) -> &str {
    record.sentence.as_deref().unwrap_or(&record.action)
}
