//! The pages of an app that is in the trash.

use http::StatusCode;
use pontoon_model::Deleted;

use crate::pages::prelude::*;
use crate::visit::Subject;

/// The way to the trash, if the visitor sees the app there.
pub(crate) async fn notice(api: &Api, app: &AppName) -> Option<Markup> {
    (visit::subject() == Subject::Data).then_some(())?;
    let trash = api.send(call::list_trash()).await.unwrap_or_default();
    let until = trash.iter().filter(|one| one.what == Deleted::App(app.clone())).map(|one| one.kept_until).max()?;
    Some(html! {
        div.card #deleted {
            p { (app) " was deleted. It can be restored until " (text::utc(until)) " UTC." }
            div.actions { a.button href="/trash" { "Open the trash" } }
        }
    })
}

/// Replaces "not found" with the [`notice`].
pub(crate) async fn explain(api: &Api, app: Option<&AppName>, response: Response) -> Response {
    let Some(app) = app.filter(|_| response.status() == StatusCode::NOT_FOUND) else { return response };
    let Some(notice) = notice(api, app).await else { return response };
    (StatusCode::NOT_FOUND, Page::new(Section::Apps, "In the trash").without_updates().show(notice)).into_response()
}
