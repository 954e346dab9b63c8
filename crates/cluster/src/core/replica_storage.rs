//! Storage of the entities that nodes replicate, as the cluster layer uses it. The `node` module implements it with the
//! ledger.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidegate_base::problems::ProblemBoard;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{EntityRecord, Span};
use tokio::sync::watch;

use crate::core::databases::OwnDatabase;

/// Entities of this node and the transactions that led to them.
pub trait ReplicaStorage: Send + Sync + 'static {
    /// Returns the transactions that this node has applied, as a number per writer.
    fn vector(&self) -> VersionVector;

    /// Applies transactions of peers. Ignores spans that were applied before, and spans whose predecessors are missing.
    /// Returns the new version vector, or the error of a failed write to the disk.
    fn apply(&self, spans: Vec<Span>) -> BoxFuture<'_, Result<VersionVector, String>>;

    /// Applies the complete configuration of a peer, which had the version `vector`. The embedded store merges it
    /// record by record. With PostgreSQL it replaces the local configuration if `vector` is ahead.
    fn adopt(&self, vector: VersionVector, records: Vec<EntityRecord>) -> BoxFuture<'_, Result<VersionVector, String>>;

    /// Like `adopt`, for a configuration that arrives in parts. `None` if the storage needs all records at once.
    fn begin_adoption(&self) -> Option<Box<dyn Adoption>> {
        None
    }

    /// Returns the origin of this process (the name under which it writes) if the peer has more transactions of that
    /// origin than this process has written. The caller then has to call `renew_origin`.
    fn compare_origins(&self, peer: &str, vector: &VersionVector) -> Option<String> {
        let _ = (peer, vector);
        None
    }

    /// Gives this process a new origin in place of `origin`, and writes its changes again under the new one.
    fn renew_origin(&self, origin: String) -> BoxFuture<'_, Result<VersionVector, String>> {
        drop(origin);
        Box::pin(async { Ok(self.vector()) })
    }

    /// Writes another node's transaction as a transaction of this node. Needed if this node has already applied other
    /// changes under the number of that transaction.
    fn forward(&self, span: Span) -> BoxFuture<'_, Result<VersionVector, String>> {
        drop(span);
        Box::pin(async { Ok(self.vector()) })
    }

    /// Records who sent transactions, so that the log can name the sender if they are wrong.
    fn record_sender(&self, peer: &str, spans: &[Span]) {
        let _ = (peer, spans);
    }

    /// Sets the difference in ms between the cluster's clock and this node's, and whether all members have the same
    /// version of tidegate.
    fn update_peers(&self, clock_offset_ms: i64, has_one_version: bool) {
        let _ = (clock_offset_ms, has_one_version);
    }

    /// Returns a channel with the state of the database that this node shares with its peers; `None` if there is none.
    fn database(&self) -> Option<watch::Receiver<OwnDatabase>> {
        None
    }

    /// Reads the changes of the shared database, and returns whether that succeeded.
    fn read_database(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }

    /// Records whether a peer is connected and uses the same database.
    fn set_shares_database(&self, peer: &str, shares: bool) {
        let _ = (peer, shares);
    }

    /// Returns the board on which the cluster layer sets its problems. Called once.
    fn problems(&self) -> Arc<ProblemBoard> {
        Arc::default()
    }

    /// Returns records in order of (kind, id), tombstones included, starting after `after`: as many as fit in
    /// `size_max` bytes. The flag says whether these were the last ones.
    fn records(&self, after: Option<(String, [u8; 16])>, size_max: usize) -> (Vec<EntityRecord>, bool);
}

/// The complete configuration of a peer while it arrives. Dropping it changes nothing.
pub trait Adoption: Send + Sync {
    /// Takes the next records, in order of (kind, id), from a peer with the version `vector`. Returns those that the
    /// caller has to keep for `finish`.
    fn absorb<'a>(
        &'a mut self,
        vector: &'a VersionVector,
        records: Vec<EntityRecord>,
    ) -> BoxFuture<'a, Vec<EntityRecord>>;

    /// As `ReplicaStorage::adopt`, for the absorbed records together with `records`.
    fn finish(
        self: Box<Self>,
        vector: VersionVector,
        records: Vec<EntityRecord>,
    ) -> BoxFuture<'static, Result<VersionVector, String>>;
}
