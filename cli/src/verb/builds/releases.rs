//! `pontoon release list`: an app's releases, newest first.

use clap::Subcommand;
use pontoon_api::states::ReleaseState;
use pontoon_api::{Release, call};
use pontoon_model::Language;

use crate::args::AppArg;
use crate::output::{self, age, table};
use crate::progress::size;
use crate::session::{Session, app_of};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List an app's releases, newest first
    List(AppArg),
}

pub async fn run(session: &Session, app: &AppArg) -> anyhow::Result<()> {
    let releases = session.client.send(call::list_releases(&app_of(app)?)).await?;
    Ok(output::print(session.format, &releases, |releases| list(releases))?)
}

fn list(releases: &[Release]) -> String {
    let row = |release: &Release| {
        let state = if release.live { "live" } else { release.state.as_ref().map_or("", ReleaseState::as_str) };
        let commit =
            release.commit.as_ref().map(|commit| format!("{} {} ({})", commit.short(), commit.subject, commit.author));
        [
            release.number.to_string(),
            release.version.clone().unwrap_or_default(),
            state.to_owned(),
            age(release.created_at),
            runtime(&release.runtime, release.language),
            release.bundle.short(),
            size(release.bundle_size),
            [
                Some(release.reason.clone()),
                release.user.as_ref().map(|user| format!("by {user}")),
                commit,
                (!release.toolchains.is_empty()).then(|| output::escaped(&release.toolchains.join(", ")).to_string()),
                release.failure.clone(),
            ]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("; "),
        ]
    };
    let columns = ["RELEASE", "VERSION", "STATE", "AGE", "RUNTIME", "BUNDLE", "SIZE", "REASON"];
    table(columns, releases.iter().map(row))
}

/// What an app was built with. The oldest releases only record the language.
pub(super) fn runtime(name: &str, language: Language) -> String {
    if name.is_empty() { language.to_string() } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_kit::clock;
    use pontoon_model::{Digest, ReleaseNumber};

    use super::*;

    #[test]
    fn each_release_has_its_outcome() {
        let release = |number, live: bool| Release {
            changes: Vec::new(),
            number: ReleaseNumber(number),
            version: live.then(|| "1.1.0".to_owned()),
            created_at: clock::unix_millis() - 600_000,
            live,
            state: Some(if live { ReleaseState::Live } else { ReleaseState::Failed }),
            deployment: None,
            failure: (!live).then(|| "it was cancelled".into()),
            reason: "build b1".into(),
            language: Language::Python,
            runtime: "python-3.13".into(),
            bundle: Digest::of(b"x"),
            bundle_size: 3_400_000,
            commit: pontoon_model::Commit::new(&"ab".repeat(20), "Tea", "Add green tea").ok().filter(|_| live),
            reads_platform_files: true,
            rollback_changes: Vec::new(),
            has_framework_defaults: true,
            follows_declarations: true,
            toolchains: Vec::new(),
            user: None,
        };
        expect![[r#"
            RELEASE   VERSION   STATE    AGE   RUNTIME       BUNDLE         SIZE     REASON
            v2        1.1.0     live     10m   python-3.13   2d711642b726   3.4 MB   build b1; abababa Add green tea (Tea)
            v1        -         failed   10m   python-3.13   2d711642b726   3.4 MB   build b1; it was cancelled"#]]
        .assert_eq(&list(&[release(2, true), release(1, false)]));
    }
}
