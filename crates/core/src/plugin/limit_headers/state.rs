//! Collects what the limits of one exchange report, and keeps its response headers in line with that.

use http::HeaderValue;
use smallvec::SmallVec;

use crate::http1::header_name::StaticHeaderName;
use crate::plugin::limit_headers::ietf::IetfLimits;
use crate::plugin::limit_headers::names::{LIMIT, REMAINING, RESET, RETRY_AFTER, SHOULD_RETRY};
use crate::plugin::limit_headers::room::{LimitLabel, LimitRoom, PolicyRoom, amount_value};
use crate::plugin::limit_headers::service::ServiceLimits;
use crate::plugin::values::short_value;

/// Longest wait in seconds that a library is asked to sleep through. Some would otherwise sleep for days.
const RETRY_WAIT_MAX_S: u64 = 60;

/// `Exchange::response_headers`.
pub(super) type PendingHeaders = Vec<(&'static StaticHeaderName, HeaderValue)>;

/// What the limits of one exchange have reported.
#[derive(Default)]
pub struct LimitHeaders {
    /// The tightest limit on requests that is not hidden.
    pub(super) tightest: Option<PolicyRoom>,
    pub(super) pairs: SmallVec<[ShownPair; 3]>,
    /// Seconds until all limits have room for a request; 0 if they have now.
    pub(super) wait_s: u64,
    /// Whether a limit without room is not hidden.
    pub(super) is_wait_shown: bool,
    pub(super) refusal: Option<LimitRefusal>,
    pub(super) ietf: Option<Box<IetfLimits>>,
    pub(super) service: Option<Box<ServiceLimits>>,
    is_reported: bool,
    pub(super) is_changed: bool,
    /// Whether a limit has dropped the reports of the others, which were not asked for their room again yet.
    awaits_others: bool,
    pub(super) has_read_service: bool,
}

/// The two headers of one limit, such as `X-RateLimit-Limit-Minute` and `X-RateLimit-Remaining-Minute`.
#[derive(Clone, Copy)]
pub(super) struct ShownPair {
    pub(super) names: &'static [StaticHeaderName; 2],
    pub(super) remaining: f64,
    is_enforced: bool,
    pub(super) counts_requests: bool,
    /// What remains by the service's header of the same name, infinite without one. `None` before the response.
    pub(super) of_service: Option<f64>,
}

/// What a limit that refuses a request says about the retry. Its `LimitRoom` may add a wait.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LimitRefusal {
    /// Whether the limit sends `Retry-After`.
    pub is_shown: bool,
    /// Seconds until the limit has room.
    pub wait_s: u64,
    /// Seconds until the turn of this request, if the limit spreads the retries of a client.
    pub turn_s: u64,
    /// Random seconds that are added to `Retry-After`.
    pub jitter_s: u64,
    /// Whether the request is larger than the whole limit, so that no wait helps.
    pub never_fits: bool,
    /// Whether a short wait gets `X-Should-Retry: true`, with which libraries retry whatever the status is.
    pub invites_retry: bool,
}

impl LimitRefusal {
    /// Returns a refusal after which the client waits for a second, or for as long as the reported limits need.
    pub fn new(is_shown: bool) -> Self {
        Self { is_shown, wait_s: 1, ..Self::default() }
    }
}

impl LimitHeaders {
    #[inline]
    pub(crate) fn clear(&mut self) {
        if !self.is_reported {
            return;
        }
        self.clear_rooms();
        // Keeps the memory for the next exchange.
        self.pairs.clear();
        self.service = None;
        self.is_reported = false;
        self.is_changed = false;
        self.awaits_others = false;
        self.has_read_service = false;
    }

    /// Whether a limit has called `start_again` since the last call, as it does for a refusal.
    #[inline]
    pub(crate) fn take_awaits_others(&mut self) -> bool {
        std::mem::take(&mut self.awaits_others)
    }

    pub(crate) fn is_reported(&self) -> bool {
        self.is_reported
    }

