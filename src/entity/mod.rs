//! Entities: the objects that users configure, such as routes, services and plugins, and all rules about them.
//!
//! Each kind of entity has one `Declaration`. Type coercion, validation with Kong's error texts, defaults,
//! `/schemas/*`, unique keys and references all follow from the declaration. Other modules handle entities generically;
//! only the code that builds the data plane's snapshot reads particular kinds, through structs such as `route::Route`.

pub mod catalog;
pub mod declarative;
pub mod declare;
pub mod doc;
pub mod kind;
pub mod kinds;
pub mod schema;
pub mod secrets;
pub mod stored;
pub mod syntax;
pub mod validate;
pub mod write;

pub use doc::{Doc, Reference};
pub use kind::Kind;
pub use stored::{Change, Entity, StampedChange};

// Paths of earlier releases.
#[doc(hidden)]
pub use crate::entity::declarative::kong_import;
#[doc(hidden)]
pub use crate::entity::declare::{check, fields, format, rules, violations};
#[doc(hidden)]
pub use crate::entity::kind::{plugin_declaration, unknown_kind};
#[doc(hidden)]
pub use crate::entity::kinds::credentials::{
    acl, basicauth_credential, hmacauth_credential, jwt_secret, keyauth_credential, oauth2_authorization_code,
    oauth2_credential, oauth2_token, session,
};
#[doc(hidden)]
pub use crate::entity::kinds::{
    acme_storage, ca_certificate, cache_purge, certificate, consumer, consumer_group, consumer_group_consumer,
    filter_chain, key, key_set, plugin, route, service, sni, strict_weights, target, upstream, upstream_tags, vault,
};
#[doc(hidden)]
pub use crate::entity::stored::{batch, checked};
#[doc(hidden)]
pub use crate::entity::syntax::{bounded_regex, bounded_tree, lua_table, path, url, x509};
#[doc(hidden)]
pub use crate::entity::validate::{form, recheck, rejection, shorthand};
#[doc(hidden)]
pub use crate::entity::write::{child_list, foreign};
