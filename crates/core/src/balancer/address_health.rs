//! Health of one address, shared by all threads of a node.

use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;

use crate::balancer::circuit_breaker::CircuitBreaker;
use crate::balancer::health::{HealthEvent, HealthLimits, HealthState};
use crate::balancer::readiness::MachineState;

/// Health of one address of an upstream. All worker threads read and change it.
#[derive(Debug)]
pub struct AddressHealth {
    /// The `HealthState` as an integer.
    state: AtomicU64,
    /// Unix time in ms of the last change by an operator that was applied.
    manual_at_ms: AtomicU64,
    /// Average time to open a connection, in µs; 0 if it was not measured yet.
    connect_us: AtomicU32,
    /// Number of requests in progress on all workers. Counted only if the upstream limits them.
    active: AtomicU32,
    /// Whether another node reported a failed check, so that this node has to check the address soon.
    is_suspect: AtomicBool,
    /// Whether the last active check ran into its time limit.
    is_timed_out: AtomicBool,
    /// Used only by upstreams with a circuit breaker.
    breaker: Mutex<CircuitBreaker>,
    /// Changes only for the checked Machines of an app on Fly.io.
    pub(super) readiness: Mutex<MachineState>,
    /// Shared by all addresses of the upstream. Incremented when one of them becomes available or unavailable, so that
    /// the workers notice it.
    generation: Arc<AtomicU64>,
}

impl AddressHealth {
    pub fn new(generation: Arc<AtomicU64>) -> Self {
        let state = AtomicU64::new(HealthState::default().to_bits());
        Self {
            state,
            manual_at_ms: AtomicU64::new(0),
            connect_us: AtomicU32::new(0),
            active: AtomicU32::new(0),
            is_suspect: AtomicBool::new(false),
            is_timed_out: AtomicBool::new(false),
            breaker: Mutex::default(),
            readiness: Mutex::default(),
            generation,
        }
    }

    pub fn state(&self) -> HealthState {
        HealthState::from_bits(self.state.load(Acquire))
    }

    /// Applies an event. If this makes the address available or unavailable, returns whether it is available now.
    pub fn report(&self, event: HealthEvent, limits: &HealthLimits) -> Option<bool> {
        self.update(|state| state.after(event, limits))
    }

    /// Like `report`, for the result of an active check.
    pub fn report_check(&self, event: HealthEvent, limits: &HealthLimits) -> Option<bool> {
        self.is_timed_out.store(event == HealthEvent::Timeout, Relaxed);
        self.report(event, limits)
    }

    /// Whether the address is unavailable and does not answer its checks at all.
    pub fn is_silent(&self) -> bool {
        self.is_timed_out.load(Relaxed) && !self.state().is_available()
    }

    /// Whether a probe has shown that the app at this address is ready, and none has failed since.
    pub fn is_known_ready(&self) -> bool {
        *self.readiness.locked() == MachineState::Ready
    }

    pub(super) fn is_on_standby(&self) -> bool {
        *self.readiness.locked() == MachineState::Standby
    }

    /// Applies a change by an operator that was made at `at_ms`, in Unix ms, unless a later one was applied before. If
    /// this makes the address available or unavailable, returns whether it is available now.
    pub fn set_manually(&self, is_healthy: bool, at_ms: u64) -> Option<bool> {
        if self.manual_at_ms.fetch_max(at_ms, AcqRel) >= at_ms {
            return None;
        }
        self.update(|_| HealthState::set_manually(is_healthy))
    }

    /// Returns whether checks and operators leave the address healthy, whatever its circuit breaker does.
    pub(super) fn is_healthy(&self) -> bool {
        self.state().paused(false).is_available()
    }

    pub(super) fn manual_at_ms(&self) -> u64 {
        self.manual_at_ms.load(Acquire)
    }

    /// Sets the health that another process has found after the manual change at `manual_at_ms`, unless a later change
    /// was applied.
    pub(super) fn inherit(&self, is_healthy: bool, manual_at_ms: u64) {
        if self.manual_at_ms.fetch_max(manual_at_ms, AcqRel) <= manual_at_ms {
            self.update(|_| HealthState::set_manually(is_healthy));
        }
    }

