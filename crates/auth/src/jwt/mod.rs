//! The plugin `jwt`: identifies the consumer by a signed token (JSON Web Token, RFC 7519).
//!
//! A claim of the token, by default `iss`, contains the key of the credential. The credential determines the algorithm
//! of the signature. A token whose header names another algorithm is rejected.

mod pss_salt;
pub mod review;
pub(super) mod token;
pub(super) mod verification_key;
mod verified_tokens;

use std::borrow::Cow;
use std::sync::Arc;

use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_core::plugin::directory::{Credential, CredentialData, CredentialKind, Directory};
use tidegate_core::plugin::entry::credential_names::CredentialNames;
use tidegate_core::plugin::values::parameter::arguments;
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, LoginPlugin, Plugin, PluginDefinition, PluginResponse, Step,
};
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::kinds::credentials::jwt_secret::JwtSecret;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugin_kit::decode::request_headers::{first_cookie, remove_other_cookies, spelled_values};
use tidegate_plugin_kit::fields::{TEXT, flag};
use tidegate_plugin_kit::identity::{JwtInAuthorization, VerifiedJwt, accept_token, remove_forged_headers};

use crate::authentication::{self, challenge, json_response, named_credential, set_consumer};
use crate::facts::{ANONYMOUS_RULE, NAMES_CONSUMER, anonymous, needs_credential, with_preflight};
use crate::jwt::token::{JsonWebToken, TokenTimes, TokenUser};
use crate::jwt::verification_key::VerificationKey;
use crate::jwt::verified_tokens::TokenOptions;
use crate::login::{find_scheme, strip_scheme};
use crate::verified_users;

/// The definition of `jwt`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: Some(&CREDENTIALS), build: Some(build) };

/// The facts about `jwt`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "bearer tokens login claims hs256 rs256 credentials",
    main_fields: &["claims_to_verify", "key_claim_name", "header_names"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: Some(NAMES_CONSUMER),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |config| {
            let checks_expiry = config.texts("claims_to_verify").contains(&"exp");
            with_preflight(config, if checks_expiry { "JWT" } else { "JWT, even if expired" })
        },
        loophole: anonymous,
        stranger: needs_credential,
        rules: &[
            ANONYMOUS_RULE,
            FieldRule::Check("run_on_preflight"),
            FieldRule::Enforced("claims_to_verify"),
            FieldRule::Lifetime("maximum_expiration"),
            FieldRule::Harmless(&["uri_param_names", "cookie_names", "header_names", "realm"]),
        ],
    }),
    counting: None,
};

static CREDENTIALS: CredentialKind = CredentialKind { kind: Kind::JWT_SECRETS, read: read_credential };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "jwt",
    priority: 1450,
    config: RecordSchema::of(&[
        Field::set("uri_param_names", &TEXT).default(Literal::Strs(&["jwt"])),
        Field::set("cookie_names", &TEXT).default(Literal::Strs(&[])),
        Field::string("key_claim_name").default(Literal::Str("iss")),
        flag("secret_is_base64", false).required(),
        Field::set("claims_to_verify", &Field::string("").checks(&[Check::OneOf(&["exp", "nbf"])])),
        Field::string("anonymous"),
        flag("run_on_preflight", true).required(),
        Field::number("maximum_expiration").default(Literal::Int(0)).checks(&[Check::Between(0, 31_536_000)]),
        Field::set("header_names", &TEXT).default(Literal::Strs(&["authorization"])),
        Field::string("realm"),
    ]),
    rules: &[DocumentRule::when(
        "config.maximum_expiration",
        FieldMatch::Is(Check::GreaterThan(0)),
        "config.claims_to_verify",
        FieldMatch::Is(Check::Contains("exp")),
    )],
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    uri_param_names: Option<Vec<Box<str>>>,
    cookie_names: Option<Vec<Box<str>>>,
    key_claim_name: Option<Box<str>>,
    secret_is_base64: bool,
    claims_to_verify: Option<Vec<Box<str>>>,
    anonymous: Option<Box<str>>,
    run_on_preflight: bool,
    maximum_expiration: Option<f64>,
    header_names: Option<Vec<Box<str>>>,
    realm: Option<Box<str>>,
}

