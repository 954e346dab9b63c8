//! Durable storage of entities.
//!
//! A store persists entities and, in `postgres`, a log of their changes. It does not validate writes: the `Catalog`
//! decides beforehand which changes are allowed, so all stores accept the same ones.
//!
//! A revision consists of an epoch and a number. The number grows with each transaction. The epoch grows when the
//! history is replaced, for example because a database was restored from a backup; all nodes then adopt the
//! configuration of the new epoch.
//!
//! With the stores `postgres` and `declarative`, one store holds the configuration and numbers its revisions. With
//! `embedded`, each node has a store of its own and accepts writes; the nodes exchange their changes and resolve
//! conflicts by timestamp (multi-leader replication).

mod compat;
pub mod counts;
pub mod declarative;
pub mod embedded;
pub mod known_entities;
pub mod ledger;
pub mod local_snapshot;
pub mod postgres;
mod snapshot_changes;
mod snapshot_checksum;
pub mod snapshot_saver;
pub mod source_digest;
pub mod usage;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_cluster::core::member_record::MemberRecord;
use tidegate_entity::{Change, Entity, StampedChange};
use tidegate_limits::usage::eviction::{LineFilter, LineVisitor, StoredHead};
use tidegate_limits::usage::head::PartId;
use tidegate_limits::usage::message::{PartVersion, UsageAnswer, UsageQuestion};
use tidegate_proto::call::messages::KeyUse;
use tidegate_proto::{Revision, VersionVector};
use tokio::sync::watch;
use uuid::Uuid;

use crate::known_entities::KnownEntities;
use crate::source_digest::SourceDigest;

