//! Forms for entities, generated from their declarations. Nothing in this folder reads the node's state.
//!
//! `model` turns a declaration into a tree of controls. `entries` holds the texts of these controls, and converts
//! between them and JSON. `problems` assigns the errors of the Admin API to controls, `controls` renders them, and
//! `leaves` lists the values of a document for its page and for the comparison before it is saved. `conflicts` finds
//! the edits that cannot be applied to an entity that has changed meanwhile.

pub(crate) mod conflicts;
pub(crate) mod controls;
pub(crate) mod entries;
pub(crate) mod leaves;
pub(crate) mod model;
pub(crate) mod problems;
pub(crate) mod service_url;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
