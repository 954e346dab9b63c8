//! Receives the full configuration from a peer, the donor.
//!
//! If a transfer is interrupted, another donor continues it after the last received record. The result then has the
//! version vector of the transactions that all donors had in common. Some records may be newer. That is harmless: the
//! transactions after the version vector are pulled and applied again, in order.
//!
//! The storage gets the records of each chunk at once, and absorbs those that it already has.

use std::time::Duration;

use tidegate_proto::VersionVector;
use tidegate_proto::frame::{Chunk, EntityRecord, Fetch, RECORDS_LEN_MAX, Records};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use crate::core::plausibility::vector_violation;
use crate::core::replica_storage::{Adoption, ReplicaStorage};
use crate::transport::Mesh;

/// Maximum time between two chunks. Then the transfer counts as interrupted.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum decompressed length of all chunks together, in bytes.
const CONFIG_LEN_MAX: usize = 1 << 30;

/// Time for which the records of an interrupted transfer are kept, to resume it with another peer.
const PARTIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Records received so far.
#[derive(Default)]
pub struct PartialConfig {
    /// Transactions that all donors so far had in common; `None` before the first chunk.
    vector: Option<VersionVector>,
    pub adoption: Option<Box<dyn Adoption>>,
    /// The records that `adoption` has not absorbed.
    pub records: Vec<EntityRecord>,
    /// Number of received records.
    pub count: usize,
    /// Kind and id of the last received record.
    last_key: Option<(String, [u8; 16])>,
    /// Decompressed length of the received chunks in bytes.
    len: usize,
}

/// Outcome of a transfer from one donor.
#[derive(Debug, PartialEq, Eq)]
pub enum TransferOutcome {
    Complete,
    /// The donor stopped sending. Another donor can continue the transfer.
    Interrupted,
    /// The donor sent invalid data, for this reason.
    Invalid(&'static str),
}

/// Result of a transfer.
pub struct TransferReport {
    /// Number that `receive` was called with.
    pub number: u64,
    pub peer: String,
    pub partial: PartialConfig,
    pub outcome: TransferOutcome,
}

/// The running transfer of the full configuration, and the records of an interrupted one.
pub struct ConfigTransfers {
    reports: mpsc::Sender<TransferReport>,
    /// Number of transfers started so far; identifies the running one.
    number: u64,
    /// Node id of the peer that sends the configuration, and the task that receives it.
    running: Option<(String, AbortHandle)>,
    /// Records of an interrupted transfer, and the time at which they are discarded.
    partial: Option<(PartialConfig, Duration)>,
}

impl ConfigTransfers {
    pub fn new(reports: mpsc::Sender<TransferReport>) -> Self {
        Self { reports, number: 0, running: None, partial: None }
    }

    /// Starts a transfer from `peer` and aborts the running one. Resumes an interrupted transfer if possible.
    pub fn start(&mut self, mesh: Mesh, storage: &dyn ReplicaStorage, peer: String, now: Duration) {
        if let Some((_, task)) = self.running.take() {
            task.abort();
        }
        self.expire_partial(now);
        self.number += 1;
        let partial = match self.partial.take() {
            Some((partial, _)) => partial,
            None => PartialConfig { adoption: storage.begin_adoption(), ..PartialConfig::default() },
        };
        let task = tokio::spawn(receive(mesh, self.number, peer.clone(), partial, self.reports.clone()));
        self.running = Some((peer, task.abort_handle()));
    }

    /// Returns the result of a transfer; `None` if another one was started since.
    pub fn finish(&mut self, report: TransferReport) -> Option<(String, PartialConfig, TransferOutcome)> {
        if report.number != self.number {
            return None;
        }
        self.running = None;
        Some((report.peer, report.partial, report.outcome))
    }

    pub fn keep_partial(&mut self, partial: PartialConfig, now: Duration) {
        self.partial = Some((partial, now + PARTIAL_TIMEOUT));
    }

    pub fn expire_partial(&mut self, now: Duration) {
        self.partial.take_if(|(_, until)| *until <= now);
    }
}

/// Receives the records that are missing in `partial` from `peer`, and sends the result to `reports`.
async fn receive(
    mesh: Mesh,
    number: u64,
    peer: String,
    mut partial: PartialConfig,
    reports: mpsc::Sender<TransferReport>,
) {
    let fetch = Fetch { after: partial.last_key.clone(), extensions: Vec::new() };
    let chunks = mesh.fetch(&peer, fetch);
    let outcome = partial.receive_chunks(chunks).await;
    let _ = reports.send(TransferReport { number, peer, partial, outcome }).await;
}

impl PartialConfig {
    /// Returns the version vector of the received configuration.
    pub fn vector(&self) -> VersionVector {
        self.vector.clone().unwrap_or_default()
    }

    async fn receive_chunks(&mut self, mut chunks: mpsc::Receiver<Chunk>) -> TransferOutcome {
        loop {
            let Ok(Some(chunk)) = tokio::time::timeout(CHUNK_TIMEOUT, chunks.recv()).await else {
                return TransferOutcome::Interrupted;
            };
            let last = chunk.last;
            if let Err(reason) = self.add(chunk).await {
                *self = Self::default();
                return TransferOutcome::Invalid(reason);
            }
            if last {
                return TransferOutcome::Complete;
            }
        }
    }

