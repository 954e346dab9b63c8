//! Reading transactions: the complete contents, or the changes after a revision.

use std::sync::Arc;

use futures_util::TryStreamExt;
use futures_util::future::try_join5;
use tidegate_base::lock::Lock;
use tidegate_base::pace;
use tidegate_entity::{Change, Entity};
use tidegate_proto::Revision;
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use crate::known_entities::KnownEntities;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::fingerprints::short_hash;
use crate::postgres::pool::LeasedConnection;
use crate::postgres::restore::HAS_CONFIGURATION;
use crate::postgres::rows::{change, entity};
use crate::{StoreContents, StoreUpdates};

/// Mode of reading transactions.
pub const READING: &str = "ISOLATION LEVEL REPEATABLE READ READ ONLY";

/// The start time of the server and the object id of the database. With the object id of the table `revision`, they
/// identify the instance: a physical copy runs in another server, and a logical copy has other object ids. Not a random
/// id in a table, because each copy has that, too.
pub const SERVER_AND_DATABASE: &str = "(extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint, \
     (SELECT oid FROM pg_database WHERE datname = current_database())";

const LOGGED_CHANGES: &str =
    "SELECT kind, id, doc::text, number FROM changes WHERE number > $1 ORDER BY number, ordinal LIMIT $2";

/// Returns the fingerprints of the revision `$1` and of the current one.
const FINGERPRINTS: &str = "SELECT number, mark FROM marks WHERE number = $1 OR number = (SELECT number FROM revision)";

/// Maximum number of changes that are read from the log. A reader that lacks more gets the complete contents.
const CHANGES_MAX: usize = 10_000;

/// Number of bytes of rows that are decoded together; enough to make up for the switch to another thread.
const BATCH_BYTES: usize = 256 << 10;

/// The result of `since`.
pub enum SinceOutcome {
    Updates(StoreUpdates),
    /// The database lacks the revision `seen`, or has another history.
    Forked,
}

/// The current revision of the database, and the logged changes after `seen`, the latest revision that the reader has.
pub struct RevisionRead {
    pub revision: Revision,
    pub changes: Vec<Change>,
    /// Whether the log has each revision after `seen`, in the same epoch. If not, `changes` is empty.
    is_complete: bool,
    /// Whether the database lacks the revision `seen`, or has another history.
    pub forked: bool,
    /// The fingerprint of `revision`.
    fingerprint: Option<Uuid>,
    /// Why nothing that was read can be used; `updates` returns this error.
    pub obstacle: Option<PostgresError>,
}

impl RevisionRead {
    fn unusable(obstacle: PostgresError) -> Self {
        let revision = Revision::default();
        let changes = Vec::new();
        let obstacle = Some(obstacle);
        Self { revision, changes, is_complete: false, forked: false, fingerprint: None, obstacle }
    }

    /// Returns the updates for the reader. Reads the complete contents in the same transaction if the changes are not
    /// complete.
    pub async fn updates(self, leased: &LeasedConnection) -> Result<StoreUpdates, PostgresError> {
        if let Some(obstacle) = self.obstacle {
            return Err(obstacle);
        }
        if let Some(fingerprint) = self.fingerprint {
            leased.connector.fingerprints.insert(self.revision, fingerprint);
        }
        if self.is_complete {
            return Ok(StoreUpdates::Changes { changes: self.changes, revision: self.revision });
        }
        Ok(StoreUpdates::Full(StoreContents {
            revision: self.revision,
            entities: entities(leased).await?,
            ..StoreContents::default()
        }))
    }
}

/// Reads the complete contents.
pub async fn load(leased: LeasedConnection) -> Result<StoreContents, PostgresError> {
    match since(leased, Revision::default()).await? {
        SinceOutcome::Updates(StoreUpdates::Full(contents)) => Ok(contents),
        SinceOutcome::Updates(StoreUpdates::Changes { .. }) | SinceOutcome::Forked => {
            Err(PostgresError::broken("the database has no epoch"))
        }
    }
}

/// Reads what was committed after `seen`.
pub async fn since(leased: LeasedConnection, seen: Revision) -> Result<SinceOutcome, PostgresError> {
    let prelude = leased.connector.reading_prelude(READING);
    let state = within(leased.timeout() * 2, read_revision(&leased, &prelude, "", seen)).await?;
    if state.forked {
        return Ok(SinceOutcome::Forked);
    }
    let updates = state.updates(&leased).await?;
    leased.end_reading().await?;
    Ok(SinceOutcome::Updates(updates))
}

