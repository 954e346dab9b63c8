//! Who may do what in the Admin API.
//!
//! The role of a `token` must have the `right` that the row of the endpoint declares. A token with a
//! `scope` then sees only the entities in it, and the role `read` gets no `secrets`. Each write is judged by its `edits`,
//! whichever endpoint made them: by the `area` of a route, the `reach` of a config, the names that it has in common with
//! `neighbours`, and its `effects` on requests.

pub mod area;
pub mod edits;
pub mod effects;
mod neighbours;
pub mod reach;
pub mod right;
pub mod scope;
pub mod secret_fields;
pub mod secrets;
pub mod token;
