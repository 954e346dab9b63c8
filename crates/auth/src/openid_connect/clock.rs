//! The time of a request that waits for the provider.

use tidegate_core::plugin::Exchange;
use tokio::time::Instant;

/// Continues the clock of an exchange. A token that the provider has just issued may be newer than the exchange.
#[derive(Clone, Copy)]
pub(crate) struct RequestClock {
    unix_s: f64,
    read_at: Instant,
}

impl RequestClock {
    pub(crate) fn of(exchange: &Exchange<'_>) -> Self {
        Self { unix_s: exchange.now_ms as f64 / 1_000.0, read_at: Instant::now() }
    }

    /// Returns the Unix time in seconds.
    pub(crate) fn now_s(self) -> f64 {
        self.unix_s + self.read_at.elapsed().as_secs_f64()
    }
}
