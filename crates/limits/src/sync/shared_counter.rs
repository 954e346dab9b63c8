//! A hot counter: the own count, the counts of the peers, and the resulting
//! decision parameters for the request path.

use tidegate_counters::burst::{Announcements, BurstRole};

use crate::counter::{
    AdmissionHints, AdmissionMode, AnyPeriod, AnyReading, AnyWindow, CounterHandle, PeerCounts, PendingUnits,
    WindowCounts, guest_cap,
};
use crate::sync::caps::{BurstCap, Quota, even_part};
use crate::sync::claims::{Claims, overdue_part, waiting_at_peers};
use crate::sync::conditions::Conditions;
use crate::sync::confirmation::{BurstRule, Confirmation};
use crate::sync::forecast::{Forecast, OVERLOAD_MS};
use crate::sync::home::{Counting, Home};
use crate::sync::own_counts::OwnCounts;
use crate::sync::pace::{PACED_MS, Pace, WindowRoom};
use crate::sync::peer_slot::{PeerSlot, SlotChange, SlotReport};
use crate::sync::returning::{ExpectedReturn, WindowUse};
use crate::sync::sent::SentSlots;
use crate::sync::sources::{CountSources, SourceIndex};

/// Age in ms of the zero point of a forecast that does not grow. `PeerCounts` describes every forecast as a linear
/// function of time, so a constant one is encoded as a very flat line.
const CONSTANT_MS: f64 = 1e8;
/// Maximum number of peer processes per counter; slots of further ones are ignored.
const SLOTS_MAX: usize = 2_048;

/// The state of a hot counter (one subject and period): the own count, the peers' counts, and the forecast.
#[derive(Debug)]
pub struct SharedCounter {
    /// Place of the counter in the table that the request path uses.
    pub handle: CounterHandle,
    pub window: AnyWindow,
    /// Hits that the limit admits per window; 0: unknown.
    pub limit: u64,
    pub own: OwnCounts,
    /// The units that are not counted yet.
    pub pending: PendingUnits,
    pub confirmation: Confirmation,
    /// Counts of the peers, one per process, sorted by `PeerSlot::source`.
    pub slots: Vec<PeerSlot>,
    pub forecast: Forecast,
    /// For a sliding window: the peers' count in the previous window. Updated with `forecast`.
    pub peers_previous: u64,
    /// For a sliding window: the part of all nodes' count in the previous window that still counts against the limit.
    /// Updated with `forecast`.
    pub carried: u64,
    /// Time of the last update of `forecast`.
    pub updated_ms: u64,
    pub sent: SentSlots,
    pub heat: Heat,
    pub home: Home,
    pub expected_return: ExpectedReturn,
    /// The role of this node, as of the last update.
    role: BurstRole,
    pub claims: Claims,
    /// Number of the last window in which a share of the limit was reserved while a peer with a slot was disconnected.
    reserved_in: Option<u32>,
    /// The caps that followed from this node's recent demand. `burst_max` uses the one from a round trip ago.
    usual_bursts: Announcements,
    burst_cap: BurstCap,
    quota: Quota,
    pace: Pace,
    /// Time of the last hit or received slot.
    pub touched_ms: u64,
    /// Time of the last hit on this node, including requests that wait.
    pub hit_ms: u64,
    /// The last time at which the counts were at the limit; 0 if they never were.
    pub full_ms: u64,
    /// Whether a peer reported a new count that this node may have to relay.
    pub needs_relay: bool,
    /// Number of the last window that was checked for an overshoot.
    pub checked_window: Option<u32>,
    /// Number of the window whose totals were last read from the checkpoint.
    pub restored_window: u32,
    /// Earliest time at which a peer's report may again convert this node's local count into a shared one.
    pub share_due_ms: u64,
}

/// How closely the counter sync follows a hot counter; see `heat`.
#[derive(Debug)]
pub struct Heat {
    pub is_contended: bool,
    /// Whether each hit wakes the counter sync. The request path also sets this flag in the table, when a hit exceeds
    /// the allowance.
    pub is_watched: bool,
    /// The last time at which the counter had a reason to be hot.
    pub needed_ms: u64,
}

