//! Writing transactions: lock the revision, return missed changes, write, commit.

use std::time::Duration;

use aws_lc_rs::digest;
use futures_util::future::{BoxFuture, try_join, try_join_all, try_join3};
use tidegate_base::hex::hex;
use tidegate_entity::catalog::{references, unique_keys};
use tidegate_entity::declare::{FieldType, OnDelete};
use tidegate_entity::kinds::credentials::keyauth_credential::is_hashed;
use tidegate_entity::rollout::keys::outdates_clear_keys;
use tidegate_entity::{Change, Doc, Kind};
use tidegate_proto::Revision;
use tokio_postgres::Client;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::postgres::error::{PostgresError, is_commit_rejected, with_causes, within};
use crate::postgres::kong::record;
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};
use crate::postgres::rows::entity;
use crate::postgres::statement::Statement;
use crate::postgres::{erasures, outcome, read};
use crate::{StoreError, StoreUpdates, Transaction};

/// Maximum number of changes in the log. A reader that lacks more gets the complete contents.
const LOG_MAX: i64 = 100_000;

/// Mode of writing transactions. The server probes a silent connection, because all other writers wait for it.
const WRITING: &str = "ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = 60000; SET LOCAL jit = off; \
    SET LOCAL tcp_keepalives_idle = 2; SET LOCAL tcp_keepalives_interval = 1; SET LOCAL tcp_keepalives_count = 2";

/// Makes the server end the transaction of a writer that is silent for 4 s, also behind a proxy that answers the probes.
const BRIEF: &str = "SET LOCAL idle_in_transaction_session_timeout = 4000";

/// Reverts `BRIEF`.
const LONG: &str = "SET LOCAL idle_in_transaction_session_timeout = 15000";

/// Maximum number of entities edited in SQL whose keys and references one write updates; the next write continues.
const EDITED_IN_SQL_MAX: i64 = 200;

/// Time limit for the statements of a write, in addition to 1 ms per change and two round trips.
const STATEMENTS_LIMIT: Duration = Duration::from_millis(1_500);

/// The memory of an entity for which its statements get another millisecond. A document of 8 MiB gets 4 s.
const MEMORY_BYTES_PER_MS: u64 = 4_096;

/// Maximum number of changes in one statement.
const STATEMENT_CHANGES_MAX: usize = 1_000;

/// Number of statements from which on a write waits for their results before it prepares further ones. Limits the memory
/// of an import; a write of up to `STATEMENT_CHANGES_MAX` changes has fewer, and takes one round trip.
const PIPELINED_MAX: usize = 16;

/// Maximum length in bytes of a stored unique key. Longer ones are stored as their SHA-256, because an index entry
/// cannot exceed a third of a page.
const KEY_LEN_MAX: usize = 1_000;

/// The result of `begin`.
pub enum BeginOutcome {
    Open(Box<PostgresTransaction>),
    /// The database had another history and got a new epoch; call `begin` again.
    Renewed,
}

/// An open transaction, which holds the lock on the revision.
pub struct PostgresTransaction {
    /// `None` once the commit has started.
    leased: Option<LeasedConnection>,
    /// Provides another connection, to learn the outcome of a commit that was not confirmed.
    pool: SingleConnectionPool,
    /// The ids under which the commit is recorded: its own, and those of forwarded writes.
    ids: Vec<Uuid>,
    /// The latest revision before this transaction.
    revision: Revision,
    /// What was committed after the revision that the caller knows. `None` once `updates` has returned it.
    updates: Option<StoreUpdates>,
    /// Keys and references of entities that were edited in SQL since the last write.
    edited_in_sql: Vec<IndexEntries>,
}

/// How to handle a key or reference that violates a constraint.
#[derive(Clone, Copy)]
enum OnViolation {
    /// Fail the transaction: the validation of the draft should have found the violation.
    Fail,
    /// Skip it: edits in SQL may duplicate keys and refer to missing entities.
    Skip,
}

