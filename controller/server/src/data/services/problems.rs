//! Problems that a PostgreSQL service gets over the years.

use std::time::Duration;

use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_core::State;
use pontoon_kit::clock;
use pontoon_model::{AppName, PostgresVersion, Timestamp};

const HALF_A_YEAR: Duration = Duration::from_hours(183 * 24);

pub(crate) fn end_of_life(app: &AppName, version: PostgresVersion, now: Timestamp) -> Option<Problem> {
    let end = version.end_of_life().filter(|end| now.plus(HALF_A_YEAR) >= *end)?;
    let message = format!("PostgreSQL {version} gets no security fixes after {:.10}", clock::rfc3339(end.0 / 1000));
    let step = match PostgresVersion::NEWEST {
        newest if newest > version => {
            format!("rehearse an upgrade with `pontoon db upgrade {app} --version {newest} --check`")
        }
        _ => "upgrade Pontoon, which then offers later versions".to_owned(),
    };
    Some(Problem::of_app(Severity::Warning, ProblemKind::VersionEndOfLife, app, message).next_step(step))
}

pub(crate) fn changed_collations(state: &State, app: &AppName) -> Option<Problem> {
    state.postgres_version(app).and(state.copies_of(app)).filter(|copies| copies.has_changed_collations)?;
    let message = "the library that sorts its text has changed, so its indexes may miss rows".to_owned();
    let step = format!("rebuild them with `pontoon exec --app {app} 'bash service.sh reindex'`; writes wait meanwhile");
    Some(Problem::of_app(Severity::Critical, ProblemKind::CollationChanged, app, message).next_step(step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_life_is_announced_half_a_year_before() {
        let on = |day: &str| {
            let now = Timestamp(clock::parse_rfc3339(&format!("{day}T12:00:00Z")).unwrap());
            end_of_life(&"db".parse().unwrap(), PostgresVersion(15), now).map(|problem| problem.to_string())
        };
        assert_eq!(on("2027-05-10"), None);
        for day in ["2027-05-12", "2028-01-01"] {
            assert!(on(day).unwrap().contains("PostgreSQL 15 gets no security fixes after 2027-11-11"), "{day}");
        }
    }
}
