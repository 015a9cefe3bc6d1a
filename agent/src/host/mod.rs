//! What the other modules need of this machine: its disk, memory and network.

pub(crate) mod bridge_rule;
pub(crate) mod capacity;
pub(crate) mod disk;
pub(crate) mod extended_attributes;
pub(crate) mod folder;
pub(crate) mod frames;
pub(crate) mod internal_addresses;
pub(crate) mod iptables;
pub(crate) mod lines;
pub(crate) mod machine;
pub(crate) mod moving;
pub(crate) mod mtu;
pub(crate) mod new_folder;
pub(crate) mod walls;

/// Differs after each boot. It ends with a line break.
pub(crate) fn boot_id() -> std::io::Result<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id")
}
