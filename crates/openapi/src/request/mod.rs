//! Checks a request against the rules of its operation.
//!
//! `input` copies what the `rules` concern, so that a costly check can move to another thread. `check` then turns each
//! of the `parameters` and the `body` into JSON, and validates it. Whatever two parsers could read differently is a
//! `rejection`.

mod body;
pub(crate) mod check;
pub(crate) mod form_outline;
pub(crate) mod input;
pub(crate) mod media;
mod parameters;
pub(crate) mod rejection;
pub(crate) mod rules;
mod sent;
