//! Queue of writes to the storage. A task of its own executes them one by one, in order. A span is one or more
//! consecutive transactions of one writer.

use std::collections::VecDeque;
use std::sync::Arc;

use tidegate_base::supervisor::Supervisor;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{EntityRecord, Span};
use tokio::sync::mpsc;

use crate::core::replica_storage::{Adoption, ReplicaStorage};

/// Maximum number of spans that wait while a write is running. Further spans are dropped and pulled from a peer later.
/// A `Forward` job cannot be repeated that way, so it is dropped only at twice the bounds.
const WAITING_SPANS_MAX: usize = 1_000;
/// Maximum size in bytes of the spans that wait while a write is running, as a second bound.
const WAITING_BYTES_MAX: usize = 16 << 20;

/// One write to the storage.
pub enum StorageJob {
    /// Transactions from peers.
    Apply(Vec<Span>),
    /// A full configuration from a peer, with its version vector. The adoption has the records that the list lacks.
    Adopt(VersionVector, Vec<EntityRecord>, Option<Box<dyn Adoption>>),
    /// Give this process a new origin in place of this one, and write its changes again under the new one.
    RenewOrigin(String),
    /// Write another node's transaction as one of this node.
    Forward(Span),
}

impl StorageJob {
    /// Returns the number of spans in the job, and their size in bytes.
    fn size(&self) -> (usize, usize) {
        let spans = match self {
            Self::Apply(spans) => spans.as_slice(),
            Self::Forward(span) => std::slice::from_ref(span),
            Self::Adopt(..) | Self::RenewOrigin(_) => &[],
        };
        (spans.len(), spans.iter().map(Span::size).sum())
    }
}

/// Result of one write.
pub struct StorageResult {
    /// Version vector of the storage after the write, or the error of the store.
    pub result: Result<VersionVector, String>,
    /// Whether the write was a `StorageJob::Adopt`.
    pub is_adoption: bool,
}

/// Jobs that wait, and the connection to the worker task.
pub struct StorageQueue {
    waiting: VecDeque<StorageJob>,
    /// Number and size in bytes of the spans in `waiting`.
    waiting_spans: usize,
    waiting_bytes: usize,
    /// Whether the worker executes a job.
    busy: bool,
    worker: mpsc::Sender<StorageJob>,
}

impl StorageQueue {
    /// Spawns the worker task. The receiver gets one `StorageResult` per executed job; call `on_result` for each.
    pub fn start(storage: Arc<dyn ReplicaStorage>, supervisor: &Supervisor) -> (Self, mpsc::Receiver<StorageResult>) {
        let (worker, jobs) = mpsc::channel(1);
        let (results, receiver) = mpsc::channel(1);
        let state = StorageWorker { storage, jobs, results, is_working: false };
        supervisor.spawn("replica storage", state, |worker| Box::pin(worker.run()));
        (Self { waiting: VecDeque::new(), waiting_spans: 0, waiting_bytes: 0, busy: false, worker }, receiver)
    }

    /// Adds a job. Returns `false` if the queue is full and the job was dropped.
    pub fn push(&mut self, job: StorageJob) -> bool {
        let (spans, bytes) = job.size();
        let factor = if matches!(job, StorageJob::Forward(_)) { 2 } else { 1 };
        let is_full = self.waiting_spans + spans > WAITING_SPANS_MAX * factor
            || self.waiting_bytes + bytes > WAITING_BYTES_MAX * factor;
        if self.busy && spans > 0 && is_full {
            return false;
        }
        self.waiting_spans += spans;
        self.waiting_bytes += bytes;
        self.waiting.push_back(job);
        self.start_next();
        true
    }

    /// Sends the next job to the worker after it finished the previous one.
    pub fn on_result(&mut self) {
        self.busy = false;
        self.start_next();
    }

    /// Sends the next job to the worker if it is idle. Consecutive `Apply` jobs are merged into one.
    fn start_next(&mut self) {
        if self.busy {
            return;
        }
        let Some(mut job) = self.waiting.pop_front() else { return };
        if let StorageJob::Apply(spans) = &mut job {
            while let Some(StorageJob::Apply(more)) = self.waiting.front_mut() {
                spans.append(more);
                self.waiting.pop_front();
            }
        }
        let (spans, bytes) = job.size();
        self.waiting_spans -= spans;
        self.waiting_bytes -= bytes;
        // The worker has finished the previous job, so the channel has room for this one.
        self.busy = self.worker.try_send(job).is_ok();
    }
}

struct StorageWorker {
    storage: Arc<dyn ReplicaStorage>,
    jobs: mpsc::Receiver<StorageJob>,
    results: mpsc::Sender<StorageResult>,
    /// Whether a job has no result yet. The queue waits for one, also after a panic.
    is_working: bool,
}

impl StorageWorker {
    async fn run(&mut self) {
        if std::mem::take(&mut self.is_working) {
            let result = Err("storing it has panicked".to_owned());
            let _ = self.results.send(StorageResult { result, is_adoption: false }).await;
        }
        while let Some(job) = self.jobs.recv().await {
            self.is_working = true;
            let is_adoption = matches!(job, StorageJob::Adopt(..));
            let result = match job {
                StorageJob::Apply(spans) => self.storage.apply(spans).await,
                StorageJob::Adopt(vector, records, Some(adoption)) => adoption.finish(vector, records).await,
                StorageJob::Adopt(vector, records, None) => self.storage.adopt(vector, records).await,
                StorageJob::RenewOrigin(origin) => self.storage.renew_origin(origin).await,
                StorageJob::Forward(span) => self.storage.forward(span).await,
            };
            self.is_working = false;
            let _ = self.results.send(StorageResult { result, is_adoption }).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_of_all_jobs_count_towards_the_bound() {
        let (worker, _jobs) = mpsc::channel(2);
        let mut queue =
            StorageQueue { waiting: VecDeque::new(), waiting_spans: 0, waiting_bytes: 0, busy: true, worker };
        let span = || Span { epoch: 1, origin: "a".into(), after: 0, upto: 1, changes: Vec::new() };
        assert!(queue.push(StorageJob::Apply(vec![span(); WAITING_SPANS_MAX])));
        assert!(!queue.push(StorageJob::Apply(vec![span()])));
        assert!((0..WAITING_SPANS_MAX).all(|_| queue.push(StorageJob::Forward(span()))));
        assert!(!queue.push(StorageJob::Forward(span())));
        assert!(queue.push(StorageJob::RenewOrigin("a".into())));
        queue.on_result();
        assert!(queue.push(StorageJob::Forward(span())));
    }
}
