//! Entities: the objects that users configure, such as routes, services and plugins, and all rules about them.
//!
//! Each kind of entity has one `Declaration`. Type coercion, validation with Kong's error texts, defaults,
//! `/schemas/*`, unique keys and references all follow from the declaration. Other modules handle entities generically;
//! only the code that builds the data plane's snapshot reads particular kinds, through structs such as `route::Route`.

pub mod batch;
pub mod bounded_regex;
pub mod bounded_tree;
pub mod catalog;
pub mod check;
pub mod checked;
pub mod child_list;
pub mod declarative;
pub mod declare;
pub mod doc;
pub mod fields;
pub mod foreign;
pub mod form;
pub mod format;
mod jwk;
pub mod kind;
pub mod kong_import;
pub mod lua_table;
pub(crate) mod misspelling;
mod older_path;
mod packed;
pub mod path;
pub(crate) mod pem;
mod placeholders;
pub mod recheck;
pub mod rejection;
pub mod rules;
pub(crate) mod saved_text;
pub mod schema;
pub mod secrets;
pub mod shorthand;
pub mod stored;
pub mod unknown_kind;
pub mod url;
pub mod validate;
pub mod violations;
pub mod write;
pub mod x509;

pub mod acl;
pub mod acme_storage;
pub mod basicauth_credential;
pub mod ca_certificate;
pub mod cache_purge;
pub mod certificate;
pub mod consumer;
pub mod consumer_group;
pub mod consumer_group_consumer;
pub mod filter_chain;
pub mod hmacauth_credential;
pub mod jwt_secret;
pub mod key;
pub mod key_set;
pub mod keyauth_credential;
pub mod oauth2_authorization_code;
pub mod oauth2_credential;
pub mod oauth2_token;
pub mod plugin;
pub mod plugin_declaration;
pub mod route;
pub mod service;
pub mod session;
pub mod sni;
pub mod strict_weights;
pub mod target;
pub mod upstream;
pub mod upstream_tags;
pub mod vault;

pub use doc::{Doc, Reference};
pub use kind::Kind;
pub use stored::{Change, Entity, StampedChange};