impl SharedCounter {
    pub fn new(handle: CounterHandle, window: AnyWindow, limit: u64, now_ms: u64) -> Self {
        Self {
            handle,
            window,
            limit,
            own: OwnCounts::new(now_ms),
            pending: PendingUnits::default(),
            confirmation: Confirmation::default(),
            slots: Vec::new(),
            forecast: Forecast::default(),
            peers_previous: 0,
            carried: 0,
            updated_ms: 0,
            sent: SentSlots::default(),
            heat: Heat { is_contended: false, is_watched: false, needed_ms: now_ms },
            home: Home::default(),
            expected_return: ExpectedReturn::default(),
            role: BurstRole::Equal,
            claims: Claims::default(),
            reserved_in: None,
            usual_bursts: Announcements::default(),
            burst_cap: BurstCap::default(),
            quota: Quota::default(),
            pace: Pace::default(),
            touched_ms: now_ms,
            hit_ms: 0,
            full_ms: 0,
            needs_relay: false,
            checked_window: None,
            restored_window: window.number,
            share_due_ms: 0,
        }
    }

    /// Adds what this node has counted since the last reading.
    pub fn add_reading(&mut self, reading: &AnyReading, now_ms: u64) {
        let mut hits = self.own.take_refused(reading.refused);
        if hits > 0 {
            self.own.refused_ms = now_ms;
        }
        if reading.limit > 0 {
            self.limit = reading.limit;
        }
        if reading.window.number > self.window.number {
            if let Some((window, count)) = reading.previous
                && window == self.window
            {
                hits += self.own.raise_admitted(count);
            }
            self.advance_to(reading.window);
        }
        if reading.window == self.window {
            hits += self.own.raise_admitted(reading.own);
            self.own.stopped = reading.has_refusals;
        }
        let is_refusing = now_ms < self.own.refused_ms + PACED_MS || self.own.stopped && self.pending.waiting > 0;
        if self.window.period.is_sliding() {
            self.own.stopped = is_refusing;
            self.raise_previous(reading);
        } else if !self.window.period.is_brief() && self.counted() < self.limit {
            // A burst may have to wait far below the limit, which must not mark the rest of a long window.
            self.own.stopped &= is_refusing;
        }
        if hits > 0 {
            self.touched_ms = now_ms;
            self.hit_ms = now_ms;
        }
        self.own.measure(hits, self.heat.is_contended, self.window.period, now_ms);
    }

    /// Raises the own count of the previous window to the value in `reading`, and schedules it to be sent. That count
    /// can still grow after its window has ended.
    fn raise_previous(&mut self, reading: &AnyReading) {
        let previous = self.window.previous();
        let mut counts = reading.previous.into_iter().chain([(reading.window, reading.own)]);
        if let Some((_, count)) = counts.find(|(window, count)| *window == previous && *count > self.own_previous()) {
            self.own.previous = Some((previous.number, count));
            self.sent.ended_window = self.own.previous;
        }
    }

    /// Returns the own count of the previous window; 0 unless the period is sliding.
    pub fn own_previous(&self) -> u64 {
        let counts =
            |(number, _): &(u32, u64)| self.window.period.is_sliding() && *number == self.window.previous().number;
        self.own.previous.filter(counts).map_or(0, |(_, count)| count)
    }

    /// Returns the peer processes with their counts of the previous window; none unless the period is sliding.
    pub fn previous_slots(&self) -> impl Iterator<Item = (SourceIndex, u64)> {
        let slots = if self.window.period.is_sliding() { &self.slots[..] } else { &[] };
        let number = self.window.previous().number;
        slots.iter().map(move |slot| (slot.source, slot.count_in(number))).filter(|(_, count)| *count > 0)
    }

    /// Starts a later window; does nothing for the current or an earlier one.
    pub fn advance_to(&mut self, window: AnyWindow) {
        if window.number <= self.window.number {
            return;
        }
        let ended = (self.window.number, self.own.admitted);
        let ended_window = (self.own.admitted > self.sent.batch.count).then_some(ended);
        self.sent = SentSlots { ended_window, earlier_per_ms: self.sent.told_per_ms(), ..SentSlots::default() };
        let is_paced = self.own.stopped && window.period.is_sliding();
        let is_still_home = self.confirmation.is_home
            && self.confirmation.has_announced()
            && window == self.window.next()
            && window.continues_home(window.start_s() * 1_000);
        self.confirmation = Confirmation::new(0, 0, is_still_home);
        self.pending = PendingUnits::default();
        self.pace.end_window(self.own.admitted);
        self.own.end_window(self.window.number);
        self.own.stopped = is_paced;
        self.window = window;
        self.burst_cap.reset();
        self.quota.reset();
        self.expected_return.end_window();
        self.claims = Claims::default();
    }

