//! Sessions: the tokens of a login in encrypted cookies or in the cluster, and the decision when they are refreshed.
//!
//! A session is kept by the cluster if its cookies would be too long, or if the config names a storage. Its one cookie then
//! has no tokens, only their version.
//!
//! Providers that rotate refresh tokens end a login whose token is used twice. So shortly before the access token expires,
//! only the node that wrote the cookie refreshes it, and the others go on with the old one. After the expiry any node may,
//! and the cluster lets one of them do it for all.
//!
//! A logout marks the session as ended on all members of the cluster. With a `session_storage` other than `cookie` it also
//! writes an entity of the kind `sessions`, which reaches nodes without a mesh and those of the first build of 0.2.0.

use std::sync::Arc;

use http::HeaderValue;
use http::header::USER_AGENT;
use serde::{Deserialize, Serialize};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
use tidegate_core::plugin::tools::sessions::logouts::SessionStanding;
use tidegate_core::plugin::values::parameter::cookie_value;
use tidegate_entity::{Doc, Kind};
use tidegate_plugin_kit::decode::request_headers::remove_named_cookies;
use uuid::Uuid;

use crate::digest::digest_text;
use crate::openid_connect::browser::cookies::{CookieAttributes, sealer};
use crate::openid_connect::browser::kept::{RecordKey, SessionRecords};
use crate::openid_connect::browser::packing::{pack, unpack};
use crate::openid_connect::config::{AuthMethod, EngineConfig};
use crate::openid_connect::failure::{AuthFailure, AuthResult};
use crate::openid_connect::request::is_https;
use crate::openid_connect::tokens::TokenSet;
use crate::session::COOKIE_AGE_MAX_S;
use crate::session::property::SessionFacts;
use crate::session::seal::Sealer;
use crate::session::ticket::{ENCODED_LEN, SessionTicket, SessionUse, Timeouts};

/// Purpose for which the cookie is encrypted. Another format of its content needs another purpose.
const PURPOSE: &str = "openid-connect session 1";
/// The same for the cookie of a kept session.
const KEPT_PURPOSE: &str = "openid-connect kept session 1";
/// Maximum length of the value of one cookie. Browsers keep 4,096 bytes of name and value.
const PART_LEN_MAX: usize = 3_900;
/// Maximum number of cookies of one session.
const PARTS_MAX: usize = 4;
/// Bytes of the header `Cookie` that always remain for the names, and for other cookies.
const OTHER_COOKIES_LEN: usize = 512;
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
    pub(crate) records: SessionRecords,
    /// `None` unless the config names a storage.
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
    pub(crate) key: RecordKey,
    pub(crate) content: SessionContent,
    /// Whether the cluster keeps the tokens. Until they are found, those of `content` are empty.
    is_kept: bool,
    /// Whether a peer may have a logout of the session that this node lacks.
    pub(crate) is_in_doubt: bool,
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
    /// The cluster keeps the tokens, and this node has to ask its peers.
    Search,
    /// The access token is still valid, so a failure of the refresh does no harm.
    EarlyRefresh,
    Refresh,
    /// The access token has expired and cannot be refreshed.
    NewLogin,
}

impl SessionCookies {
    pub(crate) fn new(config: &EngineConfig, tools: &Tools) -> Result<Self, String> {
        let attributes = CookieAttributes::new(config, "session");
        let is_persistent = config.flag("session_remember");
        let prefix = if is_persistent { "session_remember" } else { "session" };
        let further_names = (2..=PARTS_MAX).map(|number| format!("{}{number}", attributes.name));
        let timeouts = Timeouts {
            idling: config.limit_s("session_idling_timeout").filter(|_| !is_persistent),
            rolling: config.limit_s(&format!("{prefix}_rolling_timeout")),
            absolute: config.limit_s(&format!("{prefix}_absolute_timeout")),
        };
        Ok(Self {
            sealer: sealer(config),
            names: [attributes.name.clone()].into_iter().chain(further_names).collect(),
            attributes,
            audience: config.text("session_audience").unwrap_or_default(),
            timeouts,
            is_persistent,
            bindings: config.list("session_bind")?,
            refreshes: config.flag("refresh_tokens"),
            leeway_s: config.seconds("leeway").unwrap_or_default(),
            node: tools.node.id,
            records: SessionRecords::new(tools, &timeouts),
            entity_writer: (config.value("session_storage") != "cookie").then(|| Arc::clone(&tools.entity_writer)),
        })
    }

