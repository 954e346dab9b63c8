//! The tables of the usage, as one more copy of its parts: they answer the questions that peers answer.
//!
//! A write takes effect only at the version that it follows, or if it is greater. So several nodes can store the same
//! increments, and a repeated write does no harm.

mod columns;

use std::io::Cursor;
use std::pin::pin;
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::future::{BoxFuture, try_join_all};
use tidegate_limits::metering::message::{
    PIECES_LEN, PartVersion, UsageAnswer, UsagePiece, UsageQuestion, UsageSurvey,
};
use tidegate_limits::metering::part::{Increment, PartHead, PartId, PartReader, PartWriter};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row};
use uuid::Uuid;

use crate::postgres::error::{PostgresError, within};
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};
use crate::postgres::usage::columns::{NAMES, Parameter, PieceColumns};
use crate::{StoreError, UsageTable};

/// Additional time for a transaction, which may carry all usage of a process on a day.
const TRANSFER_TIME: Duration = Duration::from_secs(60);
/// Number of elements from which the next block of a whole part begins another piece.
const PIECE_LEN: usize = 4_000;
/// Maximum number of versions that one fetched increment spans. A copy that is further behind gets the whole part.
const JUMP_MAX: u64 = 30;

/// The part whose day and process are the first two parameters.
const PART: &str = "day = DATE '1970-01-01' + $1 AND process = $2";
const VERSIONS: &str = "SELECT day - DATE '1970-01-01', process, version, is_folded, increments FROM usage_parts";
/// The clock of the database has to agree with that of the node.
const EXPIRE: &str = "DELETE FROM usage_parts WHERE day < least(DATE '1970-01-01' + $1, current_date - $2)";
const STORE_WHOLE: &str = "INSERT INTO usage_parts AS old \
     VALUES (DATE '1970-01-01' + $1, $2, $4, $5, $3, $3, 0, $6) ON CONFLICT (day, process) \
     DO UPDATE SET head = $5, version = $3, base = $3, increments = 0, is_folded = $6 \
     WHERE old.version < $3 OR old.version = $3 AND NOT old.is_folded AND ($6 OR old.increments > 0) RETURNING 1";

/// The first five parameters of a write.
struct HeadColumns {
    id: (i32, i64),
    version: i64,
    region: String,
    head: Vec<u8>,
}

impl UsageTable for SingleConnectionPool {
    fn ask<'a>(&'a self, question: &'a UsageQuestion) -> BoxFuture<'a, Result<UsageAnswer, StoreError>> {
        Box::pin(async move { Ok(self.run(|leased| transact(leased, question)).await?) })
    }
}

async fn transact(leased: LeasedConnection, question: &UsageQuestion) -> Result<UsageAnswer, PostgresError> {
    let client = &leased.connection.client;
    let is_fetch = matches!(question, UsageQuestion::Fetch(_));
    let prelude = leased.connector.prelude(if is_fetch {
        "ISOLATION LEVEL REPEATABLE READ"
    } else {
        "ISOLATION LEVEL READ COMMITTED"
    });
    within(leased.timeout(), client.batch_execute(&prelude)).await?;
    let steps = async {
        let answer = match question {
            UsageQuestion::Offer(offer) => store(client, &offer.pieces).await?,
            UsageQuestion::Survey(question) => survey(client, question).await?,
            UsageQuestion::Fetch(question) => fetch(client, &question.versions).await?,
        };
        client.batch_execute("COMMIT").await?;
        Ok::<_, PostgresError>(answer)
    };
    let answer = within(leased.timeout() + TRANSFER_TIME, steps).await?;
    leased.release();
    Ok(answer)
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
    let Increment { after, head, entries } = Increment::decode(&mut bytes).map_err(invalid)?;
    let part = HeadColumns::of(&head);
    let after = after.cast_signed();
    let mut columns = PieceColumns::default();
    entries.iter().for_each(|entry| columns.add(entry));
    let statement = format!(
        "WITH part AS (INSERT INTO usage_parts AS old SELECT DATE '1970-01-01' + $1, $2, $4, $5, $3, 0, 1, false \
             WHERE $6 = 0 OR EXISTS (SELECT FROM usage_parts WHERE {PART}) ON CONFLICT (day, process) \
             DO UPDATE SET head = $5, version = $3, increments = old.increments + 1 WHERE old.version = $6 RETURNING day) \
         INSERT INTO usage_pieces SELECT day, $2, $3, 0, {} FROM part",
        placeholders(7)
    );
    let parameters = [&part.parameters()[..], &[(&after as _, Type::INT8)], &columns.parameters()].concat();
    client.query_typed(&statement, &parameters).await?;
    Ok(head.id())
}

