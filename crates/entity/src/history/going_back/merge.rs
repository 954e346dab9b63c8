//! Takes one change of an entity back, and keeps the later changes of its other fields.

use serde_json::Value;

use crate::doc::Doc;
use crate::history::states::{TIMESTAMPS, is_same};

/// A field has changed again, or the entity was created or deleted since.
pub(super) struct ChangedAgain;

/// Returns `current` without the change from `before` to `after`. `may_be_undone`: whether a field may have its earlier
/// value already.
pub(super) fn undone(
    [before, after, current]: [Option<&Doc>; 3],
    may_be_undone: bool,
) -> Result<Option<Doc>, ChangedAgain> {
    let is_current = |state: Option<&Doc>| match (state, current) {
        (Some(state), Some(current)) => is_same(state, current, TIMESTAMPS),
        (state, current) => state.is_none() && current.is_none(),
    };
    match (before, after, current) {
        _ if is_current(after) || (may_be_undone && is_current(before)) => Ok(before.cloned()),
        (Some(before), Some(after), Some(current)) => {
            undone_members([before, after, current], TIMESTAMPS, may_be_undone).map(Some)
        }
        _ => Err(ChangedAgain),
    }
}

/// Records are merged by member. A list is one value, and an absent member equals null.
fn undone_members(docs: [&Doc; 3], ignored: &[&str], may_be_undone: bool) -> Result<Doc, ChangedAgain> {
    let [before, after, current] = docs;
    let mut merged = current.clone();
    let names = before.keys().chain(after.keys().filter(|name| !before.contains_key(*name)));
    for name in names.filter(|name| !ignored.contains(&name.as_str())) {
        let value = match docs.map(|doc| doc.get(name).unwrap_or(&Value::Null)) {
            [old, new, now] if old == new || (may_be_undone && now == old) => continue,
            [_, new, now] if now == new => before.get(name).cloned(),
            [Value::Object(old), Value::Object(new), Value::Object(now)] => {
                Some(undone_members([old, new, now], &[], may_be_undone)?.into())
            }
            _ => return Err(ChangedAgain),
        };
        match value {
            Some(value) => merged.insert(name.clone(), value),
            None => merged.shift_remove(name),
        };
    }
    Ok(merged)
}
