//! The plugin `key-auth`: identifies the consumer by an API key in a header, the query string or the body.
//!
//! Keys are looked up in the snapshot, the compiled configuration, so a deleted key is rejected as soon as the next
//! snapshot is published. A key whose `ttl` has passed can still be in the snapshot, so the expiry time is checked at
//! each use.
//!
//! Departure from Kong: the header `Authorization` may have the scheme `Bearer` before the key.

mod keys;

use std::sync::Arc;

use http::header::AUTHORIZATION;
use http::{HeaderName, HeaderValue, Method};
use serde::Deserialize;
use tidegate_core::plugin::directory::api_keys::bearer_token;
use tidegate_core::plugin::directory::{Credential, Directory, Principal};
use tidegate_core::plugin::entry::credential_names::CredentialNames;
use tidegate_core::plugin::exchange::validation_note::ValidationNote;
use tidegate_core::plugin::values::parameter::{ParameterValue, form_value, form_without};
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, LoginPlugin, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::listed;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::body::{BodyFields, remove_field};
use tidegate_plugin_kit::decode::header_config::header_name;
use tidegate_plugin_kit::decode::request_headers::other_spellings;
use tidegate_plugin_kit::identity::remove_forged_headers;
use uuid::Uuid;

use crate::authentication::{self, challenge, set_consumer, unauthorized};
use crate::facts::{ANONYMOUS_RULE, NAMES_CONSUMER, anonymous, needs_credential, with_preflight};
use crate::key_auth::keys::CREDENTIALS;

/// The definition of `key-auth`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: Some(&CREDENTIALS), build: Some(build) };

/// The facts about `key-auth`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "apikey api keys tokens bearer login credentials protect secure",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: Some(NAMES_CONSUMER),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |config| with_preflight(config, &format!("API key in {}", listed(&config.texts("key_names")))),
        loophole: anonymous,
        stranger: needs_credential,
        rules: &[
            ANONYMOUS_RULE,
            FieldRule::Check("run_on_preflight"),
            FieldRule::Harmless(&["key_names", "key_in_*", "hide_credentials", "realm", "forward_name_and_tags"]),
        ],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "key-auth",
    priority: 1250,
    config: RecordSchema::of(FIELDS),
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

static FIELDS: &[Field] = &[
    Field::array("key_names", &KEY_NAME).required().default(Literal::Strs(&["apikey"])),
    Field::boolean("hide_credentials").required().default(Literal::Bool(false)),
    Field::string("anonymous"),
    Field::boolean("key_in_header").required().default(Literal::Bool(true)),
    Field::boolean("key_in_query").required().default(Literal::Bool(true)),
    Field::boolean("key_in_body").required().default(Literal::Bool(false)),
    Field::boolean("run_on_preflight").required().default(Literal::Bool(true)),
    Field::string("realm"),
    Field::boolean("forward_name_and_tags").tidegate_only(),
];

static KEY_NAME: Field = Field::string("").checks(&[Check::Format(&format::HEADER_NAME)]);

/// Maximum length in bytes of a request body that is searched for a key, and from which a key is removed.
const BODY_MAX: usize = 1 << 20;
/// The scheme before a key, as the upstream receives it.
const BEARER: &[u8] = b"Bearer ";

#[derive(Deserialize)]
struct Config {
    key_names: Vec<String>,
    /// Whether credentials are removed from the request before it is sent to the upstream.
    hide_credentials: bool,
    /// Id or username of the consumer as which rejected requests continue. `None`: they get a 401 response.
    anonymous: Option<String>,
    /// Whether keys are read from headers.
    key_in_header: bool,
    /// Whether keys are read from the query string.
    key_in_query: bool,
    /// Whether keys are read from the body.
    key_in_body: bool,
    /// Whether `OPTIONS` requests are authenticated, too.
    run_on_preflight: bool,
    realm: Option<String>,
    /// Whether the upstream gets the name and the tags of the key.
    forward_name_and_tags: Option<bool>,
}

