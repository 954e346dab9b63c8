//! The released names in `tidegate::entity`.

pub use tidegate_core::entity::declarative::kong_import;
pub use tidegate_core::entity::declare::{check, fields, format, rules, violations};
pub use tidegate_core::entity::kind::{plugin_declaration, unknown_kind};
pub use tidegate_core::entity::kinds::credentials::{
    acl, basicauth_credential, hmacauth_credential, jwt_secret, keyauth_credential, oauth2_authorization_code,
    oauth2_credential, oauth2_token, session,
};
pub use tidegate_core::entity::kinds::{
    acme_storage, ca_certificate, cache_purge, certificate, consumer, consumer_group, consumer_group_consumer,
    filter_chain, key, key_set, plugin, route, service, sni, strict_weights, target, upstream, upstream_tags, vault,
};
pub use tidegate_core::entity::stored::{batch, checked};
pub use tidegate_core::entity::syntax::{bounded_regex, bounded_tree, lua_table, path, url, x509};
pub use tidegate_core::entity::validate::{form, recheck, rejection, shorthand};
pub use tidegate_core::entity::write::{child_list, foreign};
pub use tidegate_core::entity::{
    catalog, declarative, declare, descriptions, doc, history, kind, kinds, rollout, schema, secrets, stored, syntax,
    validate, write,
};
pub use tidegate_entity::{Change, Doc, Entity, Kind, Reference, StampedChange};
