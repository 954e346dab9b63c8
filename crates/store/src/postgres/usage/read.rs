//! Reads a part from its pieces: whole or as a stub for a keeper, and slices of it for a report.

use std::io::Cursor;
use std::pin::pin;

use futures_util::TryStreamExt;
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_limits::usage::eviction::{LineFilter, LineVisitor, StoredHead};
use tidegate_limits::usage::head::{PartDetails, PartHead, PartId};
use tidegate_limits::usage::message::{PIECES_LEN, PartVersion, UsageAnswer, UsagePiece};
use tidegate_limits::usage::part::{PartReader, PartWriter};
use tidegate_limits::usage::record::PartIncrement;
use tokio_postgres::types::{Json, Type};
use tokio_postgres::{Client, Row};
use uuid::Uuid;

use crate::postgres::error::PostgresError;
use crate::postgres::usage::columns::{NAMES, PART, Parameter, PieceColumns, columns_of, invalid};

/// Maximum number of versions that one fetched increment spans. A copy that is further behind gets the whole part.
const JUMP_MAX: u64 = 30;
/// Number of the lines of increments from which they are merged into the encoded part: about 20 MB.
const UNSORTED_LINES_MAX: usize = 50_000;

/// The columns of `usage_parts` that `head_of` reads.
const HEAD: &str = "head, is_folded, head IS NOT DISTINCT FROM detailed_head";
/// The numbered elements of a piece, by their consumers and by their names.
const CONSUMERS: &str = "unnest(consumers) WITH ORDINALITY AS element (consumer, number)";
const NAMED: &str = "unnest(usernames, custom_ids) WITH ORDINALITY AS element (username, custom_id, number)";
/// The bounds of the notes of a piece, for `slices`.
const NOTES: &str = "SELECT cardinality(hours) + 1, cardinality(consumers)";

