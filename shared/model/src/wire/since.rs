//! Fields that a later feature level has added: what `#[since(LEVEL)]` expands to.
//!
//! serde cannot pass arguments to a field, so the level that is being read or written is kept in a thread-local for the duration of
//! that call. Elsewhere, as in the REST API, it is the newest level.

use std::cell::Cell;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use super::JSON_LEVEL;
use crate::{NEWEST_LEVEL, legacy};

#[derive(Clone, Copy)]
struct Context {
    /// The level that is being read or written.
    level: u32,
    /// The highest level of a field that is set, written or not.
    needed: u32,
}

thread_local! {
    static CONTEXT: Cell<Context> = const { Cell::new(Context { level: NEWEST_LEVEL, needed: 0 }) };
}

/// Restores the context, also after a panic.
struct Restore(Context);

impl Drop for Restore {
    fn drop(&mut self) {
        CONTEXT.set(self.0);
    }
}

/// Runs a serializer or deserializer at `level`. Also returns the highest level of the set fields that a serializer met, or 0.
pub(super) fn at_level<R>(level: u32, run: impl FnOnce() -> R) -> (R, u32) {
    let _restore = Restore(CONTEXT.replace(Context { level, needed: 0 }));
    (run(), CONTEXT.get().needed)
}

/// A field that feature level `LEVEL` has added.
#[doc(hidden)]
#[derive(Debug)]
pub struct Since<const LEVEL: u32>;

impl<const LEVEL: u32> Since<LEVEL> {
    pub fn is_omitted<T: Default + PartialEq>(value: &T) -> bool {
        const { assert!(LEVEL <= NEWEST_LEVEL, "#[since] names a level above NEWEST_LEVEL") };
        let (context, is_set) = (CONTEXT.get(), *value != T::default());
        if is_set {
            CONTEXT.set(Context { needed: context.needed.max(LEVEL), ..context });
        }
        // A bincode layout has all of its fields, set or not.
        LEVEL > context.level || (LEVEL >= JSON_LEVEL && !is_set)
    }

    pub fn deserialize<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
        if Self::is_absent(&from) { Ok(T::default()) } else { T::deserialize(from) }
    }

    pub fn deserialize_json_text<'de, T: DeserializeOwned + Default, D: Deserializer<'de>>(
        from: D,
    ) -> Result<T, D::Error> {
        if Self::is_absent(&from) { Ok(T::default()) } else { legacy::json_text::deserialize(from) }
    }

    /// JSON names the fields that it has, but bincode would read the bytes of the next one.
    fn is_absent<'de>(from: &impl Deserializer<'de>) -> bool {
        !from.is_human_readable() && LEVEL > CONTEXT.get().level
    }
}
