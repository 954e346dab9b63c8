//! How the console presents each kind of entity: its names, and the fields that matter most.

use serde_json::Value;
use tidegate_entity::Kind;
use tidegate_entity::declare::FieldType;
use tidegate_entity::kind::plugin_declaration::Plugins;
use uuid::Uuid;

use crate::console::page::Section;
use crate::console::parts::segment;
use crate::paths::enabled_kinds;

/// Path of the overview.
pub(crate) const CONFIG_PATH: &str = "/console/config";

const CREDENTIALS: &str = "Credentials";

/// The kinds that the Admin API shows, by the heading under which the overview lists them.
pub(crate) static GROUPS: &[(&str, &[KindView])] = &[
    (
        "Routing",
        &[
            view(Kind::SERVICES, "service", "Services", &["name"], &["protocol", "host", "port", "path"])
                .leading(&["name", "url", "protocol", "host", "port", "path", "enabled", "tags"]),
            view(
                Kind::ROUTES,
                "route",
                "Routes",
                &["name"],
                &["service", "hosts", "paths", "methods", "snis", "destinations", "expression"],
            )
            .leading(&["name", "service", "paths", "hosts", "methods", "expression", "strip_path", "tags"]),
            view(
                Kind::PLUGINS,
                "plugin",
                "Plugins",
                &["name"],
                &["instance_name", "service", "route", "consumer", "consumer_group", "condition"],
            )
            .leading(&["service", "route", "consumer", "consumer_group", "enabled"]),
            view(Kind::UPSTREAMS, "upstream", "Upstreams", &["name"], &["algorithm", "hash_on"]).leading(&[
                "name",
                "algorithm",
                "hash_on",
                "host_header",
                "healthchecks",
                "tags",
            ]),
            view(Kind::TARGETS, "target", "Targets", &["target"], &["upstream", "weight"]),
        ],
    ),
    (
        "Consumers",
        &[
            view(Kind::CONSUMERS, "consumer", "Consumers", &["username", "custom_id"], &["custom_id"]),
            view(Kind::CONSUMER_GROUPS, "consumer group", "Consumer groups", &["name"], &[]),
            view(Kind::CONSUMER_GROUP_CONSUMERS, "membership", "Memberships", &[], &["consumer_group", "consumer"]),
            view(Kind::ACLS, "ACL group", "ACL groups", &["group"], &["consumer"]),
            view(Kind::BLOCKS, "block", "Blocks", &[], &["consumer", "subject", "issuer", "ip", "reason"]),
        ],
    ),
    (
        CREDENTIALS,
        &[
            view(Kind::KEYAUTH_CREDENTIALS, "API key", "API keys", &[], &["consumer"]),
            view(Kind::BASICAUTH_CREDENTIALS, "password", "Passwords", &["username"], &["consumer"]),
            view(Kind::HMACAUTH_CREDENTIALS, "HMAC secret", "HMAC secrets", &["username"], &["consumer"]),
            view(Kind::JWT_SECRETS, "JWT credential", "JWT credentials", &["key"], &["consumer", "algorithm"]),
            view(Kind::MTLS_AUTH_CREDENTIALS, "mTLS name", "mTLS names", &["subject_name"], &["consumer"]),
            view(Kind::OAUTH2_CREDENTIALS, "OAuth 2 client", "OAuth 2 clients", &["client_id"], &["name", "consumer"]),
            view(Kind::OAUTH2_TOKENS, "OAuth 2 token", "OAuth 2 tokens", &[], &["credential", "service", "scope"]),
            view(Kind::SESSIONS, "session", "Sessions", &[], &[]),
        ],
    ),
    (
        "Certificates and secrets",
        &[
            view(Kind::CERTIFICATES, "certificate", "Certificates", &[], &["snis", "cert", "cert_alt"])
                .leading(&["cert", "key", "snis", "tags"]),
            view(Kind::SNIS, "server name", "Server names", &["name"], &["certificate"]),
            view(Kind::CA_CERTIFICATES, "CA certificate", "CA certificates", &[], &["cert"]),
            view(Kind::VAULTS, "vault", "Vaults", &["prefix"], &["name", "description"]),
            view(Kind::KEY_SETS, "key set", "Key sets", &["name"], &[]),
            view(Kind::KEYS, "key", "Keys", &["name", "kid"], &["kid", "set"]),
        ],
    ),
    (
        "Other",
        &[
            view(Kind::STRICT_WEIGHTS, "set of strict weights", "Strict weights", &["name"], &["epoch"]),
            view(Kind::ACME_STORAGE, "ACME value", "ACME values", &["key"], &[]),
        ],
    ),
];

/// The presentation of a kind.
#[derive(Debug)]
pub(crate) struct KindView {
    pub kind: Kind,
    /// As inside a sentence.
    pub singular: &'static str,
    /// As a heading.
    pub plural: &'static str,
    /// The first of these fields that is set names an entity. They are indexed by the catalog, and are no secrets.
    pub title: &'static [&'static str],
    /// Fields that lists show and search, besides the title and the tags.
    pub columns: &'static [&'static str],
    /// Fields with which forms begin; the others are folded away. Empty: all fields.
    pub leading: &'static [&'static str],
}

