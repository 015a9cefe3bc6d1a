//! The releases of an app: go back to one, or let a preview go live.

use pontoon_api::apps::releases::RollBackWithData;
use pontoon_api::apps::side_release::{Promote, SetSideRelease, SideRelease};
use pontoon_api::query::AppQuery;
use pontoon_api::states::{BuildState, ReleaseState};
use pontoon_api::{Build, Release, Rollback};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/releases", get(show)),
        ("/apps/{app}/releases/rollback", post(roll_back)),
        ("/apps/{app}/releases/rollback-with-data", post(roll_back_with_data)),
        ("/apps/{app}/releases/share", post(set_share)),
        ("/apps/{app}/releases/promote", post(promote)),
        ("/apps/{app}/releases/stop", post(stop)),
    ]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (releases, beside, builds, effect) = try_join!(
        api.send(call::list_releases(&app)),
        api.send(call::list_beside(&app)),
        api.send(call::list_builds(&AppQuery::of(&app))),
        super::restart_effect(&api, &app),
    )?;
    Ok(Page::of_app(&app, Tab::Releases).show(html! {
        (card("Previews and canaries").show(previews(&app, &beside)))
        (card("Releases").action(with_data(&app)).show(list(&app, &releases, &effect)))
        (card("Builds").show(build_list(&app, &builds)))
    }))
}

fn previews(app: &AppName, beside: &[SideRelease]) -> Markup {
    List::new("previews", beside, |one| or_dash(one.release)).table(&["Release", "State", "Requests", "Address", ""], |one| {
        let form = |endpoint, action, verb| Form::new(endpoint, format!("/apps/{app}/releases/{action}"), verb).item(or_dash(one.release));
        let share = Field::number("share", "Percent of the requests").value(one.share).required();
        html! {
            th scope="row" { (or_dash(one.release)) }
            td { (one.state.badge()) }
            td { (one.share) "%" }
            td { @if let Some(url) = one.urls.first() { (ui::web_link(url)) } }
            td {
                @if one.release.is_some() {
                    div.actions {
                        (form(Endpoint::SetBeside, "share", "Set share").fields([share]).dialog("With 0, it only gets the requests to its own address."))
                        (form(Endpoint::PromoteBeside, "promote", "Promote").dialog("It gets all requests, and the live release stops."))
                        (form(Endpoint::StopBeside, "stop", "Stop").ask("Its address stops working, and the live release gets its requests."))
                    }
                }
            }
        }
    })
}

fn list(app: &AppName, releases: &[Release], effect: &str) -> Markup {
    let text = |one: &&Release| {
        let commit = one.commit.as_ref().map(|commit| format!("{} {} {}", commit.id, commit.author, commit.subject));
        format!("{} {} {} {}", one.number, one.reason, or_dash(one.user.as_ref()), or_dash(commit))
    };
    let list = List::new("releases", releases, text)
        .or(Icon::Layers, "There are no releases yet. The first deploy makes one.");
    list.table(&["Release", "Outcome", "Change", "Differs from what was live", "Created", ""], |release| {
        let back = Form::new(Endpoint::Rollback, format!("/apps/{app}/releases/rollback"), "Roll back").hidden("item", release.number);
        let back = back.subject(format!("to {}", release.number)).fields([Field::switch("with_env", "Also bring back its variables", false)]);
        html! {
            th scope="row" { (release.number) @if let Some(version) = &release.version { p.hint { (version) } } }
            td { @if let Some(state) = &release.state { (state.badge()) } }
            td.prose {
                (release.reason)
                @if let Some(commit) = &release.commit { p.hint { code { (commit.short()) } " " (commit.subject) " (" (commit.author) ")" } }
                @if let Some(failure) = &release.failure { p.error { (message(failure)) } }
            }
            td.prose { @for change in &release.changes { p.hint { (change) } } }
            td { (time(release.created_at)) @if let Some(user) = &release.user { p.hint { "by " (user) } } }
            td {
                div.actions {
                    @if let Some(id) = release.deployment { a.button href={ "/apps/" (app) "/deployments/" (id.0) } { "Details" } }
                    @if release.state == Some(ReleaseState::Replaced) {
                        (back.dialog(format!(
                            "The app gets the code of {}; its data and variables stay. {} {effect}",
                            release.number,
                            variable_changes(release)
                        )))
                    }
                }
            }
        }
    })
}

