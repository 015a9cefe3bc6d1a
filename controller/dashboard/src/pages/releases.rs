//! The releases of an app: go back to one, or let a preview go live.

use axum::extract::{Form, Path};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::list::ListQuery;
use pontoon_api::query::AppQuery;
use pontoon_api::side_release::{Promote, SideRelease};
use pontoon_api::states::ReleaseState;
use pontoon_api::{Build, Release, Rollback, call};
use pontoon_model::{AppName, ReleaseNumber};

use super::{Once, builds, then, then_watch};
use crate::api::{Answer, Api};
use crate::layout::{self, Rated as _};
use crate::text::{message, time};

/// How many of the newest builds are shown.
const BUILDS: u32 = 20;

pub(crate) async fn show(api: Api, Path(name): Path<AppName>) -> Answer<Markup> {
    let (releases, beside, builds) = tokio::join!(
        api.send(call::list_releases(&name)),
        api.send(call::list_beside(&name)),
        api.send(call::list_builds(&AppQuery::of(&name)).page(&ListQuery::first(BUILDS))),
    );
    let (releases, beside, builds) = (releases?, beside?, builds?);
    Ok(layout::app_page(
        &name,
        "/releases",
        html! {
            (layout::live("releases", 5, html! {
                @if !beside.is_empty() { (previews(&name, &beside)) }
                (table(&name, &releases))
                (builds_table(&name, &builds))
            }))
        },
    ))
}

fn previews(name: &AppName, beside: &[SideRelease]) -> Markup {
    html! {
        h2 { "Previews and canaries" }
        ul.cards {
            @for one in beside {
                li {
                    (one.release.map_or("a release being built".to_owned(), |release| release.to_string())) " "
                    (one.state.badge()) " gets " (one.share) "% of the requests "
                    @for url in &one.urls { a href=(url) { (url) } " " }
                    @if let Some(release) = one.release {
                        (layout::button(&format!("/apps/{name}/releases/{}/promote", release.0), &format!("Promote {release}")))
                        (layout::button(&format!("/apps/{name}/releases/{}/stop", release.0), &format!("Stop {release}")))
                    }
                }
            }
        }
    }
}

fn table(name: &AppName, releases: &[Release]) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label="Releases" {
            table {
                caption { "Releases" }
                thead { tr { th scope="col" { "Release" } th scope="col" { "Created" } th scope="col" { "Why" } th scope="col" { "Runtime" } th scope="col" { "State" } th scope="col" { "Action" } } }
                tbody {
                    @for release in releases {
                        tr {
                            th scope="row" { (release.number) @if let Some(version) = &release.version { " (" (version) ")" } }
                            td { (time(release.created_at)) }
                            td {
                                (release.reason) @if let Some(user) = &release.user { " by " (user) }
                                @if let Some(commit) = &release.commit { br; small { code { (commit.short()) } " " (commit.subject) " (" (commit.author) ")" } }
                            }
                            td { (release.runtime) }
                            td { (outcome(name, release)) }
                            td {
                                @if release.state == Some(ReleaseState::Replaced) {
                                    (layout::button(&format!("/apps/{name}/releases/{}/rollback", release.number.0), &format!("Roll back to {}", release.number)))
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn outcome(name: &AppName, release: &Release) -> Markup {
    html! {
        @match &release.state {
            Some(ReleaseState::Replaced) => "replaced",
            Some(ReleaseState::NeverLive) => "never live",
            Some(ReleaseState::Beside) => "preview or canary",
            Some(other) => (other.badge()),
            None => "",
        }
        @if let Some(id) = release.deployment {
            " " a #{ "deployment-" (id.0) } href={ "/apps/" (name) "/deployments/" (id.0) } { "Details" span.hidden { " of " (release.number) } }
        }
        @if let Some(failure) = &release.failure { br; small { (message(failure)) } }
    }
}

fn builds_table(name: &AppName, builds: &[Build]) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label="Builds" {
            table {
                caption { "Builds" }
                thead { tr { th scope="col" { "Build" } th scope="col" { "Started" } th scope="col" { "State" } th scope="col" { "Release" } } }
                tbody {
                    @for build in builds {
                        tr {
                            th scope="row" { a #{ "build-" (build.id.0) } href={ "/apps/" (name) "/builds/" (build.id.0) } { (build.id) } }
                            td { (time(build.created_at)) }
                            td { (builds::state_of(build)) @if let Some(reason) = &build.reason { br; small { (reason) } } }
                            td { (build.release.map_or("–".to_owned(), |release| release.to_string())) }
                        }
                    }
                }
            }
        }
    }
}

type Chosen = Path<(AppName, ReleaseNumber)>;

pub(crate) async fn roll_back(api: Api, Path((name, to)): Chosen, Form(Once { key }): Form<Once>) -> Answer<Redirect> {
    let body = Rollback { to: Some(to), keep_env: false };
    let changed = api.send_once(call::rollback(&name, &body), key.as_deref()).await;
    then_watch(changed, &name, &format!("/apps/{name}/releases"))
}

pub(crate) async fn promote(
    api: Api,
    Path((name, release)): Chosen,
    Form(Once { key }): Form<Once>,
) -> Answer<Redirect> {
    let changed = api.send_once(call::promote_beside(&name, release, &Promote::default()), key.as_deref()).await;
    then_watch(changed, &name, &format!("/apps/{name}/releases"))
}

pub(crate) async fn stop(api: Api, Path((name, release)): Chosen, Form(Once { key }): Form<Once>) -> Answer<Redirect> {
    then(api.send_once(call::stop_beside(&name, release), key.as_deref()).await, &format!("/apps/{name}/releases"))
}
