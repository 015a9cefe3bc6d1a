//! Files that an app has written, and that are in none of its volumes.

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{App, Fate, Timestamp, list_paths};

pub(crate) fn all(state: &State, app: &App, now: Timestamp) -> impl Iterator<Item = Problem> {
    [failed(state, app, now), undecided(state, app)].into_iter().flatten()
}

fn failed(state: &State, app: &App, now: Timestamp) -> Option<Problem> {
    let (why, name) = (adoption::failure(state, app, now)?, &app.name);
    let message = format!("the files that it has written cannot move into a volume: {why}");
    let problem = Problem::of_app(Critical, Kind::AdoptionFailed, name, message);
    Some(problem.next_step(format!("none of them is deleted; mend that, and run `pontoon volume adopt --app {name}`")))
}

fn undecided(state: &State, app: &App) -> Option<Problem> {
    let waits = |fate| match fate {
        Fate::Waiting => !adoption::is_automatic(state, app),
        Fate::Undecided | Fate::Conflicting => true,
        Fate::Replaced => false,
    };
    let copies = adoption::set_aside_of(state, app).map(|(_, copy)| copy);
    let copies = Vec::from_iter(copies.filter(|copy| waits(copy.fate) && state.adoption_of(&app.name).is_none()));
    let (newest, name, owner) = (copies.last()?, &app.name, state.data_owner(&app.name));
    let paths = copies.iter().flat_map(|copy| &copy.kept).map(|place| &place.path);
    let paths = list_paths(std::collections::BTreeSet::from_iter(paths));
    let (message, keep) = match copies.iter().all(|copy| copy.fate == Fate::Conflicting) {
        true => (
            format!("earlier servos wrote other versions of files in {paths}, which are set aside"),
            format!("`pontoon volume adopt --prefer {} --app {name}` uses that copy's instead", newest.name()),
        ),
        false => (
            format!("it runs without what earlier servos wrote to {paths}, which is set aside"),
            format!("`pontoon volume adopt --app {name}` moves it into volumes, and all its servos to one host"),
        ),
    };
    let next_step = format!("{keep}; `pontoon volume prune --app {owner}` deletes what is set aside");
    Some(Problem::of_app(Warning, Kind::FilesUndecided, name, message).next_step(next_step))
}
