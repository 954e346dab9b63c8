//! Runs a delivery queue: worker threads push entries through a handle, and one background task delivers them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tidegate_base::lock::Lock;
use tidegate_core::plugin::tools::queue_totals::{CountedQueue, QueueTotals};
use tidegate_core::plugin::tools::tasks::Tasks;
use tokio::sync::Notify;
use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;

use crate::delivery::queue::common_room::QueueMemory;
use crate::delivery::queue::core::{QueueCore, QueueNotice, QueueOutput};
use crate::delivery::queue::options::QueueOptions;

/// Time in which the remaining entries are delivered when the node stops; shorter than the 5 s that a background task
/// has to end.
const SHUTDOWN_LIMIT: Duration = Duration::from_millis(3_500);
/// Time in which the remaining entries are delivered after the last handle was dropped, because the plugin was changed
/// or deleted.
const ORPHAN_LIMIT: Duration = Duration::from_secs(60);

/// Time between two checks of a queue's room, so that it shrinks for other queues even if no entry arrives.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum time between two log lines about dropped entries.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Sends batches to a server.
pub trait Sink<T>: Send + Sync {
    /// Tries once to deliver `batch`, which has at least one entry. After an error, which is logged, the same batch is
    /// passed again after a pause. Dropping the future abandons the attempt.
    fn deliver(&self, batch: Arc<[T]>) -> BoxFuture<'static, Result<(), String>>;

    /// As `deliver`, with an outcome that also determines whether and when the batch is sent again. The queue calls this
    /// method.
    fn attempt(&self, batch: Arc<[T]>) -> BoxFuture<'static, DeliveryOutcome> {
        let failed = |reason| DeliveryOutcome::Failed { reason, pause: Duration::ZERO };
        self.deliver(batch).map(move |result| result.map_or_else(failed, |()| DeliveryOutcome::Accepted)).boxed()
    }
}

/// The outcome of one attempt to deliver a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeliveryOutcome {
    Accepted,
    /// The server accepted all entries except `rejected`, which can be 0 if the message is a warning. The batch is not
    /// sent again.
    PartlyAccepted {
        rejected: usize,
        message: String,
    },
    /// The server would reject the batch again, so it is dropped.
    Rejected {
        reason: String,
    },
    /// The batch is sent again. Nothing is sent during `pause`, which the server requested.
    Failed {
        reason: String,
        pause: Duration,
    },
}

impl DeliveryOutcome {
    /// Returns the outcome as the result of `Sink::deliver`.
    pub(crate) fn into_result(self) -> Result<(), String> {
        match self {
            Self::Accepted | Self::PartlyAccepted { .. } => Ok(()),
            Self::Rejected { reason } | Self::Failed { reason, .. } => Err(reason),
        }
    }
}

/// A handle to a queue; clones share the queue. After the last handle was dropped, the queue delivers its remaining
/// entries within `ORPHAN_LIMIT` and ends. When the node stops, the queue ends within `SHUTDOWN_LIMIT`.
pub struct DeliveryQueue<T>(Arc<Handle<T>>);

/// Signals to the queue's task, when it is dropped, that no handle is left.
struct Handle<T>(Arc<Shared<T>>);

/// The state that the handles and the queue's task share.
struct Shared<T> {
    /// Identifies the queue in log lines, as `PLUGIN plugin ID`.
    label: String,
    core: Mutex<QueueCore<T>>,
    memory: QueueMemory,
    sink: Mutex<Arc<dyn Sink<T>>>,
    /// Wakes the queue's task: there is an output, an earlier deadline, or no handle left.
    wakeup: Notify,
    /// Whether the last handle was dropped.
    orphaned: AtomicBool,
    /// Whether the queue's task has ended.
    ended: AtomicBool,
}

