//! The feature level in an upgrade: whether it is high enough, what raises it, and whether there is a way back.

use anyhow::ensure;
use pontoon_api::data::protection::SecondCopies;
use pontoon_api::{Upgrade, call};
use pontoon_model::{OLDEST_LEVEL, version};

use crate::output;
use crate::session::Session;

/// Why this version cannot be installed on one machine after the other.
pub(super) fn obstacle(cluster: &Upgrade) -> Option<String> {
    let (now, previous) = (cluster.feature_level, version::PREVIOUS);
    // Controllers that are newer than the previous version migrate such a cluster, and refuse to finalize it.
    let is_migrating = cluster.running.iter().any(|one| one.feature_level > Some(OLDEST_LEVEL));
    (now < OLDEST_LEVEL).then(|| match is_migrating {
        true => "the data of an older version is not migrated yet; `pontoon status` says what that waits for".into(),
        false => format!(
            "the cluster is at feature level {now}, and this version runs only beside a finalized {previous}. If all \
             machines run {previous}, run `pontoon upgrade --finalize` first. Otherwise stop Pontoon on all machines, \
             install this version on all, and start them again"
        ),
    })
}

/// `previous` has each machine's name, and the level that its previous version reads, if that is known.
pub(super) fn check_way_back<'a>(
    now: u32,
    previous: impl Iterator<Item = (&'a str, Option<u32>)>,
) -> anyhow::Result<()> {
    let too_old = previous.filter(|(_, level)| level.is_some_and(|level| level < now));
    let names = Vec::from_iter(too_old.map(|(name, _)| name));
    ensure!(
        names.is_empty(),
        "nothing was changed: the feature level has risen to {now}, which the previous version of {} cannot read. \
         To run that version again, restore a backup from before the upgrade with it",
        names.join(", ")
    );
    Ok(())
}

const COPIES: &str = "From level 8 on, all data in a cluster with several sites gets a second copy. Existing apps get \
    it in the maintenance window, one at a time, and those with volumes restart once. `pontoon protect` shows what \
    that costs, and `pontoon protect --cluster --off` turns it off once the level has risen.";

pub(super) async fn finalize(session: &Session) -> anyhow::Result<()> {
    let before = session.client.send(call::check_upgrade()).await?.feature_level;
    session.client.send(call::finalize_upgrade()).await?;
    let after = session.client.send(call::check_upgrade()).await?;
    let text = |after: &Upgrade| match after.feature_level {
        level if level == before => format!("the feature level is already {level}"),
        level if before < SecondCopies::LEVEL => format!("raised the feature level from {before} to {level}\n{COPIES}"),
        level => format!("raised the feature level from {before} to {level}"),
    };
    Ok(output::print(session.format, &after, text)?)
}

/// What is left to do, if all controllers support a higher level than the cluster has.
pub(super) fn pending(cluster: &Upgrade) -> Option<String> {
    let (now, supported) = (cluster.feature_level, cluster.running.iter().filter_map(|one| one.feature_level).min()?);
    (supported > now).then(|| {
        format!(
            "Until the feature level rises, in a day, `pontoon upgrade --back` can return to a version that reads \
             level {now}, and new features wait. `pontoon upgrade --finalize` raises it to {supported} now.{}",
            if now < SecondCopies::LEVEL { format!("\n{COPIES}") } else { String::new() }
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finalizing_is_not_advised_while_a_migration_waits() {
        let of = |feature_level, reads| {
            let (role, name) = ("controller".into(), "north".into());
            let one = pontoon_api::RunningVersion { role, name, version: None, connected: true, feature_level: reads };
            let (obstacles, warnings) = (Vec::new(), Vec::new());
            obstacle(&Upgrade { feature_level, running: vec![one], obstacles, warnings, release_key: None })
        };
        let older = of(OLDEST_LEVEL - 1, Some(OLDEST_LEVEL)).unwrap();
        assert!(older.contains("--finalize") && !older.contains(version::VERSION), "{older}");
        let waits = of(OLDEST_LEVEL - 1, Some(OLDEST_LEVEL + 1)).unwrap();
        assert!(waits.contains("not migrated yet") && !waits.contains("--finalize"), "{waits}");
        assert_eq!(of(OLDEST_LEVEL, Some(OLDEST_LEVEL + 1)), None);
    }

    #[test]
    fn no_machine_goes_back_to_a_version_below_the_clusters_level() {
        let previous = [("north", Some(5)), ("east", Some(6)), ("west", None)];
        check_way_back(5, previous.into_iter()).unwrap();
        let refused = check_way_back(6, previous.into_iter()).unwrap_err().to_string();
        assert!(refused.contains("risen to 6, which the previous version of north cannot read"), "{refused}");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_machine_finds_the_level_of_its_previous_version() {
        use pontoon_model::Installation;

        let folder = tempfile::tempdir().unwrap();
        let machine = r#"printf '#!/bin/sh\n%s\n' "$PREVIOUS" >pontoon.previous; chmod +x pontoon.previous
            systemctl() { echo "{ path=./pontoon ; }"; }; dpkg() { false; }"#;
        let script = format!("{machine}\n{}", Installation::SCRIPT);
        for (previous, level) in [
            ("[ $1 = --version ] && echo pontoon 0.1.0", Some(3)),
            ("[ $1 != project ] && echo pontoon 0.1.0", Some(4)),
            ("echo pontoon 0.1.0", Some(5)),
            ("echo pontoon 1.0.0", Some(6)),
            (r#"[ $1 = version ] && echo '"feature_level": 12,' || echo pontoon 1.6.0"#, Some(12)),
            ("exit 1", None),
        ] {
            let mut shell = std::process::Command::new("sh");
            shell.args(["-c", &script, "sh", "about", "agent"]).env("PREVIOUS", previous).current_dir(folder.path());
            let about = String::from_utf8(shell.output().unwrap().stdout).unwrap();
            assert_eq!(Installation::parse(&about).unwrap().previous_level, level, "{previous}");
        }
    }
}
