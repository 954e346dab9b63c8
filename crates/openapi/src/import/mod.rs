//! Turns an OpenAPI document into a declarative configuration, as a pure function of its text.
//!
//! `operations` lists the operations with their servers, `security` and `plugins`. In `translation`, each becomes a
//! route with a `guard`, whose `precedence` decides the requests that fit several operations.

mod guard;
mod names;
mod operations;
mod options;
mod plugins;
mod precedence;
mod security;
mod translation;

pub use crate::document::part::DOCUMENT_BYTES_MAX;
pub use crate::import::options::ImportOptions;
pub use crate::import::translation::{TranslatedApi, translate};
