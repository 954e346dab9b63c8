//! The plugin `session`: keeps an authenticated consumer in a session cookie.
//!
//! `access` runs before the authentication plugins. With a valid cookie it sets the consumer, so that plugins with the
//! option `anonymous` are skipped. When one of them has identified a consumer, `header_filter` starts a session.
//!
//! The cookie contains the encrypted ticket, groups and users. Its format differs from Kong's, so sessions that
//! Kong started are not accepted. A logout leaves a mark in the cluster's sessions, which ends every copy of the cookie.
//! With `storage: kong`, a session also needs an entity of the kind `sessions`, so that a logout reaches nodes without a
//! mesh. No response waits for that entity: until it is written, a record in the cluster's sessions stands in for it.

mod config;
pub(super) mod cookie;
mod declaration;
mod facts;
mod groups;
pub(super) mod property;
pub(super) mod seal;
pub mod secret;
pub(super) mod ticket;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use http::header::{RETRY_AFTER, SET_COOKIE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::directory::tickets::{TicketData, TicketKind};
use tidegate_core::plugin::directory::{CredentialRef, Principal, uuid_header};
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::sessions::logouts::SessionStanding;
use tidegate_core::plugin::tools::sessions::replica::{PeerUnreachable, SessionReplica};
use tidegate_core::plugin::values::parameter::{ParameterValue, cookie_value, form_value};
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, LoginPlugin, Phases, Plugin, PluginDefinition, PluginResponse, Resume, Step,
};
use tidegate_entity::kinds::credentials::session::StoredSession;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugin_kit::decode::body::BodyFields;
use tidegate_plugin_kit::identity::{accept_token, remove_forged_headers};
use uuid::Uuid;

use crate::authentication::set_identity;
use crate::digest::digest_id;
use crate::session::config::SessionConfig;
use crate::session::cookie::{CookieOptions, CookieTemplate};
use crate::session::declaration::DECLARATION;
pub use crate::session::facts::FACTS;
use crate::session::groups::LoginGroups;
use crate::session::property::{SessionFacts, SessionProperty};
use crate::session::seal::Sealer;
use crate::session::ticket::{SessionTicket, SessionUse, Timeouts};
use crate::verified_users::MayStartSession;

/// The definition of `session`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The sessions of plugins with `storage: kong`. Their key is the id of the session.
pub static SESSIONS: TicketKind = TicketKind { kind: Kind::SESSIONS, read: read_session };

/// Maximum length in bytes of a request body that is searched for the logout parameter.
const BODY_MAX: usize = 1 << 20;
/// Maximum lifetime of a cookie in seconds. Browsers limit it to 400 days.
pub(super) const COOKIE_AGE_MAX_S: f64 = 400.0 * 86_400.0;
/// The largest `ttl` that an entity can have, in seconds.
const ENTITY_TTL_MAX_S: f64 = 100_000_000.0;
/// Longest time in seconds for which a record stands in for the entity of a session. A write ends much earlier.
const STAND_IN_S: u64 = 60;
/// How long the stand-in record stays valid after the session's entity is written. Requests in progress and other nodes
/// may still use an older snapshot, which lacks the entity.
const STAND_IN_OVERLAP: Duration = Duration::from_secs(1);
/// A logout waits this many times this long for the write of its session.
const WRITE_WAIT_STEPS: usize = 250;
const WRITE_WAIT_STEP: Duration = Duration::from_millis(20);

/// Purpose for which the text in the session cookie is encrypted.
const SESSION: &str = "session";
/// Purpose for which the text in the cookie `remember` is encrypted.
const REMEMBER: &str = "remember";

/// An instance of the plugin. Requests that wait for peers share it.
struct SharedSession(Arc<Session>);

struct Session {
    sealer: Sealer,
    audience: Box<str>,
    timeouts: Timeouts,
    cookie: CookieTemplate,
    /// The second cookie, which survives a restart of the browser; `None` without the option `remember`.
    remember: Option<(CookieTemplate, Timeouts)>,
    /// Whether sessions are stored as entities (`storage: kong`). A session without its entity is then invalid.
    is_stored: bool,
    /// Time in seconds for which a renewed session remains valid under its old id.
    stale_ttl_s: u64,
    request_headers: Vec<SessionProperty>,
    response_headers: Vec<SessionProperty>,
    logout_methods: Vec<Method>,
    logout_query_arg: Option<Box<str>>,
    logout_post_arg: Option<Box<str>>,
    tools: Tools,
    replica: Arc<SessionReplica>,
}

