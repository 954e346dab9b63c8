//! Lets expensive work of client connections wait for everything else that a worker has to do.
//!
//! A few bytes of compressed HTTP/2 header fields can cost as much CPU time as a whole request. Thousands of
//! connections that send such bytes at once would delay all others. So each connection may process a small amount at a
//! time; then it waits for its turn. One waiting connection continues per round of the worker's event loop. While many
//! wait, one continues only after a short round, so that they use the time that other exchanges leave. A worker that has
//! no such time still gives turns at a steady rate, because new connections wait here too.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::Instant;

/// Minimum number of waiting connections for `SlowLane::is_crowded`.
const CROWD: usize = 8;
/// Maximum duration of a short round of the event loop.
const SHORT_ROUND: Duration = Duration::from_micros(200);
/// Number of rounds after which a connection continues even if none was short.
const ROUNDS_PER_TURN_MAX: u32 = 16;
/// Time after which a connection continues in any case; many times the cost of its turn.
const TIME_PER_TURN_MAX: Duration = Duration::from_millis(4);
/// Maximum number of turns after one long round.
const TURNS_AT_ONCE_MAX: u128 = 16;

/// The waiting connections of one worker.
#[derive(Default)]
pub struct SlowLane {
    /// One entry per connection that waits.
    waiting: RefCell<VecDeque<(Rc<Cell<Turn>>, Waker)>>,
    /// Whether the task `give_turns` is running.
    is_running: Cell<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Turn {
    /// The connection does not wait.
    #[default]
    None,
    Waiting,
    Ready,
}

/// The state of one connection in the lane.
#[derive(Default)]
pub struct SlowLaneTurn(Rc<Cell<Turn>>);

impl SlowLane {
    /// Whether many connections wait. Connections should then do less work per turn.
    pub fn is_crowded(&self) -> bool {
        self.waiting.borrow().len() >= CROWD
    }
}

impl SlowLaneTurn {
    /// Adds the connection to the queue and is ready when its turn has come. The next call adds the connection again.
    pub fn poll(&self, cx: &mut Context<'_>, lane: &Rc<SlowLane>) -> Poll<()> {
        match self.0.get() {
            Turn::Ready => {
                self.0.set(Turn::None);
                return Poll::Ready(());
            }
            Turn::Waiting => {}
            Turn::None => {
                self.0.set(Turn::Waiting);
                lane.waiting.borrow_mut().push_back((Rc::clone(&self.0), cx.waker().clone()));
                if !lane.is_running.replace(true) {
                    tokio::task::spawn_local(give_turns(Rc::clone(lane)));
                }
            }
        }
        Poll::Pending
    }
}

/// Gives turns to the connections in the order of their arrival, until none waits.
async fn give_turns(lane: Rc<SlowLane>) {
    loop {
        let began = Instant::now();
        for _ in 0..ROUNDS_PER_TURN_MAX {
            let start = Instant::now();
            tokio::task::yield_now().await;
            if !lane.is_crowded() || start.elapsed() < SHORT_ROUND || began.elapsed() >= TIME_PER_TURN_MAX {
                break;
            }
        }

        let due = began.elapsed().as_micros() / TIME_PER_TURN_MAX.as_micros();
        for _ in 0..due.clamp(1, TURNS_AT_ONCE_MAX) {
            let next = lane.waiting.borrow_mut().pop_front();
            let Some((turn, waker)) = next else { return lane.is_running.set(false) };
            turn.set(Turn::Ready);
            waker.wake();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[test]
    fn the_lane_is_crowded_while_many_connections_wait() {
        let runtime = tokio::runtime::Builder::new_current_thread().build_local(Default::default()).unwrap();
        runtime.block_on(async {
            let (lane, turns) = (Rc::<SlowLane>::default(), [(); CROWD].map(|()| SlowLaneTurn::default()));
            let crowded = poll_fn(|cx| {
                Poll::Ready(turns.each_ref().map(|turn| {
                    assert!(turn.poll(cx, &lane).is_pending());
                    lane.is_crowded()
                }))
            });
            let expected: [bool; CROWD] = std::array::from_fn(|at| at + 1 == CROWD);
            assert_eq!(crowded.await, expected);
        });
    }

    fn runtime_with_paused_clock() -> tokio::runtime::LocalRuntime {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build_local(Default::default()).unwrap()
    }

    #[test]
    fn a_worker_without_short_rounds_gives_turns_at_a_steady_rate() {
        runtime_with_paused_clock().block_on(async {
            let lane = Rc::<SlowLane>::default();
            let turns = [(); 100].map(|()| SlowLaneTurn::default());
            let mut cx = Context::from_waker(Waker::noop());
            assert!(turns.iter().all(|turn| turn.poll(&mut cx, &lane).is_pending()));

            for _ in 0..5 {
                tokio::time::advance(10 * TIME_PER_TURN_MAX).await;
            }
            let given = turns.len() - lane.waiting.borrow().len();
            assert!((30..=50).contains(&given), "{given}");
        });
    }

    #[test]
    fn other_tasks_run_between_two_turns() {
        let runtime = runtime_with_paused_clock();
        let events = Rc::<RefCell<Vec<String>>>::default();
        let lane = Rc::<SlowLane>::default();
        let mut tasks = Vec::new();
        for name in ["a", "b"] {
            let (lane, events) = (Rc::clone(&lane), Rc::clone(&events));
            tasks.push(runtime.spawn_local(async move {
                let turn = SlowLaneTurn::default();
                for step in 0..2 {
                    poll_fn(|cx| turn.poll(cx, &lane)).await;
                    events.borrow_mut().push(format!("{name}{step}"));
                }
            }));
        }
        let counted = Rc::clone(&events);
        let light = runtime.spawn_local(async move {
            while counted.borrow().iter().filter(|event| *event != "light").count() < 4 {
                counted.borrow_mut().push("light".to_owned());
                tokio::task::yield_now().await;
            }
        });
        runtime.block_on(async {
            for task in tasks {
                task.await.unwrap();
            }
            light.await.unwrap();
        });
        let events = events.borrow();
        let turns: Vec<_> = events.iter().filter(|event| *event != "light").collect();
        assert_eq!(turns, ["a0", "b0", "a1", "b1"]);
        assert!(events.windows(2).all(|pair| pair.iter().any(|event| event == "light")), "{events:?}");
        assert!(!lane.is_running.get());
    }
}
