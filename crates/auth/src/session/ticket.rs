//! A session's content and its timeouts.
//!
//! A session ends after `idling` seconds without a request, `rolling` seconds without a renewal, or `absolute` seconds
//! after the login. A renewal gives the session a new id with the same first half, by which a logout ends all its cookies.

use tidegate_core::plugin::tools::sessions::marks::{SessionLifetime, SessionLogin};
use uuid::Uuid;

/// Share of the rolling timeout after which a session is renewed.
const RENEWAL_SHARE: f64 = 0.75;
/// Time in seconds since the stored last use after which a request updates it, which sends a new cookie. Short idling
/// timeouts shorten this time.
const TOUCH_INTERVAL_S: f64 = 60.0;
/// Length of an encoded ticket in bytes.
pub(crate) const ENCODED_LEN: usize = 3 * 16 + 3 * 8;

/// The content of a session cookie. Times are in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionTicket {
    pub(crate) id: Uuid,
    pub(crate) consumer: Uuid,
    pub(crate) credential: Uuid,
    /// Time of the login.
    pub(crate) created_s: u64,
    /// Time of the last renewal.
    pub(crate) renewed_s: u64,
    /// Approximate time of the last use; see `TOUCH_INTERVAL_S`.
    pub(crate) used_s: u64,
}

/// Timeouts in seconds; `None`: unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Timeouts {
    pub(crate) idling: Option<f64>,
    pub(crate) rolling: Option<f64>,
    pub(crate) absolute: Option<f64>,
}

/// What happens with a valid session at a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionUse {
    /// The ticket remains valid as it is.
    Unchanged,
    /// The ticket gets a new time of use.
    Touched,
    /// The session gets a new id.
    Renewed,
}

impl SessionTicket {
    pub(crate) fn new(consumer: Uuid, credential: Uuid, now_s: u64) -> Self {
        let id = Uuid::new_v4();
        Self { id, consumer, credential, created_s: now_s, renewed_s: now_s, used_s: now_s }
    }

    /// Returns the ticket after a renewal.
    pub(crate) fn renewed(self, now_s: u64) -> Self {
        let id = Uuid::from_u64_pair(self.id.as_u64_pair().0, Uuid::new_v4().as_u64_pair().1);
        Self { id, renewed_s: now_s, used_s: now_s, ..self }
    }

    /// Returns what the ticket has in common with its renewals.
    pub(crate) fn login(&self) -> SessionLogin {
        let mark_id = Uuid::from_u64_pair(self.id.as_u64_pair().0, self.created_s);
        // Older cookies of `openid-connect` name no user.
        let user = if self.consumer.is_nil() { self.id } else { self.consumer };
        SessionLogin { mark_id, user, login_s: self.created_s }
    }

    pub(crate) fn encode(&self) -> [u8; ENCODED_LEN] {
        let mut bytes = [0; ENCODED_LEN];
        let ids = [self.id, self.consumer, self.credential];
        for (part, id) in bytes.as_chunks_mut::<16>().0.iter_mut().zip(ids) {
            part.copy_from_slice(id.as_bytes());
        }
        for (part, time) in
            bytes[48..].as_chunks_mut::<8>().0.iter_mut().zip([self.created_s, self.renewed_s, self.used_s])
        {
            part.copy_from_slice(&time.to_be_bytes());
        }
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; ENCODED_LEN] = bytes.try_into().ok()?;
        let id = |at: usize| Uuid::from_slice(&bytes[16 * at..16 * (at + 1)]).unwrap_or_default();
        let time = |at: usize| {
            let time = bytes[48 + 8 * at..].first_chunk().copied().unwrap_or_default();
            u64::from_be_bytes(time)
        };
        Some(Self {
            id: id(0),
            consumer: id(1),
            credential: id(2),
            created_s: time(0),
            renewed_s: time(1),
            used_s: time(2),
        })
    }
}

