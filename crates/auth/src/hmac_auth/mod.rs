//! The plugin `hmac-auth`: identifies the consumer by a signature of the request (HMAC with a shared secret).
//!
//! The client signs a list of headers. The header `Authorization` contains the list, the user name and the signature.
//! With `validate_request_body`, the header `Digest` must contain the hash of the body.

mod date;
mod signature;

use std::sync::Arc;

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderName, HeaderValue, header};
use serde::Deserialize;
use tidegate_core::plugin::directory::{Credential, CredentialData, CredentialKind, VerificationData};
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, LoginPlugin, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::kinds::credentials::hmacauth_credential::HmacauthCredential;
use tidegate_entity::{Entity, Kind};
use tidegate_plugin_kit::decode::request_headers::{forward_only_first, other_spellings};
use tidegate_plugin_kit::fields::{TEXT, flag};
use tidegate_plugin_kit::identity::SignedIn;

use crate::authentication::{self, AUTHORIZATION_HEADERS, challenge, named_credential, set_consumer, unauthorized};
use crate::facts::{ANONYMOUS_RULE, NAMES_CONSUMER, anonymous, needs_credential};
use crate::hmac_auth::signature::{SignatureAlgorithm, SignatureHeader};
use crate::login::find_scheme;

/// The definition of `hmac-auth`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: Some(&CREDENTIALS), build: Some(build) };

/// The facts about `hmac-auth`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "signed signing signatures digest replay credentials",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: Some(NAMES_CONSUMER),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |_| "HMAC signature".to_owned(),
        loophole: anonymous,
        stranger: needs_credential,
        rules: &[
            ANONYMOUS_RULE,
            FieldRule::Tolerance("clock_skew"),
            FieldRule::Check("validate_request_body"),
            FieldRule::Enforced("enforce_headers"),
            FieldRule::Accepted("algorithms"),
            FieldRule::Harmless(&["hide_credentials", "realm"]),
        ],
    }),
    counting: None,
};

static CREDENTIALS: CredentialKind = CredentialKind { kind: Kind::HMACAUTH_CREDENTIALS, read: read_credential };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "hmac-auth",
    priority: 1030,
    config: RecordSchema::of(&[
        flag("hide_credentials", false).required(),
        Field::number("clock_skew").default(Literal::Int(300)).checks(&[Check::GreaterThan(0)]),
        Field::string("anonymous"),
        flag("validate_request_body", false).required(),
        Field::array("enforce_headers", &TEXT).default(Literal::Strs(&[])),
        Field::array(
            "algorithms",
            &Field::string("").checks(&[Check::OneOf(&["hmac-sha1", "hmac-sha256", "hmac-sha384", "hmac-sha512"])]),
        )
        .default(Literal::Strs(&["hmac-sha1", "hmac-sha256", "hmac-sha384", "hmac-sha512"])),
        Field::string("realm"),
    ]),
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

static DATES: [HeaderName; 2] = [HeaderName::from_static("x-date"), header::DATE];
static DIGEST: HeaderName = HeaderName::from_static("digest");

/// Maximum length in bytes of a request body whose digest is verified. Requests with longer bodies are rejected.
const BODY_MAX: usize = 1 << 20;

#[derive(Deserialize)]
struct Config {
    /// Whether credentials are removed from the request before it is sent to the upstream.
    hide_credentials: bool,
    /// Maximum difference in seconds between the date of the request and the current time.
    clock_skew: Option<f64>,
    /// Id or username of the consumer as which rejected requests continue. `None`: they get a 401 response.
    anonymous: Option<Box<str>>,
    /// Whether the header `Digest` must contain the hash of the body.
    validate_request_body: bool,
    /// Names of headers that the signature must cover.
    enforce_headers: Option<Vec<Box<str>>>,
    algorithms: Option<Vec<SignatureAlgorithm>>,
    realm: Option<Box<str>>,
}

/// An instance of the plugin.
struct HmacAuth {
    config: Config,
    /// Value of `WWW-Authenticate` in the response to a rejected request.
    challenge: HeaderValue,
}

/// The secret that a consumer shares with the gateway.
struct HmacSecret(Box<str>);

/// Why a request was not authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HmacError {
    /// The request has no header for credentials.
    NoCredentials,
    /// No date, or one that differs too much from the current time.
    InvalidDate,
    /// The signature's parameters are invalid, do not satisfy the config, or name an unknown user.
    NotVerifiable,
    /// The signature, or the digest of the body, is wrong.
    WrongSignature,
}

fn read_credential(entity: &Entity) -> Result<CredentialData, Box<str>> {
    let credential: HmacauthCredential = entity.read()?;
    let verification_data = credential.secret.map(|secret| -> VerificationData { Arc::new(HmacSecret(secret)) });
    Ok(CredentialData { verification_data, ..named_credential(&credential.username, credential.consumer.id) })
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    Ok(Box::new(HmacAuth { challenge: challenge("hmac", config.realm.as_deref())?, config }))
}

