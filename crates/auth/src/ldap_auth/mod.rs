//! The plugin `ldap-auth`: verifies user names and passwords with an LDAP directory server.
//!
//! The plugin sends each login to the directory server as a simple bind and caches the result. It sets the credential
//! of the request, but no consumer.
//!
//! Departures from Kong: only an accepted login and a wrong password are cached. If the server is busy or unavailable,
//! the request fails as if the server could not be reached.

mod login_cache;
mod message;

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_core::log_throttled;
use tidegate_core::plugin::exchange::external_user::ExternalUser;
use tidegate_core::plugin::tools::outbound::{Outbound, RemoteServer, StartTls, TcpCall};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, LoginPlugin, Plugin, PluginDefinition, PluginState, Resume, Step,
};
use tidegate_entity::declare::{DocumentRule, Field, FieldMatch, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::shown;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::durations::{keepalive_ms, timeout_ms};
use tidegate_plugin_kit::decode::request_headers::{forward_only_first, spelled_values};
use tidegate_plugin_kit::fields::{flag, host, port};
use tidegate_plugin_kit::identity::accept_token;
use uuid::Uuid;

use crate::authentication::{
    AUTHORIZATION_HEADERS, challenge, continue_as_anonymous, hide_unused, is_skipped, set_external_user, unauthorized,
};
use crate::digest::digest;
use crate::facts::{ANONYMOUS_RULE, NAMES_CONSUMER, anonymous, needs_credential};
use crate::ldap_auth::login_cache::{LoginCache, LoginDigest};
use crate::login::Login;

/// The definition of `ldap-auth`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ldap-auth`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "login sign in active directory openldap username passwords",
    main_fields: &["ldap_host", "ldap_port", "ldaps", "start_tls", "verify_ldap_host", "base_dn", "attribute"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: Some(NAMES_CONSUMER),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |config| format!("LDAP login at {}", shown(config.text("ldap_host").unwrap_or_default())),
        loophole: anonymous,
        stranger: needs_credential,
        rules: &[
            ANONYMOUS_RULE,
            FieldRule::Check("verify_ldap_host"),
            FieldRule::Tolerance("cache_ttl"),
            FieldRule::Harmless(&["header_type", "hide_credentials", "keepalive", "realm", "timeout"]),
        ],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ldap-auth",
    priority: 1200,
    config: RecordSchema {
        fields: &[
            host("ldap_host").required(),
            port("ldap_port").required().default(Literal::Int(389)),
            flag("ldaps", false).required(),
            flag("start_tls", false).required(),
            flag("verify_ldap_host", false).required(),
            Field::string("base_dn").required(),
            Field::string("attribute").required(),
            Field::number("cache_ttl").required().default(Literal::Int(60)),
            flag("hide_credentials", false).required(),
            Field::number("timeout").default(Literal::Int(10_000)),
            Field::number("keepalive").default(Literal::Int(60_000)),
            Field::string("anonymous"),
            Field::string("header_type").default(Literal::Str("ldap")),
            Field::string("realm"),
        ],
        rules: &[DocumentRule::Conditional {
            if_field: "ldaps",
            matches: FieldMatch::Bool(true),
            then_field: "start_tls",
            then: FieldMatch::Bool(false),
            message: Some("'ldaps' and 'start_tls' cannot be enabled simultaneously"),
        }],
        ..RecordSchema::EMPTY
    },
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

/// Maximum length in bytes of a response of the directory server.
const RESPONSE_MAX: usize = 64 << 10;

#[derive(Deserialize)]
struct Config {
    ldap_host: Box<str>,
    ldap_port: u16,
    ldaps: bool,
    /// Whether a connection begins without TLS and is then switched to it.
    start_tls: bool,
    verify_ldap_host: bool,
    /// Distinguished name of the entry that contains the users.
    base_dn: Box<str>,
    /// Name of the attribute in a user's distinguished name, which is `ATTRIBUTE=USER,BASE_DN`.
    attribute: Box<str>,
    /// In seconds.
    cache_ttl: f64,
    /// Whether credentials are removed from the request before it is sent to the upstream.
    hide_credentials: bool,
    /// Time limit for one request to the directory server.
    #[serde(deserialize_with = "timeout_ms")]
    timeout: Duration,
    /// Time for which an idle connection to the directory server stays open.
    #[serde(deserialize_with = "keepalive_ms")]
    keepalive: Duration,
    /// Id or username of the consumer as which rejected requests continue. `None`: they get a 401 response.
    anonymous: Option<Box<str>>,
    header_type: Option<Box<str>>,
    realm: Option<Box<str>>,
}

/// An instance of the plugin. The settings are shared with the futures of requests that wait for the directory server.
struct LdapAuth(Arc<LdapLogin>);

/// The settings of an instance, in the form that requests need.
struct LdapLogin {
    config: Config,
    outbound: Arc<dyn Outbound>,
    /// The directory server.
    remote: RemoteServer,
    cache: Arc<LoginCache>,
    cache_ttl_ms: u64,
    /// The scheme in the header `Authorization`, by default `ldap`. Case does not matter.
    scheme: Box<str>,
    /// Value of `WWW-Authenticate` in the response to a rejected request.
    challenge: HeaderValue,
}

/// The logins of a request, at most one per header.
type Logins = SmallVec<[Login; 2]>;

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let remote = match config.ldaps || config.start_tls {
        true => RemoteServer::tls(&config.ldap_host, config.ldap_port, config.verify_ldap_host),
        false => RemoteServer::plain(&config.ldap_host, config.ldap_port),
    };
    let scheme = config.header_type.clone().unwrap_or_else(|| "ldap".into());
    let shown_scheme = if *scheme == *"ldap" { "LDAP" } else { &scheme };
    Ok(Box::new(LdapAuth(Arc::new(LdapLogin {
        outbound: Arc::clone(&build.tools.outbound),
        remote,
        cache: build.previous_state().unwrap_or_default(),
        cache_ttl_ms: (config.cache_ttl * 1_000.0) as u64,
        challenge: challenge(shown_scheme, config.realm.as_deref())?,
        scheme,
        config,
    }))))
}

impl Plugin for LdapAuth {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if is_skipped(exchange, self.0.config.anonymous.as_deref()) {
            self.0.hide_unused(exchange);
            return Step::Continue;
        }
        let logins = self.0.logins(exchange);
        let now_ms = exchange.now_ms;
        if let Some(accepted) = self.0.find_cached(&logins, now_ms) {
            return self.0.finish(exchange, accepted);
        }
        let login = Arc::clone(&self.0);
        Step::Wait(Box::pin(async move {
            let accepted = login.first_accepted(&logins, now_ms).await.map(|login| login.cloned());
            let resume: Resume = Box::new(move |exchange| match accepted {
                Ok(accepted) => login.finish(exchange, accepted.as_ref()),
                Err(reason) => Step::Fail(format!("ldap-auth: {reason}").into()),
            });
            resume
        }))
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.0.cache.clone())
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for LdapAuth {
    fn acts_if_skipped(&self) -> bool {
        self.0.config.hide_credentials
    }

    fn access_skipped(&self, exchange: &mut Exchange<'_>, has_later_login: bool) -> Step {
        // With the scheme `basic`, the header may be meant for the later login.
        if !has_later_login {
            self.0.hide_unused(exchange);
        }
        Step::Continue
    }
}

impl LdapLogin {
    /// Returns the well-formed logins in the headers of the request, in the order in which they are tried.
    fn logins(&self, exchange: &Exchange<'_>) -> Logins {
        let values = AUTHORIZATION_HEADERS.iter().filter_map(|name| exchange.header_values(name).next());
        values.filter_map(|value| self.parse(value.as_bytes())).collect()
    }

    /// Parses the header value `SCHEME BASE64`. Returns `None` for an empty password, because directory servers accept
    /// it for every user.
    fn parse(&self, value: &[u8]) -> Option<Login> {
        let (scheme, encoded) = value.trim_ascii().split_at_checked(self.scheme.len())?;
        let is_scheme = scheme.eq_ignore_ascii_case(self.scheme.as_bytes());
        let encoded = encoded.first().filter(|byte| is_scheme && byte.is_ascii_whitespace()).map(|_| encoded)?;
        Login::decode(encoded.trim_ascii()).map(Login::without_line_feed).filter(|login| !login.password().is_empty())
    }

    /// Returns the first accepted login according to the cache, or `Some(None)` if all are known to be rejected.
    /// Returns `None` if a result is missing, so that the directory server must be asked.
    fn find_cached<'l>(&self, logins: &'l Logins, now_ms: u64) -> Option<Option<&'l Login>> {
        for login in logins {
            if self.cache.find(&self.digest(login), now_ms)? {
                return Some(Some(login));
            }
        }
        Some(None)
    }

    /// Returns the first login that the cache or the directory server accepts; `None` if all are rejected.
    async fn first_accepted<'l>(&self, logins: &'l Logins, now_ms: u64) -> Result<Option<&'l Login>, String> {
        for login in logins {
            let digest = self.digest(login);
            let is_accepted = match self.cache.find(&digest, now_ms) {
                Some(known) => known,
                None => {
                    let code = self.bind(login).await?;
                    // Other codes do not depend on the password, so the next request can have another result.
                    if matches!(code, message::SUCCESS | message::INVALID_CREDENTIALS) {
                        self.cache.insert(digest, code == message::SUCCESS, now_ms.saturating_add(self.cache_ttl_ms));
                    }
                    code == message::SUCCESS
                }
            };
            if is_accepted {
                return Ok(Some(login));
            }
        }
        Ok(None)
    }

    /// Sends the login to the directory server. Returns the result code, and logs it unless it is a success. Fails if
    /// the server could not check the login.
    async fn bind(&self, login: &Login) -> Result<u32, String> {
        let name = format!("{}={},{}", self.config.attribute, message::escape(login.user()), self.config.base_dn);
        let start_tls = || StartTls {
            request: message::start_tls().into(),
            reply_len: message::message_len,
            is_accepted: is_tls_accepted,
        };
        let call = TcpCall {
            remote: self.remote.clone(),
            start_tls: self.config.start_tls.then(start_tls),
            request: message::bind(&name, login.password()).into(),
            reply_len: message::message_len,
            reply_max: RESPONSE_MAX,
            timeout: self.config.timeout,
            keepalive: self.config.keepalive,
        };
        let reply = self.outbound.call(call).await.map_err(|error| error.to_string())?;
        let server = &self.remote;
        let base_dn = &*self.config.base_dn;
        let result = message::bind_result(&reply).ok_or_else(|| format!("{server} sent no response to the bind"))?;
        match result.code {
            message::SUCCESS => {}
            message::INVALID_CREDENTIALS => {
                log_throttled!(info, by: base_dn, %server, base_dn, "ldap-auth: login rejected: {result}");
            }
            _ if result.is_server_failure() => return Err(format!("{server} cannot check the login: {result}")),
            _ => log_throttled!(
                error, by: (base_dn, result.code), %server, base_dn,
                "ldap-auth: the directory server refused the bind: {result}"
            ),
        }
        Ok(result.code)
    }

    /// Returns the result of the phase. `accepted`: the login that the directory server accepted; `None` if it accepted
    /// none.
    fn finish(&self, exchange: &mut Exchange<'_>, accepted: Option<&Login>) -> Step {
        match (accepted, &self.config.anonymous) {
            (Some(login), _) => {
                if self.config.hide_credentials {
                    AUTHORIZATION_HEADERS.iter().for_each(|name| exchange.request_edits.headers.remove(name));
                }
                // A header without a login may have the credentials that another plugin checks.
                for name in &AUTHORIZATION_HEADERS {
                    if spelled_values(exchange, name).any(|value| self.parse(value).is_some()) {
                        forward_only_first(exchange, name);
                    }
                }
                // A directory may have two users whose names differ only in case.
                accept_token(exchange, login.user().as_bytes().into());
                set_external_user(exchange, None, self.user(login.user()), utf8_value(login.user()).ok());
                Step::Continue
            }
            (None, Some(anonymous)) => {
                self.hide_unused(exchange);
                continue_as_anonymous(exchange, anonymous)
            }
            (None, None) => Step::Respond(unauthorized("Unauthorized", &self.challenge)),
        }
    }

    fn hide_unused(&self, exchange: &mut Exchange<'_>) {
        if self.config.hide_credentials {
            hide_unused(exchange, |value| self.parse(value).is_some());
        }
    }

    /// Returns the user with this name, by which other plugins such as rate limits tell users apart. Users have no
    /// credential entity, so the id is derived from the directory server and the user name. Directories ignore letter
    /// case and extra spaces in names (RFC 4518), so all such spellings are one user.
    fn user(&self, name: &str) -> ExternalUser {
        let name = name.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
        let directory =
            Uuid::new_v5(&Uuid::NAMESPACE_X500, format!("{}/{}", self.remote, self.config.base_dn).as_bytes());
        ExternalUser::new(Uuid::new_v5(&directory, name.as_bytes()), &name)
    }

    /// Returns the key of a login in the cache.
    fn digest(&self, login: &Login) -> LoginDigest {
        let names = [&self.remote.to_string(), &*self.config.attribute, &*self.config.base_dn, login.user()];
        digest(names.map(str::as_bytes).into_iter().chain([login.password()]))
    }
}

/// Whether a message is the response of a server that accepts the switch to TLS. Logs the reason of a refusal.
fn is_tls_accepted(reply: &[u8]) -> bool {
    let Some(result) = message::start_tls_result(reply) else { return false };
    if result.code != message::SUCCESS {
        log_throttled!(error, "ldap-auth: the directory server refused StartTLS: {result}");
    }
    result.code == message::SUCCESS
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