    /// Returns the hits that a peer process has reported for the window with this number.
    pub fn count_of(&self, source: SourceIndex, window: u32) -> u64 {
        let at = self.slots.binary_search_by_key(&source, |slot| slot.source);
        at.map_or(0, |at| self.slots[at].count_in(window))
    }

    pub fn slot_mut(&mut self, source: SourceIndex) -> Option<&mut PeerSlot> {
        let at = self.slots.binary_search_by_key(&source, |slot| slot.source).ok()?;
        self.slots.get_mut(at)
    }

    /// Merges a slot that a peer process reported, directly or through another peer.
    pub fn merge_slot(&mut self, source: SourceIndex, window: u32, report: SlotReport, now_ms: u64) -> SlotChange {
        self.touched_ms = self.touched_ms.max(now_ms);
        // If every process has a slot, the index of a process is also the position of its slot.
        let guess =
            Some(usize::from(source)).filter(|at| self.slots.get(*at).is_some_and(|slot| slot.source == source));
        match guess.map_or_else(|| self.slots.binary_search_by_key(&source, |slot| slot.source), Ok) {
            Ok(at) => self.slots[at].merge(window, report),
            Err(_) if self.slots.len() >= SLOTS_MAX => SlotChange::Unchanged,
            Err(at) => {
                self.slots.insert(at, PeerSlot::new(source, window, report));
                SlotChange::New
            }
        }
    }

    pub fn update_forecast(&mut self, sources: &CountSources, conditions: &Conditions) {
        self.peers_previous = self.previous_slots().map(|(_, count)| count).sum();
        let previous = self.own_previous() + self.peers_previous;
        self.carried = WindowCounts { window: self.window, current: 0, previous, at_ms: conditions.now_ms }.carried();
        let limit = self.limit.saturating_sub(self.carried);
        self.forecast = Forecast::new((self.window, limit, self.full_ms), &self.own, &self.slots, sources, conditions);
        if self.limit > 0 && self.used_fraction() >= 1.0 {
            self.full_ms = conditions.now_ms;
        }
        let is_disconnected = |slot: &PeerSlot| sources.source(slot.source).is_some_and(|source| !source.connected);
        if self.forecast.is_reserving && self.slots.iter().any(is_disconnected) {
            self.reserved_in = Some(self.window.number);
        }
    }

    /// Updates the claims (waiting requests) of all nodes. In a window below 10 s, adds those of the peers to the forecast
    /// if all fit into the limit. Call it after `update_forecast`. `waiting` returns the units that wait on this node.
    pub fn update_claims(&mut self, waiting: impl FnOnce() -> u64, conditions: &Conditions) {
        if !self.window.period.is_brief() {
            self.claims.waiting = self.pending.waiting;
            return;
        }
        let at_peers = waiting_at_peers(&self.slots, self.window, conditions);
        let room = self.limit.checked_sub(self.counted()).filter(|_| !self.forecast.is_reserving);
        let kept = self.claims.update(self.own.stopped.then(waiting), at_peers, room, conditions.now_ms);
        self.forecast.unreported += kept as f64;
    }

    /// Returns the previous window once its last reports have arrived, so that requests that waited beyond its end can
    /// be decided. `None` before that, or if the period does not decide requests after their window.
    pub fn settled_window(&self, conditions: &Conditions) -> Option<AnyWindow> {
        let is_settled = conditions.now_ms >= self.window.start_s() * 1_000 + conditions.round_interval_ms();
        (is_settled && self.window.period.has_overdue_requests()).then(|| self.window.previous())
    }

