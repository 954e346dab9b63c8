//! The zero-downtime restart: the old process keeps its counters for its running requests, and reaches the owner of the
//! node through the node's folder of late counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_limits::checkpoint::persister::increments::LateCounts;
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::decision::{DrainState, OwnerAnswers, Predecessors};
use tidegate_limits::counter::strict::PermitReturns;
use tidegate_limits::usage::drain_deltas;

use crate::invariants::cluster::LimitCluster;

/// The folder of one node, and the processes that use it.
#[derive(Default)]
pub struct LateFolder {
    /// By the number of the process.
    draining: BTreeMap<usize, DrainingProcess>,
    batches: Vec<Batch>,
    /// The side of the present owner; `None` before the first restart.
    owner: Option<Predecessors>,
}

struct DrainingProcess {
    counters: Arc<Counters>,
    counts: LateCounts,
    /// Its file `*.held`, and the answers beside it.
    state: DrainState,
    answers: OwnerAnswers,
}

enum Batch {
    Totals(Vec<u8>),
    Increments(Vec<u8>),
    Permits(PermitReturns),
}

impl LateFolder {
    /// Lets the process of a node save its permits. A successor of version 0.4 does not answer questions.
    pub fn begin_release(&mut self, cluster: &mut LimitCluster, node: usize, answers_questions: bool) {
        let (process, now) = cluster.enter(node);
        if answers_questions {
            process.counters.leave_decisions_to_successor();
        }
        process.rights.save(now);
        self.owner = None;
    }

    /// Lets a process that has saved its permits save its counts and leave the cluster, and starts its successor.
    pub fn hand_over(&mut self, cluster: &mut LimitCluster, node: usize) {
        let (process, now) = cluster.enter(node);
        process.sync.lock().unwrap().sync.drain_for_successor(now.cluster_ms);
        cluster.poll_sync(node);

        let unix_ms = cluster.unix_ms(node);
        let (process, now) = cluster.enter(node);
        process.metering.persister.retire(now);
        let mut counts = process.persister.retire(true, now);
        let of_others = process.sync.lock().unwrap().sync.short_totals();
        self.batches.push(Batch::Totals(counts.take_totals(of_others, unix_ms)));
        let counters = process.counters.clone();
        let old = DrainingProcess { counters, counts, state: DrainState::default(), answers: OwnerAnswers::default() };
        self.draining.insert(process.id, old);
        self.write(unix_ms);

        cluster.end_process(node, true);
        cluster.start_process(node);
        let (process, now) = cluster.enter(node);
        process.plans = Some(Vec::new());
        process.persister.await_counts(None, now);
        process.metering.persister.continue_predecessor(now);
        process.metering.persister.set_draining(true);
        self.owner = Some(Predecessors::new(process.counters.clone()));
        cluster.configure(node);
        cluster.enter(node).0.rights.expect_peers(now);
    }

    /// Lets each draining process read its answers, and write what has changed.
    pub fn write(&mut self, unix_ms: u64) {
        for process in self.draining.values_mut() {
            process.counters.receive_answers(process.answers.clone());
            process.state = process.counters.drain_state();
            self.batches.extend(process.counts.take_batch(unix_ms).map(Batch::Increments));
            self.batches.push(Batch::Permits(process.counters.strict().take_returns()));
        }
    }

    /// Lets the owner look at the folder. Version 0.4 ignores returned permits.
    pub fn read(&mut self, cluster: &mut LimitCluster, node: usize, takes_permits: bool) {
        let Some(owner) = &mut self.owner else { return };
        let unix_ms = cluster.unix_ms(node);
        let (process, now) = cluster.enter(node);
        for batch in self.batches.drain(..) {
            match batch {
                Batch::Totals(bytes) => {
                    let totals = drain_deltas::decode_totals(&bytes).unwrap();
                    process.sync.lock().unwrap().sync.inherit(&totals, now.cluster_ms);
                }
                Batch::Increments(bytes) => drain_deltas::adopt(&bytes, &process.counters, unix_ms).unwrap(),
                Batch::Permits(returns) if takes_permits => process.counters.strict().take_back(returns),
                Batch::Permits(_) => {}
            }
        }

        process.metering.persister.set_draining(!self.draining.is_empty());

        let states = self.draining.iter().map(|(id, process)| (id.to_string(), process.state.clone())).collect();
        owner.follow(states, |name| self.draining[&name.parse().unwrap()].answers.clone());
        owner.decide(unix_ms);
        for (id, process) in &mut self.draining {
            process.answers = owner.answers(&id.to_string());
        }
    }

    /// Ends the processes that have neither requests nor open questions. To be called after `write`.
    pub fn end_drained(&mut self, has_requests: impl Fn(&Arc<Counters>) -> bool) {
        self.draining.retain(|_, process| has_requests(&process.counters) || process.counters.has_open_questions());
    }

    pub fn is_idle(&self) -> bool {
        self.draining.is_empty() && self.batches.is_empty()
    }
}
