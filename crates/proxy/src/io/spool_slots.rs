//! One temporary file for the bodies of all slow clients, divided into slots of equal size.
//!
//! These bodies can be streamed instead, so the file takes only space that is plentiful, and a single descriptor. The
//! space of a piece returns to the file system soon after the piece was sent. All calls that touch the disk must run on
//! the threads of the spool.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Mutex, OnceLock};

use tidegate_base::lock::Lock;

/// Size in bytes of the pieces in which bodies are written and read.
pub const PIECE_BYTES: usize = 64 * 1024;
/// Number of released slots whose space is freed together.
const SWEPT_SLOTS: usize = 16;

/// The file, which is created when it is first needed.
#[derive(Default)]
pub(super) struct SlotFile {
    file: OnceLock<File>,
    table: Mutex<SlotTable>,
}

/// The number of a slot in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SlotNumber(u64);

/// Decides which slot a piece gets.
#[derive(Default)]
struct SlotTable {
    /// Number of slots that the file has.
    count: u64,
    /// Number of slots that hold a piece.
    taken: u64,
    /// Unused slots that still occupy space.
    released: Vec<SlotNumber>,
    /// Unused slots that occupy no space.
    vacant: Vec<SlotNumber>,
}

impl SlotFile {
    /// Returns the file. Creates it in `folder` if necessary.
    pub(super) fn open(&self, folder: &Path) -> io::Result<&File> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let created = tempfile::tempfile_in(folder)?;
        Ok(self.file.get_or_init(|| created))
    }

    /// Returns the size in bytes of the slots that hold a piece.
    pub(super) fn used_bytes(&self) -> u64 {
        self.table.locked().taken * PIECE_BYTES as u64
    }

    /// Returns an unused slot, unless the used ones would then exceed `bytes_max`.
    pub(super) fn take(&self, bytes_max: u64) -> Option<SlotNumber> {
        self.table.locked().take(bytes_max / PIECE_BYTES as u64)
    }

    /// Makes a slot available again. Returns whether `sweep` is due.
    pub(super) fn release(&self, slot: SlotNumber) -> bool {
        self.table.locked().release(slot)
    }

    /// Returns the space of the released slots to the file system.
    pub(super) fn sweep(&self) {
        let Some(file) = self.file.get() else { return };
        let slots = std::mem::take(&mut self.table.locked().released);
        for slot in &slots {
            // Where the file system cannot do this, the space stays with the file and is reused.
            #[cfg(target_os = "linux")]
            {
                use rustix::fs::{FallocateFlags, fallocate};
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                let _ = fallocate(file, flags, slot.offset(), PIECE_BYTES as u64);
            }
        }
        self.table.locked().vacant.extend(slots);
    }

    pub(super) fn read(&self, slot: SlotNumber, length: usize) -> io::Result<Vec<u8>> {
        let file = self.file.get().ok_or_else(|| io::Error::other("the file is not open"))?;
        let mut data = vec![0; length];
        file.read_exact_at(&mut data, slot.offset())?;
        Ok(data)
    }
}

impl SlotNumber {
    /// Returns the position of the slot in the file.
    pub(super) fn offset(self) -> u64 {
        self.0 * PIECE_BYTES as u64
    }
}

impl SlotTable {
    fn take(&mut self, taken_max: u64) -> Option<SlotNumber> {
        if self.taken >= taken_max {
            return None;
        }
        self.taken += 1;
        self.released.pop().or_else(|| self.vacant.pop()).or_else(|| {
            self.count += 1;
            Some(SlotNumber(self.count - 1))
        })
    }

    fn release(&mut self, slot: SlotNumber) -> bool {
        self.taken -= 1;
        self.released.push(slot);
        self.released.len() == SWEPT_SLOTS || self.taken == 0
    }
}

/// Appends the start of `slices` to `piece`, until that has `PIECE_BYTES`. Returns the number of appended bytes.
pub fn fill_piece(piece: &mut Vec<u8>, slices: &[&[u8]]) -> usize {
    let before = piece.len();
    let offered: usize = slices.iter().map(|slice| slice.len()).sum();
    let length = (before + offered).min(PIECE_BYTES);
    if length > piece.capacity() {
        piece.reserve_exact(length.next_power_of_two() - before);
    }
    for slice in slices {
        piece.extend_from_slice(&slice[..slice.len().min(length - piece.len())]);
    }
    length - before
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_slot_is_given_twice_and_the_file_stays_within_its_bound(
            steps in prop::collection::vec(prop::option::of(any::<prop::sample::Index>()), 0..300),
            taken_max in 1..40_u64,
        ) {
            let mut table = SlotTable::default();
            let mut taken = Vec::new();
            for step in steps {
                if let Some(index) = step.filter(|_| !taken.is_empty()) {
                    if table.release(taken.swap_remove(index.index(taken.len()))) {
                        table.vacant.append(&mut table.released);
                    }
                } else if let Some(slot) = table.take(taken_max) {
                    prop_assert!(!taken.contains(&slot));
                    taken.push(slot);
                } else {
                    prop_assert_eq!(taken.len() as u64, taken_max);
                }
                prop_assert!(table.count <= taken_max && table.released.len() < SWEPT_SLOTS);
                prop_assert!(!taken.is_empty() || table.released.is_empty());
            }
        }

        #[test]
        fn a_piece_takes_the_start_of_the_data_and_no_more_than_its_size(
            lengths in prop::collection::vec(0..30_000_usize, 0..8),
        ) {
            let parts: Vec<Vec<u8>> = lengths.iter().zip(0..).map(|(length, byte)| vec![byte; *length]).collect();
            let mut piece = Vec::new();
            let mut taken = 0;
            for pair in parts.chunks(2) {
                taken += fill_piece(&mut piece, &pair.iter().map(Vec::as_slice).collect::<Vec<_>>());
            }
            let all = parts.concat();
            prop_assert!(piece == all[..all.len().min(PIECE_BYTES)]);
            prop_assert!(taken == piece.len() && piece.capacity() <= PIECE_BYTES);
        }
    }
}
