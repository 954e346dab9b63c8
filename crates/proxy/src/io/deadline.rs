//! Deadlines and idle timeouts for client and upstream connections.
//!
//! A connection waits for several events in each exchange. Registering and cancelling a runtime timer for each wait
//! would be expensive, so a `Deadline` owns one timer per task and resets it lazily: at once only when the deadline
//! moves to an earlier time, otherwise when the timer fires too early. A busy connection resets its timer about once a
//! minute.

use std::cell::RefCell;
use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep};

/// Maximum number of pooled deadlines per worker; further ones are dropped.
const POOLED_MAX: usize = 64;

/// A time limit that can be moved cheaply. Only one task may poll it: the timer wakes the task that polled it first.
#[derive(Default)]
pub struct Deadline {
    /// The time at which `poll` becomes ready; `None`: never.
    at: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
    /// Whether the timer holds the waker of the task that used this deadline before.
    has_stale_waker: bool,
}

impl Deadline {
    /// Replaces the deadline.
    pub fn set(&mut self, at: Instant) {
        self.at = Some(at);
    }

    /// Clears the deadline so that another task can use it. The previous task may be woken once more.
    pub fn reset_for_next_task(&mut self) {
        self.at = None;
        self.has_stale_waker = true;
    }

    /// Ready once the deadline has passed; pending while none is set.
    #[inline(always)]
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(at) = self.at else { return Poll::Pending };
        match &self.timer {
            Some(timer) if !self.has_stale_waker && timer.deadline() <= at && !timer.is_elapsed() => Poll::Pending,
            _ => self.poll_timer(cx, at),
        }
    }

    #[cold]
    fn poll_timer(&mut self, cx: &mut Context<'_>, at: Instant) -> Poll<()> {
        self.has_stale_waker = false;
        let timer = match &mut self.timer {
            // The timer fires at the deadline or earlier, so it need not be reset.
            Some(timer) if timer.deadline() <= at && !timer.is_elapsed() => timer,
            Some(_) if Instant::now() >= at => return Poll::Ready(()),
            Some(timer) => {
                timer.as_mut().reset(at);
                timer
            }
            empty => empty.insert(Box::pin(tokio::time::sleep_until(at))),
        };
        // A task that has used up its budget in the runtime could not register the timer, and later polls skip it.
        pin!(unconstrained(timer.as_mut())).poll(cx)
    }
}

/// Unused deadlines, whose timers the next connections and streams reuse.
///
/// A pooled timer still holds the waker of its previous task. The memory of that task is freed only when the timer
/// fires or is used again, so up to `POOLED_MAX` finished tasks stay in memory.
#[derive(Default)]
pub struct DeadlinePool(RefCell<Vec<Deadline>>);

impl DeadlinePool {
    pub fn take(&self) -> Deadline {
        self.0.borrow_mut().pop().unwrap_or_default()
    }

    pub fn put(&self, mut deadline: Deadline) {
        let mut pooled = self.0.borrow_mut();
        if pooled.len() < POOLED_MAX {
            deadline.reset_for_next_task();
            pooled.push(deadline);
        }
    }
}

/// Time since a connection stopped transferring bytes.
///
/// The time restarts only when bytes are transferred, not with each poll.
#[derive(Debug, Default)]
pub struct IdleTime {
    /// `None` from a transfer until the next call of `fails_at`.
    since: Option<Instant>,
}

impl IdleTime {
    /// Restarts the idle time. Call it when bytes were transferred.
    pub fn reset(&mut self) {
        self.since = None;
    }

    /// Starts the idle time unless it is running, and returns the time at which it reaches `limit`.
    pub fn fails_at(&mut self, limit: Duration) -> Instant {
        *self.since.get_or_insert_with(Instant::now) + limit
    }
}

/// An idle timeout with its own timer, which is created when the watched operation is first pending.
#[derive(Default)]
pub struct IdleTimeout {
    idle_time: IdleTime,
    deadline: Deadline,
}

impl IdleTimeout {
    /// Restarts the idle time.
    pub fn reset(&mut self) {
        self.idle_time.reset();
    }

    /// Ready once the idle time has reached `limit`, and at `until` at the latest.
    pub fn poll_until(&mut self, cx: &mut Context<'_>, limit: Duration, until: Instant) -> Poll<()> {
        self.deadline.set(self.idle_time.fails_at(limit).min(until));
        self.deadline.poll(cx)
    }

    /// Returns the result of an operation's poll, or `Ready(None)` once the operation has been pending for `limit`.
    pub fn watch<T>(&mut self, cx: &mut Context<'_>, limit: Duration, polled: Poll<T>) -> Poll<Option<T>> {
        match polled {
            Poll::Ready(value) => {
                self.idle_time.reset();
                Poll::Ready(Some(value))
            }
            Poll::Pending => {
                self.deadline.set(self.idle_time.fails_at(limit));
                self.deadline.poll(cx).map(|()| None)
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn deadline_fires_at_the_last_time_set() {
        let (mut deadline, start) = (Deadline::default(), Instant::now());
        let second = Duration::from_secs(1);
        for (first, then) in [(5, 9), (9, 5), (7, 7)] {
            let start = Instant::now();
            for at in [first, then] {
                deadline.set(start + second * at);
                let pending = std::future::poll_fn(|cx| Poll::Ready(deadline.poll(cx).is_pending())).await;
                assert!(pending);
            }
            std::future::poll_fn(|cx| deadline.poll(cx)).await;
            let late = start.elapsed() - second * then;
            assert!(late < second, "{first} {then}");
        }
        assert!(start.elapsed() >= second * 21);
    }

    #[tokio::test(start_paused = true)]
    async fn deadline_fires_although_the_task_had_no_budget_at_the_first_poll() {
        let (mut deadline, start) = (Deadline::default(), Instant::now());
        deadline.set(start + Duration::from_secs(1));
        let waiting = std::future::poll_fn(|cx| {
            while deadline.timer.is_none() && pin!(tokio::task::coop::consume_budget()).poll(cx).is_ready() {}
            deadline.poll(cx)
        });
        tokio::time::timeout(Duration::from_secs(60), waiting).await.unwrap();
        assert!(start.elapsed() < Duration::from_secs(2));
    }

    #[tokio::test(start_paused = true)]
    async fn deadline_wakes_the_next_task_after_a_reset() {
        let (mut deadline, second) = (Deadline::default(), Duration::from_secs(1));
        for limit in [5, 3, 9] {
            let start = Instant::now();
            deadline.set(start + second * limit);
            deadline = tokio::spawn(async move {
                std::future::poll_fn(|cx| deadline.poll(cx)).await;
                deadline
            })
            .await
            .unwrap();
            assert!(start.elapsed() >= second * limit && start.elapsed() < second * (limit + 1));
            deadline.set(Instant::now() + second);
            assert!(std::future::poll_fn(|cx| Poll::Ready(deadline.poll(cx).is_pending())).await);
            deadline.reset_for_next_task();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn idle_time_starts_at_the_first_poll_after_a_reset() {
        let (mut idle_time, start, second) = (IdleTime::default(), Instant::now(), Duration::from_secs(1));
        for _ in 0..3 {
            assert_eq!(idle_time.fails_at(5 * second), start + 5 * second);
            tokio::time::advance(second).await;
        }
        idle_time.reset();
        assert_eq!(idle_time.fails_at(5 * second), start + 8 * second);
    }
}
