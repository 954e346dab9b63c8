//! The ledger: this node's catalog of entities in memory, and the store that makes changes durable. Reads are answered
//! from the catalog. Writes are decided on the catalog, within a transaction of the store.
//!
//! The catalog contains only changes that were committed. A transaction first returns the changes that this node lacks,
//! so each write is decided on the latest state, and a commit with an unknown outcome becomes visible with the next
//! write at the latest. Reads do not go to the store, because each list would then need the database, and every store
//! would have to implement the rules between entities.
//!
//! Peers send changes, too (`replicate`). With a shared database these are transactions that the database already
//! contains. With multi-leader replication they are merged and written to this node's store, one transaction at a time
//! with the node's own writes.

mod adoption;
pub(crate) mod catalog_state;
mod clock;
mod comparison;
pub mod copy;
mod decision;
mod forward;
mod group;
mod history;
mod member_checks;
mod merge;
pub mod near_peers;
mod older_members;
mod origins;
mod peers;
mod poll;
mod prepared;
pub mod proposal;
pub mod replacement;
mod replicate;
pub mod room;
mod smallest_member;
mod spans;
pub(crate) mod state;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tidegate_base::pace;
use tidegate_base::problems::ProblemBoard;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, Entity};
use tidegate_limits::database_poll::DatabasePoll;
use tidegate_proto::Revision;
use tokio::sync::{Semaphore, watch};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::known_entities::KnownEntities;
use crate::ledger::catalog_state::PreparedUpdates;
use crate::ledger::comparison::{difference, in_catalog_order};
use crate::ledger::group::{CHANGES_MAX, CommitOutcome, WriteGroup, WriteLock, WriteLockGuard};
use crate::ledger::near_peers::WriteForwarding;
use crate::ledger::older_members::OlderMembers;
use crate::ledger::peers::Peers;
use crate::ledger::smallest_member::SmallestMember;
use crate::ledger::state::{LedgerState, UpdateOutcome};
use crate::source_digest::SourceDigest;
use crate::{ConfirmedRevision, Store, StoreContents, StoreError, StoreUpdates, Transaction};

/// Maximum number of writers that wait for their transaction to begin; further ones fail as unavailable.
pub const WAITING_MAX: usize = 256;

/// Time limit of a write if the store does not respond. Clients get their answer within 2 s, so it is a little less.
const WRITE_LIMIT: Duration = Duration::from_millis(1_800);

/// The time limit for a distant store is 1 s and this many round trips: eight to connect, three for the write, and some
/// for earlier writers.
const WRITE_ROUND_TRIPS: u32 = 16;

/// Maximum time for which connecting to the store does not count against the time limit of a write. It suffices for a
/// store that is 400 ms away, which is once around the world.
const CONNECT_LIMIT: Duration = Duration::from_secs(6);

/// Time limit for replacing the whole configuration, and for merging changes of peers.
const REPLACE_LIMIT: Duration = Duration::from_secs(60);

/// The entities of this node, for all readers and writers.
pub struct Ledger {
    pub(crate) state: Arc<LedgerState>,
    known: KnownEntities,
    store: Arc<dyn Store>,
    /// Held while a writer decides on its changes, and while a transaction is committed.
    write_lock: WriteLock,
    /// One permit per writer that waits for its transaction to begin.
    waiting: Semaphore,
    /// One permit per writer in `write_ahead`, each of which may have a thread.
    deciding: Semaphore,
    /// Whether the last operation of the store succeeded.
    reachable: AtomicBool,
    polls: watch::Sender<DatabasePoll>,
    peers: Peers,
    /// Not set on a node that always writes by itself.
    forwarding: OnceLock<WriteForwarding>,
    problems: Arc<ProblemBoard>,
    smallest: Mutex<SmallestMember>,
    older_members: Mutex<OlderMembers>,
    /// Returns the plugins whose configs are validated when a peer sends them.
    plugins: fn() -> Plugins,
}