impl<T: Send + Sync + 'static> DeliveryQueue<T> {
    /// Starts a queue; `label` identifies it in log lines. If no background task can be started (`Tools::none`, or a
    /// node that is stopping), the queue drops and counts all entries.
    pub fn start(tasks: &dyn Tasks, label: String, options: QueueOptions, sink: Arc<dyn Sink<T>>) -> Self {
        let shared = Arc::new(Shared {
            label,
            core: Mutex::new(QueueCore::new(options)),
            memory: QueueMemory::default(),
            sink: Mutex::new(sink),
            wakeup: Notify::new(),
            orphaned: AtomicBool::new(false),
            ended: AtomicBool::new(false),
        });
        // Created before the task, so that the queue is closed even if the task never runs.
        let close_on_drop = CloseOnDrop(shared.clone());
        let task = move |stop| -> BoxFuture<'static, ()> { Box::pin(run(close_on_drop, stop)) };
        if let Err(error) = tasks.spawn("queue", Box::new(task)) {
            tracing::debug!(queue = shared.label, "cannot start the queue, all entries are dropped: {error}");
        }
        Self(Arc::new(Handle(shared)))
    }

    /// Adds an entry of `bytes` bytes, as counted for `max_bytes`. Never waits: if the queue is full, entries are
    /// dropped and counted. May be called from any thread, also outside of a runtime.
    pub fn push(&self, entry: T, bytes: usize) {
        let shared = &self.0.0;
        let mut core = shared.core();
        let before = core.wake_at();
        let now = now();
        core.set_room(now, shared.memory.room_bytes());
        core.push(now, entry, bytes);
        shared.memory.set(core.held_bytes());
        let is_due_earlier = core.has_output() || core.wake_at() != before;
        drop(core);
        if is_due_earlier {
            shared.wakeup.notify_one();
        }
    }

    /// Replaces the sink. All attempts from now on use the new sink, also those for waiting entries, because Kong
    /// delivers with the newest config.
    pub fn set_sink(&self, sink: Arc<dyn Sink<T>>) {
        *self.0.0.sink.locked() = sink;
    }

    pub fn totals(&self) -> QueueTotals {
        self.0.0.core().totals()
    }

    /// Returns the counters of the queue. They do not keep it running.
    pub fn counters(&self) -> Arc<dyn CountedQueue> {
        self.0.0.clone()
    }
}

impl<T> Clone for DeliveryQueue<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Drop for Handle<T> {
    fn drop(&mut self) {
        self.0.orphaned.store(true, Ordering::Release);
        self.0.wakeup.notify_one();
    }
}

impl<T: Send + Sync> CountedQueue for Shared<T> {
    fn plugin(&self) -> &str {
        self.label.split(' ').next().unwrap_or_default()
    }

    fn totals(&self) -> QueueTotals {
        self.core().totals()
    }

    fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }
}

impl<T> Shared<T> {
    fn core(&self) -> MutexGuard<'_, QueueCore<T>> {
        self.core.locked()
    }

    fn sink(&self) -> Arc<dyn Sink<T>> {
        self.sink.locked().clone()
    }

    /// Passes the outcome of an attempt to the state machine.
    fn record(&self, delivery: u64, outcome: DeliveryOutcome) {
        let now = now();
        let mut core = self.core();
        match outcome {
            DeliveryOutcome::Accepted => core.delivered(now, delivery),
            DeliveryOutcome::PartlyAccepted { rejected, .. } => core.settled(now, delivery, rejected),
            DeliveryOutcome::Rejected { .. } => core.settled(now, delivery, usize::MAX),
            DeliveryOutcome::Failed { reason, pause } => {
                core.pause(now, pause);
                core.failed(now, delivery, reason);
            }
        }
    }

    /// Logs why the server rejected entries. `last`: the previous outcome of this kind, unless a batch was accepted
    /// since. A repetition of it is not logged.
    fn log_rejection(&self, outcome: &DeliveryOutcome, last: &mut Option<DeliveryOutcome>) {
        let queue = self.label.as_str();
        match outcome {
            DeliveryOutcome::Accepted => *last = None,
            DeliveryOutcome::Failed { .. } => {}
            _ if last.replace(outcome.clone()).as_ref() == Some(outcome) => {}
            DeliveryOutcome::PartlyAccepted { rejected, message } => {
                tracing::warn!(queue, "the server accepted a batch and rejected {rejected} of its entries: {message}");
            }
            DeliveryOutcome::Rejected { reason } => {
                tracing::error!(queue, "the server rejected a batch, which is not sent again: {reason}");
            }
        }
    }

    fn log(&self, notice: &QueueNotice) {
        let queue = self.label.as_str();
        match notice {
            QueueNotice::NearFull => tracing::warn!(queue, "queue at 80% capacity"),
            QueueNotice::Full => {
                tracing::error!(queue, "queue full, dropping old entries until processing is successful again");
            }
            QueueNotice::Resumed { dropped } => tracing::info!(queue, dropped, "queue resumed processing"),
            QueueNotice::BytesExceeded { dropped } => {
                tracing::error!(queue, "byte capacity exceeded, {dropped} queue entries were dropped");
            }
            QueueNotice::TooLarge { bytes, max_bytes } => tracing::error!(
                queue,
                "string to be queued is longer ({bytes} bytes) than the queue's max_bytes ({max_bytes} bytes)"
            ),
            QueueNotice::Failed { reason, first: true } => {
                tracing::warn!(queue, "handler could not process entries: {reason}");
            }
            QueueNotice::Failed { reason, first: false } => {
                tracing::debug!(queue, "handler could not process entries: {reason}");
            }
            QueueNotice::Recovered { lost } => tracing::info!(queue, lost, "handler processes entries again"),
            QueueNotice::GaveUp { lost, first: true } => tracing::error!(
                queue,
                "could not send entries due to max_retry_time exceeded. {lost} queue entries were lost"
            ),
            QueueNotice::GaveUp { lost, first: false } => tracing::debug!(
                queue,
                "could not send entries due to max_retry_time exceeded. {lost} queue entries were lost"
            ),
            QueueNotice::Ended { lost } => {
                tracing::error!(queue, "the queue ended before all entries were sent. {lost} queue entries were lost");
            }
        }
    }
}

