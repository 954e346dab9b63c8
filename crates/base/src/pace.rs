//! Keeps request latency low while other threads process a large configuration.
//!
//! Such work runs on threads of low priority (`run_in_background`): under full load they get half as much CPU time as
//! a worker thread. The scheduler may let them finish their time slice of some milliseconds before it runs a worker
//! thread that wakes up. Therefore loops over all entities call `yield_point`, which yields the CPU several times per
//! time slice. Parsing YAML and dropping a snapshot do not; docs/reference/performance.md lists what a reload still
//! costs requests.
//!
//! On a busy machine, the work takes about twice as long as at normal priority. Beside `n` busy threads on its core, one
//! second of CPU time takes `1 + n` seconds at normal priority, and `1 + 2n` seconds at half the weight. Yields add at
//! most one second, because the thread uses as much CPU time as a yield has taken before it yields again. The weight is
//! no lower, because a thread cannot raise its priority again when its work is late.
//!
//! The threads belong to the blocking pool of the caller's runtime, and keep the low priority until they end. So any other
//! `spawn_blocking` of that runtime may run at low priority too. The threads that run asynchronous tasks keep their
//! priority, so that messages between nodes about rate limits do not wait for other programs.

use std::cell::Cell;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use rustix::process::{getpriority_process, setpriority_process};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinError;

/// Nice value of background threads. The Linux scheduler gives them a weight of 526, and worker threads 1,024; see
/// sched(7).
const BACKGROUND_NICE: i32 = 3;

/// Maximum number of bytes of JSON parsed between two checks of the clock: some tens of microseconds, including the
/// allocation of memory for the result.
const READ_LEN_MAX: usize = 4 * 1024;

/// Maximum number of bytes per write. Smaller writes would cost more time in system calls than the additional
/// yields save in request latency.
const WRITE_LEN_MAX: usize = 16 * 1024;

/// Number of yield points per check of the clock. The work between two yield points takes up to 30 microseconds:
/// validating the document of a route.
const YIELD_POINTS_PER_CHECK: u32 = 4;

/// Minimum time between two yields; so a worker thread that wakes up waits at most this long if no other thread needs
/// the CPU.
const TIME_SLICE_MIN: Duration = Duration::from_micros(150);

/// Time after a due yield beyond which the thread is assumed to have been idle, so that its work has just begun.
const IDLE_MIN: Duration = Duration::from_millis(20);

/// Time for which new work runs before its first yield. A small change completes within it; on a busy machine, a yield
/// would delay the change by many milliseconds.
const FIRST_TIME_SLICE: Duration = Duration::from_millis(1);

/// A thread that has waited in a yield works as long before it yields again, but at most this long. A longer wait means
/// that the process was suspended.
const WAIT_MAX: Duration = Duration::from_secs(1);

thread_local! {
    /// Number of yield points since the last check of the clock.
    static YIELD_POINTS: Cell<u32> = const { Cell::new(0) };
    /// Time from which on the next check yields; `None` before the first one.
    static NEXT_YIELD: Cell<Option<Instant>> = const { Cell::new(None) };
    /// CPU time of this thread before which it does not yield.
    static NEXT_YIELD_CPU_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Runs long work on a thread of low priority. Returns an error if the work panics.
pub async fn run_in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    tokio::task::spawn_blocking(|| {
        lower_priority();
        work()
    })
    .await
}

/// Like `run_in_background`, for asynchronous work.
pub async fn run_async_in_background<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, JoinError> {
    let runtime = Handle::current();
    run_in_background(move || runtime.block_on(work)).await
}

/// Like `run_async_in_background`, for a future with long waits. It occupies no thread while it is pending. If the
/// caller is dropped, the future is cancelled at its next await.
pub async fn poll_in_background<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, JoinError> {
    let wakeup = Arc::new(Wakeup(Notify::new()));
    let mut work = Box::pin(work);
    loop {
        let waker = Waker::from(Arc::clone(&wakeup));
        let step = move || {
            let polled = work.as_mut().poll(&mut Context::from_waker(&waker));
            (polled, work)
        };
        match run_in_background(step).await? {
            (Poll::Ready(output), _) => return Ok(output),
            (Poll::Pending, unfinished) => work = unfinished,
        }
        wakeup.0.notified().await;
    }
}

/// Wakes the task of `poll_in_background`.
struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Lowers the priority of this thread permanently: only root may raise it again. On Linux it applies to the thread, not
/// to the process. If it fails, requests wait longer during background work.
pub fn lower_priority() {
    if getpriority_process(None).is_ok_and(|nice| nice < BACKGROUND_NICE) {
        let _ = setpriority_process(None, BACKGROUND_NICE);
    }
}

