//! The model test: random sequences of all commands and operations, on a simulated cluster.
//!
//! - `sequence` draws steps from a seed, runs them, and shrinks those that fail.
//! - `actions` are what people do, and what goes wrong. Each chooses its arguments from the state.
//! - [`pontoon_simulator`] has the cluster and the oracles.
//!
//! The test also fails if a command or an operation never took effect.

mod actions;
mod dice;
mod sequence;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pontoon_simulator::coverage::Coverage;
use sequence::Failure;

/// About a minute without optimization.
const STEPS: u64 = 12_000;
const EXAMPLES_OF_RULE: usize = 3;

#[expect(clippy::disallowed_methods, reason = "it only chooses the seeds")]
fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect(name))
}

/// For the failures of one rule. Those that end with different actions often have different causes.
fn report(all: &[Failure]) {
    let count = |action| all.iter().filter(|failure| failure.action == action).count();
    let mut examples = Vec::from_iter(all);
    examples.sort_by_key(|failure| (Reverse(count(failure.action)), failure.action, failure.length));
    examples.dedup_by_key(|failure| failure.action);
    let seeds = Vec::from_iter(all.iter().map(|failure| failure.seed));
    for example in examples.into_iter().take(EXAMPLES_OF_RULE) {
        println!("\nBROKEN by the seeds {seeds:?}: {}\n{}", example.rule, example.shrunk());
    }
}

#[test]
fn no_sequence_of_commands_breaks_a_rule_or_loses_data() {
    let replayed = setting("PONTOON_MODEL_SEED");
    let default_steps = if replayed.is_some() { 1 } else { STEPS };
    let wanted = setting("PONTOON_MODEL_STEPS").unwrap_or(default_steps);
    let (mut seed, mut coverage) = (replayed.unwrap_or(0), Coverage::default());
    let mut failures = BTreeMap::<_, Vec<Failure>>::new();
    while coverage.steps < wanted {
        for failure in sequence::run(seed, &mut coverage) {
            failures.entry(failure.rule).or_default().push(failure);
        }
        seed += 1;
    }
    println!("{coverage}");
    failures.values().for_each(|all| report(all));
    assert!(failures.is_empty(), "broken rules: {:#?}", failures.keys());
    if replayed.is_none() {
        assert_eq!(coverage.missing(), [""; 0], "these never took effect; draw them in tests/model/actions");
    }
}
