//! Who may do what in the Admin API.
//!
//! A request has an `identity`. Its role must have the `right` that the row of the endpoint declares. A token with a
//! `scope` then sees only the entities in it, and the role `read` gets no `secrets`. Each write is judged by its `edits`,
//! whichever endpoint made them: by the `area` of a route, the `reach` of a config, the names that it has in common with
//! `neighbours`, and its `effects` on requests.

mod area;
pub(crate) mod edits;
mod effects;
pub(crate) mod identity;
mod neighbours;
pub(crate) mod reach;
pub(crate) mod right;
pub(crate) mod scope;
pub(crate) mod secrets;
pub(crate) mod team;
pub(crate) mod token;
