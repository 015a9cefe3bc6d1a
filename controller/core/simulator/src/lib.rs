//! A simulated cluster around the real state, for the model test and for the tests that follow advice.
//!
//! - [`cluster`] plays the leader, the agents and their disks.
//! - [`oracles`] say what must hold. They keep their own records, apart from the product's rules.
//! - [`coverage`] counts the commands and operations that took effect.

pub mod cluster;
pub mod coverage;
pub mod oracles;

use std::convert::Infallible;
use std::fmt::Debug;
use std::str::FromStr;

use pontoon_core::{State, view};
use pontoon_model::{Assignment, HostName, Secret, SecretPlace};

fn name<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

/// With the secrets as they are stored.
fn assignment(state: &State, host: &HostName) -> Assignment {
    view::assignment(state, host, |_: &SecretPlace, value: &Secret| Ok::<_, Infallible>(value.0.clone())).unwrap()
}
