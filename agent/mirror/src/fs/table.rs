//! Nodes by their number. There may be millions, so they lie side by side, and only their index has empty places.

use std::ffi::OsStr;
use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use smallvec::SmallVec;

pub struct Node {
    number: u64,
    /// How often the kernel has been told of it, and the names of other nodes in it.
    pub references: u64,
    /// Each with its folder.
    pub names: SmallVec<[(u64, Box<OsStr>); 1]>,
}

#[derive(Default)]
pub struct Table {
    nodes: Vec<Node>,
    /// Their positions.
    index: HashTable<u32>,
    hasher: RandomState,
}

impl Table {
    fn position(&self, number: u64) -> Option<usize> {
        let found = self.index.find(self.hasher.hash_one(number), |at| self.nodes[*at as usize].number == number);
        found.map(|at| *at as usize)
    }

    pub fn get(&self, number: u64) -> Option<&Node> {
        self.position(number).map(|at| &self.nodes[at])
    }

    pub fn get_mut(&mut self, number: u64) -> Option<&mut Node> {
        self.position(number).map(|at| &mut self.nodes[at])
    }

    pub fn get_or_add(&mut self, number: u64) -> &mut Node {
        let at = self.position(number).unwrap_or_else(|| {
            self.nodes.push(Node { number, references: 0, names: SmallVec::new() });
            self.add_to_index(self.nodes.len() - 1);
            self.nodes.len() - 1
        });
        &mut self.nodes[at]
    }

    /// The last node takes its place.
    pub fn remove(&mut self, number: u64) {
        let Some(at) = self.position(number) else { return };
        self.remove_from_index(at);
        self.remove_from_index(self.nodes.len() - 1);
        self.nodes.swap_remove(at);
        if at < self.nodes.len() {
            self.add_to_index(at);
        }
        // The kernel forgets most nodes when it needs memory.
        if self.nodes.len() < self.nodes.capacity() / 4 {
            self.nodes.shrink_to_fit();
            self.index.shrink_to_fit(|at| self.hasher.hash_one(self.nodes[*at as usize].number));
        }
    }

    fn add_to_index(&mut self, at: usize) {
        let hash = |at: &u32| self.hasher.hash_one(self.nodes[*at as usize].number);
        self.index.insert_unique(hash(&(at as u32)), at as u32, hash);
    }

    fn remove_from_index(&mut self, at: usize) {
        let hash = self.hasher.hash_one(self.nodes[at].number);
        if let Ok(entry) = self.index.find_entry(hash, |found| *found as usize == at) {
            entry.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn it_has_what_a_map_has_while_it_grows_and_shrinks() {
        let (mut random, mut table, mut map) = (StdRng::seed_from_u64(1), Table::default(), HashMap::new());
        for step in 0..20_000 {
            let (number, is_growing) = (random.random_range(0..300), step / 2000 % 2 == 0);
            if random.random_bool(if is_growing { 0.8 } else { 0.02 }) {
                table.get_or_add(number).references += 1;
                *map.entry(number).or_insert(0) += 1;
            } else {
                table.remove(number);
                map.remove(&number);
            }
            let other = random.random_range(0..300);
            assert_eq!(table.get(other).map(|node| node.references), map.get(&other).copied());
            assert_eq!((table.nodes.len(), table.index.len()), (map.len(), map.len()));
        }
    }
}