/// Persists entities.
pub trait Store: Send + Sync + 'static {
    /// Loads all entities, as of one revision.
    fn load(&self) -> BoxFuture<'_, Result<StoreContents, StoreError>>;

    /// Sets the entities that the store should return in place of equal ones, when it reads its complete contents.
    fn reuse_entities(&self, known: KnownEntities) {
        drop(known);
    }

    /// Opens a writing transaction. It holds an exclusive lock: no other transaction commits until it ends. Dropping
    /// the transaction rolls it back. `seen` is the latest revision that the caller knows; `Transaction::updates`
    /// returns what was committed after it.
    fn begin(&self, seen: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>>;

    /// Like `begin`, for a caller that commits within moments. If it falls silent, the store releases the lock sooner.
    fn begin_brief(&self, seen: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
        self.begin(seen)
    }

    /// Returns the revision that contains the write `id` (`Transaction::record`). After `None`, the write can never be
    /// committed.
    fn settle(&self, id: Uuid) -> BoxFuture<'_, Result<Option<Revision>, StoreError>> {
        let _ = id;
        Box::pin(async { Err(StoreError::Broken("this store keeps no ids of writes".into())) })
    }

    /// Returns the round trip to the store; `None` for a remote store that has not answered this process.
    fn round_trip(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    /// Returns the total time that this store has spent opening connections for writes, including an attempt in progress.
    fn time_connecting(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether idle connections to the store stay open.
    fn keeps_connections(&self) -> bool {
        true
    }

    /// Sets whether idle connections stay open, and closes those that are not needed. Call this regularly.
    fn keep_connections(&self, keeps: bool) {
        let _ = keeps;
    }

    /// Returns what was committed after `seen`, without taking a lock.
    fn since(&self, seen: Revision) -> BoxFuture<'_, Result<StoreUpdates, StoreError>>;

    /// Reads how far the store is, more cheaply than `since`. `None` if the store cannot, also after a failure.
    fn summary(&self) -> BoxFuture<'_, Option<StoreSummary>> {
        Box::pin(async { None })
    }

    /// Starts a new epoch if the store's epoch is not greater than that of `seen`. Called if the store was replaced,
    /// for example by an older backup, and lacks revisions that this node has; `seen` is the latest of them.
    fn start_epoch(&self, seen: Revision) -> BoxFuture<'_, Result<(), StoreError>> {
        let _ = seen;
        Box::pin(async { Ok(()) })
    }

    /// Returns the fingerprint of a revision, if this process has read it from the store. The same revision number of
    /// another history has another fingerprint.
    fn fingerprint(&self, revision: Revision) -> Option<Uuid> {
        let _ = revision;
        None
    }

    /// Restores the fingerprint of a revision that was saved in a local snapshot before the node restarted.
    fn restore_fingerprint(&self, revision: Revision, fingerprint: Uuid) {
        let _ = (revision, fingerprint);
    }

    /// Returns a hash of the configured address, for a database that nodes share.
    fn address(&self) -> Option<u64> {
        None
    }

    /// Returns the instance of the shared database that this process has read last: a number that no copy has, and that
    /// changes with each restart, failover and restore.
    fn instance(&self) -> Option<u64> {
        None
    }

    /// Completes when a remote store hangs: operations have waited for about a second, and none has got an answer.
    fn until_hanging(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    /// With `Some`, operations fail at once while the store hangs, also those that already wait. The round trip applies
    /// until the store has measured one. With `None`, they wait for their time limits again.
    fn skip_if_hanging(&self, _assumed_round_trip: Option<Duration>) {}

    /// Waits for the store to announce a new revision. Announcements are only hints and may be lost, so callers also
    /// have to poll.
    fn next_announcement(&self) -> BoxFuture<'_, Revision> {
        Box::pin(std::future::pending())
    }

    /// Returns where stopping nodes leave the rights of strict limits; `None` if nodes do not share the store.
    fn deposit_table(&self) -> Option<&dyn DepositTable> {
        None
    }

    /// Returns where the counts of rate limits are kept for all nodes; `None` if nodes do not share the store.
    fn count_table(&self) -> Option<&dyn CountTable> {
        None
    }

    /// Returns where the nodes that use the store are listed; `None` if nodes do not share it.
    fn member_table(&self) -> Option<&dyn MemberTable> {
        None
    }

    /// Returns where the last uses of API keys are kept for all nodes; `None` if nodes do not share the store.
    fn key_use_table(&self) -> Option<&dyn KeyUseTable> {
        None
    }

    /// Returns where the usage of all nodes is kept; `None` if nodes do not share the store.
    fn usage_table(&self) -> Option<&dyn UsageTable> {
        None
    }

    /// Removes what the files of the store still have of replaced and deleted entities. `erasures` is a hash of the
    /// erasures so far, by which a store can skip the work that it has done before a restart.
    fn remove_leftovers(&self, erasures: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        let _ = erasures;
        Box::pin(async { Ok(()) })
    }

    /// Compares the store with the tables of a Kong in the same database.
    fn kong_drift(&self) -> BoxFuture<'_, Result<KongDrift, StoreError>> {
        Box::pin(async { Ok(KongDrift::NoKong) })
    }

    /// Completes the writes in progress, and frees the store's file for another process. Later calls may fail.
    fn release(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Begins to use the files that another process has released, for a store that was created without them.
    fn claim(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns host and port of a remote store, for messages.
    fn server(&self) -> Option<String> {
        None
    }

    /// Returns the name of the store: `postgres`, `embedded` or `off`.
    fn name(&self) -> &'static str;

    /// Whether entities can be written individually; false for a declarative configuration.
    fn writable(&self) -> bool {
        true
    }

    /// Replaces the whole configuration. Only for stores that are not `writable`; others are replaced by a transaction.
    fn replace(&self, entities: Vec<Arc<Entity>>) -> BoxFuture<'_, Result<Revision, StoreError>> {
        drop(entities);
        Box::pin(async { Err(StoreError::Broken("this store is written by transactions only".into())) })
    }

    /// Like `replace`, with the entities of another document.
    fn replace_source(
        &self,
        entities: Vec<Arc<Entity>>,
        _: SourceDigest,
    ) -> BoxFuture<'_, Result<Revision, StoreError>> {
        self.replace(entities)
    }

    /// Returns the digest of the document that the configuration was loaded from. `None` if the store is `writable`, or
    /// if an earlier release has saved the configuration.
    fn source_digest(&self) -> Option<SourceDigest> {
        None
    }
}

/// A writing transaction, which holds the store's write lock.
pub trait Transaction: Send {
    /// Returns what was committed after the revision that was passed to `Store::begin`.
    fn updates(&mut self) -> StoreUpdates;

    /// Adds the id of a write to the commit, for `Store::settle`. The commit fails if the write was settled before.
    fn record(&mut self, id: Uuid) {
        let _ = id;
    }

    /// Commits all `changes` atomically and returns their revision. After `StoreError::Unknown` the changes may have
    /// been committed or not.
    fn commit(self: Box<Self>, changes: Vec<Change>) -> BoxFuture<'static, Result<Revision, StoreError>>;

