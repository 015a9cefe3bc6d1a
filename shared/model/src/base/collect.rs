//! Collects pairs into a `BTreeMap` with less generated code.

use std::collections::BTreeMap;

/// `collect` sorts the pairs first, and so compiles a sort of about 17 kB for each type of map. These insert them one by one.
pub trait CollectMap: Iterator + Sized {
    /// Of pairs with the same key, the last one stays.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    /// Stops at the first error.
    fn try_collect_map<K: Ord, V, E>(self) -> Result<BTreeMap<K, V>, E>
    where
        Self: Iterator<Item = Result<(K, V), E>>,
    {
        let mut map = BTreeMap::new();
        for pair in self {
            let (key, value) = pair?;
            map.insert(key, value);
        }
        Ok(map)
    }
}

impl<I: Iterator> CollectMap for I {}