/// Closes the queue when its task ends, for whatever reason. Entries pushed later are dropped and counted.
struct CloseOnDrop<T>(Arc<Shared<T>>);

impl<T> Drop for CloseOnDrop<T> {
    fn drop(&mut self) {
        let now = now();
        let mut core = self.0.core();
        core.close(now, now);
        self.0.memory.set(core.held_bytes());
        self.0.ended.store(true, Ordering::Release);
    }
}

/// The number of a delivery, and the outcome of one attempt.
type Attempt = (u64, DeliveryOutcome);

/// The queue's background task.
async fn run<T: Send + Sync + 'static>(close_on_drop: CloseOnDrop<T>, stop: CancellationToken) {
    let shared = &close_on_drop.0;
    let mut attempts: FuturesUnordered<BoxFuture<'static, Attempt>> = FuturesUnordered::new();
    let mut stopping = false;
    let mut orphaned = false;
    let mut report_at = now() + REPORT_INTERVAL;
    let mut reported = 0;
    let mut last_rejection = None;
    loop {
        let wake_at = process_outputs(shared, &attempts);
        let Some(wake_at) = wake_at else { return };
        let dropped = shared.core().totals().dropped();
        if dropped > reported && now() >= report_at {
            tracing::warn!(queue = shared.label, dropped = dropped - reported, "entries were dropped");
            report_at = now() + REPORT_INTERVAL;
            reported = dropped;
        }
        let wake_at = if dropped > reported { wake_at.min(report_at) } else { wake_at };
        tokio::select! {
            Some((delivery, outcome)) = attempts.next(), if !attempts.is_empty() => {
                shared.log_rejection(&outcome, &mut last_rejection);
                shared.record(delivery, outcome);
            }
            () = shared.wakeup.notified() => {
                if !orphaned && shared.orphaned.load(Ordering::Acquire) {
                    orphaned = true;
                    close(shared, ORPHAN_LIMIT);
                }
            }
            () = stop.cancelled(), if !stopping => {
                stopping = true;
                close(shared, SHUTDOWN_LIMIT);
            }
            () = sleep_until(wake_at.into()) => shared.core().tick(now()),
        }
    }
}

/// Returns the time of the runtime's clock, which tests can pause.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Closes the queue; entries that are not delivered within `limit` are dropped.
fn close<T>(shared: &Shared<T>, limit: Duration) {
    let now = now();
    shared.core().close(now, now + limit);
}

/// Starts the deliveries and writes the log lines that the state machine requests. Returns when to call `tick`, or
/// `None` if the queue has ended.
fn process_outputs<T: Send + Sync + 'static>(
    shared: &Shared<T>,
    attempts: &FuturesUnordered<BoxFuture<'static, Attempt>>,
) -> Option<Instant> {
    shared.core().set_room(now(), shared.memory.room_bytes());
    loop {
        let mut core = shared.core();
        let Some(output) = core.output() else {
            shared.memory.set(core.held_bytes());
            // Without entries the task sleeps until it is woken; any long interval will do.
            let latest = now() + if core.held_bytes() > 0 { ROOM_INTERVAL } else { Duration::from_secs(3_600) };
            return if core.is_over() { None } else { Some(core.wake_at().map_or(latest, |at| at.min(latest))) };
        };
        drop(core);
        match output {
            QueueOutput::Deliver { delivery, batch } => {
                let attempt = shared.sink().attempt(batch);
                attempts.push(Box::pin(async move { (delivery, attempt.await) }));
            }
            QueueOutput::Notice(notice) => shared.log(&notice),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