/// Keys and references of one entity, for the tables `entity_keys` and `entity_refs`.
struct IndexEntries {
    kind: String,
    id: Uuid,
    /// Unique keys.
    keys: Vec<String>,
    /// Field, kind and id of the referenced entity, and the action when it is deleted.
    references: Vec<(&'static str, &'static str, Uuid, &'static str)>,
}

/// Begins a writing transaction on a connection of `pool`. `is_brief`: as for `Store::begin_brief`.
pub async fn begin(
    leased: LeasedConnection,
    pool: SingleConnectionPool,
    seen: Revision,
    is_brief: bool,
) -> Result<BeginOutcome, PostgresError> {
    let client = &leased.connection.client;
    let prelude = format!("{}; {}", leased.connector.revision_prelude(WRITING), if is_brief { BRIEF } else { LONG });
    let reading = try_join(read::read_revision(&leased, &prelude, "FOR UPDATE", seen), read_edited_in_sql(client));
    let (state, edited_in_sql) = within(leased.timeout() * 2, reading).await?;
    if state.forked {
        commit_new_epoch(leased, state.revision, seen).await?;
        return Ok(BeginOutcome::Renewed);
    }
    let revision = state.revision;
    let updates = state.updates(&leased).await?;
    if is_brief && matches!(updates, StoreUpdates::Full(_)) {
        // The caller has to compare all entities before it can decide.
        within(leased.timeout(), client.batch_execute(LONG)).await?;
    }
    let leased = Some(leased);
    let ids = vec![Uuid::new_v4()];
    let updates = Some(updates);
    Ok(BeginOutcome::Open(Box::new(PostgresTransaction { leased, pool, ids, revision, updates, edited_in_sql })))
}

/// Starts a new epoch, unless the database already has a later one than `seen`.
pub async fn start_epoch(leased: LeasedConnection, seen: Revision) -> Result<(), PostgresError> {
    let prelude = leased.connector.revision_prelude(WRITING);
    let reading = read::read_revision(&leased, &prelude, "FOR UPDATE", Revision::default());
    let state = within(leased.timeout() * 2, reading).await?;
    if let Some(obstacle) = state.obstacle {
        return Err(obstacle);
    }
    if state.revision.epoch <= seen.epoch {
        return commit_new_epoch(leased, state.revision, seen).await;
    }
    leased.end_reading().await
}

/// Starts a new epoch and commits, in the transaction that holds the lock.
async fn commit_new_epoch(leased: LeasedConnection, current: Revision, seen: Revision) -> Result<(), PostgresError> {
    let epoch = i64::try_from(seen.epoch.max(current.epoch) + 1).unwrap_or(i64::MAX);
    let sql = format!("UPDATE revision SET epoch = {epoch}; COMMIT");
    within(leased.timeout(), leased.connection.client.batch_execute(&sql)).await?;
    tracing::info!(database = %current, %seen, epoch, "the database has another history; started a new epoch");
    leased.release();
    Ok(())
}

impl Transaction for PostgresTransaction {
    fn updates(&mut self) -> StoreUpdates {
        let nothing = StoreUpdates::Changes { changes: Vec::new(), revision: self.revision };
        self.updates.take().unwrap_or(nothing)
    }

    fn record(&mut self, id: Uuid) {
        self.ids.push(id);
    }

    fn commit(mut self: Box<Self>, changes: Vec<Change>) -> BoxFuture<'static, Result<Revision, StoreError>> {
        Box::pin(async move {
            let leased =
                self.leased.take().ok_or_else(|| StoreError::Broken("the transaction was already committed".into()))?;
            record::write_attached(&leased).await?;
            let next = self.revision.next();
            let number = i64::try_from(next.number).unwrap_or(i64::MAX);
            let limit = STATEMENTS_LIMIT + leased.round_trip() * 2 + Duration::from_millis(changes.len() as u64);
            let limit = limit + erasures::time_limit(&changes) + time_for_documents(&changes);
            let writing = write(&leased.connection.client, &self.edited_in_sql, &changes, &self.ids, number);
            let (are_new, fingerprint) =
                within(limit, writing).await.map_err(|error| leased.connector.with_server(error))?;
            if !are_new {
                return Err(StoreError::Unavailable("a node has given up on a write of the same transaction".into()));
            }
            let connector = leased.connector.clone();
            match finish(&leased).await {
                Ok(()) => leased.release(),
                Err(StoreError::Unknown(why)) => {
                    drop(leased);
                    match outcome::settle(&self.pool, self.ids[0]).await {
                        Ok(Some(_)) => {}
                        Ok(None) => {
                            return Err(StoreError::Unavailable("the commit did not reach the database".into()));
                        }
                        Err(_) => return Err(StoreError::Unknown(why)),
                    }
                }
                Err(error) => return Err(error),
            }
            if let Some(fingerprint) = fingerprint {
                connector.fingerprints.insert(next, fingerprint);
            }
            Ok(next)
        })
    }
}

