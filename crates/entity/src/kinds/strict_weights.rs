//! The kind `strict_weights`: each node's share of the limits that are declared with `guarantee: strict`.
//!
//! A node can admit requests up to its share of a limit without asking other nodes. Kong has no such entity. If there
//! are several entities, the one with the greatest `epoch` applies; `tidegate_limits::escrow` describes how nodes
//! switch from one to the next.
//!
//! This module checks three rules. The weights add up to at most 1. New weights have a greater epoch than all stored
//! ones. They list every node of the previous weights again: a node without a share with the weight 0, and a node that
//! will never run again in `gone`.

use serde_json::Value;

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::violations::Violations;
use crate::declare::{Check, Declaration, DocumentRule, EntityLookup, Field, ProposedWrite, Violation};
use crate::doc::Doc;

#[doc(hidden)]
pub use tidegate_counters::weights::{NODES_MAX, StrictWeights};

/// Maximum length of a node id in bytes.
const NODE_LEN_MAX: usize = 64;
/// Amount by which the sum of the weights may exceed 1, because decimal fractions have no exact binary representation.
const ROUNDING_TOLERANCE: f64 = 1e-9;

pub static DECLARATION: Declaration = Declaration {
    name: "strict_weights",
    path: Some("strict_weights"),
    nested_path: "strict_weights",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        CREATED_AT,
        UPDATED_AT,
        Field::string("name").required().unique(),
        Field::integer("epoch").required().checks(&[Check::Between(1, 1 << 53)]),
        Field::map("weights", &NODE, &WEIGHT).required().checks(&[Check::LenMin(1), Check::Custom(check_node_count)]),
        Field::set("gone", &NODE).checks(&[Check::Custom(check_node_count)]),
        TAGS,
    ],
    rules: &[DocumentRule::Custom { name: "", fields: &["weights", "gone"], check: check_weights }],
    cross_entity_check: Some(check_successor),
    ..Declaration::EMPTY
};

static NODE: Field = Field::string("").required().checks(&[Check::Custom(check_node_length)]);
static WEIGHT: Field = Field::number("").required().checks(&[Check::Between(0, 1)]);

fn check_node_length(value: &Value) -> Result<(), String> {
    let fits = value.as_str().is_none_or(|name| name.len() <= NODE_LEN_MAX);
    if fits { Ok(()) } else { Err(format!("length must be at most {NODE_LEN_MAX}")) }
}

fn check_node_count(value: &Value) -> Result<(), String> {
    let len = value.as_object().map_or(0, serde_json::Map::len).max(value.as_array().map_or(0, Vec::len));
    if len <= NODES_MAX { Ok(()) } else { Err(format!("length must be at most {NODES_MAX}")) }
}

/// Checks the sum of the weights, and that no node is in both `weights` and `gone`.
fn check_weights(doc: &Doc) -> Vec<Violation> {
    let Some(new) = read(doc) else { return Vec::new() };
    let sum: f64 = new.weights.values().sum();
    let mut violations = Vec::new();
    if sum > 1.0 + ROUNDING_TOLERANCE {
        violations.push(Violation::Field("weights", format!("must add up to at most 1, not {sum}")));
    }
    if let Some(both) = new.gone.iter().flatten().find(|name| new.weights.contains_key(*name)) {
        violations.push(Violation::Field("gone", format!("'{both}' has a weight")));
    }
    violations
}

/// Compares the epoch and the nodes of new weights with the stored entity that has the greatest epoch. Weights equal to
/// those of that entity are accepted, so that its other fields can be changed.
fn check_successor(written: &ProposedWrite<'_>, entities: &dyn EntityLookup) -> Result<(), Violations> {
    let Some(new) = read(written.doc) else { return Ok(()) };
    let stored = entities.entities("strict_weights").into_iter().filter_map(|doc| read(&doc));
    let last = stored.max_by_key(|stored| stored.epoch);
    if last.as_ref() == Some(&new) {
        return Ok(());
    }
    let automatic = entities.entities("automatic_weights").iter().find_map(|doc| doc.get("epoch")?.as_u64());
    if let Some(epoch) = automatic.filter(|epoch| new.epoch <= *epoch) {
        let text = format!("must be greater than {epoch}, the epoch of the weights that were deleted");
        return Err(Violations::field("epoch", text));
    }
    let Some(last) = last else { return Ok(()) };
    if new.epoch <= last.epoch {
        let text = format!("must be greater than {}, the epoch of the weights that are stored", last.epoch);
        return Err(Violations::field("epoch", text));
    }
    if let Some(name) = last.node_ids().find(|name| new.node_ids().all(|other| other != *name)) {
        let text = format!("must name '{name}': with weight 0, or in 'gone' when it will never run again");
        return Err(Violations::field("weights", text));
    }
    Ok(())
}

fn read(doc: &Doc) -> Option<StrictWeights> {
    serde_json::from_value(Value::Object(doc.clone())).ok()
}