/// An instance of the plugin.
struct KeyAuth {
    config: Config,
    /// Names of the parameters that can contain a key, in the order in which they are tried.
    names: Vec<KeyName>,
    /// Value of `WWW-Authenticate` in the response to a rejected request.
    challenge: HeaderValue,
}

/// One of the configured `key_names`.
struct KeyName {
    /// The name as configured, for the query string and the body.
    text: Box<str>,
    header: HeaderName,
    /// The name with `-` in place of `_`; `None` if it has neither, so that the header has only one spelling. As in
    /// Kong, the name `api_key` also matches the header `Api-Key`.
    dashed: Option<HeaderName>,
}

/// Why a request was not authenticated.
#[derive(Debug, PartialEq, Eq)]
enum AuthenticationError {
    /// The request has no key, or an empty one.
    Missing,
    /// The request has several keys under one name, in one place or different ones in several, or the key in a JSON body is a list or an object.
    Duplicated,
    /// There is no such key.
    Unknown,
    /// The key with this id has expired. The client cannot tell that from `Unknown`.
    Expired(Uuid),
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    Ok(Box::new(KeyAuth {
        names: config.key_names.iter().map(|name| KeyName::new(name)).collect::<Result<_, _>>()?,
        challenge: challenge("Key", config.realm.as_deref())?,
        config,
    }))
}

impl Plugin for KeyAuth {
    fn reads_request_map(&self) -> bool {
        false
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let is_exempt = !self.config.run_on_preflight && exchange.request.method == Method::OPTIONS;
        let step = if is_exempt {
            remove_forged_headers(exchange);
            Step::Continue
        } else {
            authentication::run(
                exchange,
                self.config.anonymous.as_deref(),
                |exchange| {
                    let credential = self.authenticate(exchange).inspect_err(|error| self.note(error, exchange))?;
                    keys::record_use(&credential, exchange.now_s);
                    set_consumer(exchange, &credential);
                    if self.config.forward_name_and_tags == Some(true) {
                        keys::forward_name_and_tags(exchange, credential.reference.id);
                    }
                    Ok(())
                },
                |error: AuthenticationError| unauthorized(error.message(), &self.challenge),
            )
        };
        if self.config.hide_credentials {
            self.hide_unused(exchange, |_| true);
        }
        step
    }

    fn phases(&self) -> Phases {
        Phases { request_body_max: if self.config.key_in_body { BODY_MAX } else { 0 }, ..Phases::default() }
    }