/// Rolls back and returns the connection to its pool. Without a runtime the connection is closed.
impl Drop for PostgresTransaction {
    fn drop(&mut self) {
        if let Some(leased) = self.leased.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(leased.end_reading());
        }
    }
}

/// Reads the fingerprint that the database assigned to the revision.
async fn fingerprint(client: &Client, number: i64) -> Result<Option<Uuid>, tokio_postgres::Error> {
    let rows = client.query_typed("SELECT mark FROM marks WHERE number = $1", &[(&number, Type::INT8)]).await?;
    rows.first().map(|row| row.try_get(0)).transpose()
}

/// Commits the transaction. The error is `StoreError::Unknown` if the database did not confirm the outcome.
async fn finish(leased: &LeasedConnection) -> Result<(), StoreError> {
    let unknown = |reason: String| {
        let server = leased.connector.servers.current();
        StoreError::Unknown(format!(
            "the database at {server} did not confirm whether the change was committed: {reason}"
        ))
    };
    match tokio::time::timeout(leased.timeout(), leased.connection.client.batch_execute("COMMIT")).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) if is_commit_rejected(&error) => Err(PostgresError::from(error).into()),
        Ok(Err(error)) => Err(unknown(with_causes(&error))),
        Err(_) => Err(unknown(format!("no response within {} ms", leased.timeout().as_millis()))),
    }
}

/// Reads the entities that were edited in SQL, with the keys and references of their current documents.
async fn read_edited_in_sql(client: &Client) -> Result<Vec<IndexEntries>, tokio_postgres::Error> {
    let query = "SELECT kind, id, doc::text FROM entities WHERE by_hand LIMIT $1";
    let mut entries = Vec::new();
    for row in &client.query_typed(query, &[(&EDITED_IN_SQL_MAX, Type::INT8)]).await? {
        let kind: &str = row.try_get(0)?;
        let id: Uuid = row.try_get(1)?;
        // An entity of an unknown kind has no known keys.
        let unknown = || IndexEntries { kind: kind.to_owned(), id, keys: Vec::new(), references: Vec::new() };
        let entity = entity(kind, row.try_get(2)?);
        entries.push(entity.map_or_else(unknown, |entity| IndexEntries::of(entity.kind(), id, &entity.doc())));
    }
    Ok(entries)
}

/// Writes the changes as the revision `number`, and records the `ids` of their writes. Returns whether no id was recorded
/// before, and the fingerprint of the revision.
///
/// Statements that are sent at once run in order. The first error is returned, and the caller closes the connection.
async fn write(
    client: &Client,
    edited_in_sql: &[IndexEntries],
    changes: &[Change],
    ids: &[Uuid],
    number: i64,
) -> Result<(bool, Option<Uuid>), tokio_postgres::Error> {
    let mut statements = update_edited(edited_in_sql);
    let mut outdating = Vec::new();
    for phase in [WritePhase::DeleteIndexEntries, WritePhase::Entities, WritePhase::InsertIndexEntries, WritePhase::Log]
    {
        for part in changes.chunks(STATEMENT_CHANGES_MAX) {
            if statements.len() >= PIPELINED_MAX {
                try_join_all(statements.iter().map(|statement| statement.run(client))).await?;
                statements.clear();
            }
            statements.extend(phase.statements(part, number));
            // Part by part, because the server ends a transaction that is idle for long.
            if matches!(phase, WritePhase::Log) {
                outdating.extend(part.iter().filter(|change| outdates_clear_keys(change)));
            }
        }
    }
    statements.extend(overwrite_key_copies(&outdating, number));
    statements.extend(erasures::clear_copies(changes));
    statements.extend(advance_revision(number));
    if changes.len() > STATEMENT_CHANGES_MAX {
        // Otherwise the commit would check all references, and its time limit does not grow with the changes.
        statements.push(Statement::new("SET CONSTRAINTS ALL IMMEDIATE"));
    }
    let writing = try_join_all(statements.iter().map(|statement| statement.run(client)));
    let (_, are_new, fingerprint) =
        try_join3(writing, outcome::record(client, ids, number), fingerprint(client, number)).await?;
    Ok((are_new, fingerprint))
}

