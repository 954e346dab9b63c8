//! The plugin `mtls-auth`: identifies the consumer by the certificate that the client presented in its TLS handshake.
//!
//! The handshake precedes routing, so it accepts any certificate whose key the client has. The plugin verifies the chain
//! against the authorities of its instance (`chain`), and looks for it in their revocation lists (`revocation`).

mod chain;
mod declaration;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod list_laws;
mod lists;
mod revocation;
mod source;
mod stored;
mod subject;

use std::sync::Arc;

use http::StatusCode;
use serde::Deserialize;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::log_throttled;
use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, GroupList};
use tidegate_core::plugin::directory::{CredentialData, CredentialKind, CredentialRef, Directory, Principal};
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, PluginState, Step};
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::kinds::credentials::mtls_auth_credential::MtlsAuthCredential;
use tidegate_entity::{Entity, Kind};
use tidegate_plugin_kit::steps::{refuse, wait_then};
use uuid::Uuid;

use crate::authentication::{continue_as_anonymous, named_credential, set_consumer, set_identity};
use crate::facts::{ANONYMOUS_RULE, NAMES_CONSUMER, anonymous, identity_headers_and, needs_credential};
use crate::mtls_auth::chain::VerifiedChain;
use crate::mtls_auth::declaration::{ConsumerField, DECLARATION, GroupSource, MtlsConfig};
use crate::mtls_auth::revocation::{RevocationCheck, RevocationLists};
use crate::mtls_auth::subject::{SubjectName, credential_key};
use crate::verified_users;

/// The definition of `mtls-auth`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: Some(&CREDENTIALS), build: Some(build) };

/// The facts about `mtls-auth`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "client certificates x509 x.509 ssl pki login",
    main_fields: &["ca_certificates", "consumer_by", "skip_consumer_lookup", "revocation_check_mode"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: Some(Forwarding {
        removed_headers: |_| identity_headers_and(vec![CLIENT_CERT_DN.capitalised, CLIENT_CERT_SAN.capitalised]),
        ..NAMES_CONSUMER
    }),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |_| "client certificate".to_owned(),
        loophole: anonymous,
        stranger: needs_credential,
        rules: &[
            ANONYMOUS_RULE,
            FieldRule::Accepted("ca_certificates"),
            FieldRule::Waiver("allow_partial_chain"),
            FieldRule::Ranked("revocation_check_mode", &["SKIP", "IGNORE_CA_ERROR", "STRICT"]),
            FieldRule::Tolerance("cert_cache_ttl"),
            FieldRule::Harmless(&["cache_ttl", "send_ca_dn"]),
        ],
    }),
    counting: None,
};

static CREDENTIALS: CredentialKind = CredentialKind { kind: Kind::MTLS_AUTH_CREDENTIALS, read: read_credential };

static CLIENT_CERT_DN: StaticHeaderName = header_name!("x-client-cert-dn");
static CLIENT_CERT_SAN: StaticHeaderName = header_name!("x-client-cert-san");

/// The `Plugin::state` of an instance.
pub struct MtlsState {
    /// The ids of the authorities that the handshake names to the client.
    pub named_authorities: Vec<Uuid>,
    lists: Arc<RevocationLists>,
}

/// An instance of the plugin. A request that waits for a revocation list keeps a clone.
#[derive(Clone)]
struct MtlsAuth(Arc<MtlsRules>);

struct MtlsRules {
    config: MtlsConfig,
    revocation: RevocationCheck,
}

/// Why a request is not authenticated.
enum CertificateRefusal {
    Missing,
    /// The reason goes only to the log.
    Invalid(&'static str),
    NoConsumer,
}

fn read_credential(entity: &Entity) -> Result<CredentialData, Box<str>> {
    let credential: MtlsAuthCredential = entity.read()?;
    let authority = credential.ca_certificate.map(|authority| authority.id);
    let lookup_key = credential_key(authority, &credential.subject_name).into();
    Ok(CredentialData { lookup_key, ..named_credential(&credential.subject_name, credential.consumer.id) })
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = MtlsConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let lists = build.previous_state::<MtlsState>().map(|state| Arc::clone(&state.lists)).unwrap_or_default();
    let revocation = RevocationCheck::new(&config, lists, build.tools);
    Ok(Box::new(MtlsAuth(Arc::new(MtlsRules { config, revocation }))))
}

impl Plugin for MtlsAuth {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let MtlsRules { config, revocation } = &*self.0;
        for name in [&CLIENT_CERT_DN, &CLIENT_CERT_SAN] {
            exchange.request_edits.headers.set_trusted_spelled(name, None);
        }
        // With `anonymous` set, authentication plugins are alternatives.
        if config.anonymous.is_some() && exchange.credential.is_some() {
            return Step::Continue;
        }
        let Some(certificate) = exchange.details.client_certificate() else {
            return self.0.refuse(exchange, &CertificateRefusal::Missing);
        };
        let chain = match chain::verified(certificate, config, exchange.details, exchange.now_s.cast_signed()) {
            Ok(chain) => chain,
            Err(reason) => return self.0.refuse(exchange, &CertificateRefusal::Invalid(reason)),
        };
        let downloads = revocation.refresh(&chain.revocable, exchange.now_ms);
        if downloads.is_empty() {
            return self.0.admit(exchange, &chain);
        }
        let rules = Arc::clone(&self.0);
        let now_ms = exchange.now_ms;
        let ended = async move {
            rules.revocation.wait(downloads, &chain.revocable, now_ms).await;
            (rules, chain)
        };
        wait_then(ended, |exchange, (rules, chain)| rules.admit(exchange, &chain))
    }