    pub(crate) fn start(
        &self,
        exchange: &Exchange<'_>,
        method: AuthMethod,
        client_id: &str,
        user: Uuid,
        tokens: TokenSet,
    ) -> BrowserSession {
        let client_id = client_id.to_owned();
        let binding = self.binding(exchange);
        let ticket = SessionTicket::new(user, RecordKey::new_secret(method, &tokens), exchange.now_s);
        BrowserSession {
            ticket,
            key: RecordKey::of(&ticket, method),
            is_kept: false,
            is_in_doubt: false,
            content: SessionContent { method, client_id, tokens, node: self.node, binding },
            is_changed: true,
        }
    }

    /// Returns the session of a request with the newest tokens that this node has, unless a logout has ended it. Its
    /// timeouts may have passed.
    pub(crate) fn open(&self, exchange: &Exchange<'_>) -> Option<BrowserSession> {
        let mut session = self.decode(exchange)?;
        let now_s = exchange.now_s;
        let is_marked = || exchange.directory.tickets.find::<()>(Kind::SESSIONS, &end_mark(&session), now_s).is_some();
        let standing = self.records.replica.standing(&session.key.login, now_s);
        if session.content.binding != self.binding(exchange) || standing == SessionStanding::Ended || is_marked() {
            return None;
        }

        session.is_in_doubt = standing == SessionStanding::InDoubt;
        let version = session.content.tokens.received_s;
        if let Some(tokens) =
            self.records.find(&session.key, version.saturating_add(u64::from(!session.is_kept)), now_s)
        {
            session.is_changed = tokens.received_s > version;
            session.content.tokens = tokens;
        }
        Some(session)
    }

    /// Counts a request as a use of the session. Returns false if a timeout has ended it.
    pub(crate) fn resume(&self, session: &mut BrowserSession, now_s: u64) -> bool {
        let Some(session_use) = self.timeouts.check(&session.ticket, now_s) else { return false };
        // While another node may refresh, a cookie with the old tokens could overwrite the one with the new tokens.
        let is_safe = session.is_kept || !self.is_refresh_near(&session.content.tokens, now_s);
        if session.is_changed || (session_use != SessionUse::Unchanged && is_safe) {
            self.renew(session, now_s);
        } else if session_use != SessionUse::Unchanged && self.records.replica.is_shared() {
            // So this node refreshes, which records the use too.
            session.content.node = self.node;
        }
        true
    }

    pub(crate) fn need(&self, session: &BrowserSession, now_s: u64) -> TokenNeed {
        let SessionContent { tokens, node, .. } = &session.content;
        let has_expired = |leeway_s: f64| tokens.expires_s.is_some_and(|end_s| now_s as f64 >= end_s as f64 + leeway_s);
        match self.is_refresh_near(tokens, now_s) {
            _ if tokens.access.is_empty() => TokenNeed::Search,
            true if has_expired(0.0) => TokenNeed::Refresh,
            true if *node == self.node => TokenNeed::EarlyRefresh,
            false if has_expired(self.leeway_s) => TokenNeed::NewLogin,
            _ => TokenNeed::Nothing,
        }
    }

    /// Returns the tokens of a kept session from the peers.
    pub(crate) async fn search(&self, session: &BrowserSession, now_s: u64) -> AuthResult<TokenSet> {
        self.records.search(&session.key, session.content.tokens.received_s, now_s).await
    }

    /// Replaces the tokens. With newer ones, the client needs new cookies.
    pub(crate) fn adopt(&self, session: &mut BrowserSession, tokens: TokenSet, now_s: u64) {
        if tokens.received_s > session.content.tokens.received_s {
            self.renew(session, now_s);
        }
        session.content.tokens = tokens;
    }

    /// Restarts the idling and the rolling timeout. The id stays, so that a logout ends all copies of the cookies.
    fn renew(&self, session: &mut BrowserSession, now_s: u64) {
        session.ticket = SessionTicket { renewed_s: now_s, used_s: now_s, ..session.ticket };
        session.content.node = self.node;
        session.is_changed = true;
    }

