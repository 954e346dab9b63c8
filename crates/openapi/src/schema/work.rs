//! Bounds the CPU time and the stack of a validation.
//!
//! The cost of a schema cannot be read from its size: alternatives multiply with each level of the value. The library
//! has no way to stop a validation, but it reads the value through `instance`, which charges each access here. When
//! the allowance is used up, the stack unwinds to `within`, as salsa cancels a query.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use tidegate_base::pace::thread_cpu_time;

/// Number of steps between two readings of the clock. A step takes about 20 ns, and 10 µs at worst.
const STEPS_PER_READING: isize = 1_024;
/// Bytes of stack that a validation may use: half of that of a thread.
const STACK_BYTES_MAX: usize = 1 << 20;
/// Maximum number of errors that the library may build. Each holds a part of the schema.
const ERRORS_MAX: usize = 128;

/// Where a check runs, which determines how much it may cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckEffort {
    /// On a worker thread, whose other clients wait meanwhile.
    Brief,
    /// On a background thread for short work.
    Moderate,
    /// On a background thread for long work.
    Thorough,
}

/// The check would cost more than its `CheckEffort` allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TooCostly;

/// The library has built `ERRORS_MAX` errors.
struct TooManyErrors;

struct Allowance {
    effort: Cell<CheckEffort>,
    steps_left: Cell<isize>,
    /// The CPU time of the thread at the first reading. Most checks end before it.
    began: Cell<Option<Duration>>,
    /// The lowest address that the stack may reach.
    stack_floor: Cell<usize>,
    errors_left: Cell<usize>,
}

thread_local! {
    static ALLOWANCE: Allowance = const {
        Allowance {
            effort: Cell::new(CheckEffort::Brief),
            steps_left: Cell::new(0),
            began: Cell::new(None),
            stack_floor: Cell::new(0),
            errors_left: Cell::new(0),
        }
    };
}

impl CheckEffort {
    fn cpu_time_max(self) -> Duration {
        match self {
            Self::Brief => Duration::from_millis(1),
            Self::Moderate => Duration::from_millis(10),
            Self::Thorough => Duration::from_secs(2),
        }
    }
}

/// Runs a check, unless it costs too much.
pub(crate) fn within<T>(effort: CheckEffort, check: impl FnOnce() -> T) -> Result<T, TooCostly> {
    ALLOWANCE.with(|allowance| {
        allowance.effort.set(effort);
        allowance.steps_left.set(STEPS_PER_READING);
        allowance.began.set(None);
        allowance.stack_floor.set(stack_address().saturating_sub(STACK_BYTES_MAX));
    });
    until::<TooCostly, T>(check).ok_or(TooCostly)
}

/// Runs a search for errors. Returns `None` if it finds too many.
pub(super) fn with_few_errors<T>(search: impl FnOnce() -> T) -> Option<T> {
    ALLOWANCE.with(|allowance| allowance.errors_left.set(ERRORS_MAX));
    until::<TooManyErrors, T>(search)
}

pub(crate) fn effort() -> CheckEffort {
    ALLOWANCE.with(|allowance| allowance.effort.get())
}

#[inline]
pub(crate) fn charge(steps: usize) {
    let left = ALLOWANCE.with(|allowance| {
        allowance.steps_left.update(|left| left.wrapping_sub_unsigned(steps));
        allowance.steps_left.get()
    });
    if left < 0 {
        read_clock();
    }
}

/// Charges work of any length that cannot be interrupted.
pub(super) fn charge_long_step() {
    charge(STEPS_PER_READING.unsigned_abs() + 1);
}

/// Charges the step into an array or an object.
#[inline]
pub(super) fn charge_descent() {
    if stack_address() < ALLOWANCE.with(|allowance| allowance.stack_floor.get()) {
        give_up();
    }
    charge(1);
}

pub(super) fn charge_error() {
    match ALLOWANCE.with(|allowance| allowance.errors_left.get().checked_sub(1)) {
        Some(left) => ALLOWANCE.with(|allowance| allowance.errors_left.set(left)),
        None => resume_unwind(Box::new(TooManyErrors)),
    }
    charge(STEPS_PER_READING.unsigned_abs() / 8);
}

/// Ends the check with `TooCostly`.
#[cold]
pub(crate) fn give_up() -> ! {
    // Unlike a panic, this calls no hook, and so logs nothing.
    resume_unwind(Box::new(TooCostly))
}

#[cold]
fn read_clock() {
    let now = thread_cpu_time();
    let is_over = ALLOWANCE.with(|allowance| {
        let began = allowance.began.get().unwrap_or(now);
        allowance.began.set(Some(began));
        allowance.steps_left.set(STEPS_PER_READING);
        now.saturating_sub(began) > allowance.effort.get().cpu_time_max()
    });
    if is_over {
        give_up();
    }
}

/// Returns `None` if `work` unwinds with an `End`.
fn until<End: 'static, T>(work: impl FnOnce() -> T) -> Option<T> {
    // The state of a validation is on its stack, so nothing is left half changed.
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => Some(result),
        Err(payload) if payload.is::<End>() => None,
        Err(payload) => resume_unwind(payload),
    }
}

#[inline(always)]
fn stack_address() -> usize {
    let marker = 0_u8;
    (&raw const marker).addr()
}
