//! Draws the steps of a seed, runs them, and shrinks them.

use std::panic::{AssertUnwindSafe, catch_unwind};

use pontoon_core::level;

use super::actions::{Action, FINALIZE_UPGRADE, INTERRUPTIONS, THEMES};
use super::dice::Dice;
use pontoon_simulator::cluster::Cluster;
use pontoon_simulator::coverage::Coverage;
use pontoon_simulator::oracles::{self, Rule};

/// An episode sets up what its theme needs, and then draws mostly from that theme.
const EPISODES: usize = 2;
const STEPS_OF_EPISODE: usize = 36;

#[derive(Clone, Copy)]
struct Step {
    action: Action,
    dice: Dice,
    /// How long the cluster works before the next step. `None`: until it has nothing left to do.
    rounds: Option<u32>,
}

fn begins_before_upgrade(seed: u64) -> bool {
    seed % 7 == 6
}

fn new_cluster(seed: u64) -> Cluster {
    Cluster::new(if begins_before_upgrade(seed) { level::OLDEST } else { level::NEWEST })
}

fn draw(seed: u64) -> Vec<Step> {
    let (mut dice, mut steps) = (Dice::new(seed, 0), Vec::new());
    let mut theme = &THEMES[seed as usize % THEMES.len()];
    for _ in 0..EPISODES {
        // One in so many steps is not waited for, or is of another theme.
        let (haste, variety) = (dice.of(&[2, 4, 12]), dice.of(&[2, 6, 6]));
        let focus = seed + u64::from(dice.below(2));
        for &action in theme.opening {
            steps.push(Step { action, dice: Dice::new(dice.roll(), focus), rounds: None });
        }
        for _ in 0..STEPS_OF_EPISODE {
            let actions = if dice.one_in(variety) { dice.of(THEMES).actions } else { theme.actions };
            let most_rounds = dice.of(&[4, 8, 16]);
            let rounds = dice.one_in(haste).then(|| dice.below(most_rounds));
            steps.push(Step { action: dice.of(actions), dice: Dice::new(dice.roll(), focus), rounds });
            if rounds.is_some() && dice.one_in(3) {
                steps.push(Step { action: dice.of(INTERRUPTIONS), dice: Dice::new(dice.roll(), focus), rounds: None });
            }
        }
        theme = &THEMES[dice.below(THEMES.len() as u32) as usize];
    }
    if begins_before_upgrade(seed) {
        steps.insert(STEPS_OF_EPISODE * 2 / 3, Step { action: FINALIZE_UPGRADE, dice, rounds: None });
    }
    steps
}

fn take(cluster: &mut Cluster, Step { action, mut dice, rounds }: Step) {
    let taking = AssertUnwindSafe(|| {
        if (action.run)(cluster, &mut dice).is_none() {
            return;
        }
        cluster.coverage.steps += 1;
        match rounds {
            Some(rounds) => cluster.work_for(rounds),
            None => cluster.settle(),
        }
        oracles::after_step(cluster);
    });
    if catch_unwind(taking).is_err() {
        cluster.findings.add_at_any_level("nothing panics", action.name.to_owned());
    }
}

/// Returns the first failure of each rule.
pub fn run(seed: u64, coverage: &mut Coverage) -> Vec<Failure> {
    let (mut cluster, mut failures) = (new_cluster(seed), Vec::<Failure>::new());
    for (step, length) in draw(seed).into_iter().zip(1..) {
        take(&mut cluster, step);
        for rule in cluster.findings.broken.keys() {
            if failures.iter().all(|known| known.rule != *rule) {
                failures.push(Failure { rule, seed, length, action: step.action.name });
            }
        }
    }
    coverage.add(&cluster.coverage);
    failures
}

pub struct Failure {
    pub rule: Rule,
    pub seed: u64,
    pub length: usize,
    pub action: &'static str,
}

impl Failure {
    /// What happened in a sequence that breaks the rule, and from which no single step can be removed.
    pub fn shrunk(&self) -> String {
        let Self { rule, seed, length, .. } = *self;
        let mut steps = draw(seed)[..length].to_vec();
        let mut size = length.div_ceil(3);
        while self.remove_chunks(&mut steps, size) || size > 1 {
            size = size.div_ceil(2);
        }
        let mut cluster = new_cluster(seed);
        steps.iter().for_each(|step| take(&mut cluster, *step));
        let (found, story) = (&cluster.findings.broken[rule], cluster.story.join("\n  "));
        format!("  {story}\nfound: {found}\nreplay: {}", replay_command(seed))
    }

    /// Returns whether any could be removed.
    fn remove_chunks(&self, steps: &mut Vec<Step>, size: usize) -> bool {
        let (mut cluster, mut start, before) = (new_cluster(self.seed), 0, steps.len());
        while start + size < steps.len() {
            let mut trial = cluster.clone();
            let failing = steps[start + size..].iter().position(|step| {
                take(&mut trial, *step);
                trial.findings.broken.contains_key(self.rule)
            });
            if let Some(failing) = failing
                && steps[start + size + failing].action.name == self.action
            {
                steps.drain(start..start + size);
                steps.truncate(start + failing + 1);
            } else {
                steps[start..start + size].iter().for_each(|step| take(&mut cluster, *step));
                start += size;
            }
        }
        steps.len() < before
    }
}

fn replay_command(seed: u64) -> String {
    format!("PONTOON_MODEL_SEED={seed} cargo nextest run -p pontoon-core model::")
}
