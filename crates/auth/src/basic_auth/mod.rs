//! The plugin `basic-auth`: identifies the consumer by user name and password (HTTP Basic authentication).

use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use http::HeaderValue;
use serde::Deserialize;
use tidegate_core::plugin::directory::{Credential, CredentialData, CredentialKind};
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, LoginPlugin, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::rules::is_reference;
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::kinds::credentials::basicauth_credential::{BasicauthCredential, password_digest};
use tidegate_entity::{Entity, Kind};
use tidegate_plugin_kit::decode::request_headers::forward_only_first;
use tidegate_plugin_kit::fields::flag;

use crate::authentication::{self, AUTHORIZATION_HEADERS, challenge, named_credential, set_consumer, unauthorized};
use crate::facts::{ANONYMOUS_RULE, NAMES_CONSUMER, anonymous, needs_credential};
use crate::login::Login;

/// The definition of `basic-auth`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: Some(&CREDENTIALS), build: Some(build) };

/// The facts about `basic-auth`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "login sign in username passwords htpasswd credentials protect secure",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: Some(NAMES_CONSUMER),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |_| "user name and password".to_owned(),
        loophole: anonymous,
        stranger: needs_credential,
        rules: &[ANONYMOUS_RULE, FieldRule::Harmless(&["hide_credentials", "realm"])],
    }),
    counting: None,
};

static CREDENTIALS: CredentialKind = CredentialKind { kind: Kind::BASICAUTH_CREDENTIALS, read: read_credential };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "basic-auth",
    priority: 1100,
    config: RecordSchema::of(&[
        Field::string("anonymous"),
        flag("hide_credentials", false).required(),
        Field::string("realm").required().default(Literal::Str("service")),
    ]),
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    anonymous: Option<Box<str>>,
    hide_credentials: bool,
    realm: String,
}

/// An instance of the plugin.
struct BasicAuth {
    /// Id or username of the consumer as which rejected requests continue. `None`: they get a 401 response.
    anonymous: Option<Box<str>>,
    /// Whether credentials are removed from the request before it is sent to the upstream.
    hide_credentials: bool,
    /// Value of `WWW-Authenticate` in the response to a rejected request.
    challenge: HeaderValue,
}

/// SHA-1 of a credential's password and its consumer's id, as computed by `password_digest`.
struct PasswordDigest([u8; 20]);

/// The request has no valid pair of user name and password.
struct Unauthorized;

fn read_credential(entity: &Entity) -> Result<CredentialData, Box<str>> {
    let credential: BasicauthCredential = entity.read()?;
    let digest = parse_hex(credential.password.as_bytes()).ok_or("the stored password is not a SHA-1 hash")?;
    let named = named_credential(&credential.username, credential.consumer.id);
    Ok(CredentialData { verification_data: Some(Arc::new(PasswordDigest(digest))), ..named })
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    Ok(Box::new(BasicAuth {
        anonymous: config.anonymous,
        hide_credentials: config.hide_credentials,
        challenge: challenge("Basic", Some(&config.realm))?,
    }))
}

impl Plugin for BasicAuth {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let step = authentication::run(
            exchange,
            self.anonymous.as_deref(),
            |exchange| self.authenticate(exchange).map(|credential| set_consumer(exchange, &credential)),
            |Unauthorized| unauthorized("Unauthorized", &self.challenge),
        );
        if self.hide_credentials {
            hide_valid_logins(exchange);
        }
        step
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for BasicAuth {
    fn acts_if_skipped(&self) -> bool {
        self.hide_credentials
    }

    fn access_skipped(&self, exchange: &mut Exchange<'_>, _: bool) -> Step {
        hide_valid_logins(exchange);
        Step::Continue
    }
}

impl BasicAuth {
    /// Returns the credential of the request. The first header with an existing user name decides: if its password is
    /// wrong, the second header is not read. With `hide_credentials`, removes the headers that were read, even if they
    /// do not match a credential.
    fn authenticate(&self, exchange: &mut Exchange<'_>) -> Result<Arc<Credential>, Unauthorized> {
        for name in &AUTHORIZATION_HEADERS {
            let Some(value) = exchange.header_values(name).next() else { continue };
            let login = Login::find_basic(value.as_bytes());
            if self.hide_credentials {
                exchange.request_edits.headers.remove(name);
            }
            let Some(login) = login else { continue };
            if let Some(credential) = exchange.directory.find_credential(CREDENTIALS.kind, login.user()) {
                forward_only_first(exchange, name);
                return if has_password(&credential, login.password()) { Ok(credential) } else { Err(Unauthorized) };
            }
        }
        Err(Unauthorized)
    }
}

/// Removes the headers with a valid login. Other values may be credentials for the upstream.
fn hide_valid_logins(exchange: &mut Exchange<'_>) {
    let directory = exchange.directory;
    let is_valid = |login: Login| {
        directory
            .find_credential(CREDENTIALS.kind, login.user())
            .is_some_and(|found| has_password(&found, login.password()))
    };
    authentication::hide_unused(exchange, |value| Login::find_basic(value).is_some_and(is_valid));
}

/// Whether the password is right. As in Kong, it may end at a line feed, which `echo USER:PASSWORD | base64` appends.
fn has_password(credential: &Credential, sent: &[u8]) -> bool {
    let first_line = || memchr::memchr(b'\n', sent).map(|end| &sent[..end]);
    is_password(credential, sent) || first_line().is_some_and(|line| is_password(credential, line))
}

fn is_password(credential: &Credential, password: &[u8]) -> bool {
    let consumer_id = credential.consumer.id_header.to_str().unwrap_or_default();
    credential.verification::<PasswordDigest>().filter(|_| !is_reference(password)).is_some_and(|expected| {
        verify_slices_are_equal(password_digest(password, consumer_id).as_ref(), &expected.0).is_ok()
    })
}

/// Parses 40 hexadecimal digits.
fn parse_hex(digits: &[u8]) -> Option<[u8; 20]> {
    let mut bytes = [0; 20];
    if digits.len() != 2 * bytes.len() {
        return None;
    }
    for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok()?;
    }
    Some(bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