/// A step of a write. Each is complete for all changes before the next one begins, because a key or a reference can move
/// from one entity to another.
#[derive(Clone, Copy)]
enum WritePhase {
    DeleteIndexEntries,
    Entities,
    InsertIndexEntries,
    Log,
}

impl WritePhase {
    fn statements(self, changes: &[Change], number: i64) -> Vec<Statement> {
        match self {
            Self::DeleteIndexEntries => {
                delete_index_entries(changes.iter().map(|change| (change.kind.name.to_owned(), change.id))).into()
            }
            Self::Entities => write_entities(changes).into(),
            Self::InsertIndexEntries => {
                let entities = changes.iter().filter_map(|change| change.entity.as_ref());
                let entries =
                    entities.map(|entity| IndexEntries::of(entity.kind(), entity.id(), &entity.indexed_members()));
                insert_index_entries(&entries.collect::<Vec<_>>(), OnViolation::Fail).into()
            }
            Self::Log => overwrite_clear_keys(changes).into_iter().chain([append_to_log(changes, number)]).collect(),
        }
    }
}

/// Returns the statements that write the keys and references of entities that were edited in SQL.
fn update_edited(edited_in_sql: &[IndexEntries]) -> Vec<Statement> {
    let mut statements = Vec::new();
    if !edited_in_sql.is_empty() {
        let keys_of_entities = || edited_in_sql.iter().map(|index| (index.kind.clone(), index.id));
        statements.extend(delete_index_entries(keys_of_entities()));
        statements.extend(insert_index_entries(edited_in_sql, OnViolation::Skip));
        let mark_done = "UPDATE entities SET by_hand = false FROM unnest($1, $2) AS done (kind, id) \
                    WHERE entities.kind = done.kind AND entities.id = done.id";
        statements.push(for_entities(mark_done, keys_of_entities()));
    }
    statements
}

/// Returns the time that large documents add to the limit for the statements.
fn time_for_documents(changes: &[Change]) -> Duration {
    let entities = changes.iter().filter_map(|change| change.entity.as_ref());
    Duration::from_millis(entities.map(|entity| entity.memory_bytes() as u64 / MEMORY_BYTES_PER_MS).sum())
}

/// Returns a statement with the kinds and ids of entities as parameters.
fn for_entities(sql: &'static str, entities: impl Iterator<Item = (String, Uuid)>) -> Statement {
    let (kinds, ids): (Vec<_>, Vec<_>) = entities.unzip();
    Statement::new(sql).with(kinds, Type::TEXT_ARRAY).with(ids, Type::UUID_ARRAY)
}

/// Returns the statements that delete the unique keys and the references of entities.
fn delete_index_entries(entities: impl Iterator<Item = (String, Uuid)> + Clone) -> [Statement; 2] {
    [
        "DELETE FROM entity_keys USING unnest($1, $2) AS gone (kind, id) \
         WHERE entity_keys.kind = gone.kind AND entity_keys.id = gone.id",
        "DELETE FROM entity_refs USING unnest($1, $2) AS gone (kind, id) \
         WHERE entity_refs.kind = gone.kind AND entity_refs.id = gone.id",
    ]
    .map(|sql| for_entities(sql, entities.clone()))
}

