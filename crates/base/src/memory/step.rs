//! Reserves the memory of a step that takes megabytes and cannot wait in between, such as parsing a long document.
//!
//! A step runs if the node has room for it beside the steps of other threads. Otherwise its thread blocks until those have
//! ended and the allocator has returned their memory. A step that would not fit even then is refused at once. While the
//! node has several `processes`, only one step that needs much of the spare memory runs at a time.

use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::lock::Lock;
use crate::memory::processes::NodeTurn;
use crate::memory::{measure, other_processes_bytes};

/// Steps of fewer bytes need no reservation: they fit into the memory that a full node leaves.
const LONG_STEP_BYTES: usize = 1 << 20;
/// A process may take one of this many parts of the spare memory beside the steps of other processes, for the same reason.
const SHARED_PARTS: usize = 16;
/// Time in which the allocator returns freed memory to the system.
const RETURNING_TIME: Duration = Duration::from_millis(1_200);
const PAUSE: Duration = Duration::from_millis(20);

static STEPS: RunningSteps = RunningSteps::new();

thread_local! {
    /// The part of `RunningSteps::reserved_bytes` that this thread holds.
    static OWN_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Memory that stays reserved until the value is dropped. Never keep it across an `await`: other threads block for it.
#[must_use]
pub struct StepMemory {
    steps: &'static RunningSteps,
    /// What the thread had reserved before. A step within a step is a part of it, so the greater amount counts.
    outer_bytes: usize,
    bytes: usize,
    node_turn: Option<NodeTurn>,
    _on_one_thread: PhantomData<*const ()>,
}

/// The node cannot spare the memory for a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StepShortage {
    needed_bytes: usize,
    spare_bytes: usize,
}

struct RunningSteps {
    reserved_bytes: AtomicUsize,
    /// Held by the thread that waits, so that no later step overtakes it.
    turn: Mutex<()>,
    /// The largest step whose memory may still be resident: its end, and its bytes.
    returning: Mutex<Option<(Instant, usize)>>,
}

impl StepMemory {
    fn of(steps: &'static RunningSteps) -> Self {
        Self { steps, outer_bytes: 0, bytes: 0, node_turn: None, _on_one_thread: PhantomData }
    }

    /// Reserves this many bytes beyond what the step has allocated already.
    pub fn reserve(bytes: usize) -> Result<Self, StepShortage> {
        let mut memory = Self::default();
        memory.raise_to(bytes)?;
        Ok(memory)
    }

    /// As `reserve`, for a step that learns its need as it goes. Costs one comparison unless the need has grown.
    pub fn raise_to(&mut self, bytes: usize) -> Result<(), StepShortage> {
        if bytes <= self.bytes.max(LONG_STEP_BYTES) {
            return Ok(());
        }
        self.raise_within(bytes, || measure().spare_bytes() as usize)
    }

    #[cold]
    fn raise_within(&mut self, bytes: usize, spare_bytes: impl Fn() -> usize) -> Result<(), StepShortage> {
        let steps = self.steps;
        let own_bytes = OWN_BYTES.get();
        if self.bytes == 0 {
            self.outer_bytes = own_bytes;
        }

        // A part of a running step goes on while it fits. In the line, it would let a second step begin beside the first.
        let others_bytes = steps.reserved_bytes.load(Relaxed) - own_bytes;
        if bytes <= own_bytes && bytes + others_bytes <= spare_bytes() {
            self.bytes = own_bytes.min(bytes + bytes / 8);
            return Ok(());
        }

        // A waiting thread allocates nothing. If its reservation counted, two threads could wait for each other.
        steps.set_own(0);
        let needed_bytes = bytes.max(own_bytes);
        // Before the turn in this process, which the thread with the node's turn may need for a part of its step.
        if self.node_turn.is_none() && needed_bytes.saturating_add(others_bytes) > spare_bytes() / SHARED_PARTS {
            self.node_turn = NodeTurn::take();
        }
        let _turn = steps.turn.locked();
        let waited = steps.wait_for(needed_bytes, spare_bytes, foreign_returning_bytes);
        if waited.is_ok() {
            // A little more, so that a growing step does not measure the node for each piece.
            self.bytes = bytes + bytes / 8;
        }
        steps.set_own(self.bytes.max(own_bytes));
        waited
    }
}

impl Default for StepMemory {
    fn default() -> Self {
        Self::of(&STEPS)
    }
}

impl Drop for StepMemory {
    fn drop(&mut self) {
        if self.bytes > 0 {
            if self.bytes >= self.steps.returning_bytes() {
                *self.steps.returning.locked() = Some((Instant::now(), self.bytes));
            }
            self.steps.set_own(self.outer_bytes);
        }
    }
}

impl RunningSteps {
    const fn new() -> Self {
        Self { reserved_bytes: AtomicUsize::new(0), turn: Mutex::new(()), returning: Mutex::new(None) }
    }

