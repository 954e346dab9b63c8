//! Runs the reads whose work grows with the number of customers or counters on background threads, a few at a time.
//!
//! The threads of the runtime also answer health checks and send heartbeats. On a machine with an eighth of a core, work
//! of a tenth of a second would delay these by a second.

use std::cell::Cell;
use std::time::Duration;

use tidegate_base::pace::{self, thread_cpu_time};
use tokio::sync::Semaphore;
use tokio::task::JoinError;

/// For the reads of pages and reports.
pub(crate) static VIEWS: BackgroundLane = BackgroundLane::new(2);

tokio::task_local! {
    /// The CPU time that lanes have spent for the current future.
    static CPU_TIME: Cell<Duration>;
}

/// Bounds the threads and the memory of one sort of work. Further work waits in the order of its arrival.
pub(crate) struct BackgroundLane(Semaphore);

impl BackgroundLane {
    pub(crate) const fn new(threads_max: usize) -> Self {
        Self(Semaphore::const_new(threads_max))
    }

    /// Returns an error if the work panics. Work that has begun continues if the caller stops waiting.
    pub(crate) async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = self.0.acquire().await;
        let permitted = move || {
            let _permit = permit;
            let before = thread_cpu_time();
            (work(), thread_cpu_time().saturating_sub(before))
        };
        let (result, spent) = pace::run_in_background(permitted).await?;
        let _ = CPU_TIME.try_with(|total| total.set(total.get() + spent));
        Ok(result)
    }
}

/// Returns the output of a future, and the CPU time that lanes have spent for it.
pub(crate) async fn with_cpu_time<T>(future: impl Future<Output = T>) -> (T, Duration) {
    CPU_TIME.scope(Cell::default(), async { (future.await, CPU_TIME.with(Cell::get)) }).await
}