    fn reads_only_body_fields(&self) -> bool {
        true
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for KeyAuth {
    fn add_credential_names(&self, names: &mut CredentialNames) {
        if self.config.key_in_header {
            names.headers.extend_from_slice(&self.config.key_names);
        }
        if self.config.key_in_query {
            names.arguments.extend_from_slice(&self.config.key_names);
        }
    }

    fn acts_if_skipped(&self) -> bool {
        self.config.hide_credentials
    }

    fn access_skipped(&self, exchange: &mut Exchange<'_>, has_later_login: bool) -> Step {
        self.hide_unused(exchange, |name| has_later_login || name.header == AUTHORIZATION);
        Step::Continue
    }
}

impl KeyAuth {
    /// Returns the credential for the request's key. With `hide_credentials`, removes the key from the request, even if
    /// no credential matches it.
    fn authenticate(&self, exchange: &mut Exchange<'_>) -> Result<Arc<Credential>, AuthenticationError> {
        let fields = self.fields(exchange);
        for name in &self.names {
            let credential = match self.parameter(name, exchange, fields.as_ref()) {
                ParameterValue::Missing | ParameterValue::NotText => continue,
                ParameterValue::Multiple => return Err(AuthenticationError::Duplicated),
                ParameterValue::Text(key) => {
                    let key: &[u8] = &key;
                    let is_ambiguous =
                        || !self.config.hide_credentials && self.has_other_key(name, key, exchange, fields.as_ref());
                    match find_credential(exchange, key) {
                        Ok(_) if is_ambiguous() => Err(AuthenticationError::Duplicated),
                        // The whole value comes first, because a stored key may itself begin with `Bearer `.
                        Err(AuthenticationError::Unknown | AuthenticationError::Expired(_))
                            if self.bearer_key(name, exchange).is_some() =>
                        {
                            return self.authenticate_bearer(name, exchange, fields.as_ref());
                        }
                        found => found,
                    }
                }
            };
            if self.config.hide_credentials {
                self.hide(name, exchange);
            }
            return credential;
        }
        Err(AuthenticationError::Missing)
    }

    /// Tells operators what the response to a refused request does not say.
    #[cold]
    fn note(&self, error: &AuthenticationError, exchange: &mut Exchange<'_>) {
        if let (AuthenticationError::Expired(id), None) = (error, &self.config.anonymous) {
            exchange.extensions.insert(ValidationNote::Refused(format!("the API key with the id {id} has expired")));
        }
    }

    /// As `authenticate`, for a request with a `bearer_key`.
    #[inline(never)]
    fn authenticate_bearer(
        &self,
        name: &KeyName,
        exchange: &mut Exchange<'_>,
        fields: Option<&BodyFields>,
    ) -> Result<Arc<Credential>, AuthenticationError> {
        let key = self.bearer_key(name, exchange).ok_or(AuthenticationError::Missing)?;
        let found = find_credential(exchange, key);

        if self.config.hide_credentials {
            self.hide(name, exchange);
            return found;
        }

        let credential = found?;
        if self.has_other_key(name, key, exchange, fields) {
            return Err(AuthenticationError::Duplicated);
        }
        // A limit that counts by this header would otherwise have a counter for each spelling of the scheme.
        let is_canonical = exchange.header_bytes(&name.header).all(|value| value.strip_prefix(BEARER) == Some(key));
        if !is_canonical && let Ok(value) = HeaderValue::from_bytes(&[BEARER, key].concat()) {
            exchange.request_edits.headers.set(&name.header, value);
        }
        Ok(credential)
    }

    /// Returns the key in `Authorization: Bearer KEY`, if the plugin reads that header under this name.
    #[inline(never)]
    fn bearer_key<'e>(&self, name: &'e KeyName, exchange: &'e Exchange<'_>) -> Option<&'e [u8]> {
        let is_read = self.config.key_in_header && name.header == AUTHORIZATION;
        is_read.then(|| exchange.header_bytes(&name.header).next()).flatten().and_then(bearer_token)
    }

    /// Whether another place in which the plugin accepts keys has a different key under the same name. The upstream
    /// might take that key for the verified one.
    fn has_other_key(&self, name: &KeyName, key: &[u8], exchange: &Exchange<'_>, fields: Option<&BodyFields>) -> bool {
        let differs = |other: &[u8]| !other.is_empty() && other != key;
        let is_other = |value: ParameterValue<'_>| match value {
            ParameterValue::Missing | ParameterValue::NotText => false,
            ParameterValue::Multiple => true,
            ParameterValue::Text(other) => differs(&other),
        };
        let query = exchange.query();
        (self.config.key_in_header
            && name.dashed.is_some()
            && other_spellings(exchange, &name.header).any(|line| differs(line.value)))
            || (self.config.key_in_query && !query.is_empty() && is_other(form_value(query, &name.text)))
            || fields.is_some_and(|fields| is_other(fields.value(&name.text)))
    }

    /// Removes the keys that `authenticate` has not read: those under further names, in preflight requests, and beside
    /// the credential of another plugin. Under a name that `is_shared`, a value that is no valid key stays, because it
    /// may be a credential for the upstream.
    fn hide_unused(&self, exchange: &mut Exchange<'_>, is_shared: impl Fn(&KeyName) -> bool) {
        let fields = self.fields(exchange);
        for name in &self.names {
            let is_valid = |key: &[u8]| find_credential(exchange, key).is_ok();
            let has_key = match self.parameter(name, exchange, fields.as_ref()) {
                ParameterValue::Missing | ParameterValue::NotText => false,
                ParameterValue::Multiple => true,
                ParameterValue::Text(key) => {
                    !is_shared(name) || is_valid(&key) || self.bearer_key(name, exchange).is_some_and(is_valid)
                }
            };
            if has_key {
                self.hide(name, exchange);
            }
        }
    }

    fn hide(&self, name: &KeyName, exchange: &mut Exchange<'_>) {
        remove_key(name, exchange);
        if self.config.key_in_body {
            remove_field(exchange, &name.text);
        }
    }

    /// Returns the fields of the request's body, if the plugin reads keys from bodies.
    fn fields(&self, exchange: &Exchange<'_>) -> Option<BodyFields> {
        if self.config.key_in_body { BodyFields::of(exchange) } else { None }
    }

    /// Returns the value of the parameter `name`: from the header, otherwise from the query string, otherwise from the
    /// body.
    fn parameter<'e>(
        &self,
        name: &'e KeyName,
        exchange: &'e Exchange<'_>,
        fields: Option<&'e BodyFields>,
    ) -> ParameterValue<'e> {
        let header = if self.config.key_in_header { name.header_value(exchange) } else { ParameterValue::Missing };
        let query = || {
            if self.config.key_in_query { form_value(exchange.query(), &name.text) } else { ParameterValue::Missing }
        };
        let body = || fields.map_or(ParameterValue::Missing, |fields| fields.value(&name.text));
        header.or_else(query).or_else(body)
    }
}

