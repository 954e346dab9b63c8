//! Entities: the objects that users configure, such as routes, services and plugins, and all rules about them.
//!
//! Each kind of entity has one `Declaration`. Type coercion, validation with Kong's error texts, defaults,
//! `/schemas/*`, unique keys and references all follow from the declaration. Other modules handle entities generically;
//! only the code that builds the data plane's snapshot reads particular kinds, through structs such as `route::Route`.

pub mod catalog;
mod compat;
pub mod declarative;
pub mod declare;
pub mod descriptions;
pub mod doc;
pub mod document_size;
pub mod erasure;
pub mod history;
pub mod kind;
pub mod kinds;
pub mod kong_merge;
pub mod revocation;
pub mod rollout;
pub mod schema;
pub mod secrets;
pub mod stored;
pub mod syntax;
pub mod validate;
pub mod write;

pub use doc::{Doc, Reference};
pub use kind::Kind;
pub use stored::{Change, Entity, StampedChange};
