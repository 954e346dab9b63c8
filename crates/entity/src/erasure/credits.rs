//! The names in a credit. The members `customer`, `limit_by` and `identifier` describe its counter. A stored credit has them
//! in the JSON text of its `note`, and the history has them beside the other members.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use uuid::Uuid;

use crate::doc::Doc;

/// Returns the customer of a credit if that has this id or name.
pub(super) fn customer_known_as(credit: &Doc, key: &str) -> Option<Uuid> {
    let note = serde_json::from_str::<Doc>(text(credit, "note")).ok();
    let counter = note.as_ref().unwrap_or(credit);
    let customer = text(counter, "customer");
    customer.parse().ok().filter(|_| customer == key || names(counter).contains(&key))
}

/// Returns a note with the id in place of the names; `None` if it needs no change.
pub(super) fn erased_note(note: &str, customers: &BTreeSet<Uuid>, holders: &BTreeMap<String, Uuid>) -> Option<String> {
    let old: Doc = serde_json::from_str(note).ok()?;
    let customer = owner(&old, customers, holders).filter(|_| !old.contains_key("erased"))?;

    // The first member, so that this note sorts before the old one, and wins when nodes merge their credits.
    let mut note = Doc::from_iter([("erased".to_owned(), true.into())]);
    note.extend(old);
    note.insert("customer".to_owned(), customer.to_string().into());
    // This hash of the arguments would confirm a guessed name.
    note.shift_remove("request");
    // A repeated request then gets only the id of the credit.
    note.shift_remove("answer");
    replace_identifier(&mut note, customer);
    Some(Value::Object(note).to_string())
}

/// Puts the id in place of the names in the document of a credit.
pub(super) fn erase(credit: &mut Doc, customers: &BTreeSet<Uuid>, holders: &BTreeMap<String, Uuid>) {
    if let Some(note) = erased_note(text(credit, "note"), customers, holders) {
        credit.insert("note".to_owned(), note.into());
    }
    if let Some(customer) = owner(credit, customers, holders) {
        replace_identifier(credit, customer);
    }
}

/// Returns the erased customer of a counter. The credits of earlier versions have only names.
fn owner(counter: &Doc, customers: &BTreeSet<Uuid>, holders: &BTreeMap<String, Uuid>) -> Option<Uuid> {
    if let Ok(customer) = text(counter, "customer").parse() {
        return customers.get(&customer).copied();
    }
    let rows = counter.get("answer").and_then(|answer| answer["data"].as_array()).into_iter().flatten();
    let counters = rows.filter_map(Value::as_object).chain([counter]);
    counters.flat_map(names).find_map(|name| holders.get(name).copied())
}

/// Returns the texts in the identifier of a counter that may be names of its customer.
fn names(counter: &Doc) -> Vec<&str> {
    let identifier = text(counter, "identifier");
    match text(counter, "limit_by") {
        "consumer" | "credential" => vec![identifier],
        several if several.split('+').any(|attribute| attribute == "consumer") => {
            identifier.split(", ").map(|value| value.strip_prefix("consumer=").unwrap_or(value)).collect()
        }
        _ => Vec::new(),
    }
}

fn replace_identifier(counter: &mut Doc, customer: Uuid) {
    if text(counter, "limit_by") != "consumer-group" {
        counter.insert("identifier".to_owned(), customer.to_string().into());
    }
}

fn text<'a>(doc: &'a Doc, member: &str) -> &'a str {
    doc.get(member).and_then(Value::as_str).unwrap_or_default()
}
