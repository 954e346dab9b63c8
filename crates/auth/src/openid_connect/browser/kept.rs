//! The records of sessions in the cluster: the tokens of a kept session, the result of a refresh, the mark of a logout.
//!
//! The id and the key of a record derive from a secret that only the cookie has. So neither a node's file nor the config
//! reveals the tokens.

use std::borrow::Cow;
use std::sync::Arc;

use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::sessions::logouts::SessionStanding;
use tidegate_core::plugin::tools::sessions::marks::SessionLogin;
use tidegate_core::plugin::tools::sessions::replica::{PeerUnreachable, SessionReplica};
use tidegate_core::plugin::tools::sessions::table::{CONTENT_LEN_MAX, KeptSession};
use tidegate_core::plugin::tools::tasks::Tasks;
use uuid::Uuid;

use crate::digest::{digest_id, digest_text};
use crate::openid_connect::browser::logout::RevokedTokens;
use crate::openid_connect::browser::packing::{pack, unpack};
use crate::openid_connect::config::AuthMethod;
use crate::openid_connect::failure::{AuthFailure, AuthResult};
use crate::openid_connect::provider::lookups::spawn;
use crate::openid_connect::tokens::TokenSet;
use crate::session::seal::Sealer;
use crate::session::ticket::{SessionTicket, Timeouts};

/// Purpose for which tokens are encrypted. Another format needs another purpose.
const PURPOSE: &str = "openid-connect tokens 1";
/// Seconds by which a record outlasts its cookie at least, for nodes whose clocks differ.
const MARGIN_S: u64 = 60;
/// Most seconds that a record gets beyond that, so that few requests move its expiry.
const RESERVE_MAX_S: u64 = 3_600;
/// Most seconds for which the result of a refresh is kept. It shares its memory with the kept sessions.
const REFRESHED_MAX_S: f64 = 86_400.0;
/// Seconds for which a logout asks for the revocation of new tokens. A refresh ends much earlier.
const REVOCATION_S: u64 = 600;

pub(crate) const ENDED: AuthFailure = AuthFailure::Invalid(Cow::Borrowed("a logout has ended the session"));
const TOO_LONG: &str =
    "the tokens are too long for a session, with more than 128 KiB after compression: ask for fewer scopes or claims";

#[derive(Clone)]
pub(crate) struct SessionRecords {
    pub(crate) replica: Arc<SessionReplica>,
    pub(crate) tasks: Arc<dyn Tasks>,
    /// Seconds for which the result of a refresh is kept.
    refreshed_s: u64,
}

/// Finds and decrypts the records of one session. The version of its tokens is `TokenSet::received_s`.
#[derive(Clone, Copy)]
pub(crate) struct RecordKey {
    secret: Uuid,
    pub(crate) tokens_id: Uuid,
    /// Its `mark_id` differs from `tokens_id` if other sessions may have the same tokens.
    pub(crate) login: SessionLogin,
}

impl RecordKey {
    /// Returns the secret of a new session, which its ticket has as `credential`. A program that ignores cookies begins a
    /// session with each request, so all that begin with the same cached tokens share one record.
    pub(crate) fn new_secret(method: AuthMethod, tokens: &TokenSet) -> Uuid {
        if method == AuthMethod::AuthorizationCode { Uuid::new_v4() } else { digest_id(tokens.texts()) }
    }

    pub(crate) fn of(ticket: &SessionTicket, method: AuthMethod) -> Self {
        // A session that the first build of 0.2.0 created has a nil `credential`, so its id serves as the secret.
        let secret = if ticket.credential.is_nil() { ticket.id } else { ticket.credential };
        let tokens_id = digest_id([&b"tokens"[..], secret.as_bytes()]);
        let is_alone = method == AuthMethod::AuthorizationCode;
        let mark_id = if is_alone { tokens_id } else { digest_id([&b"mark"[..], ticket.id.as_bytes()]) };
        Self { secret, tokens_id, login: SessionLogin { mark_id, ..ticket.login() } }
    }

    /// Returns the tokens in a record.
    pub(crate) fn open(&self, record: &KeptSession) -> AuthResult<TokenSet> {
        let bytes = self.sealer().open_bytes(PURPOSE, record.content.to_vec());
        bytes.and_then(|bytes| unpack(&bytes)).ok_or(ENDED)
    }

    fn seal(&self, tokens: &TokenSet) -> Option<Vec<u8>> {
        self.sealer().seal_bytes(PURPOSE, &pack(&[], tokens)?).filter(|sealed| sealed.len() <= CONTENT_LEN_MAX)
    }

    fn revocation_id(&self) -> Uuid {
        digest_id([&b"revocation"[..], self.login.mark_id.as_bytes()])
    }

    fn sealer(&self) -> Sealer {
        Sealer::new(&digest_text([&b"key"[..], self.secret.as_bytes()]), PURPOSE)
    }
}

