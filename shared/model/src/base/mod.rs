//! Names, ids, units and other small values that every feature uses.

pub mod architecture;
pub mod collect;
pub mod digest;
pub mod ids;
pub mod labels;
pub mod names;
mod schema;
pub mod time;
pub mod units;