async fn store_whole(client: &Client, bytes: &[u8]) -> Result<PartId, PostgresError> {
    let mut reader = PartReader::new(Cursor::new(bytes)).map_err(invalid)?;
    let id = reader.head.id();
    let part = HeadColumns::of(&reader.head);
    let is_folded = reader.head.is_folded;
    let head = part.parameters();
    if client.query_typed(STORE_WHOLE, &[&head[..], &[(&is_folded as _, Type::BOOL)]].concat()).await?.is_empty() {
        return Ok(id);
    }
    client.query_typed(&format!("DELETE FROM usage_pieces WHERE {PART}"), &head[..2]).await?;
    let statement =
        format!("INSERT INTO usage_pieces VALUES (DATE '1970-01-01' + $1, $2, $3, $4, {})", placeholders(5));
    let mut blocks = reader.blocks(Uuid::nil());
    for place in 0_i32.. {
        let mut columns = PieceColumns::default();
        while columns.len() < PIECE_LEN
            && let Some(block) = blocks.next()
        {
            block.map_err(invalid)?.iter().for_each(|entry| columns.add(entry));
        }
        if columns.len() == 0 {
            break;
        }
        client
            .query_typed(&statement, &[&head[..3], &[(&place as _, Type::INT4)], &columns.parameters()].concat())
            .await?;
    }
    Ok(id)
}

async fn fetch(client: &Client, versions: &[PartVersion]) -> Result<UsageAnswer, PostgresError> {
    let mut answer = UsageAnswer::default();
    let mut len = 0;
    for theirs in versions {
        if len < PIECES_LEN {
            let piece = read_part(client, theirs).await?;
            len += piece.as_ref().map_or(0, |piece| piece.bytes.len());
            answer.pieces.extend(piece);
            answer.served += 1;
        }
    }
    Ok(answer)
}

/// Returns what follows a version of a part; `None` if the database has no greater one.
async fn read_part(client: &Client, theirs: &PartVersion) -> Result<Option<UsagePiece>, PostgresError> {
    let (day, process) = columns_of(theirs.id());
    let after = theirs.version.cast_signed();
    let statement = format!(
        "SELECT head, is_folded, base, base = $3 OR EXISTS (SELECT FROM usage_pieces WHERE {PART} AND version = $3) \
         FROM usage_parts WHERE {PART} AND version > $3"
    );
    let rows =
        client.query_typed(&statement, &[(&day, Type::INT4), (&process, Type::INT8), (&after, Type::INT8)]).await?;
    let Some(part) = rows.first() else { return Ok(None) };
    let head = PartHead { is_folded: part.try_get(1)?, ..PartHead::from_bytes(part.try_get(0)?).map_err(invalid)? };
    let is_whole = !part.try_get::<_, bool>(3)? || head.version.saturating_sub(theirs.version) > JUMP_MAX;
    let base: i64 = part.try_get(2)?;
    let after: i64 = if is_whole { 0 } else { after };
    // A `PartWriter` takes the increments before the sorted entries.
    let statement = format!(
        "SELECT {NAMES}, version = $4 FROM usage_pieces WHERE {PART} AND version > $3 ORDER BY version = $4, version, place"
    );
    let parameters: [Parameter<'_>; 4] =
        [(&day, Type::INT4), (&process, Type::INT8), (&after, Type::INT8), (&base, Type::INT8)];
    let mut rows = pin!(client.query_typed_raw(&statement, parameters).await?);
    let mut writer = PartWriter::default();
    let mut entries = Vec::new();
    while let Some(row) = rows.try_next().await? {
        match (PieceColumns::read(&row)?, row.try_get(row.len() - 1)?) {
            (piece, _) if !is_whole => entries.extend(piece),
            (piece, true) => piece.into_iter().for_each(|entry| writer.push(entry)),
            (piece, false) => writer.add_later(piece),
        }
    }
    let bytes =
        if is_whole { writer.finish(head) } else { Increment { after: theirs.version, head, entries }.encode() };
    Ok(Some(UsagePiece { bytes, is_whole }))
}

impl HeadColumns {
    fn of(head: &PartHead) -> Self {
        let id = columns_of(head.id());
        let version = head.version.cast_signed();
        Self { id, version, region: head.region.clone(), head: head.to_bytes() }
    }

    fn parameters(&self) -> [Parameter<'_>; 5] {
        let Self { id: (day, process), version, region, head } = self;
        [(day, Type::INT4), (process, Type::INT8), (version, Type::INT8), (region, Type::TEXT), (head, Type::BYTEA)]
    }
}

fn columns_of(id: PartId) -> (i32, i64) {
    (id.day.cast_signed(), id.process.cast_signed())
}

fn version_of(row: &Row) -> Result<PartVersion, PostgresError> {
    let day: i32 = row.try_get(0)?;
    let process: i64 = row.try_get(1)?;
    let version: i64 = row.try_get(2)?;
    let increments: i32 = row.try_get(4)?;
    Ok(PartVersion {
        day: day.unsigned_abs(),
        process: process.cast_unsigned(),
        version: version.unsigned_abs(),
        is_folded: row.try_get(3)?,
        increments: increments.unsigned_abs(),
    })
}

/// Returns the placeholders of the arrays of a piece, from this number on.
fn placeholders(first: usize) -> String {
    Vec::from_iter((first..).zip(NAMES.split(',')).map(|(number, _)| format!("${number}"))).join(", ")
}

fn invalid(error: std::io::Error) -> PostgresError {
    PostgresError::broken(format!("a part of the usage is damaged: {error}"))
}