    fn state(&self) -> Option<PluginState> {
        let MtlsRules { config, revocation } = &*self.0;
        let named_authorities =
            if config.send_ca_dn == Some(true) { config.ca_certificates.clone() } else { Vec::new() };
        Some(Arc::new(MtlsState { named_authorities, lists: Arc::clone(&revocation.lists) }))
    }
}

impl MtlsRules {
    /// Authenticates a request whose chain is verified, unless it is revoked or belongs to no consumer.
    fn admit(&self, exchange: &mut Exchange<'_>, chain: &VerifiedChain) -> Step {
        if let Err(reason) = self.revocation.verdict(&chain.revocable, exchange.now_s.cast_signed()) {
            return self.refuse(exchange, &CertificateRefusal::Invalid(reason));
        }
        record_verdict(exchange, Ok(()));
        if verified_users::are_needed(exchange) {
            let names = chain.subject.names.iter().map(|name| &*name.text);
            verified_users::add(exchange, chain.subject.common_name.as_deref().into_iter().chain(names), None);
        }
        if self.config.skip_consumer_lookup {
            self.pass_subject(exchange, chain);
            return Step::Continue;
        }
        let directory = exchange.directory;
        if let Some(credential) =
            chain.credential_keys.iter().find_map(|key| directory.find_credential(CREDENTIALS.kind, key))
        {
            set_consumer(exchange, &credential);
            return Step::Continue;
        }
        let (consumer, name) = match (self.named_consumer(directory, chain), &self.config.default_consumer) {
            (Some((consumer, name)), _) => (consumer, Some(name)),
            (None, Some(default)) => match directory.find_by_id_or_username(default) {
                Some(consumer) => (consumer, chain.subject.names.first()),
                None => return Step::Fail(format!("the default consumer {default} does not exist").into()),
            },
            (None, None) => return self.refuse(exchange, &CertificateRefusal::NoConsumer),
        };
        let identifier = name.and_then(|name| name.header.clone());
        exchange.set_consumer(Some(&consumer));
        set_identity(exchange, exchange.consumer, CredentialRef { id: chain.subject.id }, identifier);
        Step::Continue
    }

    /// Returns the first name of the certificate that is the `username` or `custom_id` of a consumer, with that consumer.
    fn named_consumer<'c>(
        &self,
        directory: &Directory,
        chain: &'c VerifiedChain,
    ) -> Option<(Arc<Principal>, &'c SubjectName)> {
        let fields = self.config.consumer_by.as_deref().unwrap_or_default();
        chain.subject.names.iter().find_map(|name| {
            let consumer = fields.iter().find_map(|field| match field {
                ConsumerField::Username => directory.find_by_username(&name.text),
                ConsumerField::CustomId => directory.find_by_custom_id(&name.text),
            });
            Some((consumer?, name))
        })
    }

    /// Authenticates a request without a consumer, and states the subject to the service and to `acl`.
    fn pass_subject(&self, exchange: &mut Exchange<'_>, chain: &VerifiedChain) {
        let subject = &chain.subject;
        set_identity(exchange, None, CredentialRef { id: subject.id }, None);
        let headers = &mut exchange.request_edits.headers;
        headers.set_trusted_spelled(&CLIENT_CERT_DN, subject.distinguished_name.header.clone());
        headers.set_trusted_spelled(&CLIENT_CERT_SAN, subject.alternative_names.clone());
        let group = match self.config.authenticated_group_by {
            Some(GroupSource::Dn) => Some(subject.distinguished_name.text.clone()),
            Some(GroupSource::Cn) | None => subject.common_name.clone(),
        };
        exchange.extensions.insert(AuthenticatedGroups(GroupList::new(Vec::from_iter(group))));
    }

    fn refuse(&self, exchange: &mut Exchange<'_>, refusal: &CertificateRefusal) -> Step {
        if let CertificateRefusal::Invalid(reason) = *refusal {
            let request_id = exchange.details.request_id();
            log_throttled!(info, by: reason, reason, request_id, "mtls-auth: the certificate is refused");
            record_verdict(exchange, Err(reason));
        }
        if let Some(anonymous) = &self.config.anonymous {
            return continue_as_anonymous(exchange, anonymous);
        }
        let (status, message) = match refusal {
            // A browser repeats the request on a connection of its own (RFC 9110 §15.5.20).
            CertificateRefusal::Missing if exchange.details.is_misdirected() => {
                (StatusCode::MISDIRECTED_REQUEST, "No required TLS certificate was sent")
            }
            CertificateRefusal::Missing => (StatusCode::UNAUTHORIZED, "No required TLS certificate was sent"),
            CertificateRefusal::Invalid(_) => (StatusCode::UNAUTHORIZED, "TLS certificate failed verification"),
            CertificateRefusal::NoConsumer => (StatusCode::UNAUTHORIZED, "Unauthorized"),
        };
        refuse(status, message)
    }
}

/// Sets the value of `$ssl_client_verify`.
fn record_verdict(exchange: &Exchange<'_>, verdict: Result<(), &'static str>) {
    if let Some(certificate) = exchange.details.client_certificate() {
        certificate.verdict.set(verdict);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
