//! Items of earlier releases that the program no longer uses.
//!
//! Most of them are the forms for a `Period` of the calendar of functions that take any period.

pub mod usage {
    pub use crate::counter::consumption::{CountQuery as UsageQuery, Meter, NodeCounts as NodeUsage};

    pub mod credits {
        pub use crate::counter::consumption::credits::{CREDITS_MAX, Credit, CreditRecord, Credits, WindowCredit};
    }

    pub mod thresholds {
        pub use crate::counter::consumption::thresholds::{CHECK_MS, Crossing, Outbox, OutboxPoll, Threshold};
    }
}

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::counter::consumption::credits::{Credit, Credits};
use crate::counter::strict::{PermitDeadline, PermitWait, StrictCounters, StrictReading, StrictSubject};
use crate::counter::{
    AnyLimit, AnyPeriod, AnyWindow, Charge, Consistency, CounterHandle, CounterReading, Counters, Limit, Period,
    Verdict, Window,
};

#[doc(hidden)]
impl Credits {
    /// As `add`, for credits without a note.
    pub fn merge(&self, credits: impl IntoIterator<Item = Credit>, node_id: &str, now_s: u64) {
        self.add(credits.into_iter().map(Into::into), node_id, now_s);
    }

    /// Calls `read` with the credits of all `records` by id.
    pub fn with_all<T>(&self, read: impl FnOnce(&BTreeMap<Uuid, Credit>) -> T) -> T {
        read(&self.records().iter().map(|record| (record.credit.id, record.credit.clone())).collect())
    }
}

#[doc(hidden)]
impl Counters {
    /// Like `hit_any`, for one request.
    pub fn hit(&self, subject: u64, consistency: Consistency, limits: &[Limit], unix_ms: u64) -> Verdict {
        self.hit_any(subject, consistency, limits, Charge::ONE, unix_ms)
    }

    /// Like `raise_others`, and creates the counter if necessary.
    pub fn restore_shared(&self, key: u64, window: AnyWindow, limit: u64, counts: [u64; 2], now_ms: u64) {
        if let Some(handle) = (counts != [0; 2]).then(|| self.open(key, window.period, limit, now_ms)).flatten() {
            self.raise_others(handle, window, counts, now_ms);
        }
    }

    /// Like `charge` without the penalty.
    pub fn add(&self, subject: u64, consistency: Consistency, limits: &[Limit], amount: u64, unix_ms: u64) -> bool {
        self.charge(subject, consistency, limits, Charge { amount, ..Charge::ONE }, unix_ms)
    }

    /// Like `charge` with the penalty.
    pub fn add_any(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[AnyLimit],
        amount: u64,
        at_ms: u64,
    ) -> bool {
        self.charge(subject, consistency, limits, Charge::spent(amount), at_ms)
    }

    /// Like `read_any`, and `None` if the period is not one of the calendar.
    pub fn read(&self, handle: CounterHandle, now_ms: u64) -> Option<CounterReading> {
        let CounterReading { key, window, own, previous, refused, limit, consistency, has_refusals } =
            self.read_any(handle, now_ms)?;
        let window = window.calendar()?;
        let previous = previous.and_then(|(window, count)| Some((window.calendar()?, count)));
        Some(CounterReading { key, window, own, previous, refused, limit, consistency, has_refusals })
    }
}

#[doc(hidden)]
impl AnyWindow {
    /// Returns the same window if its period is one of the calendar.
    pub fn calendar(self) -> Option<Window> {
        Some(Window { period: self.period.calendar()?, number: self.number })
    }
}

#[doc(hidden)]
impl StrictCounters {
    /// Like `try_hit`, for a request that waits for permits and is not held.
    pub fn hit_or_wait<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: StrictSubject,
        limits: &[Limit<P>],
        unix_ms: u64,
    ) -> Result<Verdict, Box<PermitWait>> {
        self.try_hit(subject, limits, (true, false), unix_ms)
    }

    /// Like `try_hit`, for a request that is not held.
    pub fn attempt<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: StrictSubject,
        limits: &[Limit<P>],
        awaits_permits: bool,
        unix_ms: u64,
    ) -> Result<Verdict, Box<PermitWait>> {
        self.try_hit(subject, limits, (awaits_permits, false), unix_ms)
    }

    /// Decides a request that `try_hit` has let wait, as `RateWait::finish` does.
    pub async fn wait(&self, mut wait: Box<PermitWait>, permit_wait: Duration) -> Verdict {
        let began = Instant::now();
        let mut deadline = PermitDeadline::new(wait.unix_ms, permit_wait);
        loop {
            let _ = timeout(deadline.left(began.elapsed()), wait.changed()).await;
            match self.retry(*wait, &mut deadline, began.elapsed()) {
                Ok(verdict) => return verdict,
                Err(next) => wait = next,
            }
        }
    }

    /// Returns whether a request was refused since the last call because its window may not be opened yet.
    pub fn take_refused_early(&self) -> bool {
        self.take_early_length_s() > 0
    }

    /// Like `drain_changed_any`, and drops the counters whose period is not one of the calendar.
    pub fn drain_changed(&self, into: &mut Vec<(u64, Period)>, max: usize) -> bool {
        let mut changed = Vec::new();
        let is_complete = self.drain_changed_any(&mut changed, max.saturating_sub(into.len()));
        into.extend(changed.into_iter().filter_map(|(key, period)| Some((key, period.calendar()?))));
        is_complete
    }

    /// Like `for_each_any`, for the counters whose period is one of the calendar.
    pub fn for_each(&self, mut visit: impl FnMut(&StrictReading) -> bool) {
        self.for_each_any(|reading| {
            let period = reading.windows.first().and_then(|rights| rights.window.period.calendar());
            period.is_none_or(|period| visit(&reading.clone().with_period(period)))
        });
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::counter::AnyPeriod;

    #[test]
    fn only_add_any_counts_in_a_reached_limit_and_read_skips_other_periods() {
        let (counters, local, now_ms) = (Counters::default(), Consistency::Local, 1_800_000_000_000);
        let minute = Limit { period: Period::Minute, limit: 2.0 };
        let own = |period: AnyPeriod| {
            counters.read(counters.find(Counters::key(1, period)).unwrap(), now_ms).map(|reading| reading.own)
        };
        assert!(counters.hit(1, local, &[minute], now_ms).admitted);
        (0..2).for_each(|_| _ = counters.add(1, local, &[minute], 3, now_ms));
        assert_eq!(own(Period::Minute.into()), Some(4));
        let other = Limit { period: AnyPeriod::fixed(30).unwrap(), limit: 2.0 };
        counters.add_any(1, local, &[minute.any(), other], 3, now_ms);
        assert_eq!((own(Period::Minute.into()), own(other.period)), (Some(7), None));
    }
}
