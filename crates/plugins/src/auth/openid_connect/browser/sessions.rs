//! Sessions: the tokens of a login in encrypted cookies, and the decision when they are refreshed.
//!
//! Providers that rotate refresh tokens end a login whose token is used twice. So shortly before the access token expires,
//! only the node that wrote the cookie refreshes it, and the others go on with the old one. After the expiry any node does.
//!
//! With a `session_storage` other than `cookie`, a logout writes an entity of the kind `sessions` that marks the session as
//! ended. Not the login, because the browser's next request can reach another region before the entity does.

use std::io::{Read, Write};
use std::sync::Arc;

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use futures_util::future::BoxFuture;
use http::HeaderValue;
use http::header::USER_AGENT;
use serde::{Deserialize, Serialize};
use tidegate_core::entity::{Doc, Kind};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
use tidegate_core::plugin::values::parameter::cookie_value;
use uuid::Uuid;

use crate::auth::digest::digest_text;
use crate::auth::openid_connect::browser::cookies::{CookieAttributes, sealer};
use crate::auth::openid_connect::config::{AuthMethod, EngineConfig};
use crate::auth::openid_connect::failure::{AuthFailure, AuthResult};
use crate::auth::openid_connect::request::is_https;
use crate::auth::openid_connect::tokens::TokenSet;
use crate::auth::session::COOKIE_AGE_MAX_S;
use crate::auth::session::property::SessionFacts;
use crate::auth::session::seal::Sealer;
use crate::auth::session::ticket::{ENCODED_LEN, SessionTicket, SessionUse, Timeouts};
use crate::decode::request_headers::remove_named_cookies;

/// Purpose for which the cookie is encrypted. Another format of its content needs another purpose.
const PURPOSE: &str = "openid-connect session 1";
/// Maximum length of the value of one cookie. Browsers keep 4,096 bytes of name and value.
const PART_LEN_MAX: usize = 3_900;
/// Maximum number of cookies of one session.
const PARTS_MAX: usize = 4;
/// Maximum length in bytes of the content after decompression.
const CONTENT_LEN_MAX: u64 = 64 << 10;
/// Longest time in seconds before the expiry of an access token at which it is refreshed.
const EARLY_REFRESH_MAX_S: f64 = 60.0;

pub(crate) struct SessionCookies {
    sealer: Sealer,
    attributes: CookieAttributes,
    /// The names of the cookies for the parts: `session`, `session2` and so on.
    names: Vec<String>,
    audience: String,
    timeouts: Timeouts,
    /// Whether the cookies survive a restart of the browser.
    is_persistent: bool,
    bindings: Vec<SessionBinding>,
    refreshes: bool,
    leeway_s: f64,
    node: Uuid,
    /// `None`: a logout only deletes the cookies.
    entity_writer: Option<Arc<dyn EntityWriter>>,
}

/// A property of the request that must not change during a session.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum SessionBinding {
    Ip,
    Scheme,
    UserAgent,
}

pub(crate) struct BrowserSession {
    ticket: SessionTicket,
    pub(crate) content: SessionContent,
    /// Whether the client needs new cookies.
    pub(crate) is_changed: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SessionContent {
    /// The method that began the session.
    pub(crate) method: AuthMethod,
    pub(crate) client_id: String,
    pub(crate) tokens: TokenSet,
    /// The node that wrote the cookies last.
    node: Uuid,
    /// Digest of the bound properties.
    binding: String,
}

/// What the tokens of a session need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenNeed {
    Nothing,
    /// The access token is still valid, so a failure of the refresh does no harm.
    EarlyRefresh,
    Refresh,
    /// The access token has expired and cannot be refreshed.
    NewLogin,
}

impl SessionCookies {
    pub(crate) fn new(config: &EngineConfig, tools: &Tools) -> Result<Self, String> {
        let (attributes, is_persistent) = (CookieAttributes::new(config, "session"), config.flag("session_remember"));
        let prefix = if is_persistent { "session_remember" } else { "session" };
        let further_names = (2..=PARTS_MAX).map(|number| format!("{}{number}", attributes.name));
        Ok(Self {
            sealer: sealer(config),
            names: [attributes.name.clone()].into_iter().chain(further_names).collect(),
            attributes,
            audience: config.text("session_audience").unwrap_or_default(),
            timeouts: Timeouts {
                idling: config.limit_s("session_idling_timeout").filter(|_| !is_persistent),
                rolling: config.limit_s(&format!("{prefix}_rolling_timeout")),
                absolute: config.limit_s(&format!("{prefix}_absolute_timeout")),
            },
            is_persistent,
            bindings: config.list("session_bind")?,
            refreshes: config.flag("refresh_tokens"),
            leeway_s: config.seconds("leeway").unwrap_or_default(),
            node: tools.node.id,
            entity_writer: (config.value("session_storage") != "cookie").then(|| Arc::clone(&tools.entity_writer)),
        })
    }

