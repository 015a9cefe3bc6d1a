//! Keeps track of the free space on the disk, so that appends wait before the disk is full: sled should never see an
//! error for that.

use tokio::sync::watch;

use super::disk::Space;

/// Space kept free for votes, markers and the appends that must precede them: a full queue of the largest appends.
const RESERVE: u64 = 64 * 1024 * 1024;

/// On a small file system, this fraction is kept free instead.
const RESERVE_PART: u64 = 8;

/// Upper limit of how much the file grows per byte of entries: sled rewrites the neighbours of a key with it.
const GROWTH: u64 = 4;

/// sled's file grows by segments; any write may start a new one.
const SEGMENT: u64 = 512 * 1024;

/// Whether the log has room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskHealth {
    Fine,
    /// Too little space: appends wait until there is more, and new commands should be refused.
    Full {
        free: u64,
        /// Bytes that must be free before appends continue.
        needed: u64,
    },
}

/// Whether there is space for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RoomLeft {
    Enough,
    /// Only in the reserve.
    Reserve,
    Nothing,
}

/// The free space of a disk.
pub(super) struct Room {
    health: watch::Sender<DiskHealth>,
    space: Space,
    /// Free space that a waiting append needs.
    wanted: u64,
    /// The disk was full in the middle of a write, which is not done yet.
    out: bool,
}

impl Room {
    pub(super) fn new() -> Self {
        let space = Space { free: u64::MAX, total: u64::MAX };
        Self { health: watch::Sender::new(DiskHealth::Fine), space, wanted: 0, out: false }
    }

    pub(super) fn health(&self) -> watch::Receiver<DiskHealth> {
        self.health.subscribe()
    }

    fn reserve(&self) -> u64 {
        RESERVE.min(self.space.total / RESERVE_PART)
    }

    pub(super) fn is_fine(&self) -> bool {
        *self.health.borrow() == DiskHealth::Fine
    }

    /// Takes in the current free space. The disk is reported full a quarter of the reserve before appends must wait, so
    /// that those in flight still succeed, and fine again another quarter above that.
    pub(super) fn update(&mut self, space: Space) {
        self.space = space;
        let quarter = self.reserve() / 4;
        let fine_above = self.wanted.max(self.reserve() + if self.is_fine() { quarter } else { 2 * quarter });
        let now = match space.free {
            free if free >= fine_above && !self.out => DiskHealth::Fine,
            free => DiskHealth::Full { free, needed: self.wanted.max(self.reserve() + 2 * quarter) },
        };
        if now == DiskHealth::Fine {
            self.wanted = 0;
        }
        self.publish(now);
    }

    fn publish(&self, now: DiskHealth) {
        let was = *self.health.borrow();
        // This runs after every write, and each change wakes a task.
        self.health.send_if_modified(|health| std::mem::replace(health, now) != now);
        match (was, now) {
            (DiskHealth::Fine, DiskHealth::Full { free, needed }) => {
                tracing::error!(
                    free,
                    needed,
                    "the disk of the Raft log is full: nothing is appended until there is free space"
                );
            }
            (DiskHealth::Full { .. }, DiskHealth::Fine) => tracing::info!("the disk of the Raft log has space again"),
            _ => {}
        }
    }

    fn need(bytes: usize) -> u64 {
        bytes as u64 * GROWTH + SEGMENT
    }

    /// Where there is space to write `bytes` of entries.
    pub(super) fn left(&self, bytes: usize) -> RoomLeft {
        let need = Self::need(bytes);
        match self.space.free {
            free if free >= self.reserve().saturating_add(need) => RoomLeft::Enough,
            free if free >= need.saturating_add(self.reserve() / 4) => RoomLeft::Reserve,
            _ => RoomLeft::Nothing,
        }
    }

    /// An append of `bytes` has to wait.
    pub(super) fn hold(&mut self, bytes: usize) {
        self.wanted = self.wanted.max(self.reserve() + Self::need(bytes));
        self.publish(DiskHealth::Full { free: self.space.free, needed: self.wanted });
    }

    /// The disk was full in spite of the checks.
    pub(super) fn ran_out(&mut self) {
        self.space.free = 0;
        self.out = true;
        self.hold(0);
    }

    /// The write that had failed on the full disk is done.
    pub(super) fn write_done(&mut self) {
        self.out = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn room(free: u64) -> Room {
        let mut room = Room::new();
        room.update(Space { free: free * MIB, total: 64 * MIB });
        room
    }

    #[test]
    fn a_small_file_system_reserves_an_eighth() {
        assert_eq!(room(10).left(MIB as usize / 4), RoomLeft::Enough);
        assert_eq!(room(9).left(MIB as usize / 4), RoomLeft::Reserve);
        assert_eq!(room(2).left(MIB as usize / 4), RoomLeft::Nothing);
    }

    #[test]
    fn the_disk_is_reported_full_before_appends_must_wait() {
        let mut room = room(11);
        let health = room.health();
        assert_eq!(*health.borrow(), DiskHealth::Fine);
        for (free, fine) in [(9, false), (11, false), (12, true), (11, true)] {
            room.update(Space { free: free * MIB, total: 64 * MIB });
            assert_eq!(*health.borrow() == DiskHealth::Fine, fine, "{free} MiB");
        }
    }

    #[test]
    fn a_waiting_append_reports_how_much_space_it_needs() {
        let mut room = room(11);
        room.hold(4 * MIB as usize);
        assert_eq!(*room.health().borrow(), DiskHealth::Full { free: 11 * MIB, needed: 24 * MIB + SEGMENT });
        room.update(Space { free: 20 * MIB, total: 64 * MIB });
        assert!(!room.is_fine());
        room.update(Space { free: 25 * MIB, total: 64 * MIB });
        assert!(room.is_fine());
    }
}
