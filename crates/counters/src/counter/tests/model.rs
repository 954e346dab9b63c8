//! A simple model of the counters for one thread: maps, options and full window numbers in place of packed words.

use std::collections::HashMap;

use crate::counter::*;

#[derive(Default)]
pub(crate) struct CounterModel {
    pub counters: HashMap<u64, ModelCounter>,
    pub offset_ms: i64,
    pub nodes: u32,
    pub guard_until_ms: u64,
    pub boot_ms: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct ModelCounter {
    window: Window,
    own: u64,
    previous: Option<(Window, u64)>,
    refused: u32,
    limit: u64,
    consistency: Consistency,
    refused_in: Option<u32>,
    closed_by_forecast: bool,
    /// Whether a response has shown the window `refused_in` as full.
    is_shown_full: bool,
    /// What was published last.
    usage: Option<PeerCounts>,
    /// The admission mode that was published last, after the number of its window.
    mode: (u32, AdmissionMode),
}

/// `Some`: refused; `true` if the forecast was the reason.
type RefusalReason = Option<bool>;

impl CounterModel {
    pub(crate) fn hit(
        &mut self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit],
        unix_ms: u64,
    ) -> (bool, Vec<u64>) {
        let now_ms = unix_ms.saturating_add_signed(self.offset_ms);
        let mut found = Vec::new();
        for limit in limits {
            let (limit, window) = (limit.max_requests(), Window::at(limit.period, now_ms / 1000));
            let key = Counters::key(subject, window.period);
            let counter = self.counters.get(&key).cloned().unwrap_or(ModelCounter::new(window, limit, consistency));
            let counted_in = counter.effective_window(window, consistency);
            let refusal = match limit {
                0 => Some(false),
                _ => self.refusal(&counter, counted_in, consistency, limit, now_ms),
            };
            let was_refused = counter.refused_in == Some(counted_in.number) && limit <= counter.limit;
            let peer_count =
                if consistency == Consistency::Local { 0 } else { counter.peer_count(counted_in).unwrap_or(0) };
            let (count, is_shown_full) =
                (counter.own_count(counted_in) + peer_count, was_refused && counter.is_shown_full);
            found.push((key, counter, counted_in, (limit, count, is_shown_full), refusal));
        }
        let admitted = found.iter().all(|(.., refusal)| refusal.is_none());
        let is_provisional = found.iter().all(|(.., (limit, count, _), _)| count < limit);
        let mut usage = Vec::new();
        for (key, mut counter, counted_in, (limit, count, is_shown_full), refusal) in found {
            let is_reason = refusal.is_some() && (is_provisional || count >= limit);
            usage.push(if is_reason || is_shown_full { count.max(limit) } else { count });
            if (refusal.is_some() || admitted) && (limit > 0 || self.counters.contains_key(&key)) {
                counter.record(counted_in, limit, consistency, refusal);
                counter.is_shown_full |= is_reason;
                self.counters.insert(key, counter);
            }
        }
        (admitted, usage)
    }

    fn refusal(
        &self,
        counter: &ModelCounter,
        counted_in: Window,
        consistency: Consistency,
        limit: u64,
        now_ms: u64,
    ) -> RefusalReason {
        let own = counter.own_count(counted_in);
        match consistency {
            Consistency::Local => (own >= limit).then_some(false),
            Consistency::Strict => Some(false),
            Consistency::Cluster => {
                let (peer_count, start_ms) = (counter.peer_count(counted_in), counted_in.start_s() * 1000);
                let share = (limit / u64::from(self.nodes.max(3))).max(1);
                let is_capped = match now_ms < self.boot_ms + 1_000 && counted_in.period == Period::Second {
                    true => own >= (limit / 20).max(10),
                    false => now_ms < self.guard_until_ms && start_ms < self.boot_ms && own >= share,
                };
                if own + peer_count.unwrap_or(0) >= limit || is_capped {
                    return Some(false);
                }
                let applies = counter.mode.0 == counted_in.number && !counter.is_raised_by(limit);
                let mode = if applies { counter.mode.1 } else { AdmissionMode::Forecast };
                if let AdmissionMode::Quota(quota) = mode {
                    return (own >= quota).then_some(false);
                }
                let rate = match (peer_count, &counter.usage) {
                    (Some(_), Some(usage)) => usage.rate_per_ms,
                    (None, Some(usage)) => usage.next_rate_per_ms,
                    _ => 0.0,
                };
                let peers_idle = peer_count.unwrap_or(0) == 0 && rate == 0.0;
                let was_refused = counter.refused_in == Some(counted_in.number) && limit <= counter.limit;
                if counter.closed_by_forecast && was_refused && !peers_idle {
                    return Some(true);
                }
                let next_cap = counter.usage.as_ref().map_or(0, |usage| usage.next_cap);
                let cap = (limit / u64::from(self.nodes.max(1))).max(limit.min(10)).max(next_cap);
                if matches!(mode, AdmissionMode::Capped(max) if own >= max)
                    || (peer_count.is_none() && counted_in.period == Period::Second && own >= cap)
                {
                    return Some(false);
                }
                let forecast_from_ms = match (peer_count, &counter.usage) {
                    (Some(_), Some(usage)) => usage.forecast_from_ms,
                    _ => start_ms,
                };
                let forecast = f64::from(rate) * now_ms.saturating_sub(forecast_from_ms) as f64;
                ((own + peer_count.unwrap_or(0)) as f64 + forecast >= limit as f64).then_some(true)
            }
        }
    }