/// An instance of the plugin.
struct Jwt {
    /// Names of the query arguments that can contain a token.
    query_names: Vec<Box<str>>,
    /// Names of the cookies that can contain a token.
    cookie_names: Vec<Box<str>>,
    /// Names of the headers that can contain a token, in the form `Bearer TOKEN`.
    header_names: Vec<HeaderName>,
    /// Name of the claim that contains the key of the credential.
    key_claim: Box<str>,
    /// Whether the secrets of credentials are encoded in base64.
    secret_is_base64: bool,
    /// Whether the claim `exp` is checked.
    verify_expiration: bool,
    /// Whether the claim `nbf` is checked.
    verify_not_before: bool,
    /// Maximum remaining lifetime of a token in seconds.
    lifetime_max_s: Option<f64>,
    /// Id or username of the consumer as which rejected requests continue. `None`: they get a 401 response.
    anonymous: Option<Box<str>>,
    /// Whether `OPTIONS` requests are authenticated, too.
    run_on_preflight: bool,
    /// Value of `WWW-Authenticate` in the response to a request without a token.
    challenge: HeaderValue,
    /// Value of `WWW-Authenticate` in the response to a request with an invalid token.
    error_challenge: HeaderValue,
}

/// Why a request was not authenticated.
#[derive(Debug, PartialEq)]
enum Rejection {
    NoToken,
    MultipleTokens,
    /// The token cannot be parsed. The text names the invalid part.
    BadToken(&'static str),
    /// The token does not contain the key of a credential.
    NoKeyClaim,
    EmptyKeyClaim,
    /// No credential has the key that the token contains.
    UnknownCredential,
    /// The token names another algorithm than the credential.
    WrongAlgorithm,
    /// The credential has no secret or public key that can be used.
    NoVerificationKey,
    WrongSignature,
    /// `exp` or `nbf` is not accepted: the names of the claims, each with the reason.
    Claims(Vec<(&'static str, &'static str)>),
}

fn read_credential(entity: &Entity) -> Result<CredentialData, Box<str>> {
    let secret: JwtSecret = entity.read()?;
    let named = named_credential(&secret.key, secret.consumer.id);
    Ok(CredentialData { verification_data: Some(Arc::new(VerificationKey::new(secret))), ..named })
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let realm = config.realm.as_deref();
    let challenge = challenge("Bearer", realm)?;
    let error_challenge = [challenge.as_bytes(), b" error=\"invalid_token\""].concat();
    let verifies = |claim: &str| config.claims_to_verify.iter().flatten().any(|name| **name == *claim);
    Ok(Box::new(Jwt {
        error_challenge: HeaderValue::from_bytes(&error_challenge).map_err(|error| error.to_string())?,
        challenge,
        verify_expiration: verifies("exp"),
        verify_not_before: verifies("nbf"),
        query_names: config.uri_param_names.unwrap_or_default(),
        cookie_names: config.cookie_names.unwrap_or_default(),
        header_names: header_names(&config.header_names.unwrap_or_default()),
        key_claim: config.key_claim_name.unwrap_or_else(|| "iss".into()),
        secret_is_base64: config.secret_is_base64,
        lifetime_max_s: config.maximum_expiration.filter(|seconds| *seconds > 0.0),
        anonymous: config.anonymous,
        run_on_preflight: config.run_on_preflight,
    }))
}

/// Returns the headers to read. As in Kong, the name `x_token` also matches the header `X-Token`. Names that are not valid
/// for a header are ignored.
fn header_names(configured: &[Box<str>]) -> Vec<HeaderName> {
    let dashed = configured.iter().filter(|name| name.contains('_')).map(|name| name.replace('_', "-"));
    configured.iter().map(ToString::to_string).chain(dashed).filter_map(|name| name.parse().ok()).collect()
}

impl Plugin for Jwt {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if !self.run_on_preflight && exchange.request.method == Method::OPTIONS {
            remove_forged_headers(exchange);
            return Step::Continue;
        }
        authentication::run(
            exchange,
            self.anonymous.as_deref(),
            |exchange| {
                let token = self.token(exchange)?;
                let credential = self.credential(&token, exchange.directory, exchange.now_s)?;
                let user = if verified_users::are_needed(exchange) { TokenUser::of(&token) } else { None };
                let received = exchange.request.header_map().get(AUTHORIZATION).and_then(bearer);
                if let Some(token) = received.filter(|received| **received == *token) {
                    self.cookie_names.iter().for_each(|name| remove_other_cookies(exchange, name, token));
                    exchange.extensions.insert(JwtInAuthorization);
                } else {
                    let token: Box<[u8]> = token.into();
                    self.cookie_names.iter().for_each(|name| remove_other_cookies(exchange, name, &token));
                    exchange.extensions.insert(VerifiedJwt(token.clone()));
                    accept_token(exchange, token);
                }
                set_consumer(exchange, &credential);
                if let Some(TokenUser { subject, id }) = user {
                    verified_users::add(exchange, [subject.as_str()], id);
                }
                Ok(())
            },
            |rejection| self.response(&rejection),
        )
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for Jwt {
    fn add_credential_names(&self, names: &mut CredentialNames) {
        names.headers.extend(self.header_names.iter().map(ToString::to_string));
        names.arguments.extend(self.query_names.iter().map(ToString::to_string));
        names.cookies.extend(self.cookie_names.iter().map(ToString::to_string));
    }
}

impl Jwt {
    /// Returns the token of the request. The same token may be sent in several places; two different tokens are an
    /// error.
    fn token<'e>(&'e self, exchange: &'e Exchange<'_>) -> Result<Cow<'e, [u8]>, Rejection> {
        let is_query_name = |name: &[u8]| self.query_names.iter().any(|known| known.as_bytes() == name);
        let in_query =
            arguments(exchange.query()).filter_map(|(name, value)| value.filter(|_| is_query_name(name.as_ref())));
        let cookies = self.cookie_names.iter().filter_map(|name| first_cookie(exchange, name));
        let headers = self.header_names.iter().filter_map(|name| bearer(exchange.header_values(name).next()?));
        let others = cookies.chain(headers).map(Cow::Borrowed);
        let mut tokens = in_query.chain(others).filter(|token| !token.is_empty());
        let token =
            tokens.next().or_else(|| self.labelled_token(exchange).map(Cow::Borrowed)).ok_or(Rejection::NoToken)?;
        let mut values = self.header_names.iter().flat_map(|name| spelled_values(exchange, name));
        let is_only = tokens.all(|other| other == token) && !values.any(|value| has_other_token(value, &token));
        if is_only { Ok(token) } else { Err(Rejection::MultipleTokens) }
    }

