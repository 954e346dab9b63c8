//! Decides how much of the memory and of the disk one body may take.

/// A body takes at most one of this many parts of the room that the other bodies leave, so the next one always finds some.
const PARTS: u64 = 4;
/// Maximum number of bytes of one body in memory, if there is a disk. It is also the size of a write to the file.
const MEMORY_BYTES_MAX: usize = 1 << 20;
/// Free space in bytes that bodies leave to the node's own files in any case.
const FREE_BYTES_MIN: u64 = 128 << 20;

/// The room for bodies in the temporary file.
#[derive(Clone, Copy)]
pub(super) struct DiskRoom {
    total_bytes: u64,
}

/// What one body has in the temporary file.
#[derive(Clone, Copy, Default)]
pub(super) struct DiskUse {
    pub bytes: u64,
    /// The greatest value that `bytes` has had.
    pub peak_bytes: u64,
}

/// Returns the number of bytes that a body may hold in memory. `unclaimed_bytes`: the memory that other bodies leave.
pub(super) fn memory_part(unclaimed_bytes: usize, has_disk: bool) -> usize {
    let part = unclaimed_bytes / PARTS as usize;
    if has_disk { part.min(MEMORY_BYTES_MAX) } else { part }
}

impl DiskRoom {
    /// `used_bytes`: what all bodies hold. The store and the logs share the disk, so bodies get at most half of the space
    /// that would be free without them.
    pub(super) fn new(free_bytes: u64, used_bytes: u64, bytes_max: u64) -> Self {
        let space = free_bytes.saturating_add(used_bytes);
        Self { total_bytes: (space / 2).min(space.saturating_sub(FREE_BYTES_MIN)).min(bytes_max) }
    }

    /// Whether a body may store `more_bytes` while all bodies hold `used_bytes`.
    pub(super) fn admits(self, own: DiskUse, used_bytes: u64, more_bytes: u64) -> bool {
        let left_by_others = self.total_bytes.saturating_sub(used_bytes.saturating_sub(own.bytes));
        // A body may refill what it has released, even if its part has shrunk. A download would otherwise pause until
        // its client has read the difference, and the service would time out.
        let part = (left_by_others / PARTS).max(own.peak_bytes);
        own.bytes + more_bytes <= part.min(left_by_others)
    }
}

impl DiskUse {
    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.peak_bytes = self.peak_bytes.max(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MIB: u64 = 1 << 20;

    proptest! {
        #[test]
        fn ten_endless_bodies_leave_room_for_another_and_for_the_node(
            disk_mib in 900..3_000_u64,
            turns in prop::collection::vec((0..10_usize, 1..400_usize), 0..60),
        ) {
            let mut bodies = [DiskUse::default(); 11];
            for (number, steps) in turns.into_iter().chain([(10, 4)]) {
                for _ in 0..steps {
                    let used = bodies.iter().map(|body| body.bytes).sum();
                    if DiskRoom::new(disk_mib * MIB - used, used, u64::MAX).admits(bodies[number], used, MIB) {
                        bodies[number].add(MIB);
                    }
                }
            }
            prop_assert_eq!(bodies[10].bytes, 4 * MIB);
            prop_assert!(bodies.iter().map(|body| body.bytes).sum::<u64>() <= disk_mib * MIB / 2);
        }
    }

    #[test]
    fn a_body_refills_what_it_has_released_unless_the_disk_is_nearly_full() {
        let own = DiskUse { bytes: 99 * MIB, peak_bytes: 100 * MIB };
        let admits = |free, more| DiskRoom::new(free * MIB, 300 * MIB, u64::MAX).admits(own, 300 * MIB, more * MIB);
        assert_eq!([admits(600, 1), admits(600, 2), admits(100, 1)], [true, false, false]);
    }
}