/// The conditions under which a writer gets its transaction.
#[derive(Clone, Copy)]
struct Turn {
    /// Time limit for the beginning of the transaction, without the time for connecting.
    deadline: Instant,
    /// `Store::time_connecting` at the start of the turn; `None` if connecting counts against `deadline`.
    time_connecting: Option<Duration>,
    /// The writer joins the open group if that has fewer changes than this.
    joined_max: usize,
    /// As for `Store::begin_brief`.
    is_brief: bool,
}

/// Why a write failed.
#[derive(Debug)]
pub enum WriteError {
    /// The changes violate a validation rule.
    Rejected(Rejection),
    /// The store failed to commit.
    Store(StoreError),
}

impl Ledger {
    /// Creates a ledger with `contents`, which may be a local snapshot or empty. `catch_up` brings it up to date with
    /// the store.
    pub fn new(store: Arc<dyn Store>, contents: StoreContents) -> Self {
        if let Some(confirmed) = contents.confirmed {
            store.restore_fingerprint(confirmed.revision, confirmed.fingerprint);
        }
        let state = Arc::new(LedgerState::new(contents));
        state.database.send_modify(|database| database.address = store.address().unwrap_or_default());
        let known = state.known_entities();
        store.reuse_entities(known.clone());
        Self {
            state,
            known,
            store,
            write_lock: Arc::default(),
            waiting: Semaphore::new(WAITING_MAX),
            deciding: Semaphore::new(WAITING_MAX),
            reachable: AtomicBool::new(true),
            polls: watch::Sender::default(),
            peers: Peers::default(),
            forwarding: OnceLock::new(),
            problems: Arc::default(),
            smallest: Mutex::new(SmallestMember::this_machine()),
            older_members: Mutex::default(),
            #[cfg(feature = "plugins")]
            plugins: tidegate_plugins::installed::common_declarations,
            #[cfg(not(feature = "plugins"))]
            plugins: || Plugins::new([]),
        }
    }

    /// Sets the plugins whose configs are validated when a peer sends them. All nodes of a version must agree on these.
    #[must_use]
    pub fn with_plugins(self, plugins: fn() -> Plugins) -> Self {
        Self { plugins, ..self }
    }

    /// Sets the maximum number of tombstones of each ledger in this process. Only multi-leader replication has any.
    pub fn limit_tombstones(max: usize) {
        merge::TOMBSTONE_LIMIT.store(max, Ordering::Relaxed);
    }

    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// Returns the access to the catalog's entities for a reader of another configuration.
    pub fn known_entities(&self) -> &KnownEntities {
        &self.known
    }

    /// Returns the board with the problems of the whole node.
    pub fn problems(&self) -> &Arc<ProblemBoard> {
        &self.problems
    }

    /// Calls `read` with the catalog, under its read lock. Keep the call short: clone shared entities and process them
    /// afterwards.
    pub fn read<T>(&self, read: impl FnOnce(&Catalog) -> T) -> T {
        self.state.read(|state| read(&state.catalog))
    }

    /// Returns all entities and the revision of the catalog.
    pub fn entities(&self) -> (Vec<Arc<Entity>>, Revision) {
        self.read(|catalog| (catalog.everything().cloned().collect(), catalog.revision()))
    }