    async fn add(&mut self, chunk: Chunk) -> Result<(), &'static str> {
        let len = usize::try_from(chunk.len).unwrap_or(usize::MAX);
        if len > RECORDS_LEN_MAX || self.len + len > CONFIG_LEN_MAX {
            return Err("configuration too long");
        }
        if let Some(reason) = vector_violation(&chunk.vector) {
            return Err(reason);
        }
        let bytes = zstd::bulk::decompress(&chunk.records, len).map_err(|_| "invalid compression")?;
        let Records { mut records } = Records::decode(&bytes).map_err(|_| "invalid records")?;
        for record in &records {
            let next = Some((record.kind.clone(), record.id));
            if next <= self.last_key {
                return Err("records out of order");
            }
            self.last_key = next;
        }
        let vector = match self.vector.take() {
            Some(common) => intersection(common, chunk.vector).ok_or("epoch changed during a transfer")?,
            None => chunk.vector,
        };

        self.len += len;
        self.count += records.len();
        if let Some(adoption) = &mut self.adoption {
            records = adoption.absorb(&vector, records).await;
        }
        self.records.extend(records);
        self.vector = Some(vector);
        Ok(())
    }
}

/// Returns the transactions that both vectors have in common; `None` if their epochs differ.
fn intersection(one: VersionVector, other: VersionVector) -> Option<VersionVector> {
    (one.epoch == other.epoch).then_some(())?;
    let counts = one.counts.into_iter().map(|(origin, count)| {
        let common = count.min(other.count(&origin));
        (origin, common)
    });
    Some(VersionVector { epoch: one.epoch, counts: counts.filter(|(_, count)| *count > 0).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: u8) -> EntityRecord {
        EntityRecord { kind: "routes".to_owned(), id: [id; 16], time: 1, origin: String::new(), text: None }
    }

    fn chunk(ids: &[u8], count: u64, last: bool) -> Chunk {
        let bytes = Records { records: ids.iter().map(|id| record(*id)).collect() }.encode().unwrap();
        let mut vector = VersionVector::default();
        vector.advance("a", count);
        vector.advance("b", 10u64.saturating_sub(count));
        let records = zstd::bulk::compress(&bytes, 1).unwrap();
        Chunk { vector, records, len: bytes.len() as u32, last, extensions: Vec::new() }
    }

    /// Receives `chunks` from a donor that then closes the stream.
    async fn transfer(partial: &mut PartialConfig, chunks: Vec<Chunk>) -> TransferOutcome {
        let (sender, receiver) = mpsc::channel(chunks.len().max(1));
        for chunk in chunks {
            sender.send(chunk).await.unwrap();
        }
        drop(sender);
        partial.receive_chunks(receiver).await
    }

    #[tokio::test]
    async fn a_second_donor_continues_an_interrupted_transfer() {
        let mut partial = PartialConfig::default();
        assert_eq!(transfer(&mut partial, vec![chunk(&[1, 2], 7, false)]).await, TransferOutcome::Interrupted);
        assert_eq!(partial.last_key, Some(("routes".to_owned(), [2; 16])));
        assert_eq!(
            transfer(&mut partial, vec![chunk(&[3], 4, false), chunk(&[4], 4, true)]).await,
            TransferOutcome::Complete
        );
        assert_eq!(partial.records.len(), 4);
        let vector = partial.vector();
        assert_eq!((vector.count("a"), vector.count("b")), (4, 3));
    }

    #[tokio::test]
    async fn records_of_a_donor_that_sends_invalid_data_are_discarded() {
        let cases = [
            ("records out of order", chunk(&[2], 7, true)),
            (
                "invalid records",
                Chunk { len: 0, records: zstd::bulk::compress(&[], 1).unwrap(), ..chunk(&[3], 7, true) },
            ),
            ("invalid compression", Chunk { len: 1, ..chunk(&[3], 7, true) }),
            ("configuration too long", Chunk { len: u32::MAX, ..chunk(&[3], 7, true) }),
            ("impossible number of transactions", chunk(&[3], u64::MAX, true)),
            (
                "epoch changed during a transfer",
                Chunk { vector: VersionVector { epoch: 9, ..VersionVector::default() }, ..chunk(&[3], 7, true) },
            ),
        ];
        for (reason, invalid) in cases {
            let mut partial = PartialConfig::default();
            assert_eq!(
                transfer(&mut partial, vec![chunk(&[2], 7, false), invalid]).await,
                TransferOutcome::Invalid(reason)
            );
            assert!(partial.records.is_empty() && partial.last_key.is_none());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_donor_that_sends_nothing_times_out() {
        let (_sender, receiver) = mpsc::channel(1);
        assert_eq!(PartialConfig::default().receive_chunks(receiver).await, TransferOutcome::Interrupted);
    }
}