    /// Commits changes of any node atomically, with their timestamps, and returns the resulting revision. Only for
    /// multi-leader stores.
    fn merge(self: Box<Self>, commit: MergeCommit) -> BoxFuture<'static, Result<Revision, StoreError>> {
        drop(commit);
        Box::pin(async { Err(StoreError::Broken("this store keeps no stamps".into())) })
    }
}

/// All entities as of one revision.
#[derive(Clone, Debug, Default)]
pub struct StoreContents {
    pub revision: Revision,
    pub entities: Vec<Arc<Entity>>,
    /// The same configuration with the data for conflict resolution; only for multi-leader stores.
    pub replicated: Option<ReplicatedContents>,
    /// Only in a local snapshot: the latest revision that the store itself confirmed. `revision` may be later, because
    /// peers forward changes before the node has read them from the store.
    pub confirmed: Option<ConfirmedRevision>,
}

/// A revision that was read from the store, with its fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfirmedRevision {
    pub revision: Revision,
    pub fingerprint: Uuid,
}

/// Shows whether anything has changed in a database that nodes share.
#[derive(Clone, Copy, Debug)]
pub struct StoreSummary {
    pub(crate) revision: Revision,
    /// As `Store::fingerprint` and `Store::instance` would return them after a read.
    pub(crate) fingerprint: Option<Uuid>,
    pub(crate) instance: u64,
    /// As in `DatabasePoll`.
    pub(crate) last_count_id: i64,
    pub(crate) usage_digest: u64,
}

/// How a store relates to the tables of a Kong in the same database. A text is the schema of these tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KongDrift {
    NoKong,
    /// The store has all changes of Kong, or a configuration that does not come from an import.
    Settled,
    /// The store is empty.
    NotImported(String),
    Changed(String),
}

/// The state of a node in multi-leader replication.
#[derive(Clone, Debug)]
pub struct ReplicatedContents {
    /// The name under which this store's node wrote its last transactions.
    pub origin: String,
    /// An origin that was never used, for the transactions of this process (`tidegate_cluster::core::writer`).
    pub next_origin: String,
    /// Number of transactions of each origin that this store contains.
    pub vector: VersionVector,
    /// The latest change of each entity, including deletions.
    pub changes: Vec<StampedChange>,
}

/// Changes that are committed together in multi-leader replication.
#[derive(Clone, Debug)]
pub struct MergeCommit {
    /// Changes that won against the stored version of their entity.
    pub changes: Vec<StampedChange>,
    /// Kind and id of entities whose tombstone or document is removed for good. They are removed before `changes` are
    /// written, because `changes` may create an entity with the same id again.
    pub purged: Vec<(String, [u8; 16])>,
    /// Origin of this node's transactions from this commit on, if it changes.
    pub origin: Option<String>,
    /// The version vector after this commit.
    pub vector: VersionVector,
}

/// Encoded count books (`tidegate_limits::checkpoint`) in a store that nodes share.
pub trait CountTable: Send + Sync {
    /// Adds a book. Returns whether the books should be replaced with their merge.
    fn append<'a>(&'a self, book: &'a [u8]) -> BoxFuture<'a, Result<bool, StoreError>>;

    /// Returns all books, the oldest first.
    fn load(&self) -> BoxFuture<'_, Result<Vec<StoredBook>, StoreError>>;

    /// As `load`, but may leave the books in the buffers in which they arrived. A million counts take 10 MB.
    fn load_shared(&self) -> BoxFuture<'_, Result<Vec<(i64, Bytes)>, StoreError>> {
        Box::pin(async { Ok(self.load().await?.into_iter().map(|(id, book)| (id, book.into())).collect()) })
    }

    /// Returns the greatest id of a book; 0 if there is none.
    fn last_id(&self) -> BoxFuture<'_, Result<i64, StoreError>> {
        Box::pin(async { Ok(self.load().await?.last().map_or(0, |(id, _)| *id)) })
    }

    /// Atomically replaces the books `ids` with their merge.
    fn replace<'a>(&'a self, ids: &'a [i64], book: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>>;
}