    fn set_own(&self, bytes: usize) {
        self.reserved_bytes.fetch_add(bytes, Relaxed);
        self.reserved_bytes.fetch_sub(OWN_BYTES.replace(bytes), Relaxed);
    }

    fn returning_bytes(&self) -> usize {
        self.returning.locked().filter(|(end, _)| end.elapsed() < RETURNING_TIME).map_or(0, |(_, bytes)| bytes)
    }

    fn wait_for(
        &self,
        needed_bytes: usize,
        spare_bytes: impl Fn() -> usize,
        foreign_returning_bytes: impl Fn() -> usize,
    ) -> Result<(), StepShortage> {
        loop {
            let others_bytes = self.reserved_bytes.load(Relaxed);
            // Each of two threads may have left the memory of such a step behind.
            let expected_bytes = others_bytes + 2 * self.returning_bytes();
            let spare_bytes = spare_bytes();
            if needed_bytes.saturating_add(others_bytes) <= spare_bytes {
                return Ok(());
            }
            if needed_bytes > spare_bytes + expected_bytes + foreign_returning_bytes() {
                return Err(StepShortage { needed_bytes, spare_bytes });
            }
            std::thread::sleep(PAUSE);
        }
    }
}

/// Returns the most memory that other processes may still return, as one of their steps may have had the last turn.
fn foreign_returning_bytes() -> usize {
    if NodeTurn::age().is_some_and(|age| age < RETURNING_TIME) { other_processes_bytes() as usize } else { 0 }
}

impl fmt::Display for StepShortage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needed = self.needed_bytes.div_ceil(1 << 20);
        write!(formatter, "it needs {needed} MB, but the node has {} MB free: add memory", self.spare_bytes >> 20)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use super::*;

    const MIB: usize = 1 << 20;

    fn reserve(steps: &'static RunningSteps, bytes: usize) -> Result<StepMemory, StepShortage> {
        let mut memory = StepMemory::of(steps);
        memory.raise_within(bytes, || 100 * MIB).map(|()| memory)
    }

    #[test]
    fn a_step_that_cannot_fit_is_refused_with_the_numbers() {
        static STEPS: RunningSteps = RunningSteps::new();
        let outer = reserve(&STEPS, 8 * MIB).unwrap();
        let shortage = reserve(&STEPS, 101 * MIB).err().unwrap();
        assert_eq!(shortage.to_string(), "it needs 101 MB, but the node has 100 MB free: add memory");

        assert_eq!(STEPS.reserved_bytes.load(Relaxed), outer.bytes);
        drop(outer);
        assert_eq!(STEPS.reserved_bytes.load(Relaxed), 0);
    }

    #[test]
    fn a_part_of_a_step_needs_no_room_for_what_the_step_has_allocated_already() {
        static STEPS: RunningSteps = RunningSteps::new();
        let outer = reserve(&STEPS, 90 * MIB).unwrap();
        let part = |bytes| StepMemory::of(&STEPS).raise_within(bytes, || 50 * MIB).is_ok();
        assert_eq!([40 * MIB, 60 * MIB].map(part), [true, false]);
        assert_eq!(STEPS.reserved_bytes.load(Relaxed), outer.bytes);
    }

    #[test]
    fn a_step_waits_only_if_returning_memory_can_make_room_for_it() {
        static STEPS: RunningSteps = RunningSteps::new();
        // An end in the future does not expire during the test.
        *STEPS.returning.locked() = Some((Instant::now() + Duration::from_hours(1), 10 * MIB));
        let measurements = Cell::new(0);
        let spare_bytes = || 100 * MIB + measurements.replace(measurements.get() + 1) * 5 * MIB;

        assert!(STEPS.wait_for(200 * MIB, spare_bytes, || 0).is_err());
        assert_eq!(measurements.take(), 1);
        assert!(STEPS.wait_for(110 * MIB, spare_bytes, || 0).is_ok());
        assert_eq!(measurements.take(), 3);
        assert!(STEPS.wait_for(130 * MIB, spare_bytes, || 10 * MIB).is_ok());
    }

    #[test]
    fn steps_that_do_not_fit_together_run_one_after_the_other_also_within_other_steps() {
        static STEPS: RunningSteps = RunningSteps::new();
        let running = AtomicUsize::new(0);
        let have_begun = Barrier::new(3);
        thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let _outer = reserve(&STEPS, 24 * MIB).unwrap();
                    have_begun.wait();
                    let _inner = reserve(&STEPS, 80 * MIB).unwrap();
                    assert_eq!(running.fetch_add(1, Relaxed), 0);
                    thread::sleep(2 * PAUSE);
                    running.fetch_sub(1, Relaxed);
                });
            }
        });
        assert_eq!(STEPS.reserved_bytes.load(Relaxed), 0);
    }
}