    pub(crate) fn start(
        &self,
        exchange: &Exchange<'_>,
        method: AuthMethod,
        client_id: &str,
        tokens: TokenSet,
    ) -> BrowserSession {
        let (client_id, binding) = (client_id.to_owned(), self.binding(exchange));
        BrowserSession {
            ticket: SessionTicket::new(Uuid::nil(), Uuid::nil(), exchange.now_s),
            content: SessionContent { method, client_id, tokens, node: self.node, binding },
            is_changed: true,
        }
    }

    /// Returns the session of a request, unless it has ended.
    pub(crate) fn open(&self, exchange: &Exchange<'_>) -> Option<BrowserSession> {
        let (mut session, now_s) = (self.decode(exchange)?, exchange.now_s);
        let session_use = self.timeouts.check(&session.ticket, now_s)?;
        let is_marked = || exchange.directory.tickets.find::<()>(Kind::SESSIONS, &end_mark(&session), now_s).is_some();
        if session.content.binding != self.binding(exchange) || (self.entity_writer.is_some() && is_marked()) {
            return None;
        }
        // While another node may refresh, a cookie with the old tokens could overwrite the one with the new tokens.
        if session_use != SessionUse::Unchanged && !self.is_refresh_near(&session.content.tokens, now_s) {
            self.renew(&mut session, now_s);
        }
        Some(session)
    }

    pub(crate) fn need(&self, session: &BrowserSession, now_s: u64) -> TokenNeed {
        let SessionContent { tokens, node, .. } = &session.content;
        let has_expired = |leeway_s: f64| tokens.expires_s.is_some_and(|end_s| now_s as f64 >= end_s as f64 + leeway_s);
        match self.is_refresh_near(tokens, now_s) {
            true if has_expired(0.0) => TokenNeed::Refresh,
            true if *node == self.node => TokenNeed::EarlyRefresh,
            false if has_expired(self.leeway_s) => TokenNeed::NewLogin,
            _ => TokenNeed::Nothing,
        }
    }

    /// Restarts the idling and the rolling timeout. The id stays, so that a logout ends all copies of the cookies.
    pub(crate) fn renew(&self, session: &mut BrowserSession, now_s: u64) {
        session.ticket = SessionTicket { renewed_s: now_s, used_s: now_s, ..session.ticket };
        (session.content.node, session.is_changed) = (self.node, true);
    }

