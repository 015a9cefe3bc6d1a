//! A worker's connections to servos and to the balancers of other sites.

pub(crate) mod ending;
pub(crate) mod links;
pub(crate) mod pool;
pub(crate) mod progress;
pub(crate) mod pulse;
pub(crate) mod with_ending;
