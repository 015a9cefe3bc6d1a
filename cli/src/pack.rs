//! Packs folders and images, with the code that the dashboard uses too.

pub use pontoon_source::pack::*;
