//! The entities of `tidegate-core`, also under the paths of earlier releases.

pub use tidegate_core::entity::*;

#[doc(hidden)]
pub use tidegate_core::entity::declarative::kong_import;
#[doc(hidden)]
pub use tidegate_core::entity::declare::{check, fields, format, rules, violations};
#[doc(hidden)]
pub use tidegate_core::entity::kind::{plugin_declaration, unknown_kind};
#[doc(hidden)]
pub use tidegate_core::entity::kinds::credentials::{
    acl, basicauth_credential, hmacauth_credential, jwt_secret, keyauth_credential, oauth2_authorization_code,
    oauth2_credential, oauth2_token, session,
};
#[doc(hidden)]
pub use tidegate_core::entity::kinds::{
    acme_storage, ca_certificate, cache_purge, certificate, consumer, consumer_group, consumer_group_consumer,
    filter_chain, key, key_set, plugin, route, service, sni, strict_weights, target, upstream, upstream_tags, vault,
};
#[doc(hidden)]
pub use tidegate_core::entity::stored::{batch, checked};
#[doc(hidden)]
pub use tidegate_core::entity::syntax::{bounded_regex, bounded_tree, lua_table, path, url, x509};
#[doc(hidden)]
pub use tidegate_core::entity::validate::{form, recheck, rejection, shorthand};
#[doc(hidden)]
pub use tidegate_core::entity::write::{child_list, foreign};