impl Plugin for HmacAuth {
    fn phases(&self) -> Phases {
        Phases { request_body_max: if self.config.validate_request_body { BODY_MAX } else { 0 }, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let step = authentication::run(
            exchange,
            self.config.anonymous.as_deref(),
            |exchange| self.authenticate(exchange).map(|credential| set_consumer(exchange, &credential)),
            |error| unauthorized(error.message(), &self.challenge),
        );
        if self.config.hide_credentials {
            hide_signatures(exchange);
        }
        step
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for HmacAuth {
    fn acts_if_skipped(&self) -> bool {
        self.config.hide_credentials
    }

    fn access_skipped(&self, exchange: &mut Exchange<'_>, _: bool) -> Step {
        hide_signatures(exchange);
        Step::Continue
    }
}

impl HmacAuth {
    /// Verifies the signature and returns the credential of the user. With `hide_credentials`, removes the header with
    /// the signature.
    fn authenticate(&self, exchange: &mut Exchange<'_>) -> Result<Arc<Credential>, HmacError> {
        let value = |name| exchange.header_values(name).next().cloned();
        let [proxy, own] = AUTHORIZATION_HEADERS.each_ref().map(value);
        if proxy.is_none() && own.is_none() {
            return Err(HmacError::NoCredentials);
        }
        if !DATES.iter().any(|name| self.is_recent(exchange, name)) {
            return Err(HmacError::InvalidDate);
        }
        let [proxy_name, own_name] = &AUTHORIZATION_HEADERS;
        let in_proxy = proxy.as_ref().and_then(SignatureHeader::parse);
        let name = if in_proxy.is_some() { proxy_name } else { own_name };
        if self.config.hide_credentials {
            exchange.request_edits.headers.remove(name);
        }
        let signature = in_proxy.or_else(|| SignatureHeader::parse(own.as_ref()?)).ok_or(HmacError::NotVerifiable)?;
        let credential = self.verify(&signature, exchange)?;
        if !self.signs_recent_date(&signature, exchange) {
            return Err(HmacError::InvalidDate);
        }
        forward_as_signed(&signature, exchange)?;
        forward_only_first(exchange, name);
        if self.config.validate_request_body {
            forward_only_first(exchange, &DIGEST);
        }
        exchange.extensions.insert(SignedIn(name));
        Ok(credential)
    }

    /// Whether a signed date is recent, or no date is signed. A recent date beside the signed one does not count, because
    /// anybody can add it to a recorded request.
    fn signs_recent_date(&self, signature: &SignatureHeader<'_>, exchange: &Exchange<'_>) -> bool {
        let is_signed = |name: &&HeaderName| {
            exchange.request.fields().has(name) && signature.header_names().any(|signed| **name == *signed)
        };
        let mut signed = DATES.iter().filter(is_signed).peekable();
        signed.peek().is_none() || signed.any(|name| self.is_recent(exchange, name))
    }

    /// Whether the date in a header is close enough to the current time.
    fn is_recent(&self, exchange: &Exchange<'_>, name: &HeaderName) -> bool {
        let time_s = exchange.header_bytes(name).next().and_then(date::parse);
        time_s.is_some_and(|time_s| time_s.abs_diff(exchange.now_s) as f64 <= self.config.clock_skew.unwrap_or(300.0))
    }

    /// Returns the credential of the user that `signature` names, if the signature is valid.
    fn verify(&self, signature: &SignatureHeader<'_>, exchange: &Exchange<'_>) -> Result<Arc<Credential>, HmacError> {
        let is_signed = |name: &str| signature.header_names().any(|signed| signed == name);
        let algorithm =
            self.config.algorithms.iter().flatten().find(|algorithm| algorithm.name() == signature.algorithm);
        let algorithm = algorithm.filter(|_| self.config.enforce_headers.iter().flatten().all(|name| is_signed(name)));
        let algorithm = algorithm.ok_or(HmacError::NotVerifiable)?;
        let credential = exchange.directory.find_credential(CREDENTIALS.kind, signature.username);
        let credential = credential.ok_or(HmacError::NotVerifiable)?;
        let secret = credential.verification::<HmacSecret>().ok_or(HmacError::NotVerifiable)?;
        let is_valid = signature.is_valid(*algorithm, secret.0.as_bytes(), exchange.request)
            && (!self.config.validate_request_body || has_valid_digest(exchange));
        if is_valid { Ok(credential) } else { Err(HmacError::WrongSignature) }
    }
}

impl HmacError {
    /// Returns Kong's text for the client.
    fn message(self) -> &'static str {
        match self {
            HmacError::NoCredentials => "Unauthorized",
            HmacError::InvalidDate => {
                "HMAC signature cannot be verified, a valid date or x-date header is required for HMAC Authentication"
            }
            HmacError::NotVerifiable => "HMAC signature cannot be verified",
            HmacError::WrongSignature => "HMAC signature does not match",
        }
    }
}

/// Makes the upstream read each signed header with the signed value. Fails if a header that is signed as absent was sent
/// in another spelling.
fn forward_as_signed(signature: &SignatureHeader<'_>, exchange: &mut Exchange<'_>) -> Result<(), HmacError> {
    for name in signature.header_names().filter_map(|name| HeaderName::try_from(name).ok()) {
        if !exchange.request.fields().has(&name) && other_spellings(exchange, &name).next().is_some() {
            return Err(HmacError::WrongSignature);
        }
        forward_only_first(exchange, &name);
    }
    Ok(())
}

/// Whether the header `Digest` is `SHA-256=` and the base64 hash of the body. Without the header, only an empty body is
/// valid. A body longer than `BODY_MAX` is not available and never valid.
fn has_valid_digest(exchange: &Exchange<'_>) -> bool {
    let Some(body) = &exchange.body else { return false };
    let Some(received) = exchange.header_values(&DIGEST).next() else { return body.is_empty() };
    let expected = STANDARD.encode(digest::digest(&digest::SHA256, body));
    received.as_bytes().strip_prefix(b"SHA-256=") == Some(expected.as_bytes())
}

fn hide_signatures(exchange: &mut Exchange<'_>) {
    authentication::hide_unused(exchange, |value| find_scheme(value, "hmac ").is_some());
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