    /// Makes the address healthy again, as if it was new.
    pub(super) fn reset(&self) {
        self.update(|_| HealthState::default());
    }

    /// Records that another node reported a failed check.
    pub(super) fn suspect(&self) {
        self.is_suspect.store(true, Release);
    }

    /// Returns whether another node has reported a failed check since the last call.
    pub(super) fn take_suspicion(&self) -> bool {
        self.is_suspect.load(Relaxed) && self.is_suspect.swap(false, AcqRel)
    }

    /// Records the time that it took to open a connection. Called by one thread only.
    pub fn record_connect_time(&self, time: Duration) {
        let measured = u32::try_from(time.as_micros()).unwrap_or(u32::MAX).max(1);
        let average = match self.connect_us.load(Relaxed) {
            0 => measured,
            average => average - average / 4 + measured / 4,
        };
        self.connect_us.store(average, Relaxed);
    }

    /// Returns the average time to open a connection; `None` if it was not measured yet.
    pub fn connect_time(&self) -> Option<Duration> {
        let average = self.connect_us.load(Relaxed);
        (average > 0).then(|| Duration::from_micros(average.into()))
    }

    /// Counts a request that begins, unless `max` requests are in progress.
    pub(super) fn try_begin(&self, max: u32) -> bool {
        self.active.try_update(AcqRel, Acquire, |active| (active < max).then_some(active + 1)).is_ok()
    }

    /// Counts a request that has ended.
    pub(super) fn end(&self) {
        self.active.fetch_sub(1, AcqRel);
    }

    /// Returns the number of requests in progress. Always 0 unless the upstream limits them.
    pub fn active(&self) -> u32 {
        self.active.load(Relaxed)
    }

    /// Whether fewer than `max` requests are in progress.
    pub(super) fn has_capacity(&self, max: u32) -> bool {
        self.active() < max
    }

    /// Records the result of a request for the circuit breaker. Returns whether the breaker makes the address
    /// unavailable now. `failures_max`: accepted percentage of failures.
    pub fn record_result(&self, is_failure: bool, failures_max: u8, now: Instant) -> bool {
        let opens = self.breaker.locked().record(is_failure, failures_max, now);
        opens && self.update(|state| state.paused(true)).is_some()
    }

    /// Ends the pause of the circuit breaker if it is over. Returns whether the address is available again.
    pub fn resume(&self, now: Instant) -> bool {
        let resumes = self.breaker.locked().resume(now);
        resumes && self.update(|state| state.paused(false)).is_some()
    }

    /// Replaces the state by the result of `next`. If this makes the address available or unavailable, returns whether
    /// it is available now.
    fn update(&self, next: impl Fn(HealthState) -> HealthState) -> Option<bool> {
        let change = |bits| {
            let state = HealthState::from_bits(bits);
            Some(next(state)).filter(|next| *next != state).map(HealthState::to_bits)
        };
        let before = HealthState::from_bits(self.state.try_update(AcqRel, Acquire, change).ok()?);
        let is_available = next(before).is_available();
        if is_available == before.is_available() {
            return None;
        }
        self.generation.fetch_add(1, Release);
        Some(is_available)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn availability_changes_are_reported_once() {
        let generation = Arc::<AtomicU64>::default();
        let health = AddressHealth::new(Arc::clone(&generation));
        let limits = HealthLimits { http_failures: 2, successes: 1, ..HealthLimits::default() };
        assert_eq!(health.report(HealthEvent::HttpFailure, &limits), None);
        assert_eq!(generation.load(Acquire), 0);
        assert_eq!(health.report(HealthEvent::HttpFailure, &limits), Some(false));
        assert_eq!(generation.load(Acquire), 1);
        assert_eq!(health.report(HealthEvent::HttpFailure, &limits), None);
        assert_eq!(health.report(HealthEvent::Success, &limits), Some(true));
    }

    #[test]
    fn the_latest_manual_change_applies() {
        let health = AddressHealth::new(Arc::default());
        assert_eq!(health.set_manually(false, 5), Some(false));
        assert_eq!(health.set_manually(true, 4), None);
        assert_eq!(health.set_manually(true, 5), None);
        assert_eq!(health.set_manually(true, 6), Some(true));
    }
}