/// The valid session in the cookies of a request.
struct OpenedSession {
    ticket: SessionTicket,
    groups: LoginGroups,
    session_use: SessionUse,
}

/// The session of an exchange, passed from `access` to `header_filter`.
enum SessionState {
    Active {
        ticket: SessionTicket,
        groups: LoginGroups,
        /// Whether the client needs a new cookie.
        is_changed: bool,
    },
    /// The request had a session that is no longer valid. The client's cookies are deleted.
    Ended,
}

fn read_session(entity: &Entity) -> Result<TicketData, Box<str>> {
    let session: StoredSession = entity.read()?;
    Ok(TicketData { keys: vec![session.session_id.into()], expires_at_s: session.expires_at, content: Arc::new(()) })
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = SessionConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let secret = secret::or_random(config.secret.as_deref())?;
    let limit = |seconds: Option<f64>| seconds.filter(|seconds| *seconds > 0.0);
    let options = CookieOptions {
        domain: config.cookie_domain.as_deref(),
        path: config.cookie_path.as_deref(),
        same_site: config.cookie_same_site.as_deref().unwrap_or("Strict"),
        secure: config.cookie_secure.unwrap_or(true),
        http_only: config.cookie_http_only.unwrap_or(true),
    };
    let remember = || {
        let name = config.remember_cookie_name.as_deref().unwrap_or("remember");
        let rolling = limit(config.remember_rolling_timeout);
        let timeouts = Timeouts { idling: None, rolling, absolute: limit(config.remember_absolute_timeout) };
        (CookieTemplate::new(name, options), timeouts)
    };
    let audience = config.audience.unwrap_or_else(|| "default".into());
    let methods = config.logout_methods.iter().flatten().filter_map(|method| method.parse().ok());
    let session = Session {
        sealer: Sealer::new(secret, &audience),
        audience,
        timeouts: Timeouts {
            idling: limit(config.idling_timeout),
            rolling: limit(config.rolling_timeout),
            absolute: limit(config.absolute_timeout),
        },
        cookie: CookieTemplate::new(config.cookie_name.as_deref().unwrap_or("session"), options),
        remember: config.remember.unwrap_or(false).then(remember),
        is_stored: config.storage.as_deref() == Some("kong"),
        stale_ttl_s: config.stale_ttl.unwrap_or(10.0) as u64,
        request_headers: config.request_headers.unwrap_or_default(),
        response_headers: config.response_headers.unwrap_or_default(),
        logout_methods: methods.collect(),
        logout_query_arg: config.logout_query_arg,
        logout_post_arg: config.logout_post_arg.filter(|_| config.read_body_for_logout == Some(true)),
        tools: build.tools.clone(),
        replica: build.tools.tasks.sessions(),
    };

    session.replica.activate_for(session.timeouts.lifetime());
    if let Some((_, timeouts)) = &session.remember {
        session.replica.activate_for(timeouts.lifetime());
    }
    Ok(Box::new(SharedSession(Arc::new(session))))
}

impl Plugin for SharedSession {
    fn phases(&self) -> Phases {
        let request_body_max = if self.0.logout_post_arg.is_some() { BODY_MAX } else { 0 };
        Phases { header_filter: true, request_body_max, ..Phases::default() }
    }

