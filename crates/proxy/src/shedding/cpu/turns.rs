//! Notices that a worker lags, and gives turns to its requests until it has caught up.
//!
//! The runtime polls tasks in the order in which they became ready. So once per `ROUND_MAX` a request spawns a task, and
//! the worker lags if that task has to wait for as long. Other requests only compare two times, and an idle worker does
//! nothing.

use std::cell::{Cell, RefCell, RefMut};
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tidegate_base::pace::thread_cpu_time;
use tidegate_base::turns::fair_queue::{FairQueue, TurnVerdict, client_of};
use tidegate_core::traffic::Traffic;
use tokio::sync::{Notify, oneshot};
use uuid::Uuid;

/// The longest round, and the longest wait for a turn, of a worker that does not lag. A request on a new connection needs
/// about seven rounds.
const ROUND_MAX: Duration = Duration::from_millis(50);
/// A wait for a turn that is reported. After as long without a sign of it, a lag ends.
const LONG_TIME: Duration = Duration::from_millis(500);
/// The duration of a step beyond which the thread may have been paused in it. Reading its CPU time costs a system call.
const UNPAUSED_MAX: Duration = Duration::from_micros(200);

/// The turns of one worker.
pub struct RequestTurns {
    /// Time from which requests have to call `join`. It is in the past while the worker lags.
    due_at: Cell<Instant>,
    /// False if the node does not shed for CPU time.
    is_enabled: bool,
    /// Whether the task `give_turns` exists.
    has_task: Cell<bool>,
    lag: RefCell<Option<Box<Lag>>>,
    /// Signals that the queue is no longer empty.
    joined: Notify,
    /// The client of the request that has begun in the running step.
    begun: Cell<Option<IpAddr>>,
    traffic: Arc<Traffic>,
}

/// The state of a worker that lags.
struct Lag {
    queue: FairQueue<oneshot::Sender<TurnVerdict>>,
    round_start: Instant,
    /// The CPU time of the thread at the last turns, plus that of the steps since.
    explained_cpu: Duration,
    /// Time of the last sign of the lag.
    seen_at: Instant,
}

/// The place of a step in the queue. Resolves to whether its request is served.
pub struct AwaitedTurn(oneshot::Receiver<TurnVerdict>);

impl RequestTurns {
    pub fn new(is_enabled: bool, traffic: Arc<Traffic>) -> Rc<Self> {
        Rc::new(Self {
            due_at: Cell::new(Instant::now()),
            is_enabled,
            has_task: Cell::new(false),
            lag: RefCell::new(None),
            joined: Notify::new(),
            begun: Cell::new(None),
            traffic,
        })
    }

