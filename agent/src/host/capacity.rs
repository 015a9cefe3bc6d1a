//! The memory and CPU that a host offers to servos.

use pontoon_model::{Capacity, CpuMillis, MemoryBytes};

use super::machine::{self, Machine};

/// Memory and cores for servos. The memory is `configured`, up to what the machine has. By default it is the memory of
/// the machine, or of the agent's container, minus a reserve and the `foreign` memory, which is used by others.
pub(crate) fn detect(configured: Option<MemoryBytes>, foreign: MemoryBytes) -> Capacity {
    let memory = offered(usable_memory(), configured, foreign);
    Capacity { memory, cpu: CpuMillis(machine::cores().saturating_mul(1000)) }
}

/// The memory of this machine, or the limit of the container that this process is in. Zero if it is unknown.
pub fn usable_memory() -> MemoryBytes {
    let mut machine = Machine::new();
    machine.container_limit().unwrap_or_else(|| machine.memory().total)
}

fn offered(total: MemoryBytes, configured: Option<MemoryBytes>, foreign: MemoryBytes) -> MemoryBytes {
    match configured {
        Some(configured) => configured.min(total),
        None => Capacity::memory_of_machine(total).saturating_sub(foreign),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_and_foreign_memory_are_subtracted() {
        let gib = |n: u64| MemoryBytes::mib(n * 1024);
        for (total, configured, foreign, expected) in [
            (gib(1), None, MemoryBytes(0), MemoryBytes::mib(768)),
            (gib(10), None, gib(2), gib(7)),
            (gib(1), None, gib(2), MemoryBytes(0)),
            (gib(10), Some(gib(2)), gib(5), gib(2)),
            (gib(1), Some(gib(2)), MemoryBytes(0), gib(1)),
        ] {
            assert_eq!(offered(total, configured, foreign), expected, "{total} {configured:?} {foreign}");
        }
    }

    #[test]
    fn this_machine_has_memory_and_cores() {
        let capacity = detect(None, MemoryBytes(0));
        assert!(capacity.cpu.0 >= 1000 && capacity.memory.0 > 0, "{capacity:?}");
    }
}
