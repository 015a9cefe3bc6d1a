//! What signing in requires.

use pontoon_api::accounts::sign_in::ChangeSignIn;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/people/sign-in", post(save))]
}

pub(super) async fn draw(api: &Api) -> Answer<Markup> {
    let settings = api.send(call::show_sign_in_settings()).await?;
    let sso = settings.provider.as_ref().map(|_| {
        Field::switch("sso", "Require single sign-on", settings.require_sso)
            .hint("Passwords and their sessions stop working.")
    });
    let totp = Field::switch("totp", "Require a second factor", settings.require_totp)
        .hint("Those without one must set it up before they can go on.");
    let allowlist = Field::text("allow_from", "Allowlist")
        .value(joined(&settings.allow_from))
        .hint("The dashboard, the API and git answer only these addresses and networks. Empty: every address.");
    Ok(card("Signing in").show(html! {
        dl.facts {
            (fact("Identity provider", message(settings.provider.as_ref().map_or("None. `pontoon sign-in connect` adds one.", |provider| &provider.url))))
            @for (group, roles) in &settings.groups { (fact(&format!("Group {group}"), roles.to_string())) }
        }
        (Form::new(Endpoint::ChangeSignIn, "/people/sign-in", "Save the rules").fields([totp, allowlist]).fields(sso))
    }))
}

async fn save(form: Submitted) -> Answer<Done> {
    let change = ChangeSignIn {
        require_sso: Some(form.is_on("sso")),
        require_totp: Some(form.is_on("totp")),
        allow_from: Some(form.words("allow_from")?),
        ..Default::default()
    };
    form.send(call::change_sign_in(&change)).await?;
    done("/people", "Saved the rules")
}
