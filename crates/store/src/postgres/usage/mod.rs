//! The tables of the usage, as one more copy of its parts: they answer the questions that peers answer.
//!
//! A write takes effect only at the version that it follows, or if it is greater. So several nodes can store the same
//! increments, and a repeated write does no harm.

mod columns;
mod read;
mod views;

use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all, try_join3};
use tidegate_limits::usage::eviction::{LineFilter, LineVisitor, StoredHead};
use tidegate_limits::usage::head::{PartDetails, PartHead, PartId};
use tidegate_limits::usage::message::{PartVersion, UsageAnswer, UsagePiece, UsageQuestion, UsageSurvey};
use tidegate_limits::usage::part::PartReader;
use tidegate_limits::usage::record::PartIncrement;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row};
use uuid::Uuid;

use crate::postgres::connect::PostgresConnector;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::pool::{LeasedConnection, Pooling, SingleConnectionPool};
use crate::postgres::usage::columns::{NAMES, PART, Parameter, PieceColumns, columns_of, invalid};
use crate::{StoreError, UsageTable};

/// Additional time for a transaction, which may carry all usage of a process on a day.
const TRANSFER_TIME: Duration = Duration::from_secs(60);
/// Number of elements from which the next block of a whole part begins another piece.
const PIECE_LEN: usize = 4_000;

const VERSIONS: &str = "SELECT day - DATE '1970-01-01', process, version, is_folded, increments, \
     head IS NOT DISTINCT FROM detailed_head FROM usage_parts";
/// The clock of the database has to agree with that of the node.
const EXPIRE: &str = "DELETE FROM usage_parts WHERE day < least(DATE '1970-01-01' + $1, current_date - $2)";
/// Replaces a part of a lower rank; or one of the same rank, to fold it or to merge its increments.
const STORE_WHOLE: &str = "INSERT INTO usage_parts AS old \
     VALUES (DATE '1970-01-01' + $1, $2, $4, $5, $3, $3, 0, $8, CASE WHEN $6 THEN $5 END, $7) ON CONFLICT (day, process) \
     DO UPDATE SET head = $5, version = $3, base = $3, increments = 0, is_folded = $8, \
         detailed_head = excluded.detailed_head, cuts = $7 \
     WHERE (old.version, old.head IS NOT DISTINCT FROM old.detailed_head, false) \
         < ($3, $6, NOT old.is_folded AND ($8 OR old.increments > 0)) RETURNING 1";

const READ_COMMITTED: &str = "ISOLATION LEVEL READ COMMITTED";
const REPEATABLE_READ: &str = "ISOLATION LEVEL REPEATABLE READ";

/// The connections to the tables.
pub(super) struct UsageTables {
    shared: SingleConnectionPool,
    /// For reports, so that they delay neither the configuration nor new usage. Even a far node keeps this connection
    /// between the parts of a report.
    reports: SingleConnectionPool,
}

/// The first seven parameters of a write.
struct HeadColumns {
    id: (i32, i64),
    version: i64,
    region: String,
    head: Vec<u8>,
    has_details: bool,
    cuts: Vec<u8>,
}

impl UsageTables {
    pub(super) fn new(shared: SingleConnectionPool, connector: Arc<PostgresConnector>) -> Self {
        Self { shared, reports: SingleConnectionPool::new(connector, Arc::new(Pooling::new())) }
    }

    /// Closes the connection for reports if it has been idle for a while.
    pub(super) fn close_unneeded(&self) {
        self.reports.close_unneeded();
    }
}

impl UsageTable for UsageTables {
    fn ask<'a>(&'a self, question: &'a UsageQuestion) -> BoxFuture<'a, Result<UsageAnswer, StoreError>> {
        let isolation = if matches!(question, UsageQuestion::Fetch(_)) { REPEATABLE_READ } else { READ_COMMITTED };
        let attempt = move |leased: LeasedConnection| async move {
            let answer = transact(&leased, isolation, answer(&leased.connection.client, question)).await;
            answer.inspect(|_| leased.release())
        };
        Box::pin(async move { Ok(self.shared.run(attempt).await?) })
    }