    /// Returns the token in a header whose scheme follows a label; see `find_scheme`.
    fn labelled_token<'e>(&'e self, exchange: &'e Exchange<'_>) -> Option<&'e [u8]> {
        let mut values = self.header_names.iter().filter_map(|name| exchange.header_values(name).next());
        values.find_map(|value| after_space(find_scheme(value.as_bytes(), "Bearer")?).filter(|token| !token.is_empty()))
    }

    /// Verifies a token and returns the credential whose key it contains.
    fn credential(&self, text: &[u8], directory: &Directory, now_s: u64) -> Result<Arc<Credential>, Rejection> {
        let options = TokenOptions { key_claim: &*self.key_claim, secret_is_base64: self.secret_is_base64 };
        let (credential, times) = match verified_tokens::find(text, options, CREDENTIALS.kind, directory) {
            Some(known) => known,
            None => self.verify(text, options, directory)?,
        };
        let errors = self.claim_errors(times, now_s as f64);
        if errors.is_empty() { Ok(credential) } else { Err(Rejection::Claims(errors)) }
    }

    /// Verifies the signature of a token. Returns the credential and the times in the claims.
    fn verify(
        &self,
        text: &[u8],
        options: TokenOptions<&str>,
        directory: &Directory,
    ) -> Result<(Arc<Credential>, TokenTimes), Rejection> {
        let token = JsonWebToken::decode(text).map_err(Rejection::BadToken)?;
        let claims = token.claims(&self.key_claim).map_err(Rejection::BadToken)?;
        let key = &*token::string(claims.key.ok_or(Rejection::NoKeyClaim)?).ok_or(Rejection::UnknownCredential)?;
        if key.is_empty() {
            return Err(Rejection::EmptyKeyClaim);
        }
        let credential = directory.find_credential(CREDENTIALS.kind, key).ok_or(Rejection::UnknownCredential)?;
        let verification_key = credential.verification::<VerificationKey>().ok_or(Rejection::NoVerificationKey)?;
        if verification_key.algorithm() != claims.algorithm {
            return Err(Rejection::WrongAlgorithm);
        }
        match verification_key.verify(token.signed, &token.signature, self.secret_is_base64) {
            None => return Err(Rejection::NoVerificationKey),
            Some(false) => return Err(Rejection::WrongSignature),
            Some(true) => {}
        }
        verified_tokens::store(text, options, key, &credential, claims.times);
        Ok((credential, claims.times))
    }

    /// Checks the claims `exp` and `nbf` if the config demands it. Returns the names of the rejected claims, each with
    /// the reason.
    fn claim_errors(&self, times: TokenTimes, now_s: f64) -> Vec<(&'static str, &'static str)> {
        let expiration_error = match times.expires_at {
            Some(time) if time <= now_s => Some("token expired"),
            Some(time) if self.lifetime_max_s.is_some_and(|max| time - now_s > max) => {
                Some("exceeds maximum allowed expiration")
            }
            Some(_) => None,
            None => Some("must be a number"),
        };
        let not_before_error = match times.not_before {
            Some(time) if time > now_s => Some("token not valid yet"),
            Some(_) => None,
            None => Some("must be a number"),
        };
        let errors = [
            ("exp", expiration_error.filter(|_| self.verify_expiration)),
            ("nbf", not_before_error.filter(|_| self.verify_not_before)),
        ];
        errors.into_iter().filter_map(|(name, error)| Some((name, error?))).collect()
    }

    /// Returns the 401 response to a rejected request.
    fn response(&self, rejection: &Rejection) -> PluginResponse {
        let challenge = if *rejection == Rejection::NoToken { &self.challenge } else { &self.error_challenge };
        let headers = vec![(WWW_AUTHENTICATE, challenge.clone())];
        json_response(StatusCode::UNAUTHORIZED, headers, &rejection.body(&self.key_claim))
    }
}

