//! A snapshot of a counter's atomic words, and the decision about a hit that follows from it.

use crate::burst::{BurstRole, RegionLayout};
use crate::counter::admission::alert::AlertCheck;
use crate::counter::admission::check::AdmissionCheck;
use crate::counter::admission::check::CONNECTING_MS;
use crate::counter::admission::check::RefusalReason;
use crate::counter::admission::check::cold_start_cap;
use crate::counter::admission::check::connecting_cap;
use crate::counter::admission::check::guest_cap;
use crate::counter::admission::check::part_cap;
use crate::counter::admission::check::unreported_cap;
use crate::counter::admission::hit::CounterHit;
use crate::counter::admission::hit::HitKind;
use crate::counter::admission::hit::HitOutcome;
use crate::counter::calendar::AnyWindow;
use crate::counter::packed::CounterHistory;
use crate::counter::packed::CounterMetadata;
use crate::counter::packed::PackedRate;
use crate::counter::packed::TaggedCount;
use crate::counter::packed::WindowTag;
use crate::counter::packed::follows_parts;
use crate::counter::packed::hints_in;
use crate::counter::packed::is_home_in;
use crate::counter::packed::mode_in;
use crate::counter::packed::noted_in;
use crate::counter::period::Consistency;
use crate::counter::sliding::WindowCounts;
use crate::counter::view::AdmissionMode;

/// The words of a counter as one hit loaded them, and the window in which the request counts. See `Counter` for the
/// words.
pub(crate) struct CounterState {
    pub own: TaggedCount,
    pub metadata: CounterMetadata,
    pub peers: TaggedCount,
    pub forecast: u64,
    pub mode: u64,
    pub next_window: u64,
    pub history: u64,
    /// The window in which the request counts, and its tag.
    pub window: AnyWindow,
    pub tag: WindowTag,
}

impl CounterState {
    /// Returns the requests that this node has admitted in the window.
    fn own_count(&self) -> u64 {
        self.own.in_window(self.tag).unwrap_or(0)
    }

    /// Returns the requests that peers have reported for the window; `None` if nothing was published for it.
    fn peer_count(&self) -> Option<u64> {
        self.peers.in_window(self.tag).filter(|_| self.peers.extra != 0)
    }

    /// Returns the counts of this node and its peers together.
    #[inline]
    pub(crate) fn counts(&self, at_ms: u64) -> WindowCounts {
        let current = self.own_count().saturating_add(self.peer_count().unwrap_or(0));
        let previous = if self.window.period.is_sliding() { self.previous_count() } else { 0 };
        WindowCounts { window: self.window, current, previous, at_ms }
    }

    /// Returns the count of this node and its peers in the previous window. The words `own` and `peers` still have
    /// these counts until they move to the new window; then the counts are in `history` and `next_window`.
    fn previous_count(&self) -> u64 {
        self.own_previous() + self.peers_previous()
    }

    fn own_previous(&self) -> u64 {
        let tag = self.tag.previous();
        let history = CounterHistory::unpack(self.history);
        let recorded = (self.own.tag == self.tag && history.tag == tag.low_8()).then_some(history.count.into());
        self.own.in_window(tag).or(recorded).unwrap_or(0)
    }

    /// In a fixed window, this is 0 once counts of the current window were published.
    fn peers_previous(&self) -> u64 {
        match self.peer_count() {
            Some(_) if self.window.period.is_sliding() => PackedRate::unpack(self.next_window).value.into(),
            Some(_) => 0,
            None => self.peers.in_window(self.tag.previous()).unwrap_or(0),
        }
    }

    /// Returns the role of this node for the client, in a window of 10 s or more.
    fn role(&self, now_ms: u64) -> BurstRole {
        // A peer may take itself for the home as long as it has no count of this node.
        let was_only_at_peers = self.peers_previous() > 0 && self.own_previous() == 0;
        let is_at_peers = self.peer_count().unwrap_or(0) > 0 || was_only_at_peers;
        if is_home(self.mode, self.window, now_ms) {
            BurstRole::Home
        } else if hints_in(self.mode, self.tag).is_guest || is_at_peers && noted_in(self.mode, self.tag) == 0 {
            BurstRole::Guest
        } else {
            BurstRole::Equal
        }
    }