    /// Whether a limit has reported since the last `fit_to_response`.
    #[inline]
    pub(crate) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(crate) fn add_wait(&mut self, headers: &mut PendingHeaders, wait_s: u64, is_shown: bool) {
        self.note_wait(wait_s, is_shown);
        self.rewrite(headers);
    }

    pub(crate) fn add_refusal(&mut self, headers: &mut PendingHeaders, refusal: LimitRefusal) {
        self.start_again(headers);
        self.refusal = Some(refusal);
        self.add_wait(headers, refusal.wait_s, refusal.is_shown);
    }

    /// Drops the reports, and lets the chain ask the other limits when the present instance has run.
    pub(crate) fn start_again(&mut self, headers: &mut PendingHeaders) {
        self.drop_reports(headers);
        self.awaits_others = true;
    }

    /// Drops the reports of limits on requests, and their headers.
    pub(crate) fn drop_reports(&mut self, headers: &mut PendingHeaders) {
        for pair in self.pairs.iter_mut().filter(|pair| pair.counts_requests) {
            remove(headers, &pair.names.each_ref());
            // Any later report replaces it. `of_service` stays, because the head may have the dropped value by now.
            pair.remaining = f64::INFINITY;
            pair.is_enforced = false;
        }
        self.clear_rooms();
        self.rewrite(headers);
    }

    #[inline]
    fn clear_rooms(&mut self) {
        self.tightest = None;
        self.wait_s = 0;
        self.is_wait_shown = false;
        self.refusal = None;
        self.ietf = None;
    }

    #[inline(always)]
    pub(crate) fn add(
        &mut self,
        headers: &mut PendingHeaders,
        labels: &[LimitLabel],
        room_of: impl Fn(usize) -> LimitRoom,
    ) {
        let is_first = !self.is_reported;
        self.is_reported = true;
        self.is_changed = true;
        headers.reserve(2 * labels.len() + 4);

        // The position in `headers` of the pair of the tightest limit, if this call has written it.
        let mut tightest_pair = None;
        let mut is_tighter = false;
        for (at, label) in labels.iter().enumerate() {
            let room = room_of(at);
            if room.is_full() {
                self.note_wait(room.reset_s, label.is_shown);
            }
            let policy = label.policy.map(|policy| PolicyRoom { policy, room });
            if label.has_ietf_fields {
                self.ietf.get_or_insert_default().add(policy);
            }
            if !label.is_shown {
                continue;
            }
            let position = self.add_pair(headers, label, room);
            if policy.is_some() && self.tightest.as_ref().is_none_or(|other| room.is_as_tight_as(&other.room)) {
                self.tightest = policy;
                tightest_pair = position;
                is_tighter = true;
            }
        }

        match (&self.tightest, tightest_pair) {
            // The usual case is one instance with room. Its values are formatted already, and nothing is replaced.
            (Some(tightest), Some(at)) if is_first && self.wait_s == 0 => {
                let limit = headers[at].1.clone();
                let remaining = headers[at + 1].1.clone();
                headers.push((&LIMIT, limit));
                headers.push((&REMAINING, remaining));
                headers.push((&RESET, short_value::number(tightest.room.reset_s)));
            }
            _ if is_tighter || self.wait_s > 0 => self.rewrite(headers),
            _ => {}
        }
    }

    /// Writes the two headers of a limit, unless an earlier limit with these names has less room. Returns their position
    /// if no earlier limit has these names.
    #[inline(always)]
    fn add_pair(&mut self, headers: &mut PendingHeaders, label: &LimitLabel, room: LimitRoom) -> Option<usize> {
        let names = label.names?;
        let pair = ShownPair {
            names,
            remaining: room.remaining,
            is_enforced: room.is_enforced(),
            counts_requests: label.policy.is_some(),
            of_service: None,
        };
        if let Some(earlier) = self.pairs.iter_mut().find(|earlier| is_same(&earlier.names[1], &names[1])) {
            earlier.replace_by_tighter(headers, pair, label);
            return None;
        }

        self.pairs.push(pair);
        headers.push((&names[0], label.limit.clone()));
        headers.push((&names[1], amount_value(room.remaining)));
        Some(headers.len() - 2)
    }