    fn read_lines<'a>(
        &'a self,
        id: PartId,
        filter: &'a LineFilter,
        visit: LineVisitor<'a>,
    ) -> BoxFuture<'a, Result<Option<StoredHead>, StoreError>> {
        Box::pin(async move {
            // The pool repeats only the beginning, because lines that are passed on twice would count twice.
            let attempt = |leased: LeasedConnection| async move {
                begin(&leased, REPEATABLE_READ).await?;
                Ok(leased)
            };
            let leased = self.reports.run(attempt).await?;

            let client = &leased.connection.client;
            let commit = async { Ok::<_, PostgresError>(client.batch_execute("COMMIT").await?) };
            let pipelined = try_join3(read::head(client, id), read::lines(client, id, filter, visit), commit);
            let (head, (), ()) = within(leased.timeout() + TRANSFER_TIME, pipelined).await?;
            leased.release();
            Ok(head)
        })
    }

    fn mark_final<'a>(&'a self, until_s: u64, parts: &'a [PartVersion]) -> BoxFuture<'a, Result<bool, StoreError>> {
        let attempt = move |leased: LeasedConnection| async move {
            let steps = views::mark_final(&leased.connection.client, until_s, parts);
            let is_marked = transact(&leased, READ_COMMITTED, steps).await;
            is_marked.inspect(|_| leased.release())
        };
        Box::pin(async move { Ok(self.shared.run(attempt).await?) })
    }

    fn erase<'a>(&'a self, customers: &'a [Uuid]) -> BoxFuture<'a, Result<bool, StoreError>> {
        let attempt = move |leased: LeasedConnection| async move {
            let is_done = transact(&leased, READ_COMMITTED, views::erase(&leased.connection.client, customers)).await;
            is_done.inspect(|_| leased.release())
        };
        Box::pin(async move { Ok(self.shared.run(attempt).await?) })
    }
}

async fn begin(leased: &LeasedConnection, isolation: &str) -> Result<(), PostgresError> {
    within(leased.timeout(), leased.connection.client.batch_execute(&leased.connector.prelude(isolation))).await
}

async fn transact<T>(
    leased: &LeasedConnection,
    isolation: &str,
    steps: impl Future<Output = Result<T, PostgresError>>,
) -> Result<T, PostgresError> {
    let client = &leased.connection.client;
    begin(leased, isolation).await?;
    let committed = async {
        let result = steps.await?;
        client.batch_execute("COMMIT").await?;
        Ok::<_, PostgresError>(result)
    };
    within(leased.timeout() + TRANSFER_TIME, committed).await
}

async fn answer(client: &Client, question: &UsageQuestion) -> Result<UsageAnswer, PostgresError> {
    match question {
        UsageQuestion::Offer(offer) => store(client, &offer.pieces).await,
        UsageQuestion::Survey(question) => survey(client, question).await,
        UsageQuestion::Fetch(question) => read::fetch(client, &question.versions).await,
    }
}

async fn survey(client: &Client, question: &UsageSurvey) -> Result<UsageAnswer, PostgresError> {
    let [day, retention] = [question.days.first().copied().unwrap_or(0), question.retention_days].map(u32::cast_signed);
    if retention > 0 {
        client.query_typed(EXPIRE, &[(&day, Type::INT4), (&retention, Type::INT4)]).await?;
    }
    let statement = format!("{VERSIONS} WHERE day >= DATE '1970-01-01' + $1");
    let rows = client.query_typed(&statement, &[(&day, Type::INT4)]).await?;
    Ok(UsageAnswer { versions: rows.iter().map(version_of).collect::<Result<_, _>>()?, ..UsageAnswer::default() })
}

/// All nodes offer parts in the same order, so their locks cannot form a cycle.
async fn store(client: &Client, pieces: &[UsagePiece]) -> Result<UsageAnswer, PostgresError> {
    let mut ids = Vec::new();
    for run in pieces.chunk_by(|a, b| !a.is_whole && !b.is_whole) {
        match run {
            [piece] if piece.is_whole => ids.push(store_whole(client, &piece.bytes).await?),
            _ => ids.extend(try_join_all(run.iter().map(|piece| store_increment(client, &piece.bytes))).await?),
        }
    }
    ids.dedup();
    let version = async |id: PartId| {
        let (day, process) = columns_of(id);
        let statement = format!("{VERSIONS} WHERE {PART}");
        let rows = client.query_typed(&statement, &[(&day, Type::INT4), (&process, Type::INT8)]).await?;
        rows.first().map_or(Ok(PartVersion::new(id, 0)), version_of)
    };
    Ok(UsageAnswer { versions: try_join_all(ids.into_iter().map(version)).await?, ..UsageAnswer::default() })
}