/// Begins a transaction and reads the revision and the log after `seen`, in one round trip. `lock` is appended to the
/// query for the revision; the other queries see the state after the lock was taken.
pub async fn read_revision(
    leased: &LeasedConnection,
    prelude: &str,
    lock: &str,
    seen: Revision,
) -> Result<RevisionRead, tokio_postgres::Error> {
    let client = &leased.connection.client;
    // A reader without a revision gets the complete contents, so no changes are read for it.
    let after = i64::try_from(seen.number).ok().filter(|_| seen != Revision::default()).unwrap_or(i64::MAX);
    let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&after, Type::INT8), (&(CHANGES_MAX as i64 + 1), Type::INT8)];
    let revision = format!("SELECT epoch, number FROM revision {lock}");
    let instance = format!("concat_ws('/', {SERVER_AND_DATABASE}, 'revision'::regclass::oid)");
    let database = format!("SELECT (SELECT min(number) FROM changes), {instance}, {HAS_CONFIGURATION}");
    // The futures are polled in this order, so the queries are sent in this order.
    let ((), revision, database, logged, fingerprints) = try_join5(
        client.batch_execute(prelude),
        client.query_typed(&revision, &[]),
        client.query_typed_one(&database, &[]),
        client.query_typed(LOGGED_CHANGES, &parameters),
        client.query_typed(FINGERPRINTS, &parameters[..1]),
    )
    .await?;
    let (Some(revision), true) = (revision.first(), database.try_get::<_, bool>(2)?) else {
        let reason = "a restore of the database has not finished: tidegate's tables lack rows or primary keys";
        return Ok(RevisionRead::unusable(PostgresError::unavailable(reason)));
    };
    if !leased.connector.fingerprints.accept_instance(short_hash(database.try_get(1)?)) {
        let mut obstacle = PostgresError::unavailable("the address of the database leads to several servers");
        obstacle.connection_lost = true;
        return Ok(RevisionRead::unusable(obstacle));
    }
    let revision = Revision::new(unsigned(revision, 0)?, unsigned(revision, 1)?);
    // The oldest revision in the log may be incomplete, because the log is limited by the number of changes.
    let first = database.try_get::<_, Option<i64>>(0)?.map(i64::unsigned_abs);
    let is_complete = seen.epoch == revision.epoch
        && logged.len() <= CHANGES_MAX
        && (seen.number == revision.number || first.is_some_and(|first| seen.number >= first))
        && logged_revisions(&logged)?.into_iter().eq(seen.number.saturating_add(1)..=revision.number);
    let mut changes = Vec::new();
    for row in logged.iter().filter(|_| is_complete) {
        changes.extend(change(row.try_get(0)?, row.try_get(1)?, row.try_get(2)?));
    }
    let mut fingerprint = None;
    let mut fingerprint_of_seen = None;
    for row in &fingerprints {
        let number = unsigned(row, 0)?;
        let value = row.try_get(1)?;
        fingerprint = fingerprint.or((number == revision.number).then_some(value));
        fingerprint_of_seen = fingerprint_of_seen.or((number == seen.number).then_some(value));
    }
    let other_history =
        leased.connector.fingerprints.find(seen).zip(fingerprint_of_seen).is_some_and(|(known, value)| known != value);
    let forked = revision < seen || seen.epoch == revision.epoch && other_history;
    Ok(RevisionRead { revision, changes, is_complete, forked, fingerprint, obstacle: None })
}

/// Returns the numbers of the revisions in the rows of `LOGGED_CHANGES`, each once.
fn logged_revisions(logged: &[Row]) -> Result<Vec<u64>, tokio_postgres::Error> {
    let mut numbers = logged.iter().map(|row| unsigned(row, 3)).collect::<Result<Vec<_>, _>>()?;
    numbers.dedup();
    Ok(numbers)
}

/// Reads all entities, and decodes them on a background thread. The time limit applies to each row, not to the whole
/// query.
async fn entities(leased: &LeasedConnection) -> Result<Vec<Arc<Entity>>, PostgresError> {
    let known = leased.connector.known.locked().clone();
    let _turn = known.take_turn().await;

    let query = "SELECT kind, id, doc::text FROM entities";
    let parameters: [(&(dyn ToSql + Sync), Type); 0] = [];
    let rows = within(leased.timeout(), leased.connection.client.query_typed_raw(query, parameters)).await?;
    let mut rows = std::pin::pin!(rows);

    let mut entities = Vec::new();
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    while let Some(row) = within(leased.timeout(), rows.try_next()).await? {
        batch_bytes += row.raw_size_bytes();
        batch.push(row);
        if batch_bytes >= BATCH_BYTES {
            entities.extend(decode_in_background(std::mem::take(&mut batch), known.clone()).await?);
            batch_bytes = 0;
        }
    }
    entities.extend(decode_in_background(batch, known.clone()).await?);
    Ok(entities)
}

async fn decode_in_background(rows: Vec<Row>, known: KnownEntities) -> Result<Vec<Arc<Entity>>, PostgresError> {
    let decoded = pace::run_in_background(move || decode(&rows, &known)).await;
    Ok(decoded.map_err(|panic| PostgresError::broken(format!("cannot decode the entities: {panic}")))??)
}

fn decode(rows: &[Row], known: &KnownEntities) -> Result<Vec<Arc<Entity>>, tokio_postgres::Error> {
    let mut entities = Vec::with_capacity(rows.len());
    for row in rows {
        pace::yield_point();
        let kind = row.try_get(0)?;
        let id = row.try_get::<_, Uuid>(1)?;
        let text = row.try_get(2)?;
        match entity(kind, text).filter(|entity| entity.id() == id) {
            Some(entity) => entities.push(known.reuse(entity)),
            None => tracing::debug!(kind, %id, "cannot read a stored entity; it is left out"),
        }
    }
    Ok(entities)
}

/// Reads a revision number, which is never negative.
fn unsigned(row: &Row, column: usize) -> Result<u64, tokio_postgres::Error> {
    row.try_get::<_, i64>(column).map(i64::unsigned_abs)
}
