//! Origins in multi-leader replication. An origin is the name under which one process numbers its transactions. This
//! module detects that this node's store is an older copy, or that another member uses this process's origin. It also
//! retires origins that are idle: it removes them from the version vector, which would grow with each restart.

use tidegate_cluster::core::writer::WriterComparison;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::Span;

use crate::StoreError;
use crate::ledger::catalog_state::{CatalogState, WriteMode};
use crate::ledger::clock::random;
use crate::ledger::replicate::run_sized;
use crate::ledger::{Ledger, WriteError, spans};

impl Ledger {
    /// Compares the transactions of this node with those that `peer` has. Returns the origin of this process if the
    /// peer has more transactions of this origin than this process wrote, so that another member must have written
    /// some. The caller then drops the peer's spans of this origin, and calls `renew_origin`.
    pub fn compare_origins(&self, peer: &str, vector: &VersionVector) -> Option<String> {
        let compare = |state: &CatalogState| match &state.write_mode {
            WriteMode::MultiLeader(merge) => match merge.compare_writer(vector) {
                WriterComparison::Surpassed => Some((WriterComparison::Surpassed, merge.origin().to_owned())),
                other => Some((other, String::new())),
            },
            WriteMode::SingleLeader(_) => None,
        };
        match self.state.read(compare)? {
            (WriterComparison::Consistent, _) => None,
            (WriterComparison::Outdated { missing }, _) => {
                if self.state.set_outdated() {
                    tracing::warn!(
                        peer,
                        missing,
                        "the store of this node is an older copy, such as a restored backup: receiving the \
                         transactions that it lacks from peers"
                    );
                }
                None
            }
            (WriterComparison::Surpassed, origin) => Some(origin),
        }
    }

    /// Gives this process a new origin, and commits its changes once more under the new origin. Does nothing if
    /// `origin` is no longer the origin of this process.
    pub async fn renew_origin(&self, origin: &str) -> Result<VersionVector, StoreError> {
        let now_ms = self.peers.cluster_ms();
        let random = random();
        self.merge_changes(|merge, catalog| {
            (merge.origin() == origin).then(|| merge.repeated_write(catalog, now_ms, random))
        })
        .await
    }

    /// Commits another node's changes again, as a new transaction of this node, without those that are older than the
    /// stored version of their entity. Needed if this node has already received other changes under the number of the
    /// other node's transaction.
    pub async fn forward_span(&self, span: Span) -> Result<VersionVector, StoreError> {
        let now_ms = self.peers.cluster_ms();
        let count = span.changes.len();
        let plugins = self.document_check();
        let decoded = run_sized(count, move || spans::decode(span, plugins.as_ref())).await?;
        self.merge_changes(|merge, _| Some(merge.forwarded_write(decoded, now_ms))).await
    }

    /// If the version vector has many origins, retires those that have been idle for the longest time. `members` is the
    /// number of nodes in the cluster. Returns the number of retired origins.
    pub async fn retire_origins(&self, members: usize) -> Result<usize, WriteError> {
        let retirements = self.state.read(|state| match &state.write_mode {
            WriteMode::MultiLeader(merge) => merge.retirements(members),
            WriteMode::SingleLeader(_) => Vec::new(),
        });
        if retirements.is_empty() {
            return Ok(0);
        }
        self.transact(|_| Ok((retirements.len(), retirements.clone()))).await.map(|(retired, _)| retired)
    }
}
