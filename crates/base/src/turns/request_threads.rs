//! Runs the work of requests that is too long for a worker, on a few threads on which clients take turns.
//!
//! Work that has begun keeps its thread, and its memory, until it ends. So short and long work have separate threads, and
//! short work never waits for long work. A caller that cannot tell the length tries with a limit on `SHORT_WORK` first.

use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::lock::Lock;
use crate::memory;
use crate::pace::{run_in_background, thread_cpu_time};
use crate::turns::fair_queue::FairQueue;

/// A wait is reported each time that it has lasted this long.
const SLOW_WAIT: Duration = Duration::from_millis(500);
/// Maximum number of `SLOW_WAIT`s of one wait, in which a pause of the process counts as one. A minute, because on an
/// eighth of a core a single validation can take 16 s.
const SLOW_WAITS_MAX: u32 = 120;
/// Memory of the node in bytes for each thread of `LONG_WORK`, whose work may take 50 MB.
const BYTES_PER_LONG_THREAD: u64 = 256 << 20;

/// For work of up to about 10 ms of CPU time and a few megabytes. One thread for each core.
pub static SHORT_WORK: LazyLock<RequestThreads> = LazyLock::new(|| RequestThreads::new(cores()));

/// For all other work. One thread for each core, as far as the memory allows.
pub static LONG_WORK: LazyLock<RequestThreads> = LazyLock::new(|| {
    let affordable = usize::try_from(memory::limit_bytes() / BYTES_PER_LONG_THREAD).unwrap_or(usize::MAX);
    RequestThreads::new(affordable.clamp(1, cores()))
});

/// The waits for all `RequestThreads` of this process.
pub static WAITS: WaitCounts = WaitCounts { slow: AtomicU64::new(0), overdue: AtomicU64::new(0) };

/// A number of background threads, and the work that waits for them.
pub struct RequestThreads(Mutex<ThreadQueue>);

/// Counts since the start of the process.
#[derive(Debug)]
#[non_exhaustive]
pub struct WaitCounts {
    /// Grows twice a second for each work that waits.
    pub slow: AtomicU64,
    /// Number of `WorkError::Overdue`.
    pub overdue: AtomicU64,
}

/// Why work has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkError {
    /// The work has not begun, because its wait was too long or the queue is full.
    Overdue,
    Panicked,
}

struct ThreadQueue {
    waiting: FairQueue<oneshot::Sender<()>>,
    free_threads: usize,
    /// Time of the latest turn.
    turn_at: Instant,
}

/// The place of one work: first in the queue, then on a thread. Dropping it frees either.
struct Place {
    threads: &'static RequestThreads,
    client: IpAddr,
    /// `None` once the turn has been received.
    turn: Option<oneshot::Receiver<()>>,
    /// The CPU time of the running thread when the work began.
    began: Option<Duration>,
}

impl RequestThreads {
    fn new(threads: usize) -> Self {
        Self(Mutex::new(ThreadQueue { waiting: FairQueue::default(), free_threads: threads, turn_at: Instant::now() }))
    }

    /// Runs `work` at low priority in a turn of `client`, and charges its CPU time to that client. If the future is dropped
    /// before the turn, the work never begins.
    pub async fn run<T: Send + 'static>(
        &'static self,
        client: IpAddr,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WorkError> {
        let mut place = self.join(client);
        if !place.wait().await {
            WAITS.overdue.fetch_add(1, Relaxed);
            return Err(WorkError::Overdue);
        }

        let result = run_in_background(move || place.occupy(work)).await;
        result.map_err(|_| WorkError::Panicked)
    }

    fn join(&'static self, client: IpAddr) -> Place {
        let (sender, receiver) = oneshot::channel();
        let mut queue = self.0.locked();
        // A full queue returns a sender. Dropping that ends its wait without a turn.
        queue.waiting.push_beginning(client, sender);
        queue.give_turns();
        Place { threads: self, client, turn: Some(receiver), began: None }
    }
}

impl ThreadQueue {
    fn give_turns(&mut self) {
        while self.free_threads > 0 && !self.waiting.is_empty() {
            let now = Instant::now();
            if self.waiting.give_one_turn(now - self.turn_at, |sender| sender.send(()).is_ok()) {
                self.free_threads -= 1;
            }
            self.turn_at = now;
        }
    }
}

