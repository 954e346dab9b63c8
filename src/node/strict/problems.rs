//! Regularly exchanges the state of strict limits with the peers, and puts their problems on the board.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_base::lock::Lock;
use tidegate_base::node_files::NODE_FILES;
use tidegate_base::problem_codes;
use tidegate_base::write_watch;
use tidegate_cluster::core::view::MemberState;
use tidegate_limits::escrow::Surroundings;
use tokio::time::Instant;

use crate::node::strict::context::StrictContext;
use crate::node::strict::deposits::FirstSearch;
use crate::node::strict::peers;

/// Requests only increase totals and wake no task, so their refusals are sampled at this interval.
const INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a state has to last to be a problem. Shorter ones are part of every change of the weights.
const PATIENCE: Duration = Duration::from_secs(3);
/// Time for which a problem remains after the last refusal that showed it.
const MEMORY: Duration = Duration::from_secs(60);

const TABLE_FULL: &str = "strict limits refuse further consumers or client IPs until their windows end, because the \
                          table of counters or of transfers is full: increase limit_counters_max";
const TIMED_OUT: &str = "strict limits refused requests within the last minute whose permit did not arrive in time, and \
                         do so until it does: check the connections between the nodes and the speed of the disk, or \
                         increase strict_wait_ms";

/// A total of refusals, and the time at which it last grew.
#[derive(Default)]
struct Refusals(u64, Option<Instant>);

/// Reports while the configuration has strict limits or automatic weights.
pub(super) async fn report(context: &StrictContext, prefix: &Path, first_search: &FirstSearch) {
    let mut is_needed = context.is_needed.subscribe();
    let mut since: BTreeMap<&'static str, Instant> = BTreeMap::new();
    let mut full = Refusals::default();
    let mut timed_out = Refusals::default();
    let mut had_limits = false;
    let board = context.ledger.problems();
    loop {
        let keeps_reporting = *is_needed.borrow_and_update() || full.is_recent() || timed_out.is_recent();
        peers::exchange(context);
        let (condition, without_account, now) =
            context.escrow.read(|escrow, now| (escrow.condition(now), escrow.stats().accounts_refused, now));
        let has_limits = !condition.periods.is_empty();
        if std::mem::replace(&mut had_limits, has_limits) && !has_limits {
            dismiss_failed_writes(prefix);
        }

        let view = context.cluster.view();
        let alive = view.nodes.into_iter().filter(|node| node.state == MemberState::Alive);
        let running = Vec::from_iter(alive.map(|node| node.node_id));
        let (peers, is_peer_restarting) =
            context.escrow.read(|escrow, now| (escrow.donors(), escrow.expects_reconnection(now)));
        let without_weights = why_no_weights(context);
        let around = Surroundings { me: &view.me, peers: &peers, without_weights, now_s: now.cluster_ms / 1000 };
        // Permits are not missing while they wait in the database for this node to start, while their holder restarts, or
        // after this node has given its own away to stop.
        let may_be_in_transit = !first_search.is_waited_out.is_cancelled()
            || is_peer_restarting
            || context.is_stopping.load(Ordering::Relaxed);
        // The problem of the disk is reported with those of all other files.
        for (code, mut sentence) in condition
            .problems_among(&around, &running)
            .into_iter()
            .filter(|(code, _)| *code != problem_codes::STRICT_DISK)
        {
            if code == problem_codes::STRICT_RIGHTS_MISSING && may_be_in_transit {
                sentence = None;
            }
            if sentence.is_none() {
                since.remove(code);
            }
            board.update(
                code,
                sentence.filter(|_| since.entry(code).or_insert_with(Instant::now).elapsed() >= PATIENCE),
            );
        }
        full.update(context.counters.strict().stats().table_full + without_account);
        timed_out.update(context.counters.strict().timed_out());
        board.update(problem_codes::STRICT_TABLE_FULL, full.is_recent().then(|| TABLE_FULL.to_owned()));
        board.update(problem_codes::STRICT_TIMED_OUT, timed_out.is_recent().then(|| TIMED_OUT.to_owned()));
        let pause = if keeps_reporting || !since.is_empty() { INTERVAL } else { MEMORY };
        let _ = tokio::time::timeout(pause, is_needed.changed()).await;
    }
}

/// Without strict limits, failed writes of their files are not repeated, so their problem would never end.
fn dismiss_failed_writes(prefix: &Path) {
    for file in NODE_FILES.iter().filter(|file| file.problem.code == problem_codes::STRICT_DISK) {
        write_watch::dismiss(&prefix.join(file.name));
    }
}

/// Returns what has to happen for the first weights, as the end of a sentence.
fn why_no_weights(context: &StrictContext) -> &'static str {
    let roster = context.roster();
    if !context.ledger.store().writable() {
        "the declarative configuration has strict_weights: add them"
    } else if roster.has_strangers {
        "all nodes run this version with the same database: upgrade them, or create strict_weights"
    } else if context.write_error.locked().is_some() {
        "the nodes can write their weights: check the database"
    } else if roster.has_peer_promise || roster.promised.is_some() {
        "the weights that other nodes follow are stored again: start all nodes that had a share, or create \
         strict_weights"
    } else if roster.may_begin {
        "the nodes have written their weights"
    } else {
        "they have weights: send POST /cluster/strict to one node, once"
    }
}

impl Refusals {
    fn update(&mut self, total: u64) {
        if total > self.0 {
            *self = Refusals(total, Some(Instant::now()));
        }
    }

    fn is_recent(&self) -> bool {
        self.1.is_some_and(|at| at.elapsed() < MEMORY)
    }
}
