//! Runs the part of this node in rollouts. The guard has a task of its own, so that it never waits for a store or a peer.

pub(super) mod candidate;
mod recalls;
mod restores;
pub(super) mod runner;

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidegate_admin::AdminHandles;
use tidegate_admin::rollouts::ending;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_proto::call::topics::{ROLLOUT, ROLLOUT_EVIDENCE};
use tidegate_snapshot::trial::RolloutMember;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::node::rollouts::runner::RolloutRunner;

/// Interval at which the guard gets the latest requests.
const GUARD_INTERVAL: Duration = Duration::from_millis(50);
/// Interval at which duties are looked for while a rollout runs.
const DUTY_INTERVAL: Duration = Duration::from_millis(250);

/// Starts the tasks.
pub(super) fn start(
    handles: &AdminHandles,
    prefix: &Path,
    handlers: &mut Handlers,
    supervisor: &Supervisor,
) -> Arc<RolloutRunner> {
    let runner = Arc::new(RolloutRunner::open(handles.clone(), prefix.join("rollouts.json")));
    let member: Weak<RolloutRunner> = Arc::downgrade(&runner);
    let _ = handles.live.rollouts.set(member);
    handlers.on_read(ROLLOUT, &runner, |runner, query| runner.answer(query));
    handlers.on_read(ROLLOUT_EVIDENCE, &runner, |runner, rollout| runner.evidence(rollout));
    supervisor.spawn("rollout guard", runner.clone(), |runner| Box::pin(guard(runner)));
    supervisor.spawn("rollout duties", runner.clone(), |runner| Box::pin(perform_duties(runner)));
    let state = (runner.clone(), supervisor.stopping());
    supervisor.spawn_graceful("rollout file", state, |(runner, stopping)| Box::pin(keep_file(runner, stopping)));
    runner
}

async fn guard(runner: &RolloutRunner) {
    let mut changed = runner.changed.subscribe();
    loop {
        if runner.judge() {
            sleep(GUARD_INTERVAL).await;
        } else if changed.changed().await.is_err() {
            return;
        }
    }
}

/// The publisher reads each revision, and so wakes this task after a new event.
async fn perform_duties(runner: &RolloutRunner) {
    let mut changed = runner.changed.subscribe();
    loop {
        let duties = runner.duties();
        let is_busy = duties.is_some();
        for (rollout, duty) in duties.unwrap_or_default() {
            ending::perform(&runner.handles, rollout, duty).await;
        }
        tokio::select! {
            _ = changed.changed() => {}
            () = sleep(DUTY_INTERVAL), if is_busy => {}
        }
    }
}

/// Saves each change of the memory. A stop is recorded when the drain begins, because a platform may kill a slow one.
async fn keep_file(runner: &Arc<RolloutRunner>, stopping: &CancellationToken) {
    let mut changed = runner.changed.subscribe();
    let draining = &runner.handles.draining;
    loop {
        let is_draining = draining.is_cancelled();
        let is_last = stopping.is_cancelled();
        if is_draining || is_last {
            runner.stop();
        }
        if !runner.is_saved() {
            let saving = Arc::clone(runner);
            let _ = spawn_blocking(move || saving.save()).await;
        }
        if is_last {
            return;
        }
        tokio::select! {
            _ = changed.changed() => {}
            () = draining.cancelled(), if !is_draining => {}
            () = stopping.cancelled() => {}
        }
    }
}