impl AuthenticationError {
    fn message(&self) -> &'static str {
        match self {
            AuthenticationError::Missing => "No API key found in request",
            AuthenticationError::Duplicated => "Duplicate API key found",
            AuthenticationError::Unknown | AuthenticationError::Expired(_) => "Unauthorized",
        }
    }
}

impl KeyName {
    fn new(text: &str) -> Result<Self, String> {
        let dashed = text.contains(['_', '-']).then(|| header_name(&text.replace('_', "-"))).transpose()?;
        Ok(Self { text: text.into(), header: header_name(text)?, dashed })
    }

    /// Returns the value of the header with this name, or of the one with `-` in place of `_`.
    fn header_value<'e>(&'e self, exchange: &'e Exchange<'_>) -> ParameterValue<'e> {
        let parameter = |name| exchange.header_parameter(name);
        parameter(&self.header).or_else(|| self.dashed.as_ref().map_or(ParameterValue::Missing, parameter))
    }
}

/// Returns the credential with this key, unless it has expired.
fn find_credential(exchange: &Exchange<'_>, key: &[u8]) -> Result<Arc<Credential>, AuthenticationError> {
    if key.is_empty() {
        return Err(AuthenticationError::Missing);
    }
    let now_s = i64::try_from(exchange.now_s).unwrap_or(i64::MAX);
    match str::from_utf8(key).ok().and_then(|key| keys::find(exchange.directory, key)) {
        Some(credential) if is_valid(&credential, now_s) => Ok(credential),
        Some(credential) => Err(AuthenticationError::Expired(credential.reference.id)),
        None => Err(AuthenticationError::Unknown),
    }
}

/// Returns the credential with this key, unless it has expired. The key does not count as used.
#[inline]
pub fn valid_credential(directory: &Directory, key: &str, now_s: i64) -> Option<Arc<Credential>> {
    keys::find(directory, key).filter(|credential| is_valid(credential, now_s))
}

fn is_valid(credential: &Credential, now_s: i64) -> bool {
    credential.expires_at_s.is_none_or(|end_s| end_s > now_s)
}

/// Returns the consumer of `valid_credential`. Unpacks all consumers; see `Directory`.
pub fn consumer_with_key<'a>(directory: &'a Directory, key: &str, now_s: i64) -> Option<&'a Principal> {
    directory.consumers.get(&valid_credential(directory, key, now_s)?.consumer.id).map(Arc::as_ref)
}

/// Removes the parameter `name` from the headers and the query string, wherever the key was found.
///
/// As in Kong, this re-encodes the other arguments of the query string, even if the key was in a header.
fn remove_key(name: &KeyName, exchange: &mut Exchange<'_>) {
    let headers = &mut exchange.request_edits.headers;
    headers.remove(&name.header);
    if let Some(dashed) = &name.dashed {
        headers.remove(dashed);
    }
    if !exchange.query().is_empty() {
        exchange.request_edits.query = Some(form_without(exchange.query(), &name.text));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
