//! Who has which role in a project.

use pontoon_api::projects::SetMember;
use pontoon_model::ProjectName;
use pontoon_model::accounts::Role;

use super::{action, page_of};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/projects/{project}/members", post(set)), ("/projects/{project}/members/remove", post(remove))]
}

pub(crate) fn role_field(role: Role) -> Field {
    let meaning = "A viewer sees apps and logs. A developer also deploys, and reads variables and data. An admin also creates apps and chooses members.";
    Field::one_of("role", "Role in the project", Role::ALL).value(role).hint(meaning).wide()
}

pub(super) async fn draw(api: &Api, project: &ProjectName) -> Answer<Markup> {
    let Some(members) = api.send(call::list_members(project)).await.if_allowed()? else { return Ok(html! {}) };
    let list = List::new("members", &members, |one| one.user.to_string())
        .or(Icon::People, "It has no members. Cluster admins see every project.");
    let list = list.table(&["Member", "Role", ""], |one| {
        let change = action(Endpoint::SetMember, project, "members", "Change the role").hidden("email", &one.user).subject(format!("of {}", one.user));
        let remove = action(Endpoint::RemoveMember, project, "members/remove", "Remove").item(&one.user);
        html! {
            th scope="row" { (one.user) }
            td { (one.role) @if one.by_group { ", through a group" } }
            td {
                div.actions {
                    (change.fields([role_field(one.role)]).dialog("It also applies to their tokens."))
                    @if !one.by_group { (remove.ask("Their terminals in this project end, and their tokens stop working for it. The repositories, cron jobs and links to other projects that they have set up are paused.")) }
                }
            }
        }
    });
    let add = action(Endpoint::SetMember, project, "members", "Add a member")
        .fields([Field::email("email", "E-mail address").required().wide(), role_field(Role::Developer)]);
    Ok(card("Members").action(add.dialog("They need an account, for which a cluster admin invites them.")).show(list))
}

async fn set(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Response> {
    let changed = form
        .send(call::set_member(&project, &form.get("email")?, &SetMember { role: form.get("role")? }))
        .await
        .about("email")?;
    Page::new(Section::Projects, &project).done_with_notes("Saved the member", &changed.notes, &page_of(&project))
}

async fn remove(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Response> {
    let changed = form.send(call::remove_member(&project, &form.get("item")?)).await?;
    Page::new(Section::Projects, &project).done_with_notes("Removed the member", &changed.notes, &page_of(&project))
}