    /// Returns how many of the requests that have waited beyond the end of `window` are admitted.
    pub fn overdue_grant(&self, window: AnyWindow, waiting: u64, conditions: &Conditions) -> u64 {
        let at_peers = self.slots.iter().map(|slot| slot.waiting_in(window.number)).sum();
        // Admit nothing if a peer was unreachable in this window: after a partition, a peer does not send its count of
        // a window that has ended, so the total may be too low.
        let lacks_counts = self.forecast.is_reserving || self.reserved_in >= Some(window.number);
        let room = if lacks_counts { 0 } else { self.limit.saturating_sub(self.total(window.number)) };
        overdue_part(waiting, at_peers, room, conditions)
    }

    /// Updates the client's home: the one node at which it bursts. Only for windows below 10 s.
    pub fn update_home(&mut self, conditions: &Conditions) {
        if !self.window.period.is_brief() {
            return;
        }
        let current = self.window.number;
        let previous = self.window.previous().number;
        let own_previous = self.own.previous.filter(|(number, _)| *number == previous).map_or(0, |(_, count)| count);
        let own = (Counting::Me, self.own.admitted.max(own_previous));
        let of_slot =
            |slot: &PeerSlot| (Counting::Peer(slot.source), slot.count_in(current).max(slot.count_in(previous)));
        self.role = self.home.update([own].into_iter().chain(self.slots.iter().map(of_slot)), self.limit, conditions);
    }

    /// Updates the expected return of the client.
    pub fn update_return(&mut self, conditions: &Conditions) {
        // A sliding window gains its room gradually (`pace`). A window of a second begins with even parts anyway
        // (`BurstCap`), and would often end before the quota rounds have given out its room.
        if self.window.period.is_sliding() || self.window.period.length_s() == 1 {
            return;
        }
        let used = WindowUse {
            window: self.window,
            is_full: self.limit > 0 && self.counted() >= self.limit,
            own_count: self.own.admitted,
            hit_ms: self.hit_ms,
            is_asking: self.own.stopped,
            asking_peers: self.slots.iter().filter(|slot| slot.stopped && slot.window == self.window.number).count(),
        };

        // The peer that asks takes its part of the rest after one round trip, and needs this node's count by then.
        if self.expected_return.update(used, conditions.now_ms) {
            self.quota.give_up(&self.own);
            self.sent.due_count = self.sent.due_count.max(self.own.admitted);
        }
    }

    pub fn hints(&self, conditions: &Conditions) -> AdmissionHints {
        // The hint also caps a window that has not been published yet, which is when a client returns.
        let is_guest = self.role == BurstRole::Guest || self.expected_return.is_pending(conditions.now_ms);
        AdmissionHints { claims_fit: self.claims.clears_requests(conditions), is_guest }
    }

    /// Returns the own count plus the waiting units; `None` unless this node refuses hits while the limit has room.
    pub fn claim(&self) -> Option<u64> {
        (self.own.stopped && self.counted() < self.limit).then(|| self.own.admitted + self.claims.waiting)
    }

    /// Returns the parameters by which the request path decides until the next update. `rule` is `None` in a window
    /// below 10 s.
    pub fn peer_counts(&mut self, rule: Option<BurstRule>, conditions: &Conditions) -> PeerCounts<AnyPeriod> {
        let Forecast { reported, unreported, rate_per_ms, next_rate_per_ms, rival_per_ms, .. } = self.forecast;
        let rate_per_ms = if unreported > 0.0 { rate_per_ms.max(unreported / CONSTANT_MS) } else { rate_per_ms };
        // The request path reads a clock in whole ms, which is half a ms late on average.
        let age_ms = if rate_per_ms > 0.0 { (unreported / rate_per_ms + 0.5).round() as u64 } else { 0 };
        let burst_max = if self.window.period.is_brief() { self.burst_max(conditions) } else { 0 };
        // A long window is paced only while its client uses up all the room that it gains.
        let is_overloaded = self.freed_per_ms() > 0.0 && conditions.now_ms <= self.full_ms + OVERLOAD_MS;
        let may_pace = self.window.period.is_sliding() && (rule.is_none() || is_overloaded);
        if !may_pace {
            self.pace.stop();
        }
        let paced = may_pace.then(|| WindowRoom { now: self.left(), per_ms: self.freed_per_ms() });
        let paced = paced.and_then(|room| self.pace.update(&self.own, room, rival_per_ms, conditions));
        let mode = if let Some(admitted_max) = paced {
            self.confirmation.is_question_due = false;
            AdmissionMode::Quota(admitted_max)
        } else if let Some(BurstRule { cap, needs_cap, .. }) = rule {
            match (self.own.stopped, needs_cap) {
                (true, _) => AdmissionMode::Quota(cap),
                (false, true) => AdmissionMode::Capped(cap),
                (false, false) => AdmissionMode::Forecast,
            }
        } else if self.own.stopped && !self.window.period.is_sliding() {
            let left = self.left();
            let quota = &mut self.quota;
            AdmissionMode::Quota(quota.update(&self.own, (left, burst_max), rival_per_ms, self.window, conditions))
        } else if let Some(cap) = self.expected_return.cap(self.limit, conditions) {
            // Also at the home, because its guests have refused the client too.
            AdmissionMode::Capped(cap)
        } else if conditions.nodes < 2 || self.role == BurstRole::Home {
            AdmissionMode::Forecast
        } else {
            AdmissionMode::Capped(self.burst_cap.update(&self.own, burst_max, conditions))
        };
        PeerCounts {
            window: self.window,
            admitted: reported,
            rate_per_ms: rate_per_ms as f32,
            forecast_from_ms: conditions.now_ms.saturating_sub(age_ms),
            next_rate_per_ms: next_rate_per_ms as f32,
            mode,
            next_cap: burst_max,
        }
    }

