//! Reserves the memory of a compilation before the compilation takes it.
//!
//! A process runs one compilation at a time (`exclusively`). Before each step, the compilation calls `reserve`. The
//! validation of a write runs within a `CompilationRoom`, where that call fails if the step does not fit beside all that
//! is compiled already. Elsewhere it never fails, because a configuration that was stored has to be served.
//!
//! The room is thread-local, because the functions that validate a plugin's config take no argument but the config.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::sync::{Arc, Mutex};

use crate::lock::Lock;
use crate::memory::CompiledMemory;

/// Held during a compilation.
static COMPILING: Mutex<()> = Mutex::new(());

thread_local! {
    static RULE: RefCell<CompilationRule> = const { RefCell::new(CompilationRule::Unlimited) };
    /// The bytes that the running compilation has reserved.
    static RESERVED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// The memory for the compilations of one write. It keeps their results until it is dropped, so that they count as
/// configuration, and so that the build of the snapshot need not compile them again.
pub struct CompilationRoom {
    /// The limit for all `CompiledMemory` together with the reservation.
    max_bytes: u64,
    shortage: Mutex<Option<CompilationShortage>>,
    results: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

/// A reservation that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompilationShortage {
    /// All `CompiledMemory` together with the reservation.
    pub needed_bytes: u64,
}

/// What applies to the compilations of a thread.
enum CompilationRule {
    Unlimited,
    Within(Arc<CompilationRoom>),
    Deferred,
}

/// Restores the earlier rule of the thread, also after a panic.
struct RuleGuard(CompilationRule);

impl CompilationRoom {
    pub fn new(max_bytes: u64) -> Arc<Self> {
        Arc::new(Self { max_bytes, shortage: Mutex::default(), results: Mutex::default() })
    }

    /// Returns the result of `work`, unless one of its reservations has failed.
    pub fn run<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> Result<T, CompilationShortage> {
        let _guard = RuleGuard(RULE.replace(CompilationRule::Within(Arc::clone(self))));
        let result = work();
        self.shortage.locked().take().map_or(Ok(result), Err)
    }

    /// Whether the room keeps no result.
    pub fn is_empty(&self) -> bool {
        self.results.locked().is_empty()
    }
}

impl Drop for RuleGuard {
    fn drop(&mut self) {
        RULE.set(std::mem::replace(&mut self.0, CompilationRule::Unlimited));
    }
}

impl From<CompilationShortage> for String {
    fn from(_: CompilationShortage) -> Self {
        "there is not enough memory to compile this".to_owned()
    }
}

/// Runs a compilation when no other one runs. Its reservation ends with it.
pub fn exclusively<T>(compile: impl FnOnce() -> T) -> T {
    let _compiling = COMPILING.locked();
    // Also before, because a panic may have left a reservation.
    RESERVED_BYTES.set(0);
    let result = compile();
    RESERVED_BYTES.set(0);
    result
}

/// Adds bytes to the reservation of the running compilation.
pub fn reserve(bytes: usize) -> Result<(), CompilationShortage> {
    check(bytes)?;
    RESERVED_BYTES.set(RESERVED_BYTES.get().saturating_add(bytes));
    Ok(())
}

/// Like `reserve`, for bytes that are freed again before the next reservation.
pub fn check(bytes: usize) -> Result<(), CompilationShortage> {
    RULE.with_borrow(|rule| {
        let CompilationRule::Within(room) = rule else { return Ok(()) };
        let reserved_bytes = RESERVED_BYTES.get().saturating_add(bytes);
        let needed_bytes = CompiledMemory::total_bytes().saturating_add(reserved_bytes as u64);
        if needed_bytes <= room.max_bytes {
            return Ok(());
        }
        Err(*room.shortage.locked().insert(CompilationShortage { needed_bytes }))
    })
}

/// Returns the bytes that the running compilation has reserved.
pub fn reserved_bytes() -> usize {
    RESERVED_BYTES.get()
}

/// Takes bytes out of the reservation of the running compilation.
pub fn release(bytes: usize) {
    RESERVED_BYTES.set(RESERVED_BYTES.get().saturating_sub(bytes));
}

/// Gives the result of a compilation to the room of this thread. Returns false if the thread has no room.
pub fn keep(result: Arc<dyn Any + Send + Sync>) -> bool {
    RULE.with_borrow(|rule| {
        let CompilationRule::Within(room) = rule else { return false };
        room.results.locked().push(result);
        true
    })
}

/// Runs a validation that leaves compiling to the build of the snapshot, which then reports what cannot be compiled.
pub fn deferring<T>(validate: impl FnOnce() -> T) -> T {
    let _guard = RuleGuard(RULE.replace(CompilationRule::Deferred));
    validate()
}

/// Whether this thread is within `deferring`.
pub fn is_deferred() -> bool {
    RULE.with_borrow(|rule| matches!(rule, CompilationRule::Deferred))
}
