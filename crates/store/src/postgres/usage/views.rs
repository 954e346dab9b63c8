//! What the views of the usage need besides its parts: which periods are final, and whose names are erased.

use tidegate_limits::usage::message::PartVersion;
use tokio_postgres::Client;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::postgres::error::PostgresError;

const MARK_FINAL: &str = "INSERT INTO usage_finality AS old (until) SELECT to_timestamp($1) WHERE NOT EXISTS ( \
         SELECT FROM unnest($2, $3, $4, $5) AS needed (day, process, version, has_details) \
         LEFT JOIN usage_parts AS part ON part.day = DATE '1970-01-01' + needed.day AND part.process = needed.process \
         WHERE coalesce(part.version, 0) < needed.version \
             OR needed.has_details AND part.head IS DISTINCT FROM part.detailed_head) \
     ON CONFLICT (one) DO UPDATE SET until = greatest(old.until, excluded.until) RETURNING 1";

const ADD_ERASURES: &str = "INSERT INTO usage_erasures SELECT unnest($1) ON CONFLICT DO NOTHING RETURNING 1";
/// A step takes whole days, with about 1,000 pieces or 4 million elements. The trigger removes the names.
const ERASE: &str = "WITH step AS (SELECT first, \
         (SELECT day FROM usage_pieces WHERE day >= first ORDER BY day OFFSET 1000 LIMIT 1) AS last \
         FROM (SELECT min(next_day) AS first FROM usage_erasures) AS pending), \
     rewritten AS (UPDATE usage_pieces SET usernames = usernames FROM step \
         WHERE day BETWEEN first AND coalesce(last, 'infinity') \
         AND consumers && ARRAY(SELECT consumer FROM usage_erasures WHERE next_day IS NOT NULL)) \
     UPDATE usage_erasures SET next_day = last + 1 FROM step WHERE next_day <= coalesce(last, 'infinity') RETURNING 1";

pub(super) async fn mark_final(client: &Client, until_s: u64, parts: &[PartVersion]) -> Result<bool, PostgresError> {
    let until_s = until_s.cast_signed();
    let days = Vec::from_iter(parts.iter().map(|part| part.day.cast_signed()));
    let processes = Vec::from_iter(parts.iter().map(|part| part.process.cast_signed()));
    let versions = Vec::from_iter(parts.iter().map(|part| part.version.cast_signed()));
    let details = Vec::from_iter(parts.iter().map(PartVersion::has_details));
    let parameters = [
        (&until_s as _, Type::INT8),
        (&days as _, Type::INT4_ARRAY),
        (&processes as _, Type::INT8_ARRAY),
        (&versions as _, Type::INT8_ARRAY),
        (&details as _, Type::BOOL_ARRAY),
    ];
    Ok(!client.query_typed(MARK_FINAL, &parameters).await?.is_empty())
}

/// Returns whether nothing was left to do.
pub(super) async fn erase(client: &Client, customers: &[Uuid]) -> Result<bool, PostgresError> {
    client.batch_execute("LOCK TABLE usage_erasures IN EXCLUSIVE MODE").await?;
    if client.query_typed(ADD_ERASURES, &[(&customers, Type::UUID_ARRAY)]).await?.is_empty() {
        return Ok(client.query_typed(ERASE, &[]).await?.is_empty());
    }

    // Waits for the writes whose trigger has not seen the new erasures, so that the next step sees their pieces.
    client.batch_execute("LOCK TABLE usage_pieces IN SHARE MODE").await?;
    Ok(false)
}
