//! JSON Schema, by the library `jsonschema`. This module adds what a gateway needs around it: a bound on the work of
//! each validation, the refusal of schemas without such a bound, and reasons that repeat nothing of a request.
//!
//! Not `boon`, which builds faster: it reads only a `serde_json::Value`, and its validation cannot be stopped.

mod compiler;
mod graph;
pub(crate) mod growth;
mod instance;
mod links;
mod patterns;
mod reasons;
mod set;
mod shape;
pub(crate) mod work;

pub(crate) use crate::schema::links::DEFINITIONS;
pub(crate) use crate::schema::set::{SchemaEntry, SchemaSet, SourceFlaw, VALUE_BYTES};
pub(crate) use crate::schema::shape::ValueShape;