impl Timeouts {
    pub(crate) fn lifetime(&self) -> SessionLifetime {
        let seconds = |limit: Option<f64>| limit.map_or(u64::MAX, |limit| limit as u64);
        SessionLifetime { after_login_s: seconds(self.absolute), unrenewed_s: seconds(self.absolute.or(self.rolling)) }
    }

    /// Returns what happens with a session that is used at this time; `None` if it has ended.
    pub(crate) fn check(&self, ticket: &SessionTicket, now_s: u64) -> Option<SessionUse> {
        let since = |time_s: u64| now_s.saturating_sub(time_s) as f64;
        let is_over = |since_s: u64, limit: Option<f64>| limit.is_some_and(|limit| since(since_s) > limit);
        if is_over(ticket.used_s, self.idling)
            || is_over(ticket.renewed_s, self.rolling)
            || is_over(ticket.created_s, self.absolute)
        {
            return None;
        }
        if is_over(ticket.renewed_s, self.rolling.map(|limit| limit * RENEWAL_SHARE)) {
            return Some(SessionUse::Renewed);
        }
        // With a short timeout, the last use has to be known more precisely.
        let interval = self.idling.map(|limit| (limit / 4.0).min(TOUCH_INTERVAL_S));
        Some(if is_over(ticket.used_s, interval) { SessionUse::Touched } else { SessionUse::Unchanged })
    }

    /// Returns the seconds until the idling, the rolling and the absolute timeout end the session. `None`: unlimited.
    pub(crate) fn remaining(&self, ticket: &SessionTicket, now_s: u64) -> [Option<f64>; 3] {
        let until = |start_s: u64, limit: Option<f64>| Some((limit? - now_s.saturating_sub(start_s) as f64).max(0.0));
        [
            until(ticket.used_s, self.idling),
            until(ticket.renewed_s, self.rolling),
            until(ticket.created_s, self.absolute),
        ]
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const LOGIN: u64 = 1_000_000;

    fn ticket() -> SessionTicket {
        SessionTicket::new(Uuid::from_u128(1), Uuid::from_u128(2), LOGIN)
    }

    #[test]
    fn an_encoded_ticket_is_decoded_unchanged() {
        let ticket = SessionTicket { renewed_s: 2, used_s: 3, ..ticket() };
        assert_eq!(SessionTicket::decode(&ticket.encode()), Some(ticket));
        assert_eq!(SessionTicket::decode(&ticket.encode()[1..]), None);
    }

    #[test]
    fn each_timeout_ends_the_session() {
        let check = |timeouts: [f64; 3], used_s: u64, renewed_s: u64, after_s: u64, expected: Option<SessionUse>| {
            let [idling, rolling, absolute] = timeouts.map(|limit| Some(limit).filter(|limit| *limit > 0.0));
            let ticket = SessionTicket { used_s: LOGIN + used_s, renewed_s: LOGIN + renewed_s, ..ticket() };
            let found = Timeouts { idling, rolling, absolute }.check(&ticket, LOGIN + after_s);
            assert_eq!(found, expected, "{timeouts:?} {used_s} {renewed_s} {after_s}");
        };
        let defaults = [900.0, 3600.0, 86_400.0];
        check(defaults, 0, 0, 60, Some(SessionUse::Unchanged));
        check(defaults, 0, 0, 61, Some(SessionUse::Touched));
        check(defaults, 0, 0, 901, None);
        check(defaults, 2_690, 0, 2_700, Some(SessionUse::Unchanged));
        check(defaults, 2_690, 0, 2_701, Some(SessionUse::Renewed));
        check(defaults, 3_600, 0, 3_601, None);
        check(defaults, 86_400, 86_400, 86_400, Some(SessionUse::Unchanged));
        check(defaults, 86_400, 86_400, 86_401, None);
        check([8.0, 0.0, 0.0], 0, 0, 3, Some(SessionUse::Touched));
        check([0.0, 0.0, 0.0], 0, 0, 1_000_000, Some(SessionUse::Unchanged));
    }
}