/// Returns the statements that delete removed entities, and then insert or update the others.
fn write_entities(changes: &[Change]) -> [Statement; 2] {
    let deleted = changes.iter().filter(|change| change.entity.is_none());
    let delete = for_entities(
        "DELETE FROM entities USING unnest($1, $2) AS gone (kind, id) \
         WHERE entities.kind = gone.kind AND entities.id = gone.id",
        deleted.map(|change| (change.kind.name.to_owned(), change.id)),
    );
    let entities: Vec<_> = changes.iter().filter_map(|change| change.entity.as_ref()).collect();
    let upsert = Statement::new(
        "INSERT INTO entities (kind, id, doc) SELECT kind, id, doc::jsonb FROM unnest($1, $2, $3) AS new (kind, id, doc) \
         ON CONFLICT (kind, id) DO UPDATE SET doc = excluded.doc, by_hand = false",
    );
    [
        delete,
        upsert
            .with(entities.iter().map(|entity| entity.kind().name).collect::<Vec<_>>(), Type::TEXT_ARRAY)
            .with(entities.iter().map(|entity| entity.id()).collect::<Vec<_>>(), Type::UUID_ARRAY)
            .with(entities.iter().map(|entity| entity.text()).collect::<Vec<_>>(), Type::TEXT_ARRAY),
    ]
}

/// Returns the statements that insert the unique keys and the references of entities.
fn insert_index_entries(entries: &[IndexEntries], on_violation: OnViolation) -> [Statement; 2] {
    let keys: Vec<_> = entries
        .iter()
        .flat_map(|entry| entry.keys.iter().map(move |key| (entry.kind.clone(), key.clone(), entry.id)))
        .collect();
    let refs: Vec<_> =
        entries.iter().flat_map(|entry| entry.references.iter().map(move |reference| (entry, reference))).collect();
    let key = Statement::new(match on_violation {
        OnViolation::Fail => "INSERT INTO entity_keys (kind, key, id) SELECT * FROM unnest($1, $2, $3)",
        OnViolation::Skip => {
            "INSERT INTO entity_keys (kind, key, id) SELECT * FROM unnest($1, $2, $3) ON CONFLICT DO NOTHING"
        }
    });
    let reference = Statement::new(match on_violation {
        OnViolation::Fail => {
            "INSERT INTO entity_refs (kind, id, field, ref_kind, ref_id, on_delete) \
             SELECT * FROM unnest($1, $2, $3, $4, $5, $6)"
        }
        OnViolation::Skip => {
            "INSERT INTO entity_refs (kind, id, field, ref_kind, ref_id, on_delete) \
             SELECT new.* FROM unnest($1, $2, $3, $4, $5, $6) AS new (kind, id, field, ref_kind, ref_id, on_delete) \
             JOIN entities ON entities.kind = new.ref_kind AND entities.id = new.ref_id"
        }
    });
    [
        key.with(keys.iter().map(|key| key.0.clone()).collect::<Vec<_>>(), Type::TEXT_ARRAY)
            .with(keys.iter().map(|key| key.1.clone()).collect::<Vec<_>>(), Type::TEXT_ARRAY)
            .with(keys.iter().map(|key| key.2).collect::<Vec<_>>(), Type::UUID_ARRAY),
        reference
            .with(refs.iter().map(|(entry, _)| entry.kind.clone()).collect::<Vec<_>>(), Type::TEXT_ARRAY)
            .with(refs.iter().map(|(entry, _)| entry.id).collect::<Vec<_>>(), Type::UUID_ARRAY)
            .with(refs.iter().map(|(_, reference)| reference.0).collect::<Vec<_>>(), Type::TEXT_ARRAY)
            .with(refs.iter().map(|(_, reference)| reference.1).collect::<Vec<_>>(), Type::TEXT_ARRAY)
            .with(refs.iter().map(|(_, reference)| reference.2).collect::<Vec<_>>(), Type::UUID_ARRAY)
            .with(refs.iter().map(|(_, reference)| reference.3).collect::<Vec<_>>(), Type::TEXT_ARRAY),
    ]
}

/// Returns the statement that replaces the logged states of hashed API keys that have another `key`, such as the clear
/// one. A reader of the log applies all changes up to the latest, so it arrives at the same state.
fn overwrite_clear_keys(changes: &[Change]) -> Option<Statement> {
    let keys = changes.iter().filter(|change| change.kind.has_hashable_key());
    let hashed = keys.filter_map(|change| change.entity.as_ref()).filter(|entity| is_hashed(&entity.doc()));
    let (ids, texts): (Vec<_>, Vec<_>) = hashed.map(|entity| (entity.id(), entity.text())).unzip();
    let update = Statement::new(
        "UPDATE changes SET doc = new.doc::jsonb FROM unnest($1, $2) AS new (id, doc) \
         WHERE kind = 'keyauth_credentials' AND changes.id = new.id AND changes.doc -> 'key' <> new.doc::jsonb -> 'key'",
    );
    (!ids.is_empty()).then(|| update.with(ids, Type::UUID_ARRAY).with(texts, Type::TEXT_ARRAY))
}

