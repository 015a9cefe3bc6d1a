//! What was deleted in the last 48 hours.

use pontoon_api::accounts::OneTimeCode;
use pontoon_model::DeletionId;

use crate::pages::operations::follow;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/trash", get(show)), ("/trash/restore", post(restore)), ("/trash/purge", post(purge))]
}

async fn show(api: Api) -> Answer<Markup> {
    let all = api.send(call::list_trash()).await?;
    let list = List::new("deleted things", &all, |one| one.what.to_string()).or(Icon::Archive, "The trash is empty.");
    let list = list.table(&["What", "Project", "Deleted", "By", "Kept until", ""], |one| {
        let form = |endpoint, path, verb| Form::new(endpoint, path, verb).hidden("deletion", one.id).subject(&one.what);
        let restore = form(Endpoint::Undelete, "/trash/restore", "Restore");
        let code = Field::text("code", "Code of your authenticator app").required();
        html! {
            th scope="row" { (one.what) " " span.hint { (one.id) } }
            td { (or_dash(one.project.as_ref())) }
            td { (time(one.deleted_at)) }
            td { @if let Some(user) = &one.user { (user) } @else { "a token" } }
            td { (time(one.kept_until)) }
            td { div.actions {
                @if let Some(downgrade) = &one.downgrade { (restore.ask(format!("This {downgrade}."))) } @else { (restore) }
                (form(Endpoint::Purge, "/trash/purge", "Delete now").fields([code]).ask("This cannot be undone."))
            } }
        }
    });
    Ok(Page::of(Section::Trash)
        .about("Apps, databases, projects, volumes and snapshots stay here for 48 hours.")
        .show(html! { div.card { (list) } }))
}

async fn restore(form: Submitted) -> Answer<Done> {
    let undeleted = form.send(call::undelete(form.get::<DeletionId>("deletion")?)).await?;
    match undeleted.notes.is_empty() {
        true => follow(Some(undeleted.operation)),
        false => done(format!("/operations/{}", undeleted.operation), undeleted.notes.join(". ")),
    }
}

async fn purge(form: Submitted) -> Answer<Done> {
    form.send(call::purge(form.get::<DeletionId>("deletion")?, &OneTimeCode { code: form.get("code")? })).await?;
    done("/trash", "Deleted for good")
}