impl Place {
    /// Returns whether the turn has come in time.
    async fn wait(&mut self) -> bool {
        let Some(turn) = &mut self.turn else { return true };
        for _ in 0..SLOW_WAITS_MAX {
            match timeout(SLOW_WAIT, &mut *turn).await {
                Ok(Ok(())) => {
                    self.turn = None;
                    return true;
                }
                Ok(Err(_)) => break,
                Err(_) => WAITS.slow.fetch_add(1, Relaxed),
            };
        }
        false
    }

    /// Runs the work on the current thread, on which the place is then dropped, also after a panic.
    fn occupy<T>(mut self, work: impl FnOnce() -> T) -> T {
        self.began = Some(thread_cpu_time());
        work()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let cpu = self.began.map(|began| thread_cpu_time().saturating_sub(began));
        // Turns are sent under this lock, so none arrives between the next two steps.
        let mut queue = self.threads.0.locked();
        if let Some(turn) = &mut self.turn
            && turn.try_recv().is_err()
        {
            turn.close();
            queue.waiting.withdraw(self.client, oneshot::Sender::is_closed);
            return;
        }

        if let Some(cpu) = cpu {
            queue.waiting.charge(self.client, cpu);
        }
        queue.free_threads += 1;
        queue.give_turns();
    }
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::{Arc, mpsc};

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    const HEAVY: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
    const LIGHT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));

    fn threads(count: usize) -> &'static RequestThreads {
        Box::leak(Box::new(RequestThreads::new(count)))
    }

    fn use_cpu(time: Duration) {
        let began = thread_cpu_time();
        while thread_cpu_time() - began < time {}
    }

    #[tokio::test]
    async fn a_light_client_passes_the_waiting_work_of_a_heavy_one() {
        let threads = threads(1);
        let order = Arc::new(Mutex::new(Vec::new()));
        let work = |client, cpu_ms| {
            let order = Arc::clone(&order);
            threads.run(client, move || {
                use_cpu(Duration::from_millis(cpu_ms));
                order.locked().push(client);
            })
        };

        // The thread is taken until all work has joined the queue.
        let taken = threads.join(HEAVY);
        let clients = [(HEAVY, 20), (HEAVY, 20), (HEAVY, 20), (LIGHT, 0), (LIGHT, 0), (LIGHT, 0)];
        let mut all = Box::pin(join_all(clients.map(|(client, cpu_ms)| work(client, cpu_ms))));
        assert!(all.as_mut().now_or_never().is_none());
        drop(taken);

        assert!(all.await.iter().all(Result::is_ok));
        assert_eq!(*order.locked(), [HEAVY, LIGHT, LIGHT, LIGHT, HEAVY, HEAVY]);
    }

    #[tokio::test]
    async fn as_much_work_runs_at_once_as_there_are_threads() {
        let threads = threads(2);
        let (sender, receiver) = mpsc::channel();
        let first = threads.run(HEAVY, move || receiver.recv().is_ok());
        let second = threads.run(HEAVY, move || sender.send(()).is_ok());
        assert_eq!(tokio::join!(first, second), (Ok(true), Ok(true)));

        let mut places = [HEAVY, HEAVY, LIGHT].map(|client| threads.join(client));
        assert_eq!(places.each_mut().map(|place| place.wait().now_or_never()), [Some(true), Some(true), None]);
    }

    #[tokio::test]
    async fn work_whose_client_has_left_never_begins_and_keeps_no_place() {
        let threads = threads(1);
        for has_turn in [false, true] {
            let mut taken = Some(threads.join(HEAVY));
            let (sender, receiver) = mpsc::channel();
            let mut work = Box::pin(threads.run(LIGHT, move || sender.send(())));
            assert!(work.as_mut().now_or_never().is_none());
            if has_turn {
                taken = None;
            }

            drop(work);
            assert!(threads.0.locked().waiting.is_empty());
            drop(taken);
            assert_eq!(receiver.try_recv(), Err(mpsc::TryRecvError::Disconnected));
            assert_eq!(threads.0.locked().free_threads, 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_is_reported_and_ends() {
        let threads = threads(1);
        let _taken = threads.join(HEAVY);
        assert_eq!(threads.run(LIGHT, || ()).await, Err(WorkError::Overdue));
        assert!(WAITS.slow.load(Relaxed) >= u64::from(SLOW_WAITS_MAX) && WAITS.overdue.load(Relaxed) >= 1);
        assert!(threads.0.locked().waiting.is_empty());
    }

    #[tokio::test]
    async fn a_panic_frees_its_thread() {
        let threads = threads(1);
        assert_eq!(threads.run(HEAVY, || panic!("expected")).await, Err::<(), _>(WorkError::Panicked));
        assert_eq!(threads.run(HEAVY, || 7).await, Ok(7));
    }
}