async fn store_increment(client: &Client, mut bytes: &[u8]) -> Result<PartId, PostgresError> {
    let PartIncrement { after, head, details, lines } = PartIncrement::decode(&mut bytes).map_err(invalid)?;
    let part = HeadColumns::of(&head, &details);
    let after = after.cast_signed();
    let columns = PieceColumns::of(&lines);
    let statement = format!(
        "WITH part AS (INSERT INTO usage_parts AS old \
             SELECT DATE '1970-01-01' + $1, $2, $4, $5, $3, 0, 1, false, CASE WHEN $6 THEN $5 END, $7 \
             WHERE $8 = 0 OR EXISTS (SELECT FROM usage_parts WHERE {PART}) ON CONFLICT (day, process) \
             DO UPDATE SET head = $5, version = $3, increments = old.increments + 1, cuts = $7, \
                 detailed_head = CASE WHEN old.head = old.detailed_head THEN excluded.detailed_head END \
             WHERE old.version = $8 RETURNING day) \
         INSERT INTO usage_pieces SELECT day, $2, $3, 0, {} FROM part",
        placeholders(9)
    );
    let parameters = [&part.parameters()[..], &[(&after as _, Type::INT8)], &columns.parameters()].concat();
    client.query_typed(&statement, &parameters).await?;
    Ok(head.id())
}

async fn store_whole(client: &Client, bytes: &[u8]) -> Result<PartId, PostgresError> {
    let mut reader = PartReader::new(Cursor::new(bytes)).map_err(invalid)?;
    let id = reader.head.id();
    let part = HeadColumns::of(&reader.head, &reader.details);
    let is_folded = reader.head.is_folded;
    let head = part.parameters();
    if client.query_typed(STORE_WHOLE, &[&head[..], &[(&is_folded as _, Type::BOOL)]].concat()).await?.is_empty() {
        return Ok(id);
    }
    client.query_typed(&format!("DELETE FROM usage_pieces WHERE {PART}"), &head[..2]).await?;
    let statement =
        format!("INSERT INTO usage_pieces VALUES (DATE '1970-01-01' + $1, $2, $3, $4, {})", placeholders(5));
    let mut blocks = reader.blocks_from(Uuid::nil());
    for place in 0_i32.. {
        let mut lines = Vec::new();
        let mut len = 0;
        while len < PIECE_LEN
            && let Some(block) = blocks.next()
        {
            let block = block.map_err(invalid)?;
            len += block.iter().map(|line| line.hours.len().max(1)).sum::<usize>();
            lines.extend(block);
        }
        if lines.is_empty() {
            break;
        }
        let columns = PieceColumns::of(&lines);
        client
            .query_typed(&statement, &[&head[..3], &[(&place as _, Type::INT4)], &columns.parameters()].concat())
            .await?;
    }
    Ok(id)
}

impl HeadColumns {
    fn of(head: &PartHead, details: &PartDetails) -> Self {
        let id = columns_of(head.id());
        let version = head.version.cast_signed();
        Self {
            id,
            version,
            region: head.region.clone(),
            head: details.to_bytes(head),
            has_details: details.are_complete,
            cuts: details.cuts.clone(),
        }
    }

    fn parameters(&self) -> [Parameter<'_>; 7] {
        let Self { id: (day, process), version, region, head, has_details, cuts } = self;
        [
            (day, Type::INT4),
            (process, Type::INT8),
            (version, Type::INT8),
            (region, Type::TEXT),
            (head, Type::BYTEA),
            (has_details, Type::BOOL),
            (cuts, Type::BYTEA),
        ]
    }
}

fn version_of(row: &Row) -> Result<PartVersion, PostgresError> {
    let day: i32 = row.try_get(0)?;
    let process: i64 = row.try_get(1)?;
    let version: i64 = row.try_get(2)?;
    let increments: i32 = row.try_get(4)?;
    let stored = PartVersion {
        day: day.unsigned_abs(),
        process: process.cast_unsigned(),
        version: version.unsigned_abs(),
        is_folded: row.try_get(3)?,
        increments: increments.unsigned_abs(),
    };
    Ok(stored.with_details(row.try_get(5)?))
}

/// Returns the placeholders of the arrays of a piece, from this number on.
fn placeholders(first: usize) -> String {
    Vec::from_iter((first..).zip(NAMES.split(',')).map(|(number, _)| format!("${number}"))).join(", ")
}
