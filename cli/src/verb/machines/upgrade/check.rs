//! `pontoon upgrade --check`: what prevents an upgrade of Pontoon itself, and what upgrading to this version would do.

use pontoon_api::{RunningVersion, Upgrade};
use pontoon_model::{NEWEST_LEVEL, version};

use crate::output::{self, or_none, table};
use crate::session::Session;

/// Prints the result; the exit code is 1 if there are obstacles.
pub(super) async fn run(session: &Session) -> anyhow::Result<u8> {
    let mut upgrade = session.client.send(pontoon_api::call::check_upgrade()).await?;
    upgrade.obstacles.extend(super::level::obstacle(&upgrade));
    upgrade.obstacles.extend(too_old(upgrade.feature_level, NEWEST_LEVEL));
    output::print(session.format, &upgrade, |upgrade| show(upgrade, &version::with_commit(), NEWEST_LEVEL))?;
    Ok(u8::from(!upgrade.obstacles.is_empty()))
}

/// An obstacle that the controllers cannot know: this binary is older than the cluster's feature level.
fn too_old(now: u32, level: u32) -> Option<String> {
    (level < now).then(|| {
        format!("the cluster is at feature level {now}, and this version reads {level} at most: run this check with the version that you want to install")
    })
}

fn show(upgrade: &Upgrade, version: &str, level: u32) -> String {
    let row = |one: &RunningVersion| {
        let role = if one.connected { one.role.to_string() } else { format!("{}, unreachable", one.role) };
        [
            role,
            one.name.clone(),
            one.version.clone().unwrap_or_else(|| "unknown".to_owned()),
            or_none(one.feature_level),
        ]
    };
    let mut text = table(["ROLE", "NAME", "VERSION", "READS"], upgrade.running.iter().map(row));
    text.push_str(&format!("\n\n{}\n", effect(upgrade.feature_level, version, level)));
    for obstacle in &upgrade.obstacles {
        text.push_str(&format!("blocker: {obstacle}\n"));
    }
    for warning in &upgrade.warnings {
        text.push_str(&format!("warning: {warning}\n"));
    }
    if upgrade.obstacles.is_empty() {
        text.push_str("the cluster can be upgraded: nothing is in the way of `pontoon upgrade`\n");
    }
    text
}

/// What would happen if all controllers ran this binary.
fn effect(now: u32, version: &str, level: u32) -> String {
    match level.cmp(&now) {
        std::cmp::Ordering::Greater => format!(
            "this is version {version}, which reads feature levels up to {level}; the cluster is at {now}. The level rises a \
             day after all controllers run it, and after that no controller can be downgraded"
        ),
        std::cmp::Ordering::Equal => format!(
            "this is version {version}. It has the cluster's feature level, {level}, so every controller can run this version"
        ),
        std::cmp::Ordering::Less => format!(
            "this is version {version}, which reads feature levels up to {level} only. The cluster is at {now}, so \
             this version cannot join it: use a newer one"
        ),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn upgrade() -> Upgrade {
        let running = |role: &str, name: &str, version: Option<&str>, connected, feature_level| RunningVersion {
            role: role.into(),
            name: name.into(),
            version: version.map(Into::into),
            connected,
            feature_level,
        };
        Upgrade {
            feature_level: 3,
            running: vec![
                running("controller", "north", Some("0.2.0"), true, Some(4)),
                running("controller", "east", None, false, None),
                running("agent", "attic", Some("0.1.0"), true, None),
                running("balancer", "lb", None, true, None),
            ],
            obstacles: vec!["controller east does not answer".into()],
            warnings: vec!["the feature level is 3".into()],
            release_key: None,
        }
    }

    #[test]
    fn obstacles_come_after_the_table_of_versions() {
        expect![[r#"
            ROLE                      NAME    VERSION   READS
            controller                north   0.2.0     4
            controller, unreachable   east    unknown   -
            agent                     attic   0.1.0     -
            balancer                  lb      unknown   -

            this is version 0.2.0, which reads feature levels up to 4; the cluster is at 3. The level rises a day after all controllers run it, and after that no controller can be downgraded
            blocker: controller east does not answer
            warning: the feature level is 3
        "#]].assert_eq(&show(&upgrade(), "0.2.0", 4));
    }

    #[test]
    fn a_version_that_is_too_old_is_an_obstacle() {
        assert!(too_old(3, 2).is_some_and(|why| why.contains("is at feature level 3")));
        assert_eq!((too_old(3, 3), too_old(3, 4)), (None, None));
        assert!(effect(3, "0.1.0", 2).contains("cannot join"));
        assert!(effect(3, "0.1.0", 3).contains("every controller can run this version"));
    }
}