    /// Returns the rate at which a sliding window gains room, as the previous window fades out.
    pub fn freed_per_ms(&self) -> f64 {
        (self.own_previous() + self.peers_previous) as f64 / (self.window.period.length_s() * 1_000) as f64
    }

    /// Returns the hits that all nodes admitted in the current or previous window, as far as reported.
    pub fn total(&self, window: u32) -> u64 {
        let own = [Some((self.window.number, self.own.admitted)), self.own.previous];
        let own = own.into_iter().flatten().find(|(number, _)| *number == window).map_or(0, |(_, count)| count);
        own + self.slots.iter().map(|slot| slot.count_in(window)).sum::<u64>()
    }

    /// Whether the current or the previous fixed window has exceeded the limit, and `measure_overshoot` has not
    /// recorded that yet.
    pub fn has_unmeasured_overshoot(&self) -> bool {
        let previous = self.own.previous.map(|(number, _)| number).filter(|it| self.checked_window != Some(*it));
        let mut windows = previous.into_iter().chain([self.window.number]);
        !self.window.period.is_sliding() && self.limit > 0 && windows.any(|number| self.total(number) > self.limit)
    }

    /// Returns the used part of the limit; above 1 after an overshoot.
    pub fn used_fraction(&self) -> f64 {
        self.counted() as f64 / self.limit.max(1) as f64
    }

    /// Returns the hits that count against the limit without the forecast: the own count, the reported counts, and what
    /// a sliding window carries over.
    pub fn counted(&self) -> u64 {
        self.own.admitted + self.forecast.reported + self.carried
    }

    /// Returns how many hits the own count, the reported counts and the forecast leave of the limit; negative after an
    /// overshoot.
    pub fn left(&self) -> f64 {
        self.limit as f64
            - (self.own.admitted + self.carried) as f64
            - self.forecast.reported as f64
            - self.forecast.unreported
    }

    /// Returns how many hits this node may admit before reports of its peers can arrive. That is the whole limit at the
    /// client's home (see `home`), and a few hits at the other nodes. Without a home, it is an even part of the limit,
    /// or three times the usual demand during one network delay if that is more.
    fn burst_max(&mut self, conditions: &Conditions) -> u64 {
        // A rise in demand raises the cap only after a round trip, when the peers know of it. Otherwise a burst would
        // raise its own cap.
        let usual = self.own.rate.baseline_per_ms() * conditions.delay_ms.max(1) as f64;
        self.usual_bursts.announce((3.0 * usual) as u64, conditions.now_ms);
        self.usual_bursts.confirm(conditions.now_ms.saturating_sub(conditions.round_interval_ms()));

        match self.role {
            BurstRole::Home => self.limit,
            BurstRole::Guest => guest_cap(self.limit, conditions.nodes),
            BurstRole::Equal => even_part(self.limit, conditions.nodes).max(self.usual_bursts.confirmed()),
        }
    }
}