    fn reads_only_body_fields(&self) -> bool {
        true
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.identify(exchange)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        self.0.update_client(exchange, head);
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for SharedSession {
    fn acts_if_skipped(&self) -> bool {
        true
    }

    fn access_skipped(&self, exchange: &mut Exchange<'_>, _: bool) -> Step {
        if self.0.is_logout(exchange) && self.0.open(exchange).is_some() {
            self.access(exchange)
        } else {
            Step::Continue
        }
    }
}

impl Session {
    fn identify(self: &Arc<Self>, exchange: &mut Exchange<'_>) -> Step {
        // Also without a session, the upstream must not get these headers from the client.
        remove_forged_headers(exchange);
        for property in &self.request_headers {
            exchange.request_edits.headers.set_trusted_spelled(property.header(), None);
        }

        exchange.extensions.insert(MayStartSession);
        let Some(opened) = self.open(exchange) else { return Step::Continue };
        if self.is_logout(exchange) {
            exchange.extensions.insert(SessionState::Ended);
            return self.end(opened.ticket, exchange.now_s);
        }

        match self.replica.standing(&opened.ticket.login(), exchange.now_s) {
            SessionStanding::Open => self.resume(exchange, opened),
            SessionStanding::Ended => Step::Continue,
            SessionStanding::InDoubt => Arc::clone(self).resume_after_asking(opened, exchange.now_s),
        }
    }

    fn resume_after_asking(self: Arc<Self>, opened: OpenedSession, now_s: u64) -> Step {
        Step::Wait(Box::pin(async move {
            let login = opened.ticket.login();
            let asked = self.replica.ask_for_logout(&login, now_s).await;
            let resume: Resume = Box::new(move |exchange| match asked {
                Ok(()) if self.replica.standing(&login, now_s) == SessionStanding::Ended => Step::Continue,
                Ok(()) => self.resume(exchange, opened),
                Err(PeerUnreachable) => Step::Respond(PluginResponse::Error {
                    status: StatusCode::SERVICE_UNAVAILABLE,
                    message: "The node that has the session does not answer".into(),
                    headers: vec![(RETRY_AFTER, HeaderValue::from_static("1"))],
                }),
            });
            resume
        }))
    }

    /// Gives the exchange the identity of a valid session.
    fn resume(&self, exchange: &mut Exchange<'_>, opened: OpenedSession) -> Step {
        let OpenedSession { ticket, groups, session_use } = opened;
        let Some(consumer) = exchange.directory.find_consumer(ticket.consumer) else {
            exchange.extensions.insert(SessionState::Ended);
            return Step::Continue;
        };
        let now_s = exchange.now_s;
        let current = match session_use {
            SessionUse::Unchanged => ticket,
            SessionUse::Touched => SessionTicket { used_s: now_s, ..ticket },
            SessionUse::Renewed => ticket.renewed(now_s),
        };
        if session_use == SessionUse::Renewed {
            self.store(&current, Some(ticket.id), now_s);
        }
        self.set_request_headers(exchange, &current, &consumer);
        exchange.set_consumer(Some(&consumer));
        let credential = CredentialRef { id: current.credential };
        set_identity(exchange, exchange.consumer, credential, Some(uuid_header(current.credential)));
        groups.restore(exchange);
        accept_token(exchange, current.id.as_bytes()[..].into());
        let is_changed = session_use != SessionUse::Unchanged;
        exchange.extensions.insert(SessionState::Active { ticket: current, groups, is_changed });
        Step::Continue
    }

    /// Starts a session after a login, and writes the cookies and properties into the response.
    fn update_client(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let state = exchange.extensions.find::<SessionState>();
        let known = match state {
            Some(SessionState::Active { ticket, groups, is_changed }) => Some((*ticket, groups, *is_changed)),
            Some(SessionState::Ended) | None => None,
        };
        let (Some(consumer), Some(credential)) = (exchange.consumer, exchange.credential) else {
            if matches!(state, Some(SessionState::Ended)) {
                self.delete_cookies(&mut head.headers);
            }
            return;
        };
        let same = known.filter(|(ticket, ..)| ticket.consumer == consumer.id && ticket.credential == credential.id);
        let ticket = if let Some((ticket, groups, is_changed)) = same {
            if is_changed {
                self.set_cookies(&mut head.headers, &ticket, groups, exchange.now_s);
            }
            ticket
        } else {
            let ticket = SessionTicket::new(consumer.id, credential.id, exchange.now_s);
            self.store(&ticket, known.map(|(old, ..)| old.id), exchange.now_s);
            self.set_cookies(&mut head.headers, &ticket, &LoginGroups::of(exchange), exchange.now_s);
            ticket
        };
        for property in &self.response_headers {
            if let Some(value) = self.property(*property, &ticket, consumer, exchange.now_s) {
                head.set_header(&property.header().into(), value);
            }
        }
    }

    /// Returns the session of the request's cookie, or else that of the cookie `remember`, which has to be renewed.
    fn open(&self, exchange: &Exchange<'_>) -> Option<OpenedSession> {
        let open = |purpose, cookie: &CookieTemplate, timeouts: &Timeouts| {
            let text = cookie_value(exchange.request.header_map(), &cookie.name)?;
            let (ticket, groups) = LoginGroups::decode_with_ticket(&self.sealer.open(purpose, text)?)?;
            let session_use = timeouts.check(&ticket, exchange.now_s)?;
            // A condition may restrict a credential by its tags, and deleting it must not lift that restriction.
            if groups.has_tags && exchange.directory.credential_entity(ticket.credential).is_none() {
                return None;
            }
            self.is_known(&ticket, exchange).then_some(OpenedSession { ticket, groups, session_use })
        };
        open(SESSION, &self.cookie, &self.timeouts).or_else(|| {
            let (cookie, timeouts) = self.remember.as_ref()?;
            open(REMEMBER, cookie, timeouts).map(|opened| OpenedSession { session_use: SessionUse::Renewed, ..opened })
        })
    }

    /// Whether the session's entity exists, or sessions are not stored. A logout deletes the entity.
    fn is_known(&self, ticket: &SessionTicket, exchange: &Exchange<'_>) -> bool {
        let mut key = [0; 32];
        let key: &str = ticket.id.simple().encode_lower(&mut key);
        let has_stand_in = || self.replica.find(stand_in(ticket.id), exchange.now_s).is_some_and(|it| !it.has_ended());
        !self.is_stored
            || exchange.directory.tickets.find::<()>(SESSIONS.kind, key, exchange.now_s).is_some()
            || has_stand_in()
    }

    /// Whether the request has a method for logouts, and the logout parameter in its query or body.
    fn is_logout(&self, exchange: &Exchange<'_>) -> bool {
        let is_sent = |value: ParameterValue<'_>| value != ParameterValue::Missing;
        let in_query = |name: &str| is_sent(form_value(exchange.query(), name));
        let in_body = |name: &str| BodyFields::of(exchange).is_some_and(|fields| is_sent(fields.value(name)));
        self.logout_methods.contains(&exchange.request.method)
            && (self.logout_query_arg.as_deref().is_some_and(in_query)
                || self.logout_post_arg.as_deref().is_some_and(in_body))
    }

    /// Ends a session and responds with status 200.
    fn end(&self, ticket: SessionTicket, now_s: u64) -> Step {
        let response = PluginResponse::Exit { status: StatusCode::OK, headers: Vec::new(), body: Default::default() };
        let marked = self.replica.log_out(&ticket.login(), now_s);
        if !self.is_stored {
            return Step::wait_for(marked.map(|()| Step::Respond(response)));
        }

        let replica = Arc::clone(&self.replica);
        let writer = Arc::clone(&self.tools.entity_writer);
        let deleted = async move {
            // A deletion before the write would end nothing.
            for _ in 0..WRITE_WAIT_STEPS {
                if replica.find(stand_in(ticket.id), now_s).is_none_or(|record| record.has_ended()) {
                    break;
                }
                tokio::time::sleep(WRITE_WAIT_STEP).await;
            }
            let deleted = writer.delete(SESSIONS.kind, ticket.id).await;
            if replica.find(stand_in(ticket.id), now_s).is_some_and(|record| !record.has_ended()) {
                replica.end(stand_in(ticket.id), now_s + STAND_IN_S, now_s).await;
            }
            match deleted {
                Ok(_) => Step::Respond(response),
                Err(error) => Step::Fail(format!("the session was not ended: {error}").into()),
            }
        };
        Step::wait_for(join(marked, deleted).map(|((), step)| step))
    }

    /// Stores a session in the background, if sessions are stored. The session `replaced` ends after `stale_ttl`.
    fn store(&self, ticket: &SessionTicket, replaced: Option<Uuid>, now_s: u64) {
        if !self.is_stored {
            return;
        }
        let remembered = self.remember.as_ref().and_then(|(_, timeouts)| timeouts.rolling);
        let timeout_s = self.timeouts.rolling.or(self.timeouts.absolute).map(|ttl| ttl.max(remembered.unwrap_or(0.0)));
        // A ticket is valid during the last second of its timeout, whereas an entity expires when that second begins.
        let ttl_s = timeout_s.map(|timeout_s| (timeout_s + 1.0).min(ENTITY_TTL_MAX_S) as u64);
        let stale = replaced.map(|id| (id, Some(self.stale_ttl_s.max(1))));
        let writer = Arc::clone(&self.tools.entity_writer);
        let replica = Arc::clone(&self.replica);
        let id = ticket.id;
        let sent = replica.keep(stand_in(id), 0, &[], now_s + STAND_IN_S, now_s);
        let write = async move {
            let replace = |id, ttl_s| writer.replace(SESSIONS.kind, id, session_doc(id, ttl_s, now_s));
            let written = replace(id, ttl_s).await;
            let written = match (written, stale) {
                (Ok(_), Some((id, ttl_s))) => replace(id, ttl_s).await,
                (written, _) => written,
            };
            match written {
                Ok(_) => tokio::time::sleep(STAND_IN_OVERLAP).await,
                Err(error) => tracing::warn!("a session was not stored: {error}"),
            }
            replica.end(stand_in(id), now_s + STAND_IN_S, now_s).await;
        };
        let write = async move { _ = join(sent, write).await };
        if self.tools.tasks.spawn("session", Box::new(|_| Box::pin(write))).is_err() {
            tracing::warn!("a session was not stored: the node is stopping");
        }
    }

    fn set_cookies(&self, headers: &mut HeaderMap, ticket: &SessionTicket, groups: &LoginGroups, now_s: u64) {
        let seal = |purpose| self.sealer.seal(purpose, &groups.encode_after(ticket)?);
        let session = seal(SESSION).and_then(|text| self.cookie.set(&text, None));
        let remembered = self.remember.as_ref().and_then(|(cookie, timeouts)| {
            let max_age_s = timeouts.rolling.or(timeouts.absolute).unwrap_or(COOKIE_AGE_MAX_S).min(COOKIE_AGE_MAX_S);
            cookie.set(&seal(REMEMBER)?, Some((now_s, max_age_s as u64)))
        });
        for value in [session, remembered].into_iter().flatten() {
            headers.append(SET_COOKIE, value);
        }
    }

    fn delete_cookies(&self, headers: &mut HeaderMap) {
        let remembered = self.remember.as_ref().map(|(cookie, _)| cookie);
        for value in [Some(&self.cookie), remembered].into_iter().flatten().filter_map(CookieTemplate::delete) {
            headers.append(SET_COOKIE, value);
        }
    }

    fn set_request_headers(&self, exchange: &mut Exchange<'_>, ticket: &SessionTicket, consumer: &Principal) {
        for property in &self.request_headers {
            let value = self.property(*property, ticket, consumer, exchange.now_s);
            exchange.request_edits.headers.set_trusted_spelled(property.header(), value);
        }
    }

    /// Returns the value of a property as a header; `None` for a timeout that is unlimited.
    fn property(
        &self,
        property: SessionProperty,
        ticket: &SessionTicket,
        consumer: &Principal,
        now_s: u64,
    ) -> Option<HeaderValue> {
        let name = consumer.username_header.as_ref().or(consumer.custom_id_header.as_ref());
        let subject = Some(name.unwrap_or(&consumer.id_header));
        property.value(&SessionFacts { ticket, timeouts: &self.timeouts, audience: &self.audience, subject, now_s })
    }
}

/// Returns the id of the record that stands in for the entity of a session.
fn stand_in(session: Uuid) -> Uuid {
    digest_id([&b"session"[..], session.as_bytes()])
}

/// Returns the document of a session's entity.
fn session_doc(id: Uuid, ttl_s: Option<u64>, now_s: u64) -> Doc {
    let members: [(&str, Value); 3] = [
        ("session_id", id.simple().to_string().into()),
        ("expires", ttl_s.map(|ttl_s| now_s.saturating_add(ttl_s)).into()),
        ("ttl", ttl_s.into()),
    ];
    members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::print_stderr, clippy::print_stdout)]
mod simulation;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
