//! Reads the hot counters, updates their forecasts, and moves counters between cold and hot (`heat`).

use tidegate_counters::burst::BurstRole;

use crate::counter::{
    AdmissionMode, AnyWindow, ColdReading, Consistency, CounterHandle, PeerCounts, Window, unread_max, withheld_max,
};
use crate::sync::batch::Lane;
use crate::sync::conditions::round_interval_ms;
use crate::sync::confirmation::Witnesses;
use crate::sync::rate::Rate;
use crate::sync::shared_counter::SharedCounter;
use crate::sync::{CounterSync, FullScan};

/// Time in ms after its last hit for which a contended counter is active, that is, updated with every scan.
const ACTIVE_MS: u64 = 200;
/// Maximum number of changed counters read in one scan.
const DRAIN_MAX: usize = 65_536;

impl CounterSync {
    /// Reads the watched counters (those whose hits wake the counter sync) that were hit since the last scan, and
    /// updates the forecasts of all active and outdated counters.
    pub(super) fn scan(&mut self, now_ms: u64) {
        self.last_scan_ms = now_ms;
        let mut changed = std::mem::take(&mut self.changed);
        if self.counters.drain(&mut changed, DRAIN_MAX).overflowed {
            match &mut self.full_scan {
                Some(scan) => scan.repeat = true,
                None => self.full_scan = Some(FullScan::default()),
            }
        }
        if let Some(scan) = &mut self.full_scan {
            let changed_len = changed.len();
            changed.extend(self.counters.scan(&mut scan.cursor, DRAIN_MAX));
            if changed.len() == changed_len {
                self.full_scan = scan.repeat.then(FullScan::default);
            }
        }

        for handle in changed.drain(..) {
            self.on_hit(handle, now_ms);
        }
        self.changed = changed;
        self.expedite_counts(now_ms);

        let mut keys = std::mem::take(&mut self.outdated);
        keys.extend(&self.active);
        self.update_counters(keys, now_ms);
    }

    /// Makes a counter hot because of a peer's report, and creates it in the table if needed. `None` if there are too
    /// many hot counters, or the table is full.
    pub(super) fn heat_for_peer(&mut self, key: u64, window: AnyWindow, limit: u64, now_ms: u64) -> Option<()> {
        if !self.shared.contains_key(&key) {
            self.has_room_to_heat().then_some(())?;
            let handle = self.counters.find(key).or_else(|| self.counters.open(key, window.period, limit, now_ms))?;
            let reading = self.counters.read_cold(handle, now_ms)?;
            self.heat(handle, &reading, (window, limit), now_ms);
        }
        Some(())
    }

    /// Reads the own counts of `keys`, updates their forecasts, and publishes the result to the request path.
    pub(super) fn update_counters(&mut self, keys: impl IntoIterator<Item = u64>, now_ms: u64) {
        for key in keys {
            if self.update_counter(key, now_ms).is_none() {
                self.remove_counter(key);
            }
        }
    }

    /// Makes a counter cold. Its entry in the table keeps the counts of the peers, without a forecast.
    pub(super) fn cool(&mut self, key: u64, now_ms: u64) {
        let Some(counter) = self.shared.get(&key) else { return };
        let counts = PeerCounts {
            window: counter.window,
            admitted: counter.forecast.reported,
            rate_per_ms: 0.0,
            forecast_from_ms: now_ms,
            next_rate_per_ms: 0.0,
            mode: AdmissionMode::Forecast,
            next_cap: 0,
        };
        let role = if counter.confirmation.is_home { BurstRole::Home } else { BurstRole::Equal };
        self.counters.publish_with_role(counter.handle, &counts, (role, counter.own.admitted), now_ms);
        self.remove_counter(key);
    }

    pub(super) fn remove_counter(&mut self, key: u64) {
        self.active.remove(&key);
        self.contended.remove(&key);
        let Some(counter) = self.shared.remove(&key) else { return };
        for slot in counter.slots {
            if let Some(source) = self.sources.source_mut(slot.source) {
                source.slots = source.slots.saturating_sub(1);
            }
        }
    }

    fn on_hit(&mut self, handle: CounterHandle, now_ms: u64) {
        let reading = self.counters.read_cold(handle, now_ms);
        let Some(reading) = reading.filter(|it| it.is_watched && it.counts.consistency == Consistency::Cluster) else {
            return;
        };
        let key = reading.counts.key;
        if !self.shared.contains_key(&key) {
            if !self.has_room_to_heat() {
                // Nobody would confirm the claim of a request that waits.
                if reading.counts.has_refusals && !reading.counts.window.period.is_brief() {
                    self.counters.lift_cap(handle, reading.counts.window);
                }
                return self.counters.unwatch(handle);
            }
            self.heat(handle, &reading, (reading.counts.window, reading.counts.limit), now_ms);
        }

        let Some(counter) = self.shared.get_mut(&key) else { return };
        counter.handle = handle;
        counter.touched_ms = now_ms;
        counter.hit_ms = now_ms;
        counter.heat.needed_ms = now_ms;
        counter.heat.is_watched = true;
        self.active.insert(key);
    }

    fn has_room_to_heat(&mut self) -> bool {
        let has_room = self.shared.len() < self.shared_max();
        self.stats.withheld += u64::from(!has_room);
        has_room
    }

