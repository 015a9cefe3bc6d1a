//! The pages of an app that is in the trash.

use http::StatusCode;
use pontoon_model::Deleted;

use crate::pages::prelude::*;
use crate::visit::Subject;

/// Replaces "not found" with the way to the trash, if the visitor sees the app there.
pub(crate) async fn explain(api: &Api, app: Option<&AppName>, response: Response) -> Response {
    let is_gone = response.status() == StatusCode::NOT_FOUND && visit::subject() == Subject::Data;
    let (Some(app), true) = (app, is_gone) else { return response };
    let trash = api.send(call::list_trash()).await.unwrap_or_default();
    let deletions = trash.iter().filter(|one| one.what == Deleted::App(app.clone()));
    let Some(until) = deletions.map(|one| one.kept_until).max() else { return response };
    let page = Page::new(Section::Apps, "In the trash").without_updates().show(html! {
        div.card {
            p { (app) " was deleted. It can be restored until " (text::utc(until)) " UTC." }
            div.actions { a.button href="/trash" { "Open the trash" } }
        }
    });
    (StatusCode::NOT_FOUND, page).into_response()
}
