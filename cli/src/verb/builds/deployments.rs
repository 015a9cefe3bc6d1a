//! `pontoon deployment list`: how an app's releases went live, or why they did not.

use clap::Subcommand;
use pontoon_api::{Deployment, call};
use pontoon_model::DeploymentId;

use crate::args::AppArg;
use crate::output::{self, age, table};
use crate::session::{Session, app_of};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List an app's deployments, newest first
    List(AppArg),
    /// Cancel a deployment that has not gone live; the old release keeps serving
    Cancel {
        /// Deployment to cancel, e.g. d12
        deployment: DeploymentId,
        #[command(flatten)]
        app: AppArg,
    },
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::List(app) => {
            let deployments = session.client.send(call::list_deployments(&app_of(&app)?)).await?;
            Ok(output::print(session.format, &deployments, |all| list(all))?)
        }
        Verb::Cancel { deployment, app } => {
            let app = app_of(&app)?;
            let changed = session.client.send(call::cancel_deployment(&app, deployment)).await?;
            let message = format!("{deployment} of {app} is cancelled");
            Ok(output::print(session.format, &changed, |_| message)?)
        }
    }
}

fn list(deployments: &[Deployment]) -> String {
    let row = |row: &Deployment| {
        let took = row.ended_at.map(|end| format!("{} s", end.saturating_sub(row.started_at) / 1000));
        let user = row.user.as_ref().map(|user| format!("by {user}"));
        let purpose = row.for_base_image.then(|| "for its base image".to_owned());
        [
            row.id.to_string(),
            row.release.to_string(),
            row.state.to_string(),
            age(row.started_at),
            took.unwrap_or_default(),
            Vec::from_iter([user, purpose, row.reason.clone()].into_iter().flatten()).join("; "),
        ]
    };
    table(["DEPLOYMENT", "RELEASE", "STATE", "AGE", "TOOK", "REASON"], deployments.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_kit::clock;
    use pontoon_model::ReleaseNumber;

    use super::*;

    #[test]
    fn the_list_shows_how_long_they_took_and_why_they_failed() {
        let started_at = clock::unix_millis() - 600_000;
        let failed = Deployment {
            id: DeploymentId(9),
            app: "shop".parse().unwrap(),
            release: ReleaseNumber(2),
            state: "failed".into(),
            ready: 0,
            wanted: 1,
            reason: Some("its release command exited with code 1".into()),
            last_lines: Vec::new(),
            release_servo: None,
            watched: false,
            warnings: Vec::new(),
            started_at,
            ended_at: Some(started_at + 12_345),
            superseded: false,
            cancelled: false,
            is_rollback: false,
            for_base_image: false,
            rebuild: None,
            user: None,
        };
        let runs = Deployment {
            id: DeploymentId(12),
            state: "starting".into(),
            reason: None,
            ended_at: None,
            ..failed.clone()
        };
        expect![[r#"
            DEPLOYMENT   RELEASE   STATE      AGE   TOOK   REASON
            d12          v2        starting   10m   -      -
            d9           v2        failed     10m   12 s   its release command exited with code 1"#]]
        .assert_eq(&list(&[runs, failed]));
    }
}