    pub(crate) fn read(&self, key: u64, now_ms: u64) -> Option<CounterReading> {
        let counter = self.counters.get(&key)?;
        let running = Window::at(counter.window.period, now_ms / 1000);
        let window = if counter.own == 0 { running } else { counter.window };
        Some(CounterReading {
            key,
            window,
            own: counter.own,
            previous: counter.previous,
            refused: counter.refused,
            limit: counter.limit,
            consistency: counter.consistency,
            has_refusals: counter.refused_in == Some(window.number),
        })
    }

    pub(crate) fn open(&mut self, key: u64, period: Period, limit: u64, now_ms: u64) {
        let window = Window::at(period, now_ms / 1000);
        self.counters.entry(key).or_insert_with(|| ModelCounter::new(window, limit, Consistency::Cluster));
    }

    pub(crate) fn publish(&mut self, key: u64, usage: &PeerCounts, now_ms: u64) -> bool {
        let Some(counter) = self.counters.get_mut(&key) else { return false };
        let running = Window::at(counter.window.period, now_ms / 1000);
        let mut usage = *usage;
        let current = counter.usage.as_ref().filter(|old| old.window.number <= running.number);
        if usage.window.period != running.period
            || usage.window.number > running.number
            || current.is_some_and(|old| old.window.number > usage.window.number)
        {
            return false;
        }
        if let Some(old) = current.filter(|old| old.window == usage.window) {
            usage.admitted = usage.admitted.max(old.admitted);
        }
        counter.mode = (usage.window.number, usage.mode);
        counter.usage = Some(usage);
        true
    }

    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.counters.retain(|_, counter| {
            let latest = counter.usage.as_ref().map_or(counter.window, |usage| usage.window.max(counter.window));
            latest.end_s() + latest.period.grace_s() > now_ms / 1000
        });
    }
}

impl ModelCounter {
    fn new(window: Window, limit: u64, consistency: Consistency) -> ModelCounter {
        ModelCounter {
            window,
            own: 0,
            previous: None,
            refused: 0,
            limit,
            consistency,
            refused_in: None,
            closed_by_forecast: false,
            is_shown_full: false,
            usage: None,
            mode: (0, AdmissionMode::Forecast),
        }
    }

    /// Returns the window in which a hit counts: the next one if the counter has moved there already.
    fn effective_window(&self, window: Window, consistency: Consistency) -> Window {
        let usage = self.usage.as_ref().filter(|_| consistency != Consistency::Local);
        let latest = usage.map_or(self.window, |usage| usage.window.max(self.window));
        if window.next() == latest { latest } else { window }
    }

    fn record(&mut self, counted_in: Window, limit: u64, consistency: Consistency, refusal: RefusalReason) {
        self.start_window(counted_in);
        if refusal.is_none() {
            self.own += 1;
        }
        if self.is_raised_by(limit) {
            self.mode = (0, AdmissionMode::Forecast);
        }
        if limit > self.limit {
            (self.refused_in, self.closed_by_forecast) = (None, false);
        }
        if let Some(by_forecast) = refusal {
            self.refused = (self.refused + 1) & 0xff_ffff;
            let was_refused = self.refused_in == Some(counted_in.number);
            self.closed_by_forecast = (self.closed_by_forecast && was_refused) || by_forecast;
            self.is_shown_full &= was_refused;
            self.refused_in = Some(counted_in.number);
        }
        (self.limit, self.consistency) = (limit, consistency);
    }

    /// Whether `limit` is greater than `self.limit`, the limit of the last hit. The caps on this node's own count were
    /// published for the lower limit, so they then do not apply.
    fn is_raised_by(&self, limit: u64) -> bool {
        self.limit != 0 && limit > self.limit
    }

    fn start_window(&mut self, window: Window) {
        if window != self.window {
            let near = self.window.number.abs_diff(window.number) < 120;
            self.previous = near.then_some((self.window, self.own));
            if self.refused_in != Some(window.number) {
                (self.refused_in, self.closed_by_forecast) = (None, false);
            }
            (self.window, self.own) = (window, 0);
        }
    }

    fn own_count(&self, window: Window) -> u64 {
        if self.window == window { self.own } else { 0 }
    }

    fn peer_count(&self, window: Window) -> Option<u64> {
        self.usage.as_ref().filter(|usage| usage.window == window).map(|usage| usage.admitted)
    }
}
