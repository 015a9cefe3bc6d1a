//! The visitor's own account and sessions, and approving `pontoon login`.

use pontoon_api::accounts::sign_in::DEVICE_PAGE;
use pontoon_api::accounts::{ChangePassword, OneTimeCode, Session};
use pontoon_model::accounts::{Method, Ticket};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/account", get(show)),
        ("/account/password", post(change_password)),
        ("/account/totp/off", post(disable_totp)),
        ("/account/sessions/end", post(end_session)),
        (DEVICE_PAGE, get(ask_device).post(approve_device)),
        (Ticket::ISSUED_AT, get(crate::sign_in::enter_app)),
    ]
}

async fn show(api: Api) -> Answer<Markup> {
    let page = Page::of(Section::Account).without_updates();
    let Some(user) = api.send(call::show_account()).await?.user else {
        let content = html! { div.card { (ui::empty(Icon::Key, "You are signed in with a token of the cluster, which has no account.")) } };
        return Ok(page.action(ui::offer(Endpoint::InviteUser, "/people", "Invite yourself")).show(content));
    };
    let mut sessions = api.send(call::list_sessions()).await.if_allowed()?.unwrap_or_default();
    sessions.retain(|session| session.user == user.email);
    let off = Form::new(Endpoint::DisableTotp, "/account/totp/off", "Turn off").fields([Field::text(
        "code",
        "Code, or a recovery code",
    )
    .required()]);
    let (about, action) = match user.recovery_codes {
        Some(left) => (
            format!("It is on. Unused recovery codes: {left}. For new ones or a new device, turn it off and on again."),
            off.subject("the second factor").ask("Signing in then needs no code."),
        ),
        None => (
            "It is off.".to_owned(),
            ui::offer(Endpoint::DisableTotp, "/account/totp?next=/account", "Set up a second factor"),
        ),
    };
    let password = Form::new(Endpoint::ChangePassword, "/account/password", "Change the password");
    let password = password.fields([Field::current_password("current_password"), Field::new_password("new_password")]);
    Ok(page.about(format!("{}: {}", user.email, user.roles)).show(html! {
        (card("Second factor").about(&about).action(action).show(""))
        (card("Sessions").show(session_list(&sessions)))
        @if user.method == Some(Method::Password) { (card("Password").about("A change ends your other sessions. Your tokens still work.").show(password)) }
    }))
}

fn session_list(sessions: &[Session]) -> Markup {
    List::new("sessions", sessions.iter().rev(), |one| format!("{} {}", one.id, one.client)).table(&["Device", "Method", "From", "Began", ""], |one| {
        html! {
            th scope="row" { (one.client) @if one.current { span.hint { " (this session)" } } }
            td { (one.method.as_str()) }
            td { (one.from) }
            td { (time(one.created_at)) }
            td { div.actions { (Form::new(Endpoint::RevokeToken, "/account/sessions/end", "End").item(one.id).ask("That device must sign in again, and its terminals end.")) } }
        }
    })
}

async fn end_session(form: Submitted) -> Answer<Done> {
    form.send(call::revoke_token(form.get("item")?)).await?;
    done("/account", "Ended the session")
}

async fn change_password(form: Submitted) -> Answer<Done> {
    form.send(call::change_password(&ChangePassword {
        current: form.raw("current_password").into(),
        new: form.raw("new_password").into(),
    }))
    .await?;
    done("/account", "Changed the password")
}

async fn disable_totp(form: Submitted) -> Answer<Done> {
    form.send(call::disable_totp(&OneTimeCode { code: form.get("code")? })).await?;
    done("/account", "The second factor is off")
}

async fn ask_device() -> Answer<Markup> {
    visit::require(Endpoint::ApproveDevice)?;
    let warning = "Continue only if you have just run `pontoon login` yourself, and it shows this code. That terminal can then do all that you can, for 30 days.";
    let code = Field::text("code", "Code in your terminal").value(visit::query().raw("code")).required();
    let form = Form::new(Endpoint::ApproveDevice, DEVICE_PAGE, "Sign the terminal in")
        .content(notices(Tone::Warning, [warning]))
        .fields([code]);
    Ok(Page::new(Section::Account, "Sign in a terminal").without_updates().show(html! { div.card.narrow { (form) } }))
}

async fn approve_device(form: Submitted) -> Answer<Done> {
    form.send(call::approve_device(&OneTimeCode { code: form.get("code")? })).await?;
    done("/account", "The terminal is signed in")
}