    /// Returns the maximum own count that follows from this node's part of the room; `None` without peers. `limit` is
    /// the limit less what the previous sliding window still uses.
    fn part_cap(&self, hit: &CounterHit<'_>, limit: u64) -> Option<u64> {
        let layout = Some(hit.parameters.layout()).filter(|layout| *layout != RegionLayout::ALONE)?;
        let noted = noted_in(self.mode, self.tag).min(self.own_count());
        let held_at_peers = hit.held.in_window(self.window) - hit.held.own().in_window(self.window);
        let room = limit.saturating_sub(noted + self.peer_count().unwrap_or(0)).saturating_sub(held_at_peers);
        Some(part_cap(layout, self.role(hit.now_ms), (noted, room), hit.units))
    }

    /// Whether the limit was raised since the last hit. A cap that was published before does not apply then, because it
    /// was computed from the lower limit. `metadata.limit` is 0 if only peers have reported the counter.
    fn is_raised(&self, hit: &CounterHit<'_>) -> bool {
        self.metadata.limit != 0 && hit.limit > self.metadata.limit
    }

    /// Whether a request was refused in the window and the limit has not been raised since. Never in a sliding window,
    /// which gains room as time passes.
    fn was_refused(&self, hit: &CounterHit<'_>) -> bool {
        !self.window.period.is_sliding() && self.metadata.refused_in(self.tag) && hit.limit <= self.metadata.limit
    }

    /// Returns the decision about a hit. The caller sets `needs_name` and `alerts` after it has counted the hit.
    pub(crate) fn outcome(&self, hit: &CounterHit<'_>) -> HitOutcome {
        let counts = self.counts(hit.now_ms);
        let room = hit.limit.saturating_sub(counts.usage());
        let held = hit.held.beyond(&counts);
        let refusal = match (hit.consistency, hit.kind) {
            // Strict limits are decided by `StrictCounters`. If one gets here after all, the request is refused.
            (consistency, _) if room == 0 || consistency == Consistency::Strict => Some(RefusalReason::LimitReached),
            _ if held >= room => Some(RefusalReason::Held),
            (Consistency::Cluster, HitKind::First | HitKind::Retry(_) | HitKind::Only) => {
                self.admission_check(hit, counts.carried(), hit.held.own().beyond(&counts)).refusal()
            }
            _ => None,
        };
        // The usage that clients see does not decrease within a fixed window, so after a refusal it stays at the limit.
        let is_shown_full = self.metadata.is_shown_full && self.was_refused(hit);
        let usage = counts.usage().saturating_add(held).max(if is_shown_full { hit.limit } else { 0 });
        HitOutcome { room, is_shown_full, in_next_window: self.window != hit.window, ..HitOutcome::new(usage, refusal) }
    }

    /// Returns the number of requests that peers are expected to have admitted since their reports.
    pub(crate) fn forecast(&self, hit: &CounterHit<'_>) -> f64 {
        self.admission_check(hit, 0, 0).forecast
    }

    /// Whether a hit that added `added` to the count must wake the counter sync. Only hits on shared counters do.
    pub(crate) fn alerts(&self, hit: &CounterHit<'_>, outcome: &HitOutcome, added: u64) -> bool {
        let check = AlertCheck {
            limit: hit.limit,
            room: outcome.room.saturating_sub(added),
            own: self.own_count().saturating_add(added),
            noted: noted_in(self.mode, self.tag),
            mode: mode_in(self.mode, self.tag),
            is_brief: self.window.period.is_brief(),
            divisor: hit.parameters.allowance_divisor(),
        };
        hit.consistency == Consistency::Cluster && (outcome.refusal.is_some() || check.is_due())
    }

