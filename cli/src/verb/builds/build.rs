//! `pontoon build list`: the builds that wait, run or have ended.

use anyhow::anyhow;
use clap::Subcommand;
use pontoon_api::query::{AppQuery, OutputQuery};
use pontoon_api::{Build, call};
use pontoon_model::{AppName, BuildId};

use super::releases::runtime;
use crate::args::AppArg;
use crate::follow::print_line;
use crate::output::{self, age, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the builds that wait, run or have ended
    #[command(mut_arg("app", |app| app.help("List only the builds of this app")))]
    List(AppArg),
    /// Cancel a queued or running build
    Cancel {
        /// Build to cancel, e.g. b12
        build: BuildId,
    },
    /// Print the log of a build, and follow it until the build finishes
    Logs {
        /// Build to show, e.g. b12
        build: BuildId,
    },
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::List(AppArg { app }) => {
            let builds = session.client.send(call::list_builds(&AppQuery { app })).await?;
            Ok(output::print(session.format, &builds, |builds| list(builds))?)
        }
        Verb::Cancel { build } => {
            let app = app_of(session, build).await?;
            let changed = session.client.send(call::cancel_build(&app, build)).await?;
            Ok(output::print(session.format, &changed, |_| format!("build {build} of {app} is cancelled"))?)
        }
        Verb::Logs { build } => {
            let app = app_of(session, build).await?;
            let mut log = session.client.lines(call::build_log(&app, build, &OutputQuery::FOLLOW)).await?;
            while let Some(line) = log.next().await {
                print_line(&line?, session.format)?;
            }
            Ok(())
        }
    }
}

async fn app_of(session: &Session, id: BuildId) -> anyhow::Result<AppName> {
    let builds = session.client.send(call::list_builds(&AppQuery::ALL)).await?;
    let build = builds.into_iter().find(|build| build.id == id);
    build
        .map(|build| build.app)
        .ok_or_else(|| anyhow!("there is no build {id}; `pontoon build list` lists the recent ones"))
}

fn list(builds: &[Build]) -> String {
    let row = |build: &Build| {
        let release = build.release.map(|release| release.to_string());
        let what = build.architecture.as_ref().map(|architecture| format!("for {architecture}"));
        [
            build.id.to_string(),
            build.app.to_string(),
            build.state.to_string(),
            age(build.created_at),
            runtime(&build.runtime, build.language),
            build.host.as_ref().map(ToString::to_string).unwrap_or_default(),
            release.or(what).or_else(|| build.reason.clone()).unwrap_or_default(),
        ]
    };
    table(["BUILD", "APP", "STATE", "AGE", "RUNTIME", "HOST", "RESULT"], builds.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_kit::clock;
    use pontoon_model::{Language, ReleaseNumber};

    use super::*;

    #[test]
    fn the_list_shows_what_came_of_a_build_or_what_it_waits_for() {
        let ended = Build {
            operation: None,
            notes: Vec::new(),
            id: BuildId(3),
            app: "shop".parse().unwrap(),
            state: "succeeded".into(),
            host: Some("east-1".parse().unwrap()),
            language: Language::Python,
            runtime: "python-3.13".into(),
            reason: None,
            last_lines: Vec::new(),
            release: Some(ReleaseNumber(2)),
            deployment: None,
            created_at: clock::unix_millis() - 600_000,
            can_retry: false,
            cancelled: false,
            architecture: None,
        };
        let other =
            Build { id: BuildId(4), release: None, architecture: Some("arm64".parse().unwrap()), ..ended.clone() };
        let reason = Some("build b5 waits for a host: 0 of 1 host fits: 1 is building another app".into());
        let waits =
            Build { id: BuildId(5), state: "queued".into(), host: None, release: None, reason, ..ended.clone() };
        expect![[r#"
            BUILD   APP    STATE       AGE   RUNTIME       HOST     RESULT
            b5      shop   queued      10m   python-3.13   -        build b5 waits for a host: 0 of 1 host fits: 1 is building another app
            b4      shop   succeeded   10m   python-3.13   east-1   for arm64
            b3      shop   succeeded   10m   python-3.13   east-1   v2"#]]
        .assert_eq(&list(&[waits, other, ended]));
    }
}