    fn note_wait(&mut self, wait_s: u64, is_shown: bool) {
        self.wait_s = self.wait_s.max(wait_s).max(1);
        self.is_wait_shown |= is_shown;
    }

    /// Replaces the headers that describe all limits together, apart from the IETF fields.
    #[inline(never)]
    pub(super) fn rewrite(&mut self, headers: &mut PendingHeaders) {
        self.is_reported = true;
        self.is_changed = true;
        remove(headers, &[&LIMIT, &REMAINING, &RESET, &RETRY_AFTER, &SHOULD_RETRY]);

        if let Some(tightest) = self.tightest
            && let Some(room) = self.room_of_all(tightest.room)
        {
            self.write_room(headers, tightest.policy.limit, room);
        }
        if let Some(refusal) = self.refusal.filter(|_| self.is_wait_shown) {
            let wait_s = self.wait_s.max(refusal.turn_s);
            headers.push((&RETRY_AFTER, short_value::number(wait_s.saturating_add(refusal.jitter_s))));
            if wait_s > RETRY_WAIT_MAX_S || refusal.never_fits {
                headers.push((&SHOULD_RETRY, HeaderValue::from_static("false")));
            } else if refusal.invites_retry {
                headers.push((&SHOULD_RETRY, HeaderValue::from_static("true")));
            }
        }
    }

    /// Returns the room that all limits leave, given that of the tightest one that may be shown. `None` if only hidden
    /// limits lack room.
    pub(super) fn room_of_all(&self, tightest: LimitRoom) -> Option<LimitRoom> {
        if self.wait_s == 0 {
            return Some(tightest);
        }
        (tightest.is_full() || self.is_wait_shown).then(|| LimitRoom::full(0.0, self.wait_s))
    }

    /// Writes `RateLimit-*` for the room under the gateway's limits, or for the service's limit if that has less.
    fn write_room(&self, headers: &mut PendingHeaders, limit: f64, room: LimitRoom) {
        let Some(service) = self.service.as_ref().and_then(|service| service.tighter_than(room)) else {
            headers.push((&LIMIT, amount_value(limit)));
            headers.push((&REMAINING, amount_value(room.remaining)));
            headers.push((&RESET, short_value::number(room.reset_s)));
            return;
        };
        headers.push((&LIMIT, service.limit.clone().unwrap_or_else(|| amount_value(limit))));
        headers.push((&REMAINING, amount_value(service.remaining)));
        // With nothing left, the end of another window would promise room at that time.
        let reset_s = service.reset_s.or((service.remaining > 0.0).then_some(room.reset_s));
        headers.extend(reset_s.map(|reset_s| (&RESET, short_value::number(reset_s))));
    }
}

impl ShownPair {
    #[cold]
    fn replace_by_tighter(&mut self, headers: &mut PendingHeaders, later: ShownPair, label: &LimitLabel) {
        if (!later.is_enforced, later.remaining) > (!self.is_enforced, self.remaining) {
            return;
        }
        let remaining = later.remaining.min(self.of_service.unwrap_or(f64::INFINITY));
        *self = ShownPair { remaining, of_service: self.of_service, ..later };

        let [limit_name, remaining_name] = later.names;
        let limit = (limit_name, label.limit.clone());
        let remaining = (remaining_name, amount_value(remaining));
        // In place, so that the positions of other pairs stay valid.
        for header in [limit, remaining] {
            match headers.iter_mut().find(|(name, _)| is_same(name, header.0)) {
                Some(earlier) => *earlier = header,
                None => headers.push(header),
            }
        }
    }
}

#[inline]
fn is_same(one: &StaticHeaderName, other: &StaticHeaderName) -> bool {
    one.bloom_bit == other.bloom_bit && one.lower == other.lower
}

pub(super) fn remove(headers: &mut PendingHeaders, names: &[&StaticHeaderName]) {
    headers.retain(|(name, _)| !names.iter().any(|removed| is_same(name, removed)));
}