impl SessionRecords {
    pub(crate) fn new(tools: &Tools, timeouts: &Timeouts) -> Self {
        let replica = tools.tasks.sessions();
        replica.activate_for(timeouts.lifetime());

        let limits_s = [timeouts.idling, timeouts.rolling, timeouts.absolute];
        let refreshed_s = limits_s.into_iter().flatten().fold(REFRESHED_MAX_S, f64::min) as u64;
        Self { replica, tasks: Arc::clone(&tools.tasks), refreshed_s }
    }

    /// Whether this node has the mark of the session's logout.
    pub(crate) fn has_ended(&self, key: &RecordKey, now_s: u64) -> bool {
        self.replica.standing(&key.login, now_s) == SessionStanding::Ended
    }

    /// Fails if a logout has ended the session. Asks the peers if this node may have missed it.
    pub(crate) async fn check_open(&self, key: &RecordKey, now_s: u64) -> AuthResult<()> {
        if self.replica.standing(&key.login, now_s) == SessionStanding::InDoubt {
            self.replica.ask_for_logout(&key.login, now_s).await.map_err(|PeerUnreachable| AuthFailure::SessionAway)?;
        }
        if self.has_ended(key, now_s) { Err(ENDED) } else { Ok(()) }
    }

    /// Returns the tokens that this node has, unless they are older than `version` or in doubt.
    pub(crate) fn find(&self, key: &RecordKey, version: u64, now_s: u64) -> Option<TokenSet> {
        let record = self.replica.find(key.tokens_id, now_s)?;
        (record.head.version >= version && !record.is_in_doubt).then(|| key.open(&record).ok())?
    }

    /// Returns the newest tokens that any node has, unless they are older than `version`.
    pub(crate) async fn search(&self, key: &RecordKey, version: u64, now_s: u64) -> AuthResult<TokenSet> {
        if key.login.mark_id != key.tokens_id {
            let _ = self.replica.search(key.login.mark_id, 0, now_s).await;
        }
        match self.replica.search(key.tokens_id, version, now_s).await {
            _ if self.has_ended(key, now_s) => Err(ENDED),
            Ok(Some(record)) => key.open(&record),
            Ok(None) => Err(AuthFailure::Invalid("no node has the tokens of the session".into())),
            Err(PeerUnreachable) => Err(AuthFailure::SessionAway),
        }
    }

    /// Lets all nodes have these tokens, or newer ones, until `end_s`. Does not wait for them.
    pub(crate) fn keep(&self, key: &RecordKey, tokens: &TokenSet, end_s: u64, now_s: u64) -> AuthResult<()> {
        let expires_s = end_s + MARGIN_S + (end_s.saturating_sub(now_s) / 2).min(RESERVE_MAX_S);
        match self.replica.find(key.tokens_id, now_s).filter(|record| record.head.version >= tokens.received_s) {
            Some(record) if record.head.expires_s >= end_s + MARGIN_S => {}
            Some(record) => self.replica.extend(&record, expires_s, now_s),
            None => self.replace(key, tokens, expires_s, now_s)?,
        }
        Ok(())
    }

    /// Gives all nodes the result of a refresh, for the requests that still have the cookie with the `old` tokens. The
    /// response with the new cookie may be lost, so the result lasts as long as the old one can return.
    pub(crate) fn keep_refreshed(&self, key: &RecordKey, old: &TokenSet, new: &TokenSet, now_s: u64) -> AuthResult<()> {
        if new.received_s == old.received_s {
            return Ok(());
        }
        self.replace(key, new, old.expires_s.unwrap_or_default().max(now_s + self.refreshed_s) + MARGIN_S, now_s)
    }

    /// Asks all nodes to revoke the tokens that a refresh of the session gives them from now on.
    pub(crate) async fn request_revocation(&self, key: &RecordKey, revoked: RevokedTokens, now_s: u64) {
        let content = [revoked.access, revoked.refresh].map(u8::from);
        self.replica.keep(key.revocation_id(), 0, &content, now_s + REVOCATION_S, now_s).await;
    }

    pub(crate) fn requested_revocation(&self, key: &RecordKey, now_s: u64) -> Option<RevokedTokens> {
        let record = self.replica.find(key.revocation_id(), now_s)?;
        let &[access, refresh] = record.content.first_chunk::<2>()?;
        Some(RevokedTokens { access: access != 0, refresh: refresh != 0 })
    }

    fn replace(&self, key: &RecordKey, tokens: &TokenSet, expires_s: u64, now_s: u64) -> AuthResult<()> {
        let content = key.seal(tokens).ok_or_else(|| AuthFailure::Provider(TOO_LONG.to_owned()))?;
        let sent = self.replica.keep(key.tokens_id, tokens.received_s, &content, expires_s, now_s);
        spawn(&*self.tasks, async move { _ = sent.await });
        Ok(())
    }
}