/// Returns the CPU time that this thread has used since it started.
pub fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// To be called in long loops, once per entity. Yields the CPU from time to time; most calls only increment a counter.
pub fn yield_point() {
    let passed = YIELD_POINTS.get() + 1;
    if passed < YIELD_POINTS_PER_CHECK {
        YIELD_POINTS.set(passed);
    } else {
        YIELD_POINTS.set(0);
        yield_if_due();
    }
}

/// Yields the CPU if `TIME_SLICE_MIN` has passed since the last yield. If other threads then ran for longer, this
/// thread uses as much CPU time before it yields again, so it never waits longer in yields than it works.
/// After an idle period, the first yield comes only after `FIRST_TIME_SLICE`.
pub fn yield_if_due() {
    yield_if_due_at(Instant::now());
}

fn yield_if_due_at(now: Instant) {
    match NEXT_YIELD.get() {
        Some(due) if now < due => return,
        Some(due) if now < due + IDLE_MIN => {}
        Some(_) | None => return NEXT_YIELD.set(Some(now + FIRST_TIME_SLICE)),
    }

    // Elapsed time is cheaper to read, but on a busy machine the thread has run for only a small part of it.
    let cpu_time = thread_cpu_time();
    let remaining = NEXT_YIELD_CPU_TIME.get().saturating_sub(cpu_time);
    if !remaining.is_zero() {
        return NEXT_YIELD.set(Some(now + remaining));
    }

    std::thread::yield_now();
    let resumed = Instant::now();
    let waited = WAIT_MAX.min(resumed - now);
    NEXT_YIELD_CPU_TIME.set(cpu_time + waited);
    NEXT_YIELD.set(Some(resumed + TIME_SLICE_MIN.max(waited)));
}

/// Returns a reader of `bytes` that yields the CPU in between.
pub fn yielding_reader(bytes: &[u8]) -> impl Read {
    BufReader::with_capacity(READ_LEN_MAX, Yielding(bytes))
}

/// Returns a buffered writer that yields the CPU in between. It must be flushed at the end.
pub fn yielding_writer(to: impl Write) -> impl Write {
    BufWriter::with_capacity(WRITE_LEN_MAX, Yielding(to))
}

/// Calls `yield_if_due` before each read or write.
struct Yielding<T>(T);

impl<T: Read> Read for Yielding<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        yield_if_due();
        self.0.read(buffer)
    }
}

impl<T: Write> Write for Yielding<T> {
    /// Writes at most `WRITE_LEN_MAX` bytes; `BufWriter` passes on longer input without splitting it.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        yield_if_due();
        self.0.write(&bytes[..bytes.len().min(WRITE_LEN_MAX)])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Clones a large number of items, with a yield point before each.
pub fn clone_all<T: Clone>(items: &[T]) -> Vec<T> {
    items.iter().inspect(|_| yield_point()).cloned().collect()
}

/// Drops a large number of items, with a yield point after each.
pub fn drop_all<T>(items: impl IntoIterator<Item = T>) {
    for item in items {
        drop(item);
        yield_point();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn background_work_has_low_priority_and_its_caller_does_not() {
        let nice = || getpriority_process(None).unwrap();
        let before = nice();
        assert_eq!(run_in_background(nice).await.unwrap(), before.max(BACKGROUND_NICE));
        assert_eq!(run_async_in_background(async move { nice() }).await.unwrap(), before.max(BACKGROUND_NICE));
        let after_a_wait = async move {
            tokio::task::yield_now().await;
            nice()
        };
        assert_eq!(poll_in_background(after_a_wait).await.unwrap(), before.max(BACKGROUND_NICE));
        assert_eq!(nice(), before);
    }

    #[test]
    fn cpu_time_does_not_grow_while_the_thread_sleeps() {
        let before = thread_cpu_time();
        std::thread::sleep(Duration::from_millis(50));
        assert!(thread_cpu_time() - before < Duration::from_millis(25));
        let (begun, before) = (Instant::now(), thread_cpu_time());
        while thread_cpu_time() == before {
            assert!(begun.elapsed() < Duration::from_secs(60), "the CPU time of this thread does not grow");
        }
    }

    #[test]
    fn a_thread_yields_again_only_after_it_has_used_the_cpu_time_of_its_last_wait() {
        let yields = |from_cpu_time: Duration| {
            NEXT_YIELD_CPU_TIME.set(from_cpu_time);
            let now = Instant::now();
            NEXT_YIELD.set(Some(now));
            yield_if_due_at(now);
            NEXT_YIELD_CPU_TIME.get() != from_cpu_time
        };
        assert!(!yields(thread_cpu_time() + Duration::from_secs(3_600)));
        assert!(yields(Duration::ZERO));
    }

    #[test]
    fn new_work_gets_a_longer_time_slice() {
        for last_due in [None, Some(Instant::now() - IDLE_MIN)] {
            let start = Instant::now();
            NEXT_YIELD.set(last_due);
            yield_if_due();
            assert!(NEXT_YIELD.get().unwrap() >= start + FIRST_TIME_SLICE);
        }
    }
}