pub(super) async fn fetch(client: &Client, versions: &[PartVersion]) -> Result<UsageAnswer, PostgresError> {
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

pub(super) async fn head(client: &Client, id: PartId) -> Result<Option<StoredHead>, PostgresError> {
    let (day, process) = columns_of(id);
    let statement = format!("SELECT {HEAD} FROM usage_parts WHERE {PART}");
    let rows = client.query_typed(&statement, &[(&day, Type::INT4), (&process, Type::INT8)]).await?;
    rows.first().map(head_of).transpose()
}

/// Passes on the elements of each piece from the first to the last one that the filter selects. The usage of a piece is
/// sorted by consumer, and so are its notes, so two slices have little else.
pub(super) async fn lines(
    client: &Client,
    id: PartId,
    filter: &LineFilter,
    visit: LineVisitor<'_>,
) -> Result<(), PostgresError> {
    let (day, process) = columns_of(id);
    let mut parameters: Vec<Parameter<'_>> = vec![(&day, Type::INT4), (&process, Type::INT8)];
    let (consumers, text);
    // The test of the whole piece is much faster than that of its elements.
    let (of_piece, elements, of_element) = match filter {
        LineFilter::Between(range) => {
            parameters.push((range.start(), Type::UUID));
            parameters.push((range.end(), Type::UUID));
            ("$3 <= ANY (consumers) AND $4 >= ANY (consumers)", CONSUMERS, "consumer BETWEEN $3 AND $4")
        }
        LineFilter::Among(ids) => {
            consumers = Vec::from_iter(ids.iter().copied());
            parameters.push((&consumers, Type::UUID_ARRAY));
            ("consumers && $3", CONSUMERS, "consumer = ANY ($3)")
        }
        LineFilter::Named(name) => {
            text = name.replace('\0', "\u{fffd}");
            parameters.push((&text, Type::TEXT));
            ("($3 = ANY (usernames) OR $3 = ANY (custom_ids))", NAMED, "$3 IN (username, custom_id)")
        }
    };

    // The inner SELECT keeps the server from decompressing `hours` for each element.
    let bounds = format!(
        "SELECT min(number)::integer, max(number)::integer FROM {elements} \
         WHERE {of_element} GROUP BY number > (SELECT cardinality(hours))"
    );
    let statement = slices(&bounds, of_piece);
    let mut rows = pin!(client.query_typed_raw(&statement, parameters).await?);
    while let Some(row) = rows.try_next().await? {
        visit(PieceColumns::read(&row)?);
    }
    Ok(())
}

/// Returns what follows a version of a part; `None` if the database has no greater one.
async fn read_part(client: &Client, theirs: &PartVersion) -> Result<Option<UsagePiece>, PostgresError> {
    let (day, process) = columns_of(theirs.id());
    let after = if theirs.has_details() { 0 } else { theirs.version.cast_signed() };
    let parameters: [Parameter<'_>; 3] = [(&day, Type::INT4), (&process, Type::INT8), (&after, Type::INT8)];
    let statement = format!(
        "SELECT {HEAD}, base, base = $3 OR EXISTS (SELECT FROM usage_pieces WHERE {PART} AND version = $3) \
         FROM usage_parts WHERE {PART} AND version > $3"
    );
    let rows = client.query_typed(&statement, &parameters).await?;
    let Some(part) = rows.first() else { return Ok(None) };
    let (head, details) = head_of(part)?;

    let can_follow: bool = part.try_get(4)?;
    if theirs.has_details() || !can_follow || head.version.saturating_sub(theirs.version) > JUMP_MAX {
        let bytes = read_whole(client, &(head, details), part.try_get(3)?, theirs.asks_for_stub()).await?;
        return Ok(Some(UsagePiece { bytes, is_whole: true }));
    }

    let statement = format!("SELECT {NAMES} FROM usage_pieces WHERE {PART} AND version > $3 ORDER BY version, place");
    let mut rows = pin!(client.query_typed_raw(&statement, parameters).await?);
    let mut lines = Vec::new();
    while let Some(row) = rows.try_next().await? {
        lines.extend(PieceColumns::read(&row)?);
    }
    let bytes = PartIncrement { after: theirs.version, head, details, lines }.encode();
    Ok(Some(UsagePiece { bytes, is_whole: false }))
}

/// Encodes a part whose sorted pieces have the version `base`, and whose increments follow.
async fn read_whole(client: &Client, head: &StoredHead, base: i64, is_stub: bool) -> Result<Vec<u8>, PostgresError> {
    let (day, process) = columns_of(head.0.id());
    let parameters: [Parameter<'_>; 2] = [(&day, Type::INT4), (&process, Type::INT8)];
    let mut periods = Vec::new();
    let statement = if is_stub {
        let distinct = format!(
            "SELECT DISTINCT jsonb_path_query(contexts, '$[*].limits[*].period') FROM usage_pieces WHERE {PART}"
        );
        for row in client.query_typed(&distinct, &parameters).await? {
            periods.push(row.try_get::<_, Json<LimitPeriod>>(0)?.0);
        }
        slices(NOTES, "low <= high")
    } else {
        format!("SELECT {NAMES}, version FROM usage_pieces WHERE {PART} ORDER BY version, place")
    };

    let mut rows = pin!(client.query_typed_raw(&statement, parameters).await?);
    let mut writer = PartWriter::default();
    let mut earlier = None;
    let mut unsorted_count = 0;
    while let Some(row) = rows.try_next().await? {
        let lines = PieceColumns::read(&row)?;
        if row.try_get::<_, i64>(row.len() - 1)? == base {
            writer.add_sorted(lines);
            continue;
        }
        if earlier.is_none() || unsorted_count >= UNSORTED_LINES_MAX {
            earlier = Some(merge(std::mem::take(&mut writer), earlier, head).await?);
            unsorted_count = 0;
        }
        unsorted_count += lines.len();
        writer.add_unsorted(lines);
    }
    writer.add_periods(periods);
    merge(writer, earlier, head).await
}

/// Encodes the lines of a writer together with those of an encoded part.
async fn merge(mut writer: PartWriter, earlier: Option<Vec<u8>>, head: &StoredHead) -> Result<Vec<u8>, PostgresError> {
    if let Some(bytes) = earlier {
        let mut reader = PartReader::new(Cursor::new(bytes)).map_err(invalid)?;
        for block in reader.blocks_from(Uuid::nil()) {
            writer.add_sorted(block.map_err(invalid)?);
            tokio::task::yield_now().await;
        }
    }
    let (head, details) = head.clone();
    Ok(writer.into_bytes(head, details))
}

/// Returns a query for slices of the pieces of `PART` that meet a condition, each with its version. `bounds` is a query for
/// the numbers of the first and the last element of each slice.
fn slices(bounds: &str, condition: &str) -> String {
    let slice = |name: &str| if name == "contexts" { name.to_owned() } else { format!("{name}[low:high]") };
    let columns = Vec::from_iter(NAMES.split(", ").map(slice)).join(", ");
    format!(
        "SELECT {columns}, version FROM usage_pieces, LATERAL ({bounds}) AS slice (low, high) \
         WHERE {PART} AND {condition} ORDER BY version, place"
    )
}

fn head_of(row: &Row) -> Result<StoredHead, PostgresError> {
    let head = PartHead { is_folded: row.try_get(1)?, ..PartHead::from_bytes(row.try_get(0)?).map_err(invalid)? };
    let mut details = PartDetails::from_bytes(row.try_get(0)?).map_err(invalid)?;
    details.are_complete = row.try_get(2)?;
    Ok((head, details))
}
