//! Delivers the messages about thresholds of quotas: reviews the counts, and makes the attempts that the outbox plans.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tidegate_base::clock::{unix_ms, unix_s, until_next};
use tidegate_base::problem_codes;
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::outbound::Outbound;
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::consumption::thresholds::{CHECK_MS, OutboxPoll};
use tidegate_plugins::traffic::quota::{NotifyingPlans, PLUGIN};
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const CHECK_INTERVAL: Duration = Duration::from_millis(CHECK_MS);
/// The pause after a review is this many times as long as the review, which then takes 1 % of a processor at most.
const PAUSE_FACTOR: u32 = 100;
/// The longest pause, because a review also seems long if the process was suspended.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// Maximum number of concurrent attempts.
const ATTEMPTS_MAX: usize = 16;

#[derive(Clone)]
struct ThresholdMessages {
    live: Arc<LiveSnapshot>,
    counters: Arc<Counters>,
    outbound: Arc<dyn Outbound>,
    problems: Arc<ProblemBoard>,
    stop: CancellationToken,
}

pub(crate) fn start(
    live: &Arc<LiveSnapshot>,
    counters: &Arc<Counters>,
    tools: &Tools,
    problems: &Arc<ProblemBoard>,
    supervisor: &Supervisor,
) {
    let live = live.clone();
    let counters = counters.clone();
    let outbound = tools.outbound.clone();
    let task = ThresholdMessages { live, counters, outbound, problems: problems.clone(), stop: supervisor.stopping() };
    supervisor.spawn("review of quotas", task.clone(), |task| Box::pin(task.review()));
    supervisor.spawn("quota webhooks", task, |task| Box::pin(task.deliver()));
}

impl ThresholdMessages {
    async fn review(&self) {
        let mut publications = self.live.publications();
        let mut known = KnownPlans::default();
        loop {
            let began = Instant::now();
            let pause = || sleep((began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX));
            publications.mark_unchanged();
            let plans = known.current(&self.live).await;
            let sentence = plans
                .problem(unix_s())
                .map(|(plugin, reason)| format!("the plugin {plugin} sends no quota webhooks: {reason}"));
            self.problems.update(problem_codes::QUOTA_RECEIVER, sentence);

            let Some(directory) = self.live.load().filter(|_| !plans.is_empty()).map(|it| Arc::clone(&it.directory))
            else {
                pause().await;
                if publications.changed().await.is_err() {
                    return;
                }
                continue;
            };
            let counters = Arc::clone(&self.counters);
            let stop = self.stop.clone();
            let now_ms = move || (!stop.is_cancelled()).then(unix_ms);
            let _ = spawn_blocking(move || plans.review(&directory, &counters, now_ms)).await;
            pause().await;
            sleep(until_next(CHECK_INTERVAL)).await;
        }
    }

    async fn deliver(&self) {
        let outbox = self.counters.outbox();
        let began = Instant::now();
        let node = RandomState::new().hash_one(0);
        let mut known = KnownPlans::default();
        let mut attempts = FuturesUnordered::new();
        let poll = |attempts_max| OutboxPoll {
            mono_ms: began.elapsed().as_millis() as u64,
            unix_ms: unix_ms(),
            node,
            attempts_max,
        };
        loop {
            // Before the first snapshot, the messages of the last process would seem to have no receiver.
            if !outbox.is_empty() && self.live.load().is_some() {
                let plans = known.current(&self.live).await;
                let now_s = unix_s();
                let is_ready = |plugin| plans.is_ready(plugin, now_s);
                for crossing in outbox.poll_ready(poll(ATTEMPTS_MAX - attempts.len()), is_ready) {
                    match plans.send(&*self.outbound, &crossing, now_s) {
                        Some(attempt) => attempts.push(attempt.map(move |result| (crossing, result))),
                        None => outbox.withdraw(&crossing),
                    }
                }
            }
            let sentence = outbox.lasting_failure().map(|(plugin, reason)| {
                format!("quota webhooks wait: {reason}; check the receiver at notify.url of the plugin {plugin}")
            });
            self.problems.update(problem_codes::QUOTA_MESSAGES, sentence);
            tokio::select! {
                Some((crossing, result)) = attempts.next() => outbox.finish(&crossing, result, poll(0)),
                () = outbox.added() => {}
                () = sleep(until_next(CHECK_INTERVAL)), if !outbox.is_empty() => {}
            }
        }
    }
}

/// The plans of the snapshot that was read last.
#[derive(Default)]
struct KnownPlans(Weak<Snapshot>, Arc<NotifyingPlans>);

impl KnownPlans {
    async fn current(&mut self, live: &LiveSnapshot) -> Arc<NotifyingPlans> {
        let name = PLUGIN.declaration.name;
        if let Some(snapshot) = live.load().filter(|snapshot| Arc::as_ptr(snapshot) != self.0.as_ptr()) {
            let read = Arc::downgrade(&snapshot);
            let has_quotas = snapshot.plugin_names.contains(name);
            let find = move || NotifyingPlans::of(snapshot.plans().flat_map(|plan| plan.chain.selections(name)));
            let plans = if has_quotas { spawn_blocking(find).await.ok() } else { None };
            *self = Self(read, Arc::new(plans.unwrap_or_default()));
        }
        Arc::clone(&self.1)
    }
}