    /// Collects the inputs of the admission rule. `carried` is the part of the limit that the previous sliding window
    /// still uses, and `held` is what running requests hold on this node.
    fn admission_check(&self, hit: &CounterHit<'_>, carried: u64, held: u64) -> AdmissionCheck {
        let peer_count = self.peer_count();
        let parameters = hit.parameters;
        let start_ms = || self.window.start_s().saturating_mul(1000);
        let (rate, forecast, next) = if peer_count.is_some() {
            let packed = PackedRate::unpack(self.forecast);
            (packed.per_ms, packed.accumulated(hit.now_ms), None)
        } else {
            let packed = PackedRate::unpack(self.next_window);
            let elapsed_ms = if packed.per_ms > 0.0 { hit.now_ms.saturating_sub(start_ms()) } else { 0 };
            (packed.per_ms, f64::from(packed.per_ms) * elapsed_ms as f64, Some(packed))
        };
        let hints = hints_in(self.mode, self.tag);
        let has_waited =
            matches!(hit.kind, HitKind::Retry(since_ms) if hit.now_ms >= since_ms + parameters.round_trip_ms());
        let limit = hit.limit.saturating_sub(carried);
        let period = self.window.period;
        let is_uncapped = hit.kind == HitKind::Only && !period.is_brief() && follows_parts(self.mode);
        let mode =
            if is_uncapped || self.is_raised(hit) { AdmissionMode::Forecast } else { mode_in(self.mode, self.tag) };
        // While more requests wait than the cap admits, it is for those whose claim has had time for its confirmation.
        // Otherwise a stream of new requests could keep one of them waiting until it is refused.
        let yields = !period.is_brief() && hints.is_guest && !has_waited;
        let mode = if yields && matches!(mode, AdmissionMode::Quota(_)) { AdmissionMode::Quota(0) } else { mode };
        let unreported_cap = match next {
            _ if !period.is_brief() && hit.kind == HitKind::Only => None,
            _ if !period.is_brief() => (mode == AdmissionMode::Forecast).then(|| self.part_cap(hit, limit)).flatten(),
            Some(_) if hints.is_guest => Some(guest_cap(hit.limit, parameters.nodes().into())),
            // In a sliding counter, `next.value` is the peers' previous count and not a cap, so an even part applies.
            Some(_) if period.is_sliding() => Some(unreported_cap(limit, parameters.nodes(), 0)),
            Some(next) => Some(unreported_cap(hit.limit, parameters.nodes(), next.value.into())),
            None => None,
        };
        let is_cold_start = hit.now_ms < parameters.guard_until_ms() && start_ms() < parameters.boot_ms();
        let is_connecting = hit.now_ms < parameters.boot_ms() + CONNECTING_MS && self.window.period.length_s() < 10;
        AdmissionCheck {
            limit,
            own: self.own_count() + held,
            units: if period.is_brief() { 1 } else { hit.units },
            peers: peer_count.unwrap_or(0),
            forecast,
            mode,
            closed_by_forecast: !is_uncapped && self.metadata.closed_by_forecast && self.was_refused(hit),
            peers_idle: peer_count.unwrap_or(0) == 0 && rate == 0.0,
            is_cleared: period.is_brief() && hints.claims_fit && has_waited,
            unreported_cap,
            cold_start_cap: match is_connecting {
                true => Some(connecting_cap(hit.limit)),
                false => is_cold_start.then(|| cold_start_cap(hit.limit, parameters.nodes())),
            },
        }
    }
}

/// Whether a packed mode makes this node the client's home in `window`, which is 10 s or longer.
pub(crate) fn is_home(mode: u64, window: AnyWindow, now_ms: u64) -> bool {
    let tag = WindowTag::of(window.number);
    is_home_in(mode, tag) || is_home_in(mode, tag.previous()) && window.continues_home(now_ms)
}

impl AnyWindow {
    /// Whether the home of the window before this one is still a home at `now_ms`. It is for as long as the guests keep
    /// the counts of that window.
    #[doc(hidden)]
    pub fn continues_home(self, now_ms: u64) -> bool {
        !self.period.is_lasting() && now_ms / 1_000 < self.previous().expires_s()
    }
}