    pub(crate) fn facts<'s>(
        &'s self,
        session: &'s BrowserSession,
        subject: Option<&'s HeaderValue>,
        now_s: u64,
    ) -> SessionFacts<'s> {
        SessionFacts { ticket: &session.ticket, timeouts: &self.timeouts, audience: &self.audience, subject, now_s }
    }

    /// Sets the cookies if the session has changed. The first one begins with their number, or with 0 if the cluster keeps
    /// the tokens.
    pub(crate) fn save(&self, exchange: &mut Exchange<'_>, session: &BrowserSession) -> AuthResult<()> {
        // Without its tokens a session is not renewed, so that its timeout ends the wait for a node that never returns.
        if !session.is_changed || session.content.tokens.access.is_empty() {
            return Ok(());
        }
        let len_max = if session.is_kept { 0 } else { self.cookies_len_max() };
        let whole = (len_max > 0).then(|| self.encode(PURPOSE, &session.ticket, &session.content)).flatten();
        let (count, text) = match whole.filter(|text| text.len() <= len_max) {
            Some(text) => (text.len().div_ceil(PART_LEN_MAX), text),
            None => (0, self.keep(session, exchange.now_s)?),
        };
        let Timeouts { rolling, absolute, .. } = self.timeouts;
        let max_age_s =
            self.is_persistent.then(|| rolling.or(absolute).unwrap_or(f64::MAX).min(COOKIE_AGE_MAX_S) as u64);
        for (position, (name, part)) in self.names.iter().zip(text.as_bytes().chunks(PART_LEN_MAX)).enumerate() {
            let part = String::from_utf8_lossy(part);
            let value = if position == 0 { format!("{count}.{part}") } else { part.into_owned() };
            self.attributes.set(exchange, name, &value, max_age_s);
        }
        self.delete_from(exchange, count.max(1));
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

    /// Ends all copies of a session's cookies. The entity lasts until no route would accept them anyway.
    pub(crate) fn end(
        &self,
        session: &BrowserSession,
        now_s: u64,
    ) -> impl Future<Output = Result<(), EntityWriteError>> + use<> {
        let life_s = self.records.replica.longest_lifetime().unrenewed_s;
        let ttl_s = (life_s as f64 <= COOKIE_AGE_MAX_S).then(|| life_s + 1);
        let doc =
            Doc::from_iter([("session_id".to_owned(), end_mark(session).into()), ("ttl".to_owned(), ttl_s.into())]);
        let written = self.entity_writer.as_ref().map(|writer| writer.replace(Kind::SESSIONS, session.ticket.id, doc));
        // The write goes on without its future. The logout waits for it only if some nodes depend on it.
        let written = written.filter(|_| !session.is_kept && !self.records.replica.is_shared());
        let marked = self.records.replica.log_out(&session.key.login, now_s);
        async move {
            marked.await;
            match written {
                Some(written) => written.await.map(drop),
                None => Ok(()),
            }
        }
    }

    /// Returns the length in bytes up to which tokens go into cookies. While a node may be unable to find a kept session,
    /// that is all that a request can have.
    fn cookies_len_max(&self) -> usize {
        let line_max = self.records.replica.options.header_line_max;
        match (self.records.replica.is_shared(), &self.entity_writer) {
            (true, Some(_)) => 0,
            (true, None) => PART_LEN_MAX.min(line_max / 2),
            (false, _) => line_max.saturating_sub(OTHER_COOKIES_LEN).min(PARTS_MAX * PART_LEN_MAX),
        }
    }

    /// Gives the tokens to the cluster, and returns the text of the cookie.
    fn keep(&self, session: &BrowserSession, now_s: u64) -> AuthResult<String> {
        let SessionContent { method, client_id, tokens, node, binding } = &session.content;
        let left_s = self.timeouts.remaining(&session.ticket, now_s).into_iter().flatten();
        self.records.keep(&session.key, tokens, now_s + left_s.fold(COOKIE_AGE_MAX_S, f64::min) as u64, now_s)?;

        let tokens = TokenSet { received_s: tokens.received_s, ..TokenSet::default() };
        let client_id = client_id.clone();
        let binding = binding.clone();
        let content = SessionContent { method: *method, client_id, tokens, node: *node, binding };
        let text = self.encode(KEPT_PURPOSE, &session.ticket, &content);
        text.ok_or_else(|| AuthFailure::Provider("there is no source of randomness".to_owned()))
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
    fn encode(&self, purpose: &'static str, ticket: &SessionTicket, content: &SessionContent) -> Option<String> {
        self.sealer.seal(purpose, &pack(&ticket.encode(), content)?)
    }

    fn decode(&self, exchange: &Exchange<'_>) -> Option<BrowserSession> {
        let part = |name: &String| cookie_value(exchange.request.header_map(), name);
        let [count @ b'0'..=b'9', b'.', first @ ..] = part(self.names.first()?)? else { return None };
        let mut text = first.to_vec();
        let is_kept = *count == b'0';
        for name in self.names.get(1..usize::from(count - b'0').max(1))? {
            text.extend_from_slice(part(name)?);
        }
        let bytes = self.sealer.open(if is_kept { KEPT_PURPOSE } else { PURPOSE }, &text)?;
        let (ticket, compressed) = bytes.split_at_checked(ENCODED_LEN)?;
        let ticket = SessionTicket::decode(ticket)?;
        let content = unpack::<SessionContent>(compressed)?;
        Some(BrowserSession {
            ticket,
            key: RecordKey::of(&ticket, content.method),
            content,
            is_kept,
            is_in_doubt: false,
            is_changed: false,
        })
    }
}

/// Returns `session_id` of the entity that marks a session as ended.
fn end_mark(session: &BrowserSession) -> String {
    format!("ended-{}", session.ticket.id.simple())
}
