//! Measures the free space of the file system that holds the node's files (`prefix`), and decides when it is low.

use std::io;
use std::path::Path;
use std::sync::Mutex;

use crate::lock::Lock;

/// Percentage of the volume in use from which it is low. Fly.io extends a volume before that.
const LOW_PERCENT: u64 = 80;
/// Free space in bytes that lasts for months, however large and full the volume is.
const AMPLE_BYTES: u64 = 2 << 30;
/// The large files that are replaced by writing a copy beside them.
const REWRITTEN_FILES: [&str; 3] = ["counts", "declarative.snapshot", "postgres.snapshot"];

static LATEST: Mutex<Option<VolumeSpace>> = Mutex::new(None);

/// The space of a volume in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeSpace {
    /// Without the part that is reserved for root.
    pub size_bytes: u64,
    pub free_bytes: u64,
    /// Size of the largest file that the node replaces by a copy.
    pub rewrite_bytes: u64,
}

impl VolumeSpace {
    /// Blocks as long as the volume does.
    pub fn measure(prefix: &Path) -> io::Result<Self> {
        let volume = rustix::fs::statvfs(prefix)?;
        let free_bytes = volume.f_bavail.saturating_mul(volume.f_frsize);
        let used_bytes = volume.f_blocks.saturating_sub(volume.f_bfree).saturating_mul(volume.f_frsize);
        let lengths = REWRITTEN_FILES.iter().filter_map(|name| Some(prefix.join(name).metadata().ok()?.len()));

        let size_bytes = used_bytes.saturating_add(free_bytes);
        let space = Self { size_bytes, free_bytes, rewrite_bytes: lengths.max().unwrap_or(0) };
        *LATEST.locked() = Some(space);
        Ok(space)
    }

    /// Returns the result of the last `measure` in this process, without accessing the volume.
    pub fn latest() -> Option<Self> {
        *LATEST.locked()
    }

    /// Whether the volume is nearly full, or will soon have no room for a rewrite. A file system that reports no size is
    /// never low.
    pub fn is_low(self) -> bool {
        let is_nearly_full = self.used_percent() >= LOW_PERCENT && self.free_bytes < AMPLE_BYTES;
        let hinders_rewrite = self.free_bytes < self.rewrite_bytes.saturating_add(self.rewrite_bytes / 4);
        self.size_bytes > 0 && (is_nearly_full || hinders_rewrite)
    }

    pub fn used_percent(self) -> u64 {
        (self.size_bytes - self.free_bytes).saturating_mul(100) / self.size_bytes.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_low_when_it_is_nearly_full_or_a_rewrite_barely_fits() {
        let check = |size_mib: u64, free_mib: u64, rewrite_mib: u64, expected: bool| {
            let space = VolumeSpace {
                size_bytes: size_mib << 20,
                free_bytes: free_mib << 20,
                rewrite_bytes: rewrite_mib << 20,
            };
            assert_eq!(space.is_low(), expected, "{space:?}");
        };
        check(1_000, 210, 70, false);
        check(1_000, 200, 70, true);
        check(1_000, 400, 300, false);
        check(1_000, 360, 300, true);
        check(500_000, 5_000, 70, false);
        check(500_000, 1_000, 0, true);
        check(0, 0, 70, false);
    }
}
