//! Credits of strict limits. A credit creates extra permits in one window, on the one process that stores the credit.
//!
//! These permits are not divided by the shares, so none is lost with a node's share. Peers request them like any
//! others. On the other nodes, the stored credit only raises the count at which requests are refused.
//!
//! A credit creates no permits in two cases. The part that offsets requests admitted while the limit was not strict
//! creates none (`carry`). Nor does a credit given before the limit became strict: its unused part raises the limit
//! that the shares divide.

use std::time::Duration;

use crate::counter::any_period::AnyPeriod;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::CreditPermits;
use crate::counter::strict::decision::StrictHitOutcome;
use crate::counter::strict::family::StrictSubject;
use crate::counter::strict::wait::RECORD_WAIT;

/// Interval at which `add_credit` checks whether the new permits are written to the disk.
const RECORD_CHECK_INTERVAL: Duration = Duration::from_millis(2);

impl StrictCounters {
    /// Opens the current window, and returns the permits to pass to `add_credit` once the credit is stored. `None` if
    /// the window cannot be opened now.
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

    /// Adds the permits of a credit that this process has stored. They are added at once. The returned future only
    /// waits until they are written to the disk, for at most `RECORD_WAIT`.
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