    /// Makes a cold counter hot. Its first rate of requests is estimated from the hits that the counter sync has not
    /// read yet.
    fn heat(&mut self, handle: CounterHandle, reading: &ColdReading, (window, limit): (AnyWindow, u64), now_ms: u64) {
        let ColdReading { counts, noted, is_watched, .. } = *reading;
        let mut counter = SharedCounter::new(handle, window, limit, now_ms);
        counter.own.skip_refused(counts.refused);
        counter.own.rate = Rate::after_cold();

        let mut confirmed = 0;
        if counts.window == window && counts.consistency == Consistency::Cluster && counts.own > 0 {
            counter.own.raise_admitted(counts.own);
            counter.hit_ms = now_ms;
            if noted as f64 >= withheld_max(window.period, limit, self.node_count()) {
                counter.sent.latest.count = noted;
                // The last round may still be on its way, with the hits of one allowance.
                let is_under_way = now_ms < self.rounds.last_ms + round_interval_ms(self.delay_ms());
                let allowance = unread_max(limit).min(limit / self.allowance_divisor().max(1));
                confirmed = if is_under_way { noted.saturating_sub(allowance) } else { noted };
            }

            let unread = counts.own - noted;
            if is_watched {
                // Treat the unread hits as a burst that has just arrived. Subtract one, because a single hit shows no
                // rate. Cap them at about twice the allowance: any more were counted under another policy.
                let burst = unread.saturating_sub(1).min(2 * limit / self.allowance_divisor().max(1) + 1);
                counter.own.rate.observe(burst, 1, window.period);
            } else {
                let read_ms = if window.period.is_brief() { 0 } else { self.rounds.last_ms };
                let elapsed_ms = now_ms.saturating_sub(read_ms.max(window.start_s() * 1_000));
                counter.own.rate.observe_spread(unread, elapsed_ms.max(1), window.period);
            }
            self.active.insert(counts.key);
        }

        self.shared.insert(counts.key, counter);
        self.restore_slots(counts.key, now_ms);

        let is_home = self.counters.may_be_home(handle, window, now_ms);
        let is_neighbour = |node_id: &str| self.neighbourhood.is_neighbour(node_id);
        if let Some(counter) = self.shared.get_mut(&counts.key) {
            counter.begin_confirmation(confirmed, is_home, &self.sources, is_neighbour);
        }
    }

    /// Reads a hot counter, updates its forecast, publishes the result to the request path, and schedules its report.
    /// `None` if the counter is not hot, or its table entry was evicted.
    fn update_counter(&mut self, key: u64, now_ms: u64) -> Option<()> {
        let conditions = self.conditions(now_ms);
        let counter = self.shared.get(&key)?;
        let current = Window::at(counter.window.period, now_ms / 1_000);
        if counter.restored_window != current.number {
            // A new window has begun. Load its stored totals, because a peer whose clock is ahead may already have
            // counted in it.
            self.restore_slots(key, now_ms);
        }

        let witnesses = Witnesses {
            sources: &self.sources,
            layout: self.neighbourhood.layout(),
            is_neighbour: &|node_id| self.neighbourhood.is_neighbour(node_id),
            are_asked: !self.is_sparse(now_ms) && self.sources.connected_count() > 0,
        };
        let counter = self.shared.get_mut(&key)?;
        // Read before the count, so that a request that is admitted in between is not missed.
        let pending = self.counters.pending_units(key, current);
        let reading = self.counters.read_any(counter.handle, now_ms)?;
        counter.pending = pending;
        if reading.consistency == Consistency::Cluster {
            counter.add_reading(&reading, now_ms);
        }
        counter.advance_to(current);
        counter.update_forecast(&self.sources, &conditions);
        counter.update_claims(|| self.counters.waiting_units(key, current.period), &conditions);
        counter.update_home(&conditions);
        counter.update_return(&conditions);
        if let Some(ended) = counter.settled_window(&conditions) {
            self.counters.grant_overdue(key, ended, |waiting| counter.overdue_grant(ended, waiting, &conditions));
        }
        counter.updated_ms = now_ms;
        let rule = counter.update_confirmation(&self.me.node_id, &witnesses, &conditions);
        let usage = counter.peer_counts(rule, &conditions);
        match rule {
            Some(rule) => {
                let role = counter.published_role(rule, usage.mode);
                self.counters.publish_with_role(counter.handle, &usage, (role, counter.own.admitted), now_ms);
            }
            None => _ = self.counters.publish_with_hints(counter.handle, (&usage, counter.hints(&conditions)), now_ms),
        }
        self.counters.publish_previous(counter.handle, counter.window, counter.peers_previous);

        let is_contended = counter.is_contended(&conditions);
        if std::mem::replace(&mut counter.heat.is_contended, is_contended) != is_contended {
            if is_contended {
                self.contended.insert(key)
            } else {
                self.contended.remove(&key)
            };
        }
        if std::mem::replace(&mut counter.heat.is_watched, is_contended) != is_contended {
            if is_contended { self.counters.watch(counter.handle) } else { self.counters.unwatch(counter.handle) }
        }
        if is_contended {
            counter.heat.needed_ms = now_ms;
        }

        let lane = Lane::of(counter.window.period);
        if counter.hit_ms == now_ms {
            self.pending[lane as usize].own.insert(key);
            self.rounds.on_hit(lane, is_contended, now_ms);
        }

        let is_idle = now_ms > counter.touched_ms + ACTIVE_MS;
        if counter.confirmation.is_question_due {
            self.active.insert(key);
        } else if is_idle || !(is_contended || counter.is_urgent(conditions.nodes, conditions.delay_ms)) {
            self.active.remove(&key);
        } else if counter.owes_report() {
            self.active.insert(key);
        }
        Some(())
    }
}
