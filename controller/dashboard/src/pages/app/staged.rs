//! Variables that the app has, and its servos do not: showing, applying and discarding them.

use pontoon_api::apps::staged::StagedEnv;

use super::variables::folded;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/variables/apply", post(apply)), ("/apps/{app}/variables/discard", post(discard))]
}

/// For a page whose forms make a release, which gets them too.
pub(crate) async fn notice(api: &Api, app: &AppName) -> Answer<Markup> {
    let staged = api.send(call::show_staged_env(app)).await.if_allowed()?.filter(|staged| !staged.0.is_empty());
    let Some(staged) = staged else { return Ok(html! {}) };
    Ok(ui::notice(
        Tone::Warning,
        html! {
            "These variables of " (app) " are staged: " (staged.summary()) ". Its servos and jobs get them with the "
            "next release. "
            a href=(Tab::Variables.of(app)) { "Apply or discard them" }
        },
    ))
}

pub(super) async fn draw(api: &Api, app: &AppName, staged: &StagedEnv) -> Answer<Markup> {
    if staged.0.is_empty() {
        return Ok(html! {});
    }
    let form = |name, verb| Form::new(Endpoint::ChangeEnv, format!("/apps/{app}/variables/{name}"), verb);
    let (summary, effect) = (staged.summary(), super::restart_effect(api, app).await?);
    let apply = form("apply", "Apply them").dialog(format!("{app} is deployed with {summary}. {effect}"));
    let discard = form("discard", "Discard them").ask(format!("This forgets {summary}. The app is not restarted."));
    let rows = html! {
        @for (name, value) in &staged.0 {
            tr {
                th scope="row" { code { (name) } }
                td { (badge(Tone::Warning, value.change())) }
                @for side in [&value.live, &value.staged] { td { @if let Some(side) = side { (folded(name, side)) } } }
            }
        }
    };
    let card = card("Staged changes").about("The servos do not have these yet. The next release gets them.");
    Ok(card.action(apply).action(discard).show(ui::table(
        "staged changes",
        &["Name", "Change", "Live", "Staged"],
        rows,
    )))
}

async fn present(form: &Submitted, app: &AppName) -> Answer<StagedEnv> {
    let staged = Some(form.send(call::show_staged_env(app)).await?).filter(|staged| !staged.0.is_empty());
    staged.ok_or_else(|| Failure::new(http::StatusCode::CONFLICT, "Nothing is staged any more."))
}

async fn apply(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let changed = form.send(call::change_env(&app, &present(&form, &app).await?.applying())).await?;
    watch(changed, &app, Tab::Variables.of(&app), "The servos have these values")
}

async fn discard(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::change_env(&app, &present(&form, &app).await?.discarding())).await?;
    done(Tab::Variables.of(&app), "Discarded the staged changes")
}
