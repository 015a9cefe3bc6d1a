//! Files that an app has written, and that are in none of its volumes.

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{Action, App, Fate, Timestamp, advice, list_paths};

pub(crate) fn all(state: &State, app: &App, now: Timestamp) -> impl Iterator<Item = Problem> {
    [failed(state, app, now), undecided(state, app)].into_iter().flatten()
}

fn failed(state: &State, app: &App, now: Timestamp) -> Option<Problem> {
    let (why, name) = (adoption::failure(state, app, now)?, &app.name);
    let message = format!("the files that it has written cannot move into a volume: {why}");
    let problem = Problem::of_app(Critical, Kind::AdoptionFailed, name, message);
    let adopt = Action::Adopt { app: name.clone(), prefer: None };
    Some(problem.next_step(advice!("none of them is deleted; mend that, and run {}", adopt)))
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
    let adopt = |prefer: Option<&str>| Action::Adopt { app: name.clone(), prefer: prefer.map(str::to_owned) };
    let (message, keep) = match copies.iter().all(|copy| copy.fate == Fate::Conflicting) {
        true => (
            format!("earlier servos wrote other versions of files in {paths}, which are set aside"),
            advice!("{} uses that copy's instead", adopt(Some(newest.name()))),
        ),
        false => (
            format!("it runs without what earlier servos wrote to {paths}, which is set aside"),
            advice!("{} moves it into volumes, and all its servos to one host", adopt(None)),
        ),
    };
    let choice = keep.and(advice!("; {} deletes what is set aside", Action::Prune { app: owner.clone() }));
    let next_step = adoption::if_out_of_reach(state, app).unwrap_or(choice);
    Some(Problem::of_app(Warning, Kind::FilesUndecided, name, message).next_step(next_step))
}
