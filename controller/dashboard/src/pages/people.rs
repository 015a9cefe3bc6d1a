//! Accounts, and the members of a project.

use axum::extract::{Form, Path, Query};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use pontoon_api::accounts::{ChangeUser, Invitation, InviteUser, ResetUser};
use pontoon_api::call;
use pontoon_api::projects::SetMember;
use pontoon_kit::clock;
use pontoon_model::ProjectName;
use pontoon_model::accounts::{Email, Role, Roles};
use serde::Deserialize;

use super::then;
use crate::api::{Answer, Api, Failure};
use crate::layout;
use crate::text::{in_query, time};

fn role_field() -> Markup {
    html! {
        label for="role" { "Role in the project" }
        select #role name="role" { @for role in Role::ALL { option selected[role == Role::Developer] { (role) } } }
        p.hint { "A viewer sees apps and logs. A developer also deploys, and reads variables and data. An admin also creates apps and chooses members." }
    }
}

fn email_field() -> Markup {
    html! { label for="email" { "E-mail address" } input #email type="email" name="email" autocomplete="off" required; }
}

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let (users, projects) =
        tokio::try_join!(api.send(call::list_users().linearizable()), api.send(call::list_projects()))?;
    let rows = html! {
        @for user in &users {
            tr {
                th scope="row" { a href={ "/people/change?email=" (in_query(user.email.as_str())) } { (user.email) } }
                td { (user.roles) }
                td { (user.sign_in_text(clock::unix_millis())) }
                td { @if let Some(at) = user.signed_in_at { (time(at)) } @else { "never" } }
            }
        }
    };
    let content = html! {
        h1 { "People" }
        @if !users.is_empty() { (layout::table("Accounts", &["Address", "Roles", "Signs in with", "Last sign-in"], rows)) }
        h2 { "Invite somebody" }
        form method="post" {
            (email_field())
            label for="project" { "Project" }
            select #project name="project" { option value="" { "None" } @for project in &projects { option { (project.name) } } }
            (role_field())
            label.check { input type="checkbox" name="admin" value="true"; " Admin of the whole cluster" }
            button { "Create the invitation" }
        }
    };
    Ok(layout::page("People", "/people", content))
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Typed {
    email: String,
    project: String,
    role: Option<Role>,
    admin: bool,
    totp: bool,
    action: Option<Action>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Admin,
    Reset,
    Remove,
}

impl Typed {
    fn email(&self) -> Answer<Email> {
        self.email.parse().map_err(Failure::of)
    }
}

pub(crate) async fn invite(api: Api, Form(typed): Form<Typed>) -> Answer<Markup> {
    let project = Some(&typed.project)
        .filter(|name| !name.is_empty())
        .map(|name| name.parse())
        .transpose()
        .map_err(Failure::of)?;
    let roles = Roles { admin: typed.admin, projects: project.zip(typed.role).into_iter().collect() };
    Ok(link_page(
        &api.send(call::invite_user(&InviteUser { email: typed.email()?, roles, link: Default::default() })).await?,
    ))
}

fn link_page(Invitation { email, link, ttl_seconds, .. }: &Invitation) -> Markup {
    let content = html! {
        h1 { "Link for " (email) }
        p { "Send it now: it is not shown again. It works once, and expires in " (ttl_seconds / 3600) " hours." }
        (layout::to_copy(link))
        @if link.starts_with('/') { p.hint { "Put the dashboard's address in front of it. " code { "pontoon dashboard on" } " gives it one that everybody can reach." } }
        p { a href="/people" { "Back to the people" } }
    };
    layout::page("Invitation", "/people", content)
}

pub(crate) async fn ask(api: Api, Query(typed): Query<Typed>) -> Answer<Markup> {
    let (users, email) = (api.send(call::list_users()).await?, typed.email()?);
    let user = users
        .iter()
        .find(|user| user.email == email)
        .ok_or_else(|| Failure::invalid(format!("{email} has no account")))?;
    let form = |title: &str, action: &str, button: &str, fields: Markup| {
        html! {
            h2 { (title) }
            form method="post" { input type="hidden" name="email" value=(email); (fields) button name="action" value=(action) { (button) } }
        }
    };
    let content = html! {
        h1 { (email) }
        p { (user.roles) }
        (form("Role", "admin", "Save", html! { label.check { input type="checkbox" name="admin" value="true" checked[user.roles.admin]; " Admin of the whole cluster" } }))
        (form("Forgotten password", "reset", "Reset and show a link", html! {
            p { "The password and all sessions stop working now." }
            label.check { input type="checkbox" name="totp" value="true"; " Also remove the second factor" }
        }))
        (form("Remove", "remove", "Remove the account", html! {
            label.check { input type="checkbox" required; " End all its sessions, tokens and terminals. This cannot be undone." }
        }))
    };
    Ok(layout::page(email.as_str(), "/people", content))
}

pub(crate) async fn change(api: Api, Form(typed): Form<Typed>) -> Answer<Response> {
    let email = &typed.email()?;
    let change = match typed.action.ok_or_else(|| Failure::invalid("The form names no action."))? {
        Action::Admin => call::change_user(email, &ChangeUser { admin: typed.admin }),
        Action::Remove => call::remove_user(email, &Default::default()),
        Action::Reset => {
            let reset = ResetUser { totp: typed.totp, link: Default::default() };
            return Ok(link_page(&api.send(call::reset_user(email, &reset)).await?).into_response());
        }
    };
    Ok(then(api.send(change).await, "/people")?.into_response())
}

/// A part of a project's page.
pub(super) async fn members(api: &Api, project: &ProjectName) -> Answer<Markup> {
    let (members, account) =
        match tokio::try_join!(api.send(call::list_members(project)), api.send(call::show_account())) {
            // A token for its apps.
            Err(failure) if failure.status == http::StatusCode::FORBIDDEN => return Ok(html! {}),
            both => both?,
        };
    let may_change = account.admin || account.user.is_some_and(|user| user.roles.of(project) == Some(Role::Admin));
    let action = format!("/projects/{project}/members");
    let rows = html! {
        @for member in &members {
            tr {
                th scope="row" { (member.user) }
                td { (member.role) @if member.by_group { ", through a group" } }
                @if may_change {
                    td { form.inline method="post" action=(action) { button name="email" value=(member.user) { "Remove " (member.user) } } }
                }
            }
        }
    };
    Ok(html! {
        h2 { "Members" }
        @if members.is_empty() { p { "It has none." } } @else { (layout::table("Members", &["Address", "Role", "Action"][..2 + usize::from(may_change)], rows)) }
        @if may_change {
            details { summary { "Add a member, or change a role" } form method="post" action=(action) { (email_field()) (role_field()) button { "Save the member" } } }
        }
    })
}

pub(crate) async fn set_member(
    api: Api,
    Path(project): Path<ProjectName>,
    Form(typed): Form<Typed>,
) -> Answer<Redirect> {
    let change = match typed.role {
        Some(role) => call::set_member(&project, &typed.email()?, &SetMember { role }),
        None => call::remove_member(&project, &typed.email()?),
    };
    then(api.send(change).await, &format!("/projects/{project}"))
}
