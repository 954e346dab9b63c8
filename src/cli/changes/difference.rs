//! The changes in a response of `/history` as text.

use serde_json::Value;
use uuid::Uuid;

use crate::cli::terminal::{elements, printable, shortened, without_controls};

/// Maximum number of characters of a value. `--json` has whole values.
const VALUE_CHARS_MAX: usize = 200;

/// Returns each change with its values, and the number of those that the response lacks.
pub(super) fn of_changes(response: &Value) -> String {
    let (mut text, changes) = (String::new(), elements(&response["changes"]));
    for change in changes {
        text += &format!("{}\n", headline(change));
        for difference in elements(&change["differences"]) {
            text += &format!("    {}\n", of_field(change, difference));
        }
    }
    text + &more(&response["count"], changes.len(), "\n")
}

/// Returns the first change of an entry in one line.
pub(super) fn summary(entry: &Value) -> String {
    let first = &entry["changes"][0];
    let is_shown = |difference: &&Value| first["operation"] == "changed" || difference["field"] == "amount";
    let differences = elements(&first["differences"]).iter().filter(is_shown);
    let fields: Vec<_> = differences.map(|difference| of_field(first, difference)).collect();
    let fields = if fields.is_empty() { String::new() } else { format!(" ({})", shortened(&fields.join(", "), 60)) };
    let words = entry["action"].as_str().unwrap_or_default().split_whitespace();
    let words: Vec<_> = words.filter(|word| Uuid::try_parse(word).is_err()).map(without_controls).collect();
    let action = if words.is_empty() { String::new() } else { format!("{}: ", words.join(" ")) };
    format!("{action}{}{fields} {}", headline(first), more(&entry["count"], 1, ""))
}

/// Returns the kind and the name of an entity, with its parent.
pub(super) fn subject(entity: &Value) -> String {
    let name = printable(if entity["name"].is_string() { &entity["name"] } else { &entity["id"] });
    let parent = entity["parent"].as_object().map(|_| format!(" of {}", subject(&entity["parent"])));
    format!("{}/{}{}", printable(&entity["kind"]), shortened(&name, VALUE_CHARS_MAX), parent.unwrap_or_default())
}

/// Returns how many of `count` things are not among the `shown` ones; nothing if all are.
pub(super) fn more(count: &Value, shown: usize, end: &str) -> String {
    match count.as_u64().unwrap_or(0).saturating_sub(shown as u64) {
        0 => String::new(),
        more => format!("and {more} more{end}"),
    }
}

fn headline(change: &Value) -> String {
    format!("{} {}", printable(&change["operation"]), subject(change))
}

fn of_field(change: &Value, difference: &Value) -> String {
    let value = |name: &str| shortened(&without_controls(&difference[name].to_string()), VALUE_CHARS_MAX);
    let field = printable(&difference["field"]);
    match change["operation"].as_str() {
        Some("created") => format!("{field}: {}", value("after")),
        Some("deleted") => format!("{field}: {}", value("before")),
        _ => format!("{field}: {} -> {}", value("before"), value("after")),
    }
}