    /// Whether a request that begins at `now` has to call `join`.
    #[inline(always)]
    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.due_at.get()
    }

    /// Returns the turn for which a new request has to wait, if the worker lags.
    #[cold]
    pub fn join(self: &Rc<Self>, client: IpAddr, now: Instant) -> Option<AwaitedTurn> {
        self.watch(now);
        let mut lag = self.lag_to_join()?;
        let (sender, receiver) = oneshot::channel();
        if let Some((sender, verdict)) = lag.queue.push_beginning(client, sender) {
            let _ = sender.send(verdict);
        }
        Some(AwaitedTurn(receiver))
    }

    /// Returns the turn for which a step that is likely to be long has to wait, if the worker lags.
    pub(crate) fn join_long(self: &Rc<Self>, client: IpAddr) -> Option<AwaitedTurn> {
        self.watch(Instant::now());
        let mut lag = self.lag_to_join()?;
        let (sender, receiver) = oneshot::channel();
        lag.queue.push_long(client, sender);
        Some(AwaitedTurn(receiver))
    }

    /// Tells the `StepMeter` of the running exchange its client. Call it when the request needs no first turn any more.
    #[inline(always)]
    pub fn begin(&self, client: IpAddr) {
        self.begun.set(Some(client));
    }

    /// Looks for a lag. Long work calls it too, because it can fill rounds in which no request begins.
    pub fn watch(self: &Rc<Self>, now: Instant) {
        if !self.is_due(now) {
            return;
        }
        if self.has_task.get() {
            self.declare_lag(now);
        } else {
            self.due_at.set(now + ROUND_MAX);
            self.spawn_task();
        }
    }

    /// Reports that an accept queue has not been empty since `since`. Rounds can be short meanwhile, because each accepts
    /// only a few connections.
    pub fn report_accept_backlog(self: &Rc<Self>, since: Instant, now: Instant) {
        if self.is_enabled && now.saturating_duration_since(since) > ROUND_MAX {
            self.spawn_task();
            self.declare_lag(now).seen_at = now;
        }
    }

    #[inline(always)]
    pub fn lags(&self) -> bool {
        self.lag.borrow().is_some()
    }

    #[inline(always)]
    pub(super) fn take_begun(&self) -> Option<IpAddr> {
        self.begun.take()
    }

    /// Returns the turn for which a later step of a request has to wait, if any.
    pub(super) fn join_continuing(&self, client: IpAddr) -> Option<AwaitedTurn> {
        if !self.lag.borrow().as_ref()?.queue.is_ahead(client) {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.lag_to_join()?.queue.push_continuing(client, sender);
        Some(AwaitedTurn(receiver))
    }

    /// Records the CPU time of a step that has just ended.
    #[cold]
    pub(super) fn charge(&self, client: IpAddr, began: Instant) {
        if let Some(lag) = &mut *self.lag.borrow_mut() {
            let mut cpu = began.elapsed();
            // Otherwise a step that outlasts `LONG_TIME` would end the lag, and release all steps that wait behind it.
            if cpu > ROUND_MAX {
                lag.seen_at = began + cpu;
            }
            if cpu > UNPAUSED_MAX {
                cpu = cpu.min(thread_cpu_time().saturating_sub(lag.explained_cpu));
            }
            lag.queue.charge(client, cpu);
            lag.explained_cpu += cpu;
        }
    }

    /// Returns the lag for a step that joins its queue.
    fn lag_to_join(&self) -> Option<RefMut<'_, Lag>> {
        let mut lag = RefMut::filter_map(self.lag.borrow_mut(), Option::as_deref_mut).ok()?;
        if lag.queue.is_empty() {
            // The worker may have been idle until now.
            lag.round_start = Instant::now();
            self.joined.notify_one();
        }
        Some(lag)
    }

    fn declare_lag(&self, now: Instant) -> RefMut<'_, Box<Lag>> {
        RefMut::map(self.lag.borrow_mut(), |lag| {
            lag.get_or_insert_with(|| {
                self.due_at.set(self.due_at.get().min(now));
                let explained_cpu = thread_cpu_time();
                Box::new(Lag { queue: FairQueue::default(), round_start: now, explained_cpu, seen_at: now })
            })
        })
    }

    fn spawn_task(self: &Rc<Self>) {
        if self.is_enabled && !self.has_task.replace(true) {
            tokio::task::spawn_local(Rc::clone(self).give_turns(Instant::now()));
        }
    }

    async fn give_turns(self: Rc<Self>, spawned_at: Instant) {
        if spawned_at.elapsed() > ROUND_MAX {
            self.declare_lag(Instant::now());
        }
        while let Some(has_waiting) = self.end_round() {
            if !has_waiting {
                let _ = tokio::time::timeout(ROUND_MAX, self.joined.notified()).await;
            }
            // The steps that have their turns run meanwhile, and the runtime looks for new events.
            tokio::task::yield_now().await;
        }
        // This serves the steps that still wait.
        self.lag.take();
        self.has_task.set(false);
    }

    /// Gives the turns for the next round. Returns whether steps still wait, or `None` if the worker does not lag.
    fn end_round(&self) -> Option<bool> {
        let mut lag = self.lag.borrow_mut();
        let lag = lag.as_mut()?;
        let (now, cpu) = (Instant::now(), thread_cpu_time());
        let round = if lag.queue.is_empty() { Duration::ZERO } else { now - lag.round_start };
        let other_cpu = cpu.saturating_sub(lag.explained_cpu);
        (lag.round_start, lag.explained_cpu) = (now, cpu);

        let longest_wait = lag.queue.give_turns(round, other_cpu, |sender, verdict| sender.send(verdict).is_ok());
        if longest_wait > ROUND_MAX {
            lag.seen_at = now;
        }
        if longest_wait > LONG_TIME {
            self.traffic.shed().slow_rounds.fetch_add(1, Relaxed);
        }
        (now - lag.seen_at < LONG_TIME).then(|| !lag.queue.is_empty())
    }
}

impl Future for AwaitedTurn {
    type Output = bool;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<bool> {
        Pin::new(&mut self.0).poll(cx).map(|verdict| verdict != Ok(TurnVerdict::Refuse))
    }
}

/// Returns the id that stands for a service while a request waits for its first turn. So a lack of connections or of
/// memory falls on the client with most waiting requests.
pub fn id_of_client(address: IpAddr) -> Uuid {
    Uuid::from_u128(client_of(address).to_bits())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn check(is_enabled: bool, test: impl AsyncFnOnce(Rc<RequestTurns>, Instant)) {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().build_local(Default::default()).unwrap();
        runtime.block_on(test(RequestTurns::new(is_enabled, Arc::default()), Instant::now()));
    }

    #[test]
    fn requests_wait_only_after_a_long_round_and_until_the_worker_has_caught_up() {
        check(true, async |turns, start| {
            assert!(turns.is_due(start) && turns.join(CLIENT, start).is_none());
            assert!(!turns.is_due(start + ROUND_MAX / 2));

            let late = start + ROUND_MAX;
            let turn = turns.join(CLIENT, late).unwrap();
            assert!(turns.is_due(late) && turn.await);
            while turns.has_task.get() {
                tokio::time::sleep(ROUND_MAX).await;
            }
            assert!(turns.join(CLIENT, late).is_none());
        });
    }

    #[test]
    fn a_long_step_does_not_end_the_lag() {
        check(true, async |turns, _| {
            let began = Instant::now().checked_sub(2 * LONG_TIME).unwrap();
            turns.declare_lag(began);
            turns.charge(CLIENT, began);
            assert!(turns.lag.borrow().as_ref().is_some_and(|lag| lag.seen_at >= began + 2 * LONG_TIME));
        });
    }

    #[test]
    fn requests_wait_while_an_accept_queue_stands_unless_shedding_is_off() {
        for is_enabled in [true, false] {
            check(is_enabled, async |turns, start| {
                turns.report_accept_backlog(start, start + ROUND_MAX);
                assert!(!turns.lags());

                let late = start + 2 * ROUND_MAX;
                turns.report_accept_backlog(start, late);
                assert_eq!(turns.join(CLIENT, late).is_some(), is_enabled);
                assert_eq!(turns.join(CLIENT, late + LONG_TIME).is_some(), is_enabled);
            });
        }
    }
}