fn variable_changes(release: &Release) -> String {
    if release.rollback_changes.is_empty() {
        return "That release had the same variables.".to_owned();
    }
    format!("Bringing back its variables would mean: {}.", release.rollback_changes.join("; "))
}

fn with_data(app: &AppName) -> Markup {
    let before = Field::text("before", "Before deployment").hint("Such as d12. Only needed if several can be meant.");
    Form::new(Endpoint::RollBackWithData, format!("/apps/{app}/releases/rollback-with-data"), "Undo a migration")
        .reviewed()
        .fields([before])
        .dialog("The app and its PostgreSQL databases go back to just before a release command.")
}

/// Not "succeeded", which reads as if its release had gone live.
pub(crate) fn build_badge(build: &Build) -> Markup {
    if build.state == BuildState::Succeeded { badge(Tone::Good, "built") } else { build.state.badge() }
}

fn build_list(app: &AppName, builds: &[Build]) -> Markup {
    List::new("builds", builds, |build| build.id.to_string()).table(
        &["Build", "State", "Runtime", "Release", "Started"],
        |build| {
            html! {
                th scope="row" { a href={ "/apps/" (app) "/builds/" (build.id.0) } { (build.id) } }
                td.prose {
                    (build_badge(build))
                    @if let Some(reason) = &build.reason { p.hint { (message(reason)) } }
                }
                td { (build.runtime) }
                td { (or_dash(build.release)) }
                td { (time(build.created_at)) }
            }
        },
    )
}

async fn roll_back(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let body = Rollback { to: Some(form.get("item")?), keep_env: !form.is_on("with_env") };
    watch(form.send(call::rollback(&app, &body)).await?, &app, Tab::Releases.of(&app), "")
}

async fn roll_back_with_data(mut form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let request = RollBackWithData { before: form.optional("before")?, ..Default::default() };
    let planned = form.send(call::roll_back_with_data(&app, &request)).await?;
    let (at, now) = (planned.restore_point, pontoon_kit::clock::unix_millis());
    let mut effects = vec![format!(
        "This undoes {}, and leaves {app} on the code of {}. It sets aside all writes to {} since {} UTC ({}).",
        planned.undone(),
        planned.to,
        joined(&planned.databases),
        text::utc(at),
        text::since(now, at)
    )];
    if planned.shared_with > 0 {
        effects.push("Other apps use these databases, and lose their writes too.".to_owned());
    }
    effects.extend(planned.unchanged.iter().map(|name| format!("{name} cannot go back, and stays as it is.")));
    let out_of_reach = planned.out_of_reach.iter();
    effects.extend(out_of_reach.map(|name| format!("That command could not write to {name}, which stays as it is.")));
    effects.extend(planned.downgrades.iter().map(|downgrade| format!("This {downgrade}.")));
    if planned.live != Some(planned.to) {
        effects.push(super::restart_effect(&form.api, &app).await?);
    }
    // A deploy after the review makes this another input, which is reviewed again.
    form.add("planned", &format!("{at} {}", or_dash(planned.live)))?;
    form.confirm(notices(Tone::Warning, effects))?;
    let started = form.send(call::roll_back_with_data(&app, &planned.confirmation(request.keep_env))).await?;
    crate::pages::operations::follow(started.operation)
}

async fn set_share(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::set_beside(&app, form.get("item")?, &SetSideRelease { share: form.count("share")?, servos: None }))
        .await?;
    done(Tab::Releases.of(&app), "Saved the share")
}

async fn promote(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    watch(
        form.send(call::promote_beside(&app, form.get("item")?, &Promote::default())).await?,
        &app,
        Tab::Releases.of(&app),
        "",
    )
}

async fn stop(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::stop_beside(&app, form.get("item")?)).await?;
    done(Tab::Releases.of(&app), "The release is stopping")
}
