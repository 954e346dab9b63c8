//! The changes in a response of `/history` as text.

use serde_json::Value;
use tidegate_admin::answers::history::{ChangeOperation, ChangedEntity, FieldDifference, ShownChange, ShownEntry};
use uuid::Uuid;

use crate::cli::terminal::{printable, shortened, without_controls};

/// Maximum number of characters of a value. `--json` has whole values.
const VALUE_CHARS_MAX: usize = 200;

/// Returns each change with its values.
pub(crate) fn of_changes(changes: &[ShownChange]) -> String {
    let mut text = String::new();
    for change in changes {
        text += &format!("{}\n", headline(change));
        for difference in &change.differences {
            text += &format!("    {}\n", of_field(change, difference));
        }
    }
    text
}

/// Returns the first change of an entry in one line.
pub(super) fn summary(entry: &ShownEntry) -> String {
    let words = entry.action.as_deref().unwrap_or_default().split_whitespace();
    let words: Vec<_> = words.filter(|word| Uuid::try_parse(word).is_err()).map(without_controls).collect();
    let action = if words.is_empty() { String::new() } else { format!("{}: ", words.join(" ")) };

    if entry.count == 0 && entry.changes.is_empty() {
        return action + &shortened(&printable(entry.reason.as_deref().unwrap_or("no changes")), VALUE_CHARS_MAX);
    }
    let first = entry.changes.first().map_or_else(|| "- -/-".to_owned(), in_one_line);
    format!("{action}{first} {}", more(entry.count, 1, ""))
}

/// Returns the kind and the name of an entity, with its parent.
pub(super) fn subject(entity: &ChangedEntity) -> String {
    let path = |kind: &str, name: &str| format!("{}/{}", printable(kind), shortened(&printable(name), VALUE_CHARS_MAX));
    let own = path(&entity.kind, entity.name.as_deref().unwrap_or(&entity.id.to_string()));
    match &entity.parent {
        Some(parent) => format!("{own} of {}", path(&parent.kind, &parent.name)),
        None => own,
    }
}

/// Returns how many of `count` things are not among the `shown` ones; nothing if all are.
pub(super) fn more(count: usize, shown: usize, end: &str) -> String {
    match count.saturating_sub(shown) {
        0 => String::new(),
        more => format!("and {more} more{end}"),
    }
}

fn in_one_line(change: &ShownChange) -> String {
    let is_update = change.operation == ChangeOperation::Changed;
    let shown = change.differences.iter().filter(|difference| is_update || difference.field == "amount");
    let fields: Vec<_> = shown.map(|difference| of_field(change, difference)).collect();
    match fields.is_empty() {
        true => headline(change),
        false => format!("{} ({})", headline(change), shortened(&fields.join(", "), 60)),
    }
}

fn headline(change: &ShownChange) -> String {
    format!("{} {}", printable(change.operation.as_str()), subject(&change.entity))
}

fn of_field(change: &ShownChange, FieldDifference { field, before, after, .. }: &FieldDifference) -> String {
    let shown = |value: &Value| shortened(&without_controls(&value.to_string()), VALUE_CHARS_MAX);
    let field = printable(field);
    match change.operation.known() {
        Some(ChangeOperation::Created) => format!("{field}: {}", shown(after)),
        Some(ChangeOperation::Deleted) => format!("{field}: {}", shown(before)),
        _ => format!("{field}: {} -> {}", shown(before), shown(after)),
    }
}