/// Returns the statement that gives their current state to the logged API keys that `overwrite_clear_keys` does not find by
/// their id: those in rollouts, and those of deleted credentials. It reads the whole log, so the creation of a key skips
/// that. `CASE` keeps the server from looking up the entities of all other rows.
fn overwrite_key_copies(outdating: &[&Change], number: i64) -> Option<Statement> {
    let is_of_rollout = outdating.iter().any(|change| !change.kind.has_hashable_key());
    let ids: Vec<_> = outdating.iter().map(|change| change.id).collect();
    let update = Statement::new(
        "UPDATE changes AS logged SET doc = (SELECT doc FROM entities WHERE kind = logged.kind AND id = logged.id) \
         WHERE ($1 OR (SELECT count(*) FROM changes WHERE kind = 'keyauth_credentials' AND id = ANY ($2) AND number < $3) > 0) \
         AND CASE WHEN (kind = 'rollout_changes' AND doc ->> 'kind' = 'keyauth_credentials') \
             OR (kind = 'keyauth_credentials' AND doc IS NOT NULL \
                 AND id IN (SELECT id FROM changes WHERE kind = 'keyauth_credentials' AND doc IS NULL)) \
         THEN doc IS DISTINCT FROM (SELECT doc FROM entities WHERE kind = logged.kind AND id = logged.id) END",
    );
    (!ids.is_empty())
        .then(|| update.with(is_of_rollout, Type::BOOL).with(ids, Type::UUID_ARRAY).with(number, Type::INT8))
}

/// Returns the statement that appends the changes to the log. It copies the documents from `entities`, so that the server
/// neither receives, parses nor compresses a large one again while other writers wait.
fn append_to_log(changes: &[Change], number: i64) -> Statement {
    let log = Statement::new(
        "INSERT INTO changes (number, kind, id, doc) \
         SELECT $1, new.kind, new.id, (SELECT doc FROM entities WHERE kind = new.kind AND id = new.id) \
         FROM unnest($2, $3) WITH ORDINALITY AS new (kind, id, place) ORDER BY place",
    );
    log.with(number, Type::INT8)
        .with(changes.iter().map(|change| change.kind.name).collect::<Vec<_>>(), Type::TEXT_ARRAY)
        .with(changes.iter().map(|change| change.id).collect::<Vec<_>>(), Type::UUID_ARRAY)
}

/// Returns the statements that set the revision, and trim the log.
fn advance_revision(number: i64) -> [Statement; 2] {
    [
        Statement::new("UPDATE revision SET number = $1").with(number, Type::INT8),
        Statement::new("DELETE FROM changes WHERE ordinal <= (SELECT max(ordinal) FROM changes) - $1")
            .with(LOG_MAX, Type::INT8),
    ]
}

impl IndexEntries {
    fn of(kind: Kind, id: Uuid, doc: &Doc) -> Self {
        let on_delete = |field: &str| match kind.field(field).map(|field| &field.field_type) {
            Some(FieldType::Foreign { on_delete: OnDelete::Cascade, .. }) => "cascade",
            _ => "restrict",
        };
        // A node of a release without blocks deletes a consumer alone, which a recorded reference would prevent.
        let references = references(kind, doc).into_iter().filter(|_| !kind.denies_access());
        Self {
            kind: kind.name.to_owned(),
            id,
            keys: unique_keys(kind, doc).into_iter().map(|(key, _)| limited(key)).collect(),
            references: references.map(|(field, to, id)| (field, to.name, id, on_delete(field))).collect(),
        }
    }
}

/// Returns the key, or its digest if it is too long.
fn limited(key: String) -> String {
    if key.len() <= KEY_LEN_MAX {
        return key;
    }
    let checksum = digest::digest(&digest::SHA256, key.as_bytes());
    let hex = hex(checksum.as_ref());
    format!("sha256={hex}")
}
