//! JSON as a flat list of tokens that point into the text. Reading it takes one allocation, and about a tenth of the
//! time and the memory of a `serde_json::Value`.

mod reader;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
mod tree;

pub(crate) use crate::json::reader::{JsonBounds, JsonError, JsonMistake, read, read_own, write_unescaped};
pub(crate) use crate::json::tree::{JsonElements, JsonKind, JsonMembers, JsonNode, JsonTree, escaped_name};
