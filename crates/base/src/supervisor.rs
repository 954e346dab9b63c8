//! Starts the background tasks of a node, restarts those that panic, and ends them when the node stops.
//!
//! A task is a function of its state. The state outlives a panic, so the next run continues with it. The log lines of a
//! task carry its name.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use crate::lock::Lock;
use crate::problem_codes::TASK_FAILED;
use crate::problems::ProblemBoard;

/// First and longest pause before a task runs again.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Time for which a task has to run again until its panic is no longer a problem.
const PROBATION: Duration = Duration::from_secs(600);

/// Runs background tasks. Clones share them.
#[derive(Clone)]
pub struct Supervisor {
    runtime: Handle,
    stop: CancellationToken,
    tasks: TaskTracker,
    failures: Arc<TaskFailures>,
}

/// The tasks that have panicked lately.
struct TaskFailures {
    names: Mutex<BTreeSet<&'static str>>,
    problems: Arc<ProblemBoard>,
}

impl Supervisor {
    /// Tasks run on the current runtime.
    pub fn new(problems: Arc<ProblemBoard>) -> Self {
        let failures = Arc::new(TaskFailures { names: Mutex::default(), problems });
        Self { runtime: Handle::current(), stop: CancellationToken::new(), tasks: TaskTracker::new(), failures }
    }

    /// Returns a supervisor whose tasks stop with those of this one, or earlier by its own `stop`.
    #[must_use]
    pub fn child(&self) -> Self {
        Self { stop: self.stop.child_token(), ..self.clone() }
    }

    /// Runs a task until it returns or the supervisor stops.
    pub fn spawn<State: Send + 'static>(
        &self,
        name: &'static str,
        state: State,
        run: fn(&mut State) -> BoxFuture<'_, ()>,
    ) {
        let task = Box::new((state, run));
        let stop = self.stop.clone();
        self.start(name, stop.run_until_cancelled_owned(self.clone().supervise(name, task)).map(drop).boxed());
    }

    /// Like `spawn`, for a task that has work to do at the stop. It has to watch `stopping` itself.
    pub fn spawn_graceful<State: Send + 'static>(
        &self,
        name: &'static str,
        state: State,
        run: fn(&mut State) -> BoxFuture<'_, ()>,
    ) {
        self.start(name, self.clone().supervise(name, Box::new((state, run))).boxed());
    }

    /// Runs work that cannot be repeated. The stop waits for it, and a panic ends it.
    pub fn spawn_once(&self, name: &'static str, work: BoxFuture<'static, ()>) {
        self.spawn_graceful(name, Some(work), |work| {
            // After a panic nothing is left to do, except to keep the problem for its time.
            work.take().unwrap_or_else(|| std::future::ready(()).boxed())
        });
    }

    /// Returns the token that is cancelled when the tasks have to end.
    pub fn stopping(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Tells all tasks to end.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Waits until all tasks have ended.
    pub async fn wait(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn start(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        // The span has the highest level, so that it exists for log lines of every level.
        self.tasks.spawn_on(task.instrument(tracing::error_span!(parent: None, "task", task = name)), &self.runtime);
    }

    async fn supervise(self, name: &'static str, mut task: Box<dyn Task>) {
        if !panics(task.run()).await {
            return;
        }
        for pause in retry_pauses(PAUSE_MIN, PAUSE_MAX).build() {
            self.failures.set(name, true);
            if self.stop.is_cancelled() {
                return;
            }
            self.stop.run_until_cancelled(sleep(pause)).await;
            let mut probation = pin!(sleep(PROBATION));
            let mut run = pin!(panics(task.run()));
            let has_panicked = tokio::select! {
                has_panicked = &mut run => has_panicked,
                () = &mut probation => {
                    self.failures.set(name, false);
                    run.await
                }
            };
            if !has_panicked {
                self.stop.run_until_cancelled(probation).await;
                return self.failures.set(name, false);
            }
        }
    }
}

/// Returns the pauses of a task that never gives up: they double from `first` to `longest`.
pub const fn retry_pauses(first: Duration, longest: Duration) -> ExponentialBuilder {
    ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest).without_max_times()
}

/// A state with its function. The supervision is compiled only once for all of them.
trait Task: Send {
    fn run(&mut self) -> BoxFuture<'_, ()>;
}

impl<State: Send> Task for (State, fn(&mut State) -> BoxFuture<'_, ()>) {
    fn run(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async { (self.1)(&mut self.0).await })
    }
}

impl TaskFailures {
    fn set(&self, name: &'static str, has_failed: bool) {
        let mut names = self.names.locked();
        let _ = if has_failed { names.insert(name) } else { names.remove(name) };
        let sentence = format!(
            "background tasks have failed within the last minutes: {}; restart the node if this problem stays, and \
             report the panic in its log",
            Vec::from_iter(names.iter().copied()).join(", ")
        );
        self.problems.update(TASK_FAILED, (!names.is_empty()).then_some(sentence));
    }
}

async fn panics(run: BoxFuture<'_, ()>) -> bool {
    AssertUnwindSafe(run).catch_unwind().await.is_err()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::sync::watch;

    use super::*;

    fn supervisor() -> (Supervisor, Arc<ProblemBoard>) {
        let problems = Arc::<ProblemBoard>::default();
        (Supervisor::new(problems.clone()), problems)
    }

    /// Counts its runs, and panics in the first three.
    async fn unsteady(runs: &mut watch::Sender<u32>) {
        runs.send_modify(|runs| *runs += 1);
        assert!(*runs.borrow() > 3, "a test");
        std::future::pending().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_runs_again_and_is_a_problem_for_a_while() {
        let ((supervisor, problems), (sender, runs)) = (supervisor(), watch::channel(0));
        supervisor.spawn("keeper", sender, |runs| unsteady(runs).boxed());
        sleep(PROBATION / 2).await;
        assert_eq!(*runs.borrow(), 4);
        let [("task_failed", sentence)] = &problems.list()[..] else { panic!("{problems:?}") };
        assert!(sentence.contains(": keeper;"), "{sentence}");
        sleep(PROBATION).await;
        assert_eq!((*runs.borrow(), problems.list()), (4, Vec::new()));
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_cannot_be_repeated_is_a_problem_after_a_panic() {
        let (supervisor, problems) = supervisor();
        supervisor.spawn_once("fine", async {}.boxed());
        supervisor.spawn_once("broken", async { panic!("a test") }.boxed());
        sleep(PROBATION / 2).await;
        assert!(problems.list()[0].1.contains(": broken;"));
        sleep(PROBATION).await;
        assert_eq!(problems.list(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn the_stop_ends_tasks_and_waits_for_the_last_work_of_graceful_ones() {
        let ((supervisor, _), (sender, is_saved)) = (supervisor(), watch::channel(false));
        supervisor.child().spawn("endless", (), |()| std::future::pending().boxed());
        supervisor.spawn_graceful("saver", (supervisor.stopping(), sender), |(stop, is_saved)| {
            Box::pin(async {
                stop.cancelled().await;
                sleep(PAUSE_MAX).await;
                is_saved.send_replace(true);
            })
        });
        supervisor.stop();
        supervisor.wait().await;
        assert!(*is_saved.borrow());
    }
}
