//! Credits of strict limits: further permits in one window, which only the process that stores the credit gets.
//!
//! They are not divided by the shares, so they are whole even if a share is lost. Peers request them like any others.
//! The stored credit only raises the count at which all nodes refuse. As far as requests were admitted while the limit
//! was not strict, it makes up for these instead (`carry`), and has no permits of its own. Nor has a credit that was
//! given before the limit became strict: its unused part raises the limit that the shares divide.

use std::time::Duration;

use crate::counter::any_period::AnyPeriod;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::CreditPermits;
use crate::counter::strict::decision::StrictHitOutcome;
use crate::counter::strict::family::StrictSubject;
use crate::counter::strict::wait::RECORD_WAIT;

/// Interval at which a credit checks whether the disk has its permits.
const RECORD_CHECK_INTERVAL: Duration = Duration::from_millis(2);

impl StrictCounters {
    /// Opens the window for a credit, before that is stored. `None` if it cannot be opened now.
    pub fn prepare_credit(
        &self,
        subject: StrictSubject,
        (period, limit): (AnyPeriod, u64),
        amount: u64,
        unix_ms: u64,
    ) -> Option<CreditPermits> {
        let limit = self.window_limit(subject, period, limit, unix_ms);
        self.set_limit(limit.key(), limit.window, subject.family, limit.base_permits())?;
        Some(CreditPermits { key: limit.key(), window: limit.window, amount: amount.saturating_sub(limit.carried) })
    }

    /// Adds the permits of a credit that this process has stored. The future ends when the disk has them, or after
    /// `RECORD_WAIT`; the permits do not depend on it.
    pub fn add_credit(&self, CreditPermits { key, window, amount }: CreditPermits) -> impl Future<Output = ()> {
        let mut shard = self.shard_by(key, window.period);
        let mut outcome = StrictHitOutcome::default();
        shard.receive(key, window, amount);
        shard.list_changed(key, window.period, &mut outcome);
        drop(shard);
        self.report(outcome);
        async move {
            let began = tokio::time::Instant::now();
            while began.elapsed() < RECORD_WAIT && self.shard_by(key, window.period).is_recording(key) {
                tokio::time::sleep(RECORD_CHECK_INTERVAL).await;
            }
        }
    }
}
