//! What the transformers of requests and of responses share: the paths, edits and types of the members of JSON bodies.

pub(super) mod json_path;
pub(super) mod json_tree;
pub(super) mod json_type;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod laws;
