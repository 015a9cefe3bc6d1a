//! API tokens, for people and programs.

use pontoon_api::CreateToken;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/tokens", get(show).post(create)), ("/tokens/revoke", post(revoke))]
}

async fn show(api: Api) -> Answer<Markup> {
    let (tokens, own) = try_join!(api.send(call::list_tokens()), api.send(call::show_own_token()))?;
    let list = List::new("tokens", tokens.iter().rev(), |token| {
        format!("{} {} {}", token.id, token.name, or_dash(token.user.as_ref()))
    });
    let list = list.or(Icon::Key, "You have no tokens.").table(&["Name", "Scopes", "Expires", "Last used", ""], |token| {
        let revoke = Form::new(Endpoint::RevokeToken, "/tokens/revoke", "Revoke").hidden("item", token.id).subject(&token.name);
        html! {
            th.prose scope="row" { (token.name) span.hint { @if let Some(user) = &token.user { " of " (user) } @if token.id == own.id { " (this session)" } } }
            td.wraps { (joined(&token.scopes)) }
            td { (time_or(token.expires_at, "never")) @if token.expired { " " (badge(Tone::Bad, "expired")) } }
            td { (time_or(token.last_used_at, "–")) }
            td { div.actions { (revoke.ask("Every program and browser that uses it is refused from now on.")) } }
        }
    });
    let scope = Field::text("scope", "What it may do").example("deploy:shop").hint(
        "`admin`, `read`, `deploy:APP`, `deploy-only:APP` or `project:NAME:deploy-only`; never more than you may do.",
    );
    let form = Form::new(Endpoint::CreateToken, "/tokens", "Create the token").fields([
        Field::text("name", "What it is for").example("CI of the shop").required(),
        scope.required(),
        Field::text("life", "Expires after").example("90d").hint("Empty: never."),
    ]);
    Ok(Page::of(Section::Tokens)
        .about("For programs that use the API or the CLI.")
        .show(html! { div.card { (list) } (card("New token").show(form)) }))
}

async fn create(form: Submitted) -> Answer<Markup> {
    let body =
        CreateToken { name: Some(form.get("name")?), scopes: form.words("scope")?, ttl_seconds: form.seconds("life")? };
    Ok(Page::of(Section::Tokens).secret(
        "Your new token",
        "Copy it now: it is not shown again.",
        &form.send(call::create_token(&body)).await?.token,
    ))
}

async fn revoke(form: Submitted) -> Answer<Done> {
    form.send(call::revoke_token(form.get("item")?)).await?;
    done("/tokens", "Revoked the token")
}
