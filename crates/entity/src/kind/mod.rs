//! The list of all kinds of entities, and `Kind`, a handle to the declaration of one kind.

mod anchor_kind;
mod erasure_kind;
mod history_kinds;
pub mod identification;
pub mod plugin_declaration;
pub mod plugin_facts;
mod rollout_kinds;
pub mod unknown_kind;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use crate::declare::Declaration;
use crate::kinds::credentials::{
    acl, admin_token, basicauth_credential, hmacauth_credential, jwt_secret, keyauth_credential, mtls_auth_credential,
    oauth2_authorization_code, oauth2_credential, oauth2_token, session,
};
use crate::kinds::{
    acme_storage, automatic_weights, block, ca_certificate, cache_purge, certificate, consumer, consumer_group,
    consumer_group_consumer, filter_chain, key, key_set, limit_credit, plugin, route, service, sni, strict_weights,
    target, upstream, vault,
};

/// A handle to a kind's declaration. Two handles are equal when their declarations have the same name.
#[derive(Clone, Copy)]
pub struct Kind(pub(super) &'static Declaration);

/// All kinds of the configuration. A kind comes after the kinds that it refers to.
static KINDS: &[Kind] = &[
    Kind(&certificate::DECLARATION),
    Kind(&ca_certificate::DECLARATION),
    Kind(&service::DECLARATION),
    Kind(&route::DECLARATION),
    Kind(&consumer::DECLARATION),
    Kind(&consumer_group::DECLARATION),
    Kind(&plugin::DECLARATION),
    Kind(&sni::DECLARATION),
    Kind(&upstream::DECLARATION),
    Kind(&target::DECLARATION),
    Kind(&vault::DECLARATION),
    Kind(&key_set::DECLARATION),
    Kind(&key::DECLARATION),
    Kind(&filter_chain::DECLARATION),
    Kind(&consumer_group_consumer::DECLARATION),
    Kind(&acl::DECLARATION),
    Kind(&basicauth_credential::DECLARATION),
    Kind(&hmacauth_credential::DECLARATION),
    Kind(&jwt_secret::DECLARATION),
    Kind(&keyauth_credential::DECLARATION),
    Kind(&mtls_auth_credential::DECLARATION),
    Kind(&oauth2_credential::DECLARATION),
    Kind(&oauth2_authorization_code::DECLARATION),
    Kind(&oauth2_token::DECLARATION),
    Kind(&session::DECLARATION),
    Kind(&acme_storage::DECLARATION),
    Kind(&strict_weights::DECLARATION),
    Kind(&automatic_weights::DECLARATION),
    Kind(&cache_purge::DECLARATION),
    Kind(&limit_credit::DECLARATION),
    Kind(&block::DECLARATION),
];

/// The kinds that are stored and replicated like the configuration, but are no part of it. `Kind::all` and `Kind::named`
/// lack them, so that no file, export, schema or plugin has them.
static RECORD_KINDS: &[Kind] = &[
    Kind::HISTORY_ENTRIES,
    Kind::HISTORY_PARTS,
    Kind::ADMIN_TOKENS,
    Kind::ROLLOUTS,
    Kind::ROLLOUT_CHANGES,
    Kind::ROLLOUT_EVENTS,
    Kind::BILLING_ANCHORS,
    Kind::ERASURES,
];

/// The kinds whose entities give access. Going back in the history does not bring them back unless it is asked to.
static CREDENTIAL_KINDS: &[Kind] = &[
    Kind::ADMIN_TOKENS,
    Kind::BASICAUTH_CREDENTIALS,
    Kind::HMACAUTH_CREDENTIALS,
    Kind::JWT_SECRETS,
    Kind::KEYAUTH_CREDENTIALS,
    Kind::MTLS_AUTH_CREDENTIALS,
    Kind::OAUTH2_CREDENTIALS,
    Kind::OAUTH2_AUTHORIZATION_CODES,
    Kind::OAUTH2_TOKENS,
    Kind::SESSIONS,
];

/// The kinds that give access without being credentials.
static GRANTING_KINDS: &[Kind] =
    &[Kind::CONSUMERS, Kind::ACLS, Kind::CONSUMER_GROUPS, Kind::CONSUMER_GROUP_CONSUMERS, Kind::CA_CERTIFICATES];

impl Kind {
    pub const CERTIFICATES: Kind = Kind(&certificate::DECLARATION);
    pub const CA_CERTIFICATES: Kind = Kind(&ca_certificate::DECLARATION);
    pub const SERVICES: Kind = Kind(&service::DECLARATION);
    pub const ROUTES: Kind = Kind(&route::DECLARATION);
    pub const CONSUMERS: Kind = Kind(&consumer::DECLARATION);
    pub const CONSUMER_GROUPS: Kind = Kind(&consumer_group::DECLARATION);
    pub const PLUGINS: Kind = Kind(&plugin::DECLARATION);
    pub const SNIS: Kind = Kind(&sni::DECLARATION);
    pub const UPSTREAMS: Kind = Kind(&upstream::DECLARATION);
    pub const TARGETS: Kind = Kind(&target::DECLARATION);
    pub const VAULTS: Kind = Kind(&vault::DECLARATION);
    #[doc(hidden)]
    pub const KEY_SETS: Kind = Kind(&key_set::DECLARATION);
    pub const KEYS: Kind = Kind(&key::DECLARATION);
    pub const FILTER_CHAINS: Kind = Kind(&filter_chain::DECLARATION);
    pub const CONSUMER_GROUP_CONSUMERS: Kind = Kind(&consumer_group_consumer::DECLARATION);
    pub const ACLS: Kind = Kind(&acl::DECLARATION);
    pub const BASICAUTH_CREDENTIALS: Kind = Kind(&basicauth_credential::DECLARATION);
    pub const HMACAUTH_CREDENTIALS: Kind = Kind(&hmacauth_credential::DECLARATION);
    pub const JWT_SECRETS: Kind = Kind(&jwt_secret::DECLARATION);
    pub const KEYAUTH_CREDENTIALS: Kind = Kind(&keyauth_credential::DECLARATION);
    pub const MTLS_AUTH_CREDENTIALS: Kind = Kind(&mtls_auth_credential::DECLARATION);
    pub const OAUTH2_CREDENTIALS: Kind = Kind(&oauth2_credential::DECLARATION);
    pub const OAUTH2_AUTHORIZATION_CODES: Kind = Kind(&oauth2_authorization_code::DECLARATION);
    pub const OAUTH2_TOKENS: Kind = Kind(&oauth2_token::DECLARATION);
    pub const SESSIONS: Kind = Kind(&session::DECLARATION);
    #[doc(hidden)]
    pub const ACME_STORAGE: Kind = Kind(&acme_storage::DECLARATION);
    pub const STRICT_WEIGHTS: Kind = Kind(&strict_weights::DECLARATION);
    pub const AUTOMATIC_WEIGHTS: Kind = Kind(&automatic_weights::DECLARATION);
    pub const CACHE_PURGES: Kind = Kind(&cache_purge::DECLARATION);
    pub const LIMIT_CREDITS: Kind = Kind(&limit_credit::DECLARATION);
    pub const BLOCKS: Kind = Kind(&block::DECLARATION);
    pub const ADMIN_TOKENS: Kind = Kind(&admin_token::DECLARATION);
    pub const HISTORY_ENTRIES: Kind = Kind(&history_kinds::ENTRIES);
    pub const HISTORY_PARTS: Kind = Kind(&history_kinds::PARTS);
    pub const ROLLOUTS: Kind = Kind(&rollout_kinds::ROLLOUTS);
    pub(crate) const ROLLOUT_CHANGES: Kind = Kind(&rollout_kinds::CHANGES);
    pub const ROLLOUT_EVENTS: Kind = Kind(&rollout_kinds::EVENTS);
    pub const BILLING_ANCHORS: Kind = Kind(&anchor_kind::BILLING_ANCHORS);
    pub const ERASURES: Kind = Kind(&erasure_kind::ERASURES);

    /// Returns all kinds of the configuration. A kind comes after the kinds that it refers to.
    pub fn all() -> &'static [Kind] {
        KINDS
    }

    pub fn of(declaration: &'static Declaration) -> Kind {
        Kind(declaration)
    }

    /// Returns the declaration with a `'static` lifetime, which `Deref` cannot provide.
    pub fn declaration(self) -> &'static Declaration {
        self.0
    }

    /// Returns the declared kind with this internal plural name, such as `services` or `keyauth_credentials`.
    pub fn named(name: &str) -> Option<Kind> {
        KINDS.iter().copied().find(|kind| kind.name == name)
    }

    /// As `named`, but also finds the declared kinds that are no configuration.
    pub fn named_or_record(name: &str) -> Option<Kind> {
        KINDS.iter().chain(RECORD_KINDS).copied().find(|kind| kind.name == name)
    }

    /// Whether an import, a restore or `POST /config` may write and delete the entities. False for unknown kinds.
    pub fn is_configuration(self) -> bool {
        !self.is_unknown() && !RECORD_KINDS.contains(&self)
    }

    /// Whether nodes need to write the entities to keep working, so that no lack of memory may prevent it.
    pub fn is_bookkeeping(self) -> bool {
        let of_nodes = [Self::ACME_STORAGE, Self::AUTOMATIC_WEIGHTS, Self::CACHE_PURGES, Self::STRICT_WEIGHTS];
        of_nodes.contains(&self) || !(self.is_configuration() || self == Self::ROLLOUT_CHANGES)
    }

    /// Whether the history is stored in entities of this kind.
    pub fn is_history(self) -> bool {
        self == Self::HISTORY_ENTRIES || self == Self::HISTORY_PARTS
    }

    pub fn is_credential(self) -> bool {
        CREDENTIAL_KINDS.contains(&self)
    }

    /// Whether the deletion of such an entity takes access away from a client.
    pub fn gives_access(self) -> bool {
        self.is_credential() || GRANTING_KINDS.contains(&self)
    }

    /// Whether the creation of such an entity takes access away from a client.
    pub fn denies_access(self) -> bool {
        self == Self::BLOCKS
    }

    /// Whether a write of such an entity can take access away from a client.
    pub fn decides_access(self) -> bool {
        self.gives_access() || self.denies_access()
    }

    /// Whether a node keeps the entities only as packed rows. It compiles those of the other kinds.
    pub(crate) fn stays_packed(self) -> bool {
        let is_ticket = || [Self::OAUTH2_AUTHORIZATION_CODES, Self::OAUTH2_TOKENS, Self::SESSIONS].contains(&self);
        [Self::CONSUMERS, Self::KEYAUTH_CREDENTIALS, Self::CONSUMER_GROUP_CONSUMERS, Self::ACLS].contains(&self)
            || self.is_credential() && !is_ticket()
            || !self.is_configuration()
    }

    pub(crate) fn owns_credentials(self) -> bool {
        self == Self::CONSUMERS
    }
}

impl Deref for Kind {
    type Target = Declaration;

    fn deref(&self) -> &Declaration {
        self.0
    }
}

impl PartialEq for Kind {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0) || self.name == other.name
    }
}

impl Eq for Kind {}

impl PartialOrd for Kind {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Kind {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.name.cmp(other.name)
    }
}

impl Hash for Kind {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl fmt::Debug for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
