//! Room for a one-off that fits nowhere: it borrows memory that servos have reserved, but mostly leave idle.
//!
//! Without that, a small server with an app and a database could run no migration, export or restore. If the host does
//! run out of memory, the kernel kills the one-off first.

use std::sync::Arc;

use pontoon_model::{Host, MemoryBytes};

use super::{Refusal, Want, free, refusal};
use crate::state::State;

/// A host lends to one at a time, and at most half of its memory.
pub(crate) fn can_lend(state: &State, host: &Host, memory: MemoryBytes) -> bool {
    let is_lending = state.reserved_memory(&host.name) > host.capacity.memory;
    !state.predates_idle_memory() && !is_lending && memory + memory <= host.capacity.memory
}

pub(crate) fn fits_or_lends(state: &State, host: &Host, one_off: &Want<'_>) -> bool {
    match refusal(state, host, one_off) {
        None => true,
        Some(Refusal::Full { .. }) => can_lend(state, host, one_off.size.memory),
        Some(_) => false,
    }
}

/// Of the hosts that lack nothing but unreserved memory, the one that lacks the least.
pub(crate) fn lender(state: &State, one_off: &Want<'_>) -> Option<Arc<Host>> {
    let lends = |host: &&Arc<Host>| free(state, host) < one_off.size.memory && fits_or_lends(state, host, one_off);
    state.hosts_that_belong().filter(lends).max_by_key(|host| free(state, host)).cloned()
}