    pub(crate) fn facts<'s>(
        &'s self,
        session: &'s BrowserSession,
        subject: Option<&'s HeaderValue>,
        now_s: u64,
    ) -> SessionFacts<'s> {
        SessionFacts { ticket: &session.ticket, timeouts: &self.timeouts, audience: &self.audience, subject, now_s }
    }

    /// Sets the cookies if the session has changed. The first one begins with their number.
    pub(crate) fn save(&self, exchange: &mut Exchange<'_>, session: &BrowserSession) -> AuthResult<()> {
        if !session.is_changed {
            return Ok(());
        }
        let text = self.encode(session).filter(|text| text.len() <= PARTS_MAX * PART_LEN_MAX).ok_or_else(|| {
            AuthFailure::Provider(format!(
                "the tokens do not fit into {PARTS_MAX} cookies: ask for fewer scopes or claims"
            ))
        })?;
        let Timeouts { rolling, absolute, .. } = self.timeouts;
        let max_age_s =
            self.is_persistent.then(|| rolling.or(absolute).unwrap_or(f64::MAX).min(COOKIE_AGE_MAX_S) as u64);
        let count = text.len().div_ceil(PART_LEN_MAX);
        for (position, (name, part)) in self.names.iter().zip(text.as_bytes().chunks(PART_LEN_MAX)).enumerate() {
            let part = String::from_utf8_lossy(part);
            let value = if position == 0 { format!("{count}.{part}") } else { part.into_owned() };
            self.attributes.set(exchange, name, &value, max_age_s);
        }
        self.delete_from(exchange, count);
        Ok(())
    }

    /// Deletes the cookies that the request has.
    pub(crate) fn delete(&self, exchange: &mut Exchange<'_>) {
        self.delete_from(exchange, 0);
    }

    /// Removes the cookies from the request for the upstream.
    pub(crate) fn hide(&self, exchange: &mut Exchange<'_>) {
        remove_named_cookies(exchange, &self.names);
    }

    /// Ends all copies of a session's cookies, if the config has a storage. The mark lasts until they would end anyway.
    pub(crate) fn mark_as_ended(
        &self,
        session: &BrowserSession,
    ) -> Option<BoxFuture<'static, Result<Doc, EntityWriteError>>> {
        let Timeouts { rolling, absolute, .. } = self.timeouts;
        let ttl_s = absolute.or(rolling).filter(|ttl_s| *ttl_s <= COOKIE_AGE_MAX_S).map(|ttl_s| ttl_s as u64 + 1);
        let doc =
            Doc::from_iter([("session_id".to_owned(), end_mark(session).into()), ("ttl".to_owned(), ttl_s.into())]);
        Some(self.entity_writer.as_ref()?.replace(Kind::SESSIONS, session.ticket.id, doc))
    }

    fn delete_from(&self, exchange: &mut Exchange<'_>, first: usize) {
        let headers = exchange.request.header_map();
        for name in self.names.iter().skip(first).filter(|name| cookie_value(headers, name).is_some()) {
            self.attributes.delete(exchange, name);
        }
    }

    /// Whether the tokens can be refreshed, and the access token is in the last part of its life or beyond it.
    fn is_refresh_near(&self, tokens: &TokenSet, now_s: u64) -> bool {
        let Some(expires_s) = tokens.expires_s.filter(|_| self.refreshes && tokens.refresh.is_some()) else {
            return false;
        };
        let life_s = expires_s.saturating_sub(tokens.received_s) as f64;
        let early_s = (life_s.min(self.timeouts.idling.unwrap_or(f64::MAX)) / 4.0).min(EARLY_REFRESH_MAX_S);
        now_s as f64 >= expires_s as f64 - early_s
    }

    fn binding(&self, exchange: &Exchange<'_>) -> String {
        let value = |binding: &SessionBinding| match binding {
            SessionBinding::Ip => exchange.client_ip.to_canonical().to_string().into_bytes(),
            SessionBinding::Scheme => vec![u8::from(is_https(exchange))],
            SessionBinding::UserAgent => {
                exchange.request.header_map().get(USER_AGENT).map_or(Vec::new(), |it| it.as_bytes().into())
            }
        };
        if self.bindings.is_empty() { String::new() } else { digest_text(self.bindings.iter().map(value)) }
    }

    /// Returns the ticket and the compressed JSON of the content, encrypted.
    fn encode(&self, session: &BrowserSession) -> Option<String> {
        let mut encoder = DeflateEncoder::new(session.ticket.encode().to_vec(), Compression::default());
        encoder.write_all(&serde_json::to_vec(&session.content).ok()?).ok()?;
        self.sealer.seal(PURPOSE, &encoder.finish().ok()?)
    }

    fn decode(&self, exchange: &Exchange<'_>) -> Option<BrowserSession> {
        let part = |name: &String| cookie_value(exchange.request.header_map(), name);
        let [count @ b'1'..=b'9', b'.', first @ ..] = part(self.names.first()?)? else { return None };
        let mut text = first.to_vec();
        for name in self.names.get(1..usize::from(count - b'0'))? {
            text.extend_from_slice(part(name)?);
        }
        let bytes = self.sealer.open(PURPOSE, &text)?;
        let (ticket, compressed) = bytes.split_at_checked(ENCODED_LEN)?;
        let mut json = Vec::new();
        DeflateDecoder::new(compressed).take(CONTENT_LEN_MAX).read_to_end(&mut json).ok()?;
        let content = serde_json::from_slice(&json).ok()?;
        Some(BrowserSession { ticket: SessionTicket::decode(ticket)?, content, is_changed: false })
    }
}

/// Returns `session_id` of the entity that marks a session as ended.
fn end_mark(session: &BrowserSession) -> String {
    format!("ended-{}", session.ticket.id.simple())
}
