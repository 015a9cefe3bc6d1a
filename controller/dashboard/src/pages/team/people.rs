//! Accounts.

use http::HeaderMap;
use http::header::ORIGIN;
use pontoon_api::accounts::{ChangeUser, Invitation, InviteUser, ResetUser, User};
use pontoon_kit::clock;
use pontoon_model::accounts::{Email, Role, Roles};

use crate::pages::prelude::*;
use crate::pages::projects::members::role_field;

pub(super) fn routes() -> Routes {
    vec![
        ("/people", get(show).post(invite)),
        ("/people/admin", post(set_admin)),
        ("/people/reset", post(reset)),
        ("/people/remove", post(remove)),
    ]
}

async fn show(api: Api) -> Answer<Markup> {
    let (users, projects, rules) =
        try_join!(api.send(call::list_users()), api.send(call::list_projects()), super::sign_in_rules::draw(&api))?;
    let list = List::new("people", &users, |user| format!("{} {}", user.email, user.roles))
        .or(Icon::People, "There are no accounts yet. Invite yourself first.");
    let list = list.table(&["Address", "Roles", "Signs in with", "Last sign-in", ""], |user| {
        html! {
            th scope="row" { (user.email) }
            td.prose { (user.roles) }
            td { (user.sign_in_text(clock::unix_millis())) }
            td { (time_or(user.signed_in_at, "never")) }
            td { div.actions { (actions(user)) } }
        }
    });
    let projects = projects.iter().map(|project| &project.name);
    let invite = Form::new(Endpoint::InviteUser, "/people", "Invite").fields([
        Field::email("email", "E-mail address").required(),
        Field::one_of("project", "Project", projects).or_none("None"),
        role_field(Role::Developer).hint("It counts only with a project."),
        Field::switch("admin", "Admin of the whole cluster", false),
    ]);
    Ok(Page::of(Section::People)
        .action(invite.dialog("You get a link to send to them."))
        .show(html! { div.card { (list) } (rules) }))
}

fn actions(user: &User) -> Markup {
    let form = |endpoint, action, verb| Form::new(endpoint, format!("/people/{action}"), verb).item(&user.email);
    let admin = form(Endpoint::ChangeUser, "admin", "Save").fields([Field::switch(
        "admin",
        "Admin of the whole cluster",
        user.roles.admin,
    )]);
    let reset = form(Endpoint::ResetUser, "reset", "Reset").fields([Field::switch(
        "totp",
        "Also remove the second factor",
        false,
    )]);
    html! {
        (admin.dialog_behind("Edit", "Roles in a project are set on its page."))
        (reset.ask("The password and all sessions stop working now. You get a link with which they choose a new one."))
        (form(Endpoint::RemoveUser, "remove", "Remove").ask("All their sessions, tokens and terminals end. The repositories, cron jobs and links to other projects that they have set up are paused. This cannot be undone."))
    }
}

fn link_page(headers: &HeaderMap, Invitation { email, link, ttl_seconds, roles, .. }: &Invitation) -> Markup {
    let (base, partial) = match headers.get(ORIGIN).and_then(|origin| origin.to_str().ok()) {
        _ if !link.starts_with('/') => ("", ""),
        Some(origin) => (origin, " Others may not reach this address; under HTTPS the dashboard gets a public one."),
        None => ("", " Put the dashboard's address in front of it."),
    };
    let about = format!(
        "Send it now: it is not shown again. It works once, and expires in {} hours.{partial}",
        ttl_seconds / 3600
    );
    let about = roles.as_ref().map(|roles| format!("The account's roles: {roles}. ")).unwrap_or_default() + &about;
    Page::of(Section::People).secret(&format!("Link for {email}"), &about, &format!("{base}{link}"))
}

async fn invite(form: Submitted, headers: HeaderMap) -> Answer<Markup> {
    let roles = Roles {
        admin: form.is_on("admin"),
        projects: form.optional("project")?.zip(form.optional("role")?).into_iter().collect(),
    };
    let (email, users): (Email, _) = (form.get("email")?, form.api.send(call::list_users()).await?);
    let demoted = users.iter().find(|user| user.email == email && !roles.includes(&user.roles));
    let without_role =
        "Without a project, this account has no role and sees no apps. Choose one, or give it a role later.";
    let mut warnings = Vec::from_iter(roles.is_empty().then(|| without_role.to_owned()));
    warnings.extend(demoted.map(|user| {
        format!("This replaces the roles of {email} ({}). To add a role, go to its project's page.", user.roles)
    }));
    if !warnings.is_empty() {
        form.confirm(notices(Tone::Warning, warnings))?;
    }
    let invite = InviteUser { email, roles, link: Default::default(), replace: demoted.is_some() };
    Ok(link_page(&headers, &form.send(call::invite_user(&invite)).await.about("email")?))
}

async fn reset(form: Submitted, headers: HeaderMap) -> Answer<Markup> {
    Ok(link_page(
        &headers,
        &form
            .send(call::reset_user(
                &form.get("item")?,
                &ResetUser { totp: form.is_on("totp"), link: Default::default() },
            ))
            .await?,
    ))
}

async fn set_admin(form: Submitted) -> Answer<Response> {
    let changed = form.send(call::change_user(&form.get("item")?, &ChangeUser { admin: form.is_on("admin") })).await?;
    Page::of(Section::People).done_with_notes("Saved the role", &changed.notes, "/people")
}

async fn remove(form: Submitted) -> Answer<Response> {
    let changed = form.send(call::remove_user(&form.get("item")?, &Default::default())).await?;
    Page::of(Section::People).done_with_notes("Removed the account", &changed.notes, "/people")
}
