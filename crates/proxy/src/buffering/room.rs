//! Decides how much of the memory and of the disk one body may take.

/// A body takes at most one of this many parts of the room that the other bodies leave, so the next one always finds some.
const PARTS: u64 = 4;
/// A body with `Appetite::Whole` leaves only one of this many parts.
const WHOLE_PARTS: u64 = 8;
/// Maximum number of bytes of one body that stay in memory, if there is a disk. It is also the size of a write to the file.
pub(super) const KEPT_BYTES_MAX: usize = 1 << 20;
/// Free space in bytes that bodies leave to the node's own files in any case.
const FREE_BYTES_MIN: u64 = 128 << 20;

/// How much of the disk a body asks for.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Appetite {
    /// The receiver gets the same data if the rest is streamed.
    #[default]
    Part,
    /// Streaming is a last resort: many servers read a chunked request as an empty one, and a plugin needs all data.
    Whole,
}

/// The memory that is free for a body.
#[derive(Clone, Copy)]
pub enum BodyMemoryRoom {
    /// Numbers of bytes that all bodies together can take further.
    Shared {
        /// Before memory is scarce.
        plentiful_bytes: usize,
        /// While their data is on its way to the disk.
        borrowable_bytes: usize,
    },
    /// The owner of the body has reserved memory for all of it.
    Reserved,
}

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
    pub appetite: Appetite,
}

impl BodyMemoryRoom {
    /// Returns the room with the memory that a body holds already.
    pub(super) fn with_own(self, own_bytes: usize) -> Self {
        match self {
            Self::Shared { plentiful_bytes, borrowable_bytes } => Self::Shared {
                plentiful_bytes: plentiful_bytes + own_bytes,
                borrowable_bytes: if borrowable_bytes == 0 { 0 } else { borrowable_bytes + own_bytes },
            },
            Self::Reserved => self,
        }
    }

    /// Returns the number of bytes that one body may keep in memory.
    pub(super) fn kept_bytes(self, has_disk: bool) -> usize {
        let Self::Shared { plentiful_bytes, .. } = self else { return usize::MAX };
        let part = plentiful_bytes / PARTS as usize;
        if has_disk { part.min(KEPT_BYTES_MAX) } else { part }
    }

    /// Returns the number of bytes up to which one body receives further data while it is being written. A slow client
    /// borrows nothing, because the disk keeps up with it.
    pub(super) fn borrowed_bytes(self) -> usize {
        match self {
            Self::Shared { borrowable_bytes, .. } => borrowable_bytes / 2,
            Self::Reserved => usize::MAX,
        }
    }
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
        let part = match own.appetite {
            Appetite::Part => left_by_others / PARTS,
            Appetite::Whole => left_by_others - left_by_others / WHOLE_PARTS,
        };
        // A body may refill what it has released, even if its part has shrunk. A download would otherwise pause until
        // its client has read the difference, and the service would time out.
        own.bytes + more_bytes <= part.max(own.peak_bytes).min(left_by_others)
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
    fn chunked_uploads_use_the_free_room_of_a_small_volume() {
        for (count, length_mib) in [(1, 400), (12, 35)] {
            let mut bodies = vec![DiskUse { appetite: Appetite::Whole, ..DiskUse::default() }; count];
            for step in 0..count * length_mib {
                let used = step as u64 * MIB;
                let body = &mut bodies[step % count];
                assert!(DiskRoom::new(950 * MIB - used, used, u64::MAX).admits(*body, used, MIB), "{count}: {step}");
                body.add(MIB);
            }
        }
    }

    #[test]
    fn a_body_refills_what_it_has_released_unless_the_disk_is_nearly_full() {
        let own = DiskUse { bytes: 99 * MIB, peak_bytes: 100 * MIB, appetite: Appetite::Part };
        let admits = |free, more| DiskRoom::new(free * MIB, 300 * MIB, u64::MAX).admits(own, 300 * MIB, more * MIB);
        assert_eq!([admits(600, 1), admits(600, 2), admits(100, 1)], [true, false, false]);
    }
}
