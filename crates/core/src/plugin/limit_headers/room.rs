//! What a plugin reports about one limit: its constant label, and the room that a client has under it.

use http::HeaderValue;

use crate::http1::header_name::StaticHeaderName;
use crate::plugin::values::short_value;
use crate::plugin::values::utf8_value::utf8_value;

/// How one limit appears in response headers. Built with its instance.
#[derive(Clone, Debug)]
pub struct LimitLabel {
    pub(super) names: Option<&'static [StaticHeaderName; 2]>,
    pub(super) limit: HeaderValue,
    /// `None` unless the limit counts requests.
    pub(super) policy: Option<RequestPolicy>,
    pub(super) is_shown: bool,
    pub(super) has_ietf_fields: bool,
}

/// A limit on requests, as the IETF fields describe it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestPolicy {
    /// The beginning of its name, of letters and hyphens. The window follows.
    pub prefix: &'static str,
    pub length_s: u64,
    pub limit: f64,
}

/// The room of a client under one limit, after the present request.
#[derive(Clone, Copy, Debug)]
pub struct LimitRoom {
    standing: RoomStanding,
    /// In the unit of the limit.
    pub(super) remaining: f64,
    /// Seconds until the window ends; for a full limit, until it has room. Shown only for a limit on requests.
    pub(super) reset_s: u64,
}

/// What a limit would do with another request like the present one. The tightest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RoomStanding {
    Full,
    Open,
    Unenforced,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PolicyRoom {
    pub policy: RequestPolicy,
    pub room: LimitRoom,
}

impl LimitLabel {
    /// Returns the label of a limit on something other than requests, such as tokens or slots, which `RateLimit-*` do not
    /// describe. `names`: its own headers for the limit and for what remains.
    pub fn new(names: Option<&'static [StaticHeaderName; 2]>, limit: f64, is_shown: bool) -> Self {
        Self { names, limit: amount_value(limit), policy: None, is_shown, has_ietf_fields: false }
    }

    /// Returns the label of a limit on requests in a window of `length_s` seconds. `prefix` begins its name in the IETF
    /// fields, and consists of letters and hyphens.
    pub fn of_requests(
        names: Option<&'static [StaticHeaderName; 2]>,
        limit: f64,
        length_s: u64,
        prefix: &'static str,
        is_shown: bool,
    ) -> Self {
        Self { policy: Some(RequestPolicy { prefix, length_s, limit }), ..Self::new(names, limit, is_shown) }
    }

    /// Sets whether responses have the IETF fields. They list this limit even if it is otherwise hidden.
    #[must_use]
    pub fn with_ietf_fields(self, has_ietf_fields: bool) -> Self {
        Self { has_ietf_fields, ..self }
    }
}

impl LimitRoom {
    /// The limit admits another request like this one. Its window ends in `reset_s` seconds.
    #[inline]
    pub fn open(remaining: f64, reset_s: u64) -> Self {
        Self { standing: RoomStanding::Open, remaining, reset_s }
    }

    /// The limit refuses another request like this one for `wait_s` seconds. Units may remain for a cheaper request.
    #[inline]
    pub fn full(remaining: f64, wait_s: u64) -> Self {
        Self { standing: RoomStanding::Full, remaining, reset_s: wait_s }
    }

    /// What remains does not decide about another request like this one, as under a soft limit or on a free route.
    #[inline]
    pub fn unenforced(remaining: f64, reset_s: u64) -> Self {
        Self { standing: RoomStanding::Unenforced, remaining, reset_s }
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.standing == RoomStanding::Full
    }

    #[inline]
    pub(super) fn is_enforced(&self) -> bool {
        self.standing != RoomStanding::Unenforced
    }

    /// Whether this limit has less room than another, or the same room for at least as long.
    #[inline]
    pub(super) fn is_as_tight_as(&self, other: &Self) -> bool {
        if self.standing != other.standing {
            return self.standing < other.standing;
        }
        if !self.is_full() && self.remaining != other.remaining {
            return self.remaining < other.remaining;
        }
        self.reset_s >= other.reset_s
    }
}

/// Returns a limit or what remains of it as a header value. Both may be fractions.
#[inline]
pub fn amount_value(amount: f64) -> HeaderValue {
    // Not `fract`, which calls the C library on x86-64.
    if amount as i64 as f64 == amount { short_value::number(amount as u64) } else { fraction_value(amount) }
}

#[cold]
fn fraction_value(amount: f64) -> HeaderValue {
    // At most 15 digits of an `f64` are free of rounding errors.
    let decimals = if amount < 1e5 { 10 } else { 6 };
    let text = format!("{amount:.decimals$}");
    let text = text.trim_end_matches('0').trim_end_matches('.');
    utf8_value(text).unwrap_or(HeaderValue::from_static("0"))
}
