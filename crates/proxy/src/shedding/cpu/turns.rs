//! Notices that a worker lags, and gives turns to its requests until it has caught up.
//!
//! The runtime polls tasks in the order in which they became ready. So once per `ROUND_MAX` a request spawns a task, and
//! the worker lags if that task has not run when the next one is due. Other requests only compare two times, and an idle
//! worker does nothing.

use std::cell::{Cell, RefCell, RefMut};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;

use tokio::sync::oneshot;

use crate::shedding::cpu::fair_queue::{FairQueue, ROUND_MAX, TurnVerdict};

/// Number of consecutive short rounds that leave no request waiting, after which a worker no longer lags.
const CALM_ROUNDS: u8 = 3;

type TurnQueue = FairQueue<oneshot::Sender<TurnVerdict>>;

/// The turns of one worker.
pub struct RequestTurns {
    /// Time from which requests have to call `join`. It is in the past while the worker lags.
    due_at: Cell<Instant>,
    /// Whether the task `give_turns` exists.
    has_task: Cell<bool>,
    /// Set while the worker lags.
    queue: RefCell<Option<TurnQueue>>,
    calm_rounds: Cell<u8>,
}

/// The place of a request in the queue.
pub struct AwaitedTurn(oneshot::Receiver<TurnVerdict>);

impl Default for RequestTurns {
    fn default() -> Self {
        Self {
            due_at: Cell::new(Instant::now()),
            has_task: Cell::new(false),
            queue: RefCell::new(None),
            calm_rounds: Cell::new(0),
        }
    }
}

impl RequestTurns {
    /// Whether a request that begins at `now` has to call `join`.
    #[inline(always)]
    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.due_at.get()
    }

    /// Returns the turn for which a request has to wait, if the worker lags.
    #[cold]
    pub fn join(self: &Rc<Self>, client: IpAddr, now: Instant) -> Option<AwaitedTurn> {
        if !self.has_task.get() {
            self.due_at.set(now + ROUND_MAX);
            self.spawn_task();
            return None;
        }

        let (sender, receiver) = oneshot::channel();
        if let Some((sender, verdict)) = self.lag().push(client, sender) {
            let _ = sender.send(verdict);
        }
        Some(AwaitedTurn(receiver))
    }

    /// Reports that an accept queue has not been empty since `since`. Rounds can be short meanwhile, because each accepts
    /// only a few connections.
    pub fn report_accept_backlog(self: &Rc<Self>, since: Instant, now: Instant) {
        if now.saturating_duration_since(since) > ROUND_MAX {
            self.due_at.set(now);
            self.calm_rounds.set(0);
            self.spawn_task();
            drop(self.lag());
        }
    }

    /// Returns the largest number of turns in the next round; 0 if no request waits.
    pub fn turns_max(&self) -> usize {
        self.queue.borrow().as_ref().filter(|queue| !queue.is_empty()).map_or(0, FairQueue::turns_max)
    }

    /// Declares that the worker lags, and returns its queue.
    fn lag(&self) -> RefMut<'_, TurnQueue> {
        RefMut::map(self.queue.borrow_mut(), Option::get_or_insert_default)
    }

    fn spawn_task(self: &Rc<Self>) {
        if !self.has_task.replace(true) {
            self.calm_rounds.set(0);
            tokio::task::spawn_local(Rc::clone(self).give_turns());
        }
    }

    /// Runs once per round while the worker lags.
    async fn give_turns(self: Rc<Self>) {
        let mut round_start = Instant::now();
        while self.end_round(&mut round_start) {
            tokio::task::yield_now().await;
        }
        self.queue.take();
        self.has_task.set(false);
    }

    /// Gives the turns for the next round. Returns whether the worker still lags.
    fn end_round(&self, round_start: &mut Instant) -> bool {
        let mut queue = self.queue.borrow_mut();
        let Some(queue) = &mut *queue else { return false };
        let round = round_start.elapsed();
        *round_start += round;
        // The client of a request may have left.
        queue.give_turns(round, |sender, verdict| _ = sender.send(verdict));

        let is_calm = queue.is_empty() && round <= ROUND_MAX;
        self.calm_rounds.update(|rounds| if is_calm { rounds + 1 } else { 0 });
        self.calm_rounds.get() < CALM_ROUNDS
    }
}

impl AwaitedTurn {
    /// Waits for the turn. Returns whether the request is served.
    pub async fn wait(self) -> bool {
        self.0.await != Ok(TurnVerdict::Refuse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn check(test: impl AsyncFnOnce(Rc<RequestTurns>, Instant)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build_local(Default::default()).unwrap();
        runtime.block_on(test(Rc::default(), Instant::now()));
    }

    async fn until_calm(turns: &RequestTurns) {
        while turns.has_task.get() {
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn requests_wait_only_after_a_long_round() {
        check(async |turns, start| {
            assert!(turns.is_due(start) && turns.join(CLIENT, start).is_none());
            assert!(!turns.is_due(start + ROUND_MAX / 2));
            until_calm(&turns).await;
            assert!(turns.join(CLIENT, start + ROUND_MAX).is_none(), "the round was short");

            let late = start + 2 * ROUND_MAX;
            let turn = turns.join(CLIENT, late).unwrap();
            assert!(turns.is_due(late) && turn.wait().await);
            until_calm(&turns).await;
            assert!(turns.join(CLIENT, late).is_none(), "the worker has caught up");
        });
    }

    #[test]
    fn requests_wait_while_an_accept_queue_stands() {
        check(async |turns, start| {
            turns.report_accept_backlog(start, start + ROUND_MAX);
            assert!(!turns.has_task.get());

            let late = start + 2 * ROUND_MAX;
            turns.report_accept_backlog(start, late);
            assert!(turns.is_due(late) && turns.join(CLIENT, late).is_some());
            assert!(turns.turns_max() > 0);
        });
    }
}
