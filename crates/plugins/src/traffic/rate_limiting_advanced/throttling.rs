//! Throttling: a request above the limit waits in a queue and is decided again at intervals.

use std::time::Duration;

use serde::Deserialize;
use tidegate_core::plugin::Exchange;
use tidegate_counters::counter::decision::SlotAttempt;
use tidegate_counters::in_flight::{HeldSlot, SlotLimit};
use uuid::Uuid;

/// The record `throttling` of the config.
#[derive(Deserialize)]
pub(crate) struct ThrottlingConfig {
    enabled: Option<bool>,
    interval: Option<f64>,
    queue_limit: Option<f64>,
    retry_times: Option<f64>,
}

pub(crate) struct Throttling {
    pub interval: Duration,
    /// Maximum number of waiting requests of one subject.
    queue: SlotLimit,
    retries: u32,
}

/// A request in the queue. Dropping it leaves the queue.
pub(crate) struct Waiter {
    _slot: HeldSlot,
    retries_left: u32,
}

impl ThrottlingConfig {
    /// Returns `None` if throttling is off. With `is_shared`, the length of the queue applies to all nodes together.
    pub(crate) fn enabled(&self, is_shared: bool) -> Option<Throttling> {
        self.enabled.filter(|is_enabled| *is_enabled).map(|_| Throttling {
            interval: Duration::from_millis((self.interval.unwrap_or(5.0) * 1000.0) as u64),
            queue: SlotLimit { places: self.queue_limit.unwrap_or(5.0) as u32, queue_len: 0, is_shared },
            retries: self.retry_times.unwrap_or(3.0) as u32,
        })
    }
}

impl Throttling {
    /// Takes a place in the queue for a request that is refused for the first time.
    pub(crate) fn join(&self, exchange: &Exchange<'_>, subject: u64) -> SlotAttempt {
        let queue = exchange.counters.subject(Uuid::max(), Uuid::max(), &subject.to_le_bytes());
        exchange.counters.decide_slot(queue, self.queue, Duration::ZERO)
    }

    /// Returns the time from the first try of a request to its last one.
    pub(crate) fn patience(&self) -> Duration {
        self.interval.saturating_mul(self.retries)
    }

    /// Returns the waiter of a request that has got a place in the queue.
    pub(crate) fn waiter(&self, taken: Option<(HeldSlot, u32)>) -> Option<Waiter> {
        taken.map(|(slot, _)| Waiter { _slot: slot, retries_left: self.retries })
    }
}

impl Waiter {
    /// Uses up one try. `None` if the request has had its last one.
    pub(crate) fn next_try(self) -> Option<Self> {
        Some(Self { retries_left: self.retries_left.checked_sub(1)?, ..self })
    }
}