impl Rejection {
    /// Returns the JSON body of the response, with Kong's texts. `key_claim`: name of the claim that contains the key
    /// of the credential.
    fn body(&self, key_claim: &str) -> Value {
        let message = match self {
            Rejection::NoToken => "Unauthorized".to_owned(),
            Rejection::MultipleTokens => "Multiple tokens provided".to_owned(),
            Rejection::BadToken(reason) => format!("Bad token; {reason}"),
            Rejection::NoKeyClaim => format!("No mandatory '{key_claim}' in claims"),
            Rejection::EmptyKeyClaim => format!("Invalid '{key_claim}' in claims"),
            Rejection::UnknownCredential => format!("No credentials found for given '{key_claim}'"),
            Rejection::WrongAlgorithm => "Invalid algorithm".to_owned(),
            Rejection::NoVerificationKey => "Invalid key/secret".to_owned(),
            Rejection::WrongSignature => "Invalid signature".to_owned(),
            Rejection::Claims(errors) => {
                return Doc::from_iter(errors.iter().map(|(name, error)| ((*name).to_owned(), (*error).into()))).into();
            }
        };
        json!({ "message": message })
    }
}

/// Whether a header value contains another token than `token`, after any scheme or none. Many services take the last
/// word of the value and rely on the gateway to have verified it.
fn has_other_token(value: &[u8], token: &[u8]) -> bool {
    let mut words = value.split(u8::is_ascii_whitespace);
    // The first test spares the usual request a search of its token.
    value.strip_suffix(token) != Some(b"Bearer ")
        && words.any(|word| word != token && memchr::memchr_iter(b'.', word).count() >= 2)
}

/// Returns the token in a header value of the form `Bearer TOKEN`.
pub(super) fn bearer(value: &(impl AsRef<[u8]> + ?Sized)) -> Option<&[u8]> {
    after_space(strip_scheme(value.as_ref(), "Bearer")?)
}

/// Returns the text after a scheme, which must begin with white space.
fn after_space(rest: &[u8]) -> Option<&[u8]> {
    rest.first().is_some_and(u8::is_ascii_whitespace).then(|| rest.trim_ascii())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