/// Encoded parcels of rights (`tidegate_limits::escrow`) in a store that nodes share.
pub trait DepositTable: Send + Sync {
    /// Removes the deposits that nobody needs. Fails unless the store takes writes.
    fn prune(&self) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Adds a deposit, unless one has this id. After an error it may have been added.
    fn add<'a>(&'a self, id: Uuid, parcel: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Returns the unclaimed deposit with the least id above `after`.
    fn next(&self, after: Uuid) -> BoxFuture<'_, Result<Option<StoredDeposit>, StoreError>>;

    /// Returns whether this claimant is the first, and so the only one that may use the rights.
    fn claim(&self, id: Uuid, claimant: Uuid) -> BoxFuture<'_, Result<bool, StoreError>>;
}

/// A row of a `DepositTable`: its id, and the parcel.
pub type StoredDeposit = (Uuid, Vec<u8>);

/// A copy of the usage that `metering` records, in a store that nodes share.
pub trait UsageTable: Send + Sync {
    fn ask<'a>(&'a self, question: &'a UsageQuestion) -> BoxFuture<'a, Result<UsageAnswer, StoreError>>;

    /// Passes on at least the selected lines of a part, a few thousand at a time. Returns the head that they belong to;
    /// `None` if the store lacks the part.
    fn read_lines<'a>(
        &'a self,
        _id: PartId,
        _filter: &'a LineFilter,
        _visit: LineVisitor<'a>,
    ) -> BoxFuture<'a, Result<Option<StoredHead>, StoreError>> {
        Box::pin(async { Err(StoreError::Broken("this store cannot read the lines of the usage".to_owned())) })
    }

    /// Records that the periods up to a Unix time in seconds are final, if the store has these versions. Returns whether
    /// it has them.
    fn mark_final<'a>(&'a self, _until_s: u64, _parts: &'a [PartVersion]) -> BoxFuture<'a, Result<bool, StoreError>> {
        Box::pin(async { Ok(true) })
    }

    /// Removes the names of these customers from the next few days. Returns whether no day is left.
    fn erase<'a>(&'a self, _customers: &'a [Uuid]) -> BoxFuture<'a, Result<bool, StoreError>> {
        Box::pin(async { Ok(true) })
    }
}

/// A row of a `CountTable`: its id, and an encoded set of rate-limit counts (`Checkpoint`).
pub type StoredBook = (i64, Vec<u8>);

/// The records of the nodes that share a store.
pub trait MemberTable: Send + Sync {
    /// Adds records of different nodes. The record with the greater rank wins.
    fn write<'a>(&'a self, records: &'a [MemberRecord]) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Returns the records, without the running nodes of a database of which this one is a copy. Removes old ends.
    fn read(&self) -> BoxFuture<'_, Result<Vec<MemberRecord>, StoreError>>;

    /// Returns a channel that gets a hash of the records from each `Store::summary`.
    fn digests(&self) -> watch::Receiver<u64>;
}

/// The last uses of API keys in a store that nodes share.
pub trait KeyUseTable: Send + Sync {
    /// Adds uses of different keys. The later hour wins.
    fn write<'a>(&'a self, uses: &'a [KeyUse]) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Returns the uses that were written within the last `age`, or else all. Removes old ones of deleted keys.
    fn read(&self, age: Option<Duration>) -> BoxFuture<'_, Result<Vec<KeyUse>, StoreError>>;
}

/// What was committed after a given revision.
#[derive(Debug)]
pub enum StoreUpdates {
    /// All changes in commit order, possibly none. They lead to `revision`.
    Changes { changes: Vec<Change>, revision: Revision },
    /// The complete contents: the log does not reach back far enough, or the history was replaced.
    Full(StoreContents),
}

/// Why an operation of a store failed.
#[derive(Clone, Debug)]
pub enum StoreError {
    /// The store is unreachable or too slow. Nothing was written, and a retry may succeed.
    Unavailable(String),
    /// The store did not confirm a commit, for example because the connection failed. Either all changes were committed
    /// or none.
    Unknown(String),
    /// The database schema does not fit this program; the text names the command to run.
    Schema(String),
    /// Any other error, such as a bug or a broken disk.
    Broken(String),
    /// Entities cannot be written individually, because the configuration is declarative.
    ReadOnly,
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unavailable(reason) | Self::Unknown(reason) | Self::Schema(reason) | Self::Broken(reason) => {
                f.write_str(reason)
            }
            Self::ReadOnly => f.write_str("entities cannot be written one by one when not using a database"),
        }
    }
}

impl std::error::Error for StoreError {}
