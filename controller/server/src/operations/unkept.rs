//! Keeps an image update from deleting files outside volumes. Agents report those, so the core does not know them.

use pontoon_api::observability::usage::UnkeptFiles;
use pontoon_core::State;
use pontoon_core::command::Advance;
use pontoon_core::operations::{Next, image_update};
use pontoon_model::operations::{Author, Cause, Operation, Stop};

/// How the update ends instead of `advance`, if that would delete files without a warning to anybody.
pub(super) fn stop(state: &State, update: &Operation, advance: &Advance, unkept: &[UnkeptFiles]) -> Option<Stop> {
    let app = update.plan.app.as_ref()?;
    match advance {
        Advance::Begin(_) if update.plan.author == Author::Cluster => {
            Some(Stop::because(Cause::Warning, UnkeptFiles::warning(unkept, app)?))
        }
        Advance::Revert(_) => {
            let restarted = state.apps_of_owner(state.data_owner(app));
            let is_harmful = unkept.iter().any(|files| files.app != *app && restarted.contains(&&files.app));
            match image_update::without_revert(state, update.current_begun()?) {
                Next::Advance(Advance::Stop(stop)) if is_harmful => Some(stop),
                _ => None,
            }
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::operations::{Kind, Plan, Step};
    use pontoon_model::{OperationId, ProjectName, TokenId};

    use super::*;

    #[test]
    fn files_outside_volumes_stop_only_an_unattended_update() {
        let (state, _) = crate::apps::testing::cluster("@daily");
        let servo = state.servos().next().unwrap();
        let (app, now) = (&servo.app, state.time());
        let stops = |author, unkept: &[UnkeptFiles]| {
            let (project, steps) = (ProjectName::of_other_apps(), vec![Step::DeployImage { app: app.clone() }]);
            let update = Operation {
                id: OperationId(1),
                started_at: now,
                plan: Plan { kind: Kind::UpdateImage, app: Some(app.clone()), project, author, steps, created: vec![] },
                step: 0,
                since: now,
                begun: Vec::new(),
                interrupted: None,
                outcome: None,
                measured: None,
                owner: None,
                based_on: None,
                keeps_data: false,
            };
            stop(&state, &update, &Advance::Begin(Vec::new()), unkept).is_some()
        };
        let files = [UnkeptFiles {
            servo: servo.id,
            app: app.clone(),
            paths: vec!["/app/db.sqlite3".into()],
            set_aside: true,
            is_adopted: false,
        }];
        assert!(stops(Author::Cluster, &files));
        assert!(!stops(Author::Cluster, &[]));
        assert!(!stops(Author::Token { id: TokenId::default(), name: "ci".into() }, &files));
    }
}