impl KindView {
    pub(crate) fn of(kind: Kind) -> Option<&'static Self> {
        Self::all().find(|view| view.kind == kind)
    }

    /// Returns the kinds that do not belong to a disabled plugin.
    pub(crate) fn enabled(plugins: &Plugins) -> impl Iterator<Item = &'static Self> + '_ {
        Self::all().filter(|view| view.is_enabled(plugins))
    }

    pub(crate) fn is_enabled(&self, plugins: &Plugins) -> bool {
        enabled_kinds(plugins).any(|kind| kind == self.kind)
    }

    /// Returns the foreign keys of the kind, each with the kind that it refers to.
    pub(crate) fn references(&self) -> impl Iterator<Item = (&'static str, &'static Self)> + use<> {
        self.kind.declaration().fields.iter().filter_map(|field| match field.field_type {
            FieldType::Foreign { kind, .. } => Some((field.name, Self::of(Kind::named(kind)?)?)),
            _ => None,
        })
    }

    /// Returns the plural as inside a sentence.
    pub(crate) fn several(&self) -> String {
        let is_abbreviation = self.singular.starts_with(char::is_uppercase);
        if is_abbreviation { self.plural.to_owned() } else { self.plural.to_lowercase() }
    }

    /// Returns the entry of the navigation under which the pages of the kind are.
    pub(crate) fn section(&self) -> Section {
        match self.kind {
            kind if kind == Kind::SERVICES => Section::Services,
            kind if kind == Kind::ROUTES => Section::Routes,
            kind if kind == Kind::CONSUMERS || self.is_credential() => Section::Consumers,
            _ => Section::Configuration,
        }
    }

    /// Returns the verb for the deletion of an entity.
    pub(crate) fn removal(&self) -> &'static str {
        match self.kind {
            kind if kind == Kind::BLOCKS => "Lift",
            kind if kind.has_hashable_key() => "Revoke",
            _ => "Delete",
        }
    }

    pub(crate) fn list_path(&self) -> String {
        format!("{CONFIG_PATH}/{}", self.kind.name)
    }

    pub(crate) fn page_path(&self, id: Uuid) -> String {
        format!("{}/{id}", self.list_path())
    }

    /// Returns the path of the Admin API to which the new entity `doc` is sent.
    pub(crate) fn api_collection(&self, doc: &Value) -> String {
        match self.kind.path {
            Some(path) => format!("/{path}"),
            None if self.is_membership() => format!("/consumer_groups/{}/consumers", id_in(doc, "consumer_group")),
            None => format!("/upstreams/{}/{}", id_in(doc, "upstream"), self.kind.nested_path),
        }
    }

    /// Returns the path of the stored entity `doc` in the Admin API.
    pub(crate) fn api_entity(&self, doc: &Value) -> String {
        let id = if self.is_membership() { id_in(doc, "consumer") } else { segment(doc["id"].as_str().unwrap_or("")) };
        format!("{}/{id}", self.api_collection(doc))
    }

    /// The Admin API creates and deletes memberships, but neither changes them nor shows their ids.
    pub(crate) fn is_membership(&self) -> bool {
        self.kind == Kind::CONSUMER_GROUP_CONSUMERS
    }

    pub(crate) fn is_credential(&self) -> bool {
        GROUPS.iter().any(|(heading, views)| *heading == CREDENTIALS && views.iter().any(|view| view.kind == self.kind))
    }

    fn all() -> impl Iterator<Item = &'static Self> {
        GROUPS.iter().flat_map(|(_, views)| *views)
    }

    const fn leading(mut self, leading: &'static [&'static str]) -> Self {
        self.leading = leading;
        self
    }
}

const fn view(
    kind: Kind,
    singular: &'static str,
    plural: &'static str,
    title: &'static [&'static str],
    columns: &'static [&'static str],
) -> KindView {
    KindView { kind, singular, plural, title, columns, leading: &[] }
}

fn id_in(doc: &Value, foreign_key: &str) -> String {
    segment(doc[foreign_key]["id"].as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use tidegate_core::traffic::redaction::ADDRESSED_BY_SECRET;

    use super::*;
    use tidegate_access::secret_fields::is_secret_of;

    #[test]
    fn each_kind_with_entities_in_the_admin_api_has_a_view() {
        for kind in Kind::all().iter().filter(|kind| kind.path.is_some() && kind.unsupported.is_none()) {
            assert!(KindView::of(*kind).is_some(), "add {kind} to GROUPS");
        }
    }

    #[test]
    fn logs_redact_the_keys_that_the_console_masks() {
        for kind in Kind::all() {
            let is_masked = kind.endpoint_key.is_some_and(|field| is_secret_of(*kind, field));
            assert_eq!(ADDRESSED_BY_SECRET.contains(kind), is_masked, "{kind}");
        }
    }

    #[test]
    fn titles_are_indexed_and_lists_show_no_secrets() {
        for KindView { kind, title, columns, .. } in KindView::all() {
            let is_indexed = |name| kind.unique_together.contains(name) || kind.field(name).is_some_and(|f| f.unique);
            assert!(title.iter().all(is_indexed), "{kind}");
            assert!(!title.iter().chain(*columns).any(|name| is_secret_of(*kind, name)), "{kind}");
        }
    }
}
