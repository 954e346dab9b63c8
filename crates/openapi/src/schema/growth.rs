//! Slows a large compilation down while the process is short of memory, and ends that of a write before it is too late.
//!
//! The allocator returns freed memory within a second, and until then only some threads can reuse it. So the temporary
//! memory of the previous write, or a replaced version, can still be resident although no reservation counts it.

use std::time::Duration;

use tidegate_base::memory::compilation::{self, CompilationShortage};
use tidegate_base::memory::{CompiledMemory, limit_bytes, used_bytes};

/// Bytes by which a reservation grows between two measurements of the memory.
const STEP_BYTES: usize = 8 << 20;
/// Percentage of the memory in use from which a compilation waits. The rest is for storing the write.
const SHORT_PERCENT: u64 = 70;
/// Percentage of the memory in use from which the compilation of a write is refused.
const FULL_PERCENT: u64 = 80;
const PAUSE: Duration = Duration::from_millis(200);
/// Maximum number of pauses in a row; together they exceed the allocator's second.
const PAUSES_MAX: usize = 6;

/// As `compilation::reserve`. If memory is short, first waits for as long as its use falls.
pub(crate) fn reserve(bytes: usize) -> Result<(), CompilationShortage> {
    let steps = compilation::reserved_bytes() / STEP_BYTES;
    compilation::reserve(bytes)?;
    if compilation::reserved_bytes() / STEP_BYTES == steps {
        return Ok(());
    }

    let mut earlier = u64::MAX;
    for _ in 0..PAUSES_MAX {
        let used = used_bytes();
        if used < limit_bytes() / 100 * SHORT_PERCENT || used >= earlier {
            break;
        }
        earlier = used;
        std::thread::sleep(PAUSE);
    }

    // Reservations are estimates, and know nothing of traffic or of other writes that wait.
    let used = used_bytes();
    if used >= limit_bytes() / 100 * FULL_PERCENT {
        let counted = CompiledMemory::total_bytes() + compilation::reserved_bytes() as u64;
        compilation::check(used.saturating_sub(counted) as usize)?;
    }
    Ok(())
}
