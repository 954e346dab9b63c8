//! Keeps the running billing periods of consumers through writes, while a `quota` has `anchor=consumer`.
//!
//! The *anchor* of a consumer is its `created_at` and its tag `billing-day`. A write without `created_at` keeps the stored
//! one. A transaction that changes an anchor adds the old one to the entity of `billing_anchors` with the consumer's id,
//! whose member `replaced` is a list of `ReplacedAnchorRow` as JSON text, the oldest first.

use serde_json::{Value, json};
use tidegate_base::pace;

use crate::catalog::Catalog;
use crate::kind::Kind;
use crate::stored::Entity;
use crate::stored::checked::{Checked, EXPIRES_AT};

/// The kind that has anchors, and the kind of the records about them.
pub(crate) const ANCHORED: Kind = Kind::CONSUMERS;
pub(crate) const RECORDS: Kind = Kind::BILLING_ANCHORS;
/// The `created_at` of a consumer whose date is unknown. It stands for 1 January in every time zone.
pub const UNDATED_S: i64 = 1;
/// Time in seconds for which a change has an effect: the running year and the shorter one after it.
const KEPT_S: i64 = 2 * 367 * 86_400;
/// Maximum number of replaced anchors of a consumer; the oldest is dropped.
const REPLACED_MAX: usize = 256;
/// In all time zones, periods begin at a multiple of this many seconds.
const QUARTER_S: u64 = 900;

/// The Unix time in seconds at which an anchor was replaced, its `created_at`, and the day in its tag.
pub(crate) type ReplacedAnchorRow = (u64, Option<i64>, Option<u8>);

/// Whether the periods of any plugin depend on the consumer.
pub fn has_anchored_plan(catalog: &Catalog) -> bool {
    catalog.all(Kind::PLUGINS).any(|plugin| is_anchored_plan(plugin))
}

fn is_anchored_plan(entity: &Entity) -> bool {
    entity.kind() == Kind::PLUGINS && entity.contains(r#""anchor":"consumer""#)
}

/// Returns the rows of an entity of `billing_anchors`.
pub fn replaced_anchors(record: &Entity) -> Vec<ReplacedAnchorRow> {
    let doc = record.doc();
    let text = doc.get("replaced").and_then(Value::as_str).unwrap_or_default();
    serde_json::from_str(text).unwrap_or_default()
}

pub(crate) fn changes_anchor(before: &Entity, after: &Entity) -> bool {
    before.kind() == ANCHORED
        && (before.created_s() != after.created_s() || before.billing_day() != after.billing_day())
}

/// Returns the `record` of a consumer with its present anchor, which is replaced at `now_s`.
pub(crate) fn with_replaced(record: Option<&Entity>, consumer: &Entity, now_s: i64) -> Option<Entity> {
    let until_s = u64::try_from(now_s).ok().filter(|time| *time > 0)?;
    let mut rows = record.map(replaced_anchors).unwrap_or_default();
    // An anchor during which no period can have begun has no effect.
    if rows.last().is_none_or(|(last_s, ..)| last_s / QUARTER_S < until_s / QUARTER_S) {
        rows.push((until_s, consumer.created_s(), consumer.billing_day()));
    }
    let kept = &rows[rows.len().saturating_sub(REPLACED_MAX)..];

    let doc = json!({"id": consumer.id(), "replaced": json!(kept).to_string(), EXPIRES_AT: now_s + KEPT_S});
    Entity::from_doc(RECORDS, doc.as_object()?)
}

/// Returns a consumer of a declarative document with another `created_at`; `None` if the document states one. A
/// generated one is the time of the load, as `updated_at` always is.
pub(crate) fn redated(consumer: &Checked, created_s: i64) -> Option<Checked> {
    let mut doc = consumer.doc();
    if doc.get("created_at") != doc.get("updated_at") {
        return None;
    }
    doc.insert("created_at".to_owned(), created_s.into());
    Entity::from_doc(ANCHORED, &doc).map(Checked::new)
}

/// Gives the consumers without `created_at` one that is the same in each load. Returns a warning if it decides a period.
pub(crate) fn mark_undated(all: &mut [Checked]) -> Option<String> {
    let plans = all.iter().map(Checked::entity).filter(|entity| is_anchored_plan(entity));
    let has_years = plans.map(|plan| plan.contains(r#""period":"year""#)).max()?;

    let mut count = 0;
    for consumer in all.iter_mut().filter(|checked| checked.kind() == ANCHORED) {
        pace::yield_point();
        if let Some(undated) = redated(consumer, UNDATED_S) {
            count += usize::from(has_years || undated.entity().billing_day().is_none());
            *consumer = undated;
        }
    }
    (count > 0).then(|| {
        format!(
            "a quota has anchor=consumer, but created_at is missing in {count} of the consumers: their years begin in \
             January, and without the tag billing-day their months begin on the 1st"
        )
    })
}