    /// Executes one write: locks the store, applies changes that this node lacks, lets `decide` write to a draft,
    /// commits the draft's changes, and applies them to the catalog. Concurrent writes are committed together
    /// (`group`). Nothing is committed if the draft has no changes.
    ///
    /// Returns the result of `decide` and the revision. If the store does not respond, this fails within 2 s, or later
    /// if the store is far away. Connecting to a store that was reachable until now may take another 6 s. A commit that
    /// was sent is awaited until its outcome is known, for about 20 s. At most `WAITING_MAX` writers wait for the lock;
    /// further ones fail as unavailable.
    pub async fn write<T>(
        &self,
        now_s: i64,
        decide: impl FnOnce(&mut Draft<'_>) -> Result<T, Rejection> + Send,
    ) -> Result<(T, Revision), WriteError>
    where
        T: Send,
    {
        let turn = Turn { is_brief: false, ..self.brief_turn(Instant::now()) };
        self.write_draft(turn, now_s, decide).await
    }

    /// Executes a write with the changes that `decide` makes to a draft.
    async fn write_draft<T>(
        &self,
        turn: Turn,
        now_s: i64,
        decide: impl FnOnce(&mut Draft<'_>) -> Result<T, Rejection>,
    ) -> Result<(T, Revision), WriteError> {
        let decide = |catalog: &Catalog, earlier: &[Change], _: &mut dyn Transaction| {
            let mut draft = Draft::following(catalog, earlier, now_s);
            let result = decide(&mut draft)?;
            let changes = draft.into_changes();
            self.check_for_members(catalog, earlier, &changes)?;
            Ok((result, changes))
        };
        self.write_in_group(turn, decide).await
    }

    /// Returns the turn of a small write that arrived at `start`.
    fn brief_turn(&self, start: Instant) -> Turn {
        let round_trip = self.store.round_trip().unwrap_or_default();
        let limit = WRITE_LIMIT.max(Duration::from_secs(1) + round_trip * WRITE_ROUND_TRIPS);
        // The revision may be that of the local snapshot: such a node takes writes before the store has answered.
        let was_reachable = self.reachable() && self.revision() != Revision::default();
        let time_connecting = was_reachable.then(|| self.store.time_connecting());
        Turn { deadline: start + limit, time_connecting, joined_max: CHANGES_MAX, is_brief: true }
    }

    /// Returns the deadline of a turn, postponed by the time that the store has spent connecting since its start.
    fn deadline(&self, turn: Turn) -> Instant {
        let connecting = turn.time_connecting.map(|before| self.store.time_connecting().saturating_sub(before));
        turn.deadline + connecting.unwrap_or_default().min(CONNECT_LIMIT)
    }

    /// Waits for `step`, at most until the deadline of the turn.
    async fn within<T>(&self, turn: Turn, step: impl Future<Output = T>) -> Result<T, Elapsed> {
        let mut step = pin!(step);
        loop {
            let deadline = self.deadline(turn);
            let done = timeout_at(deadline, &mut step).await;
            if done.is_ok() || self.deadline(turn) <= deadline {
                return done;
            }
        }
    }

    /// Returns the contents for a local snapshot.
    pub fn contents(&self) -> StoreContents {
        // Read first, so that the entities are not older.
        let confirmed = self.confirmed();
        let (entities, revision) = self.entities();
        StoreContents { revision, entities, confirmed, replicated: None }
    }

    /// Returns the confirmed revision for a local snapshot.
    pub(crate) fn confirmed(&self) -> Option<ConfirmedRevision> {
        let confirmed = self.state.position().confirmed;
        // Without a confirmed revision, the next process would take a configuration from peers for one of the store.
        let fingerprint =
            self.store.fingerprint(confirmed).or((confirmed == Revision::default()).then(uuid::Uuid::nil));
        fingerprint.map(|fingerprint| ConfirmedRevision { revision: confirmed, fingerprint })
    }

    /// Waits until the store announces a revision that this node lacks. Announcements may be lost, so this may wait
    /// forever.
    pub async fn announced(&self) {
        while self.store.next_announcement().await <= self.revision() {}
    }

    /// Returns the entities that the data plane uses, or only those that changed after `position`, with the position
    /// after them (`Catalog::in_force_since`), and the revision.
    pub fn in_force_since(&self, position: Option<&JournalPosition>) -> (EntitiesInForce, JournalPosition, Revision) {
        self.read(|catalog| {
            let (entities, position) = catalog.in_force_since(position);
            (entities, position, catalog.revision())
        })
    }

    /// Replaces all entities with a declarative configuration. Indexes them on the calling thread, which should be the
    /// background thread that parsed them: the allocator reuses freed memory only within a thread.
    pub async fn replace_all(&self, entities: Vec<Arc<Entity>>) -> Result<Revision, StoreError> {
        if self.store.writable() {
            let entities = in_catalog_order(entities.into());
            let replaced = self.transact(|catalog| Ok(((), difference(catalog, &entities)))).await;
            return replaced.map(|((), revision)| revision).map_err(|error| match error {
                WriteError::Store(error) => error,
                WriteError::Rejected(rejection) => StoreError::Broken(format!("{rejection:?}")),
            });
        }
        let _write_lock = self.write_lock.lock().await;
        self.replace_declarative(entities, None).await
    }

    /// Like `replace_all`, for a store that is not `writable`. Also stores the digest of the entities' document.
    pub async fn replace_source(
        &self,
        entities: Vec<Arc<Entity>>,
        digest: SourceDigest,
    ) -> Result<Revision, StoreError> {
        let _write_lock = self.write_lock.lock().await;
        self.replace_declarative(entities, Some(digest)).await
    }

    /// Changes existing entities of a store that is not `writable`. Like `replace_all`, it indexes on the calling thread.
    pub async fn amend(&self, decide: impl FnOnce(&mut Draft<'_>)) -> Result<Revision, StoreError> {
        let _write_lock = self.write_lock.lock().await;
        let entities = self.read(|catalog| {
            // At the time 0, so that expired entities stay.
            let mut draft = Draft::new(catalog, 0);
            decide(&mut draft);
            catalog.everything().filter_map(|entity| draft.get(entity.kind(), entity.id())).collect()
        });
        self.replace_declarative(entities, None).await
    }

    /// The caller holds the write lock.
    async fn replace_declarative(
        &self,
        entities: Vec<Arc<Entity>>,
        digest: Option<SourceDigest>,
    ) -> Result<Revision, StoreError> {
        let position = self.state.position();
        let replaced = match digest {
            Some(digest) => self.store.replace_source(pace::clone_all(&entities), digest),
            None => self.store.replace(pace::clone_all(&entities)),
        };
        let revision = self.track_reachability(replaced.await)?;
        let everything = StoreContents { revision, entities, ..StoreContents::default() };
        self.state.apply_store_updates(position, PreparedUpdates::new(StoreUpdates::Full(everything)));
        Ok(revision)
    }

    /// Whether the last operation of the store succeeded.
    pub fn reachable(&self) -> bool {
        self.reachable.load(Ordering::Relaxed)
    }

    /// Returns a channel that receives each revision once the catalog contains it.
    pub fn revisions(&self) -> watch::Receiver<Revision> {
        self.state.revisions()
    }

    fn revision(&self) -> Revision {
        self.read(Catalog::revision)
    }

    /// Executes a write with the changes that `decide` returns. The changes of earlier writers are committed first, so
    /// that `decide` gets a catalog with them.
    async fn transact<T>(
        &self,
        decide: impl FnOnce(&Catalog) -> Result<(T, Vec<Change>), Rejection>,
    ) -> Result<(T, Revision), WriteError> {
        let decide = |catalog: &Catalog, _: &[Change], _: &mut dyn Transaction| {
            let (result, changes) = decide(catalog)?;
            self.check_for_members(catalog, &[], &changes)?;
            Ok((result, changes))
        };
        self.write_in_group(Turn::for_replacing(), decide).await
    }

    /// Executes a write as part of a group. `decide` gets the catalog and the changes of the group's earlier writers,
    /// and returns these changes together with its own.
    async fn write_in_group<T>(
        &self,
        turn: Turn,
        decide: impl FnOnce(&Catalog, &[Change], &mut dyn Transaction) -> Result<(T, Vec<Change>), Rejection>,
    ) -> Result<(T, Revision), WriteError> {
        if !self.store.writable() {
            return Err(WriteError::Store(StoreError::ReadOnly));
        }
        let (mut write_lock, mut group) = self.begin(turn).await.map_err(WriteError::Store)?;
        let (result, changes) = match self.read(|catalog| decide(catalog, &group.changes, &mut *group.transaction)) {
            Ok((result, changes)) => (Ok(result), changes),
            Err(rejection) => (Err(WriteError::Rejected(rejection)), std::mem::take(&mut group.changes)),
        };
        if changes.is_empty() && group.is_new() {
            return result.map(|result| (result, self.revision()));
        }
        if group.is_new() {
            tokio::spawn(group::commit_next(self.write_lock.clone(), self.state.clone()));
        }
        let outcome = group.add_writer(changes);
        *write_lock = Some(group);
        drop(write_lock);
        let revision = self.committed(outcome).await.map_err(WriteError::Store)?;
        result.map(|result| (result, revision))
    }

    /// Waits for the write lock. Returns it with the group of the writer: the open group if it may join that, else a
    /// new one. For a new group, locks the store and applies the changes that this node lacks.
    async fn begin(&self, turn: Turn) -> Result<(WriteLockGuard, WriteGroup), StoreError> {
        let Turn { joined_max, is_brief, .. } = turn;
        let _waiting = self.waiting.try_acquire().map_err(|_| too_many_writes())?;
        let in_progress = |_| unavailable("earlier writes are still in progress");
        let mut write_lock = self.within(turn, self.write_lock.clone().lock_owned()).await.map_err(in_progress)?;
        if let Some(group) = write_lock.take_if(|group| group.changes.len() < joined_max) {
            return Ok((write_lock, group));
        }
        if write_lock.is_some() {
            // Runs in a separate task, so that the commit completes even if this writer does not wait any more.
            let committing = tokio::spawn(group::commit(write_lock, self.state.clone()));
            let committed = self.within(turn, committing).await.map_err(in_progress)?;
            write_lock = committed.map_err(|panic| StoreError::Broken(panic.to_string()))?;
        }
        for _ in 0..2 {
            let position = self.state.position();
            let begin = if is_brief { Store::begin_brief } else { Store::begin };
            let mut transaction = self.with_deadline(turn, begin(&*self.store, position.confirmed)).await?;
            if self.take_updates(position, transaction.updates()).await? != UpdateOutcome::Forked {
                return Ok((write_lock, WriteGroup::new(transaction, self.deadline(turn), self.peers.cluster_ms())));
            }
            drop(transaction);
            self.with_deadline(turn, self.resolve_fork(position)).await?;
        }
        self.track_reachability(Err(history_unstable()))
    }

    /// Waits for the outcome of a commit, which has a time limit of its own. The catalog gets the changes even if the
    /// client disconnects.
    async fn committed(&self, outcome: CommitOutcome) -> Result<Revision, StoreError> {
        self.track_reachability(outcome.await.unwrap_or_else(|_| Err(group::unconfirmed())))
    }

    /// Waits for an operation of the store, at most until the deadline of the turn.
    async fn with_deadline<T>(
        &self,
        turn: Turn,
        step: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let done = self.within(turn, step).await;
        self.track_reachability(done.unwrap_or_else(|_| {
            let at = self.store.server().map(|server| format!(" at {server}")).unwrap_or_default();
            Err(unavailable(&format!("the database{at} did not respond in time")))
        }))
    }

    /// Whether peers forwarded changes of the database that this node has not read from it yet.
    pub fn has_unconfirmed(&self) -> bool {
        let position = self.state.position();
        position.confirmed < position.catalog_revision
    }

    /// Records for `reachable` whether an operation of the store succeeded. Returns `result` unchanged.
    fn track_reachability<T>(&self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        match &result {
            Ok(_) => self.reachable.store(true, Ordering::Relaxed),
            Err(StoreError::ReadOnly) => {}
            Err(
                StoreError::Unavailable(_) | StoreError::Unknown(_) | StoreError::Schema(_) | StoreError::Broken(_),
            ) => self.reachable.store(false, Ordering::Relaxed),
        }
        result
    }
}

impl Turn {
    /// Returns the turn for replacing the whole configuration, or for merging changes of peers.
    fn for_replacing() -> Self {
        Self { deadline: Instant::now() + REPLACE_LIMIT, time_connecting: None, joined_max: 0, is_brief: false }
    }
}

fn too_many_writes() -> StoreError {
    unavailable("too many writes are waiting for the database")
}

/// Returns an error that tells the client to retry.
fn unavailable(reason: &str) -> StoreError {
    StoreError::Unavailable(format!("{reason}, try again later"))
}

fn history_unstable() -> StoreError {
    unavailable("the history of the database keeps changing")
}

#[cfg(test)]
mod tests;
