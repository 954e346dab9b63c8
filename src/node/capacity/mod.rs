//! Watches the memory and the volume of the node: enforces the memory budget, exchanges the capacity with the peers, and
//! reports a problem before a member runs out of either.

mod members;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tidegate_base::memory::{self, CLIENT_LOAN, MemoryBudget, TableScale};
use tidegate_base::problem_codes::{MEMORY_LOW, VOLUME_LOW};
use tidegate_base::supervisor::Supervisor;
use tidegate_base::volume::VolumeSpace;
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_entity::syntax::compiled_texts;
use tidegate_limits::counter::Counters;
use tidegate_store::ledger::Ledger;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::node::capacity::members::{Capacities, Capacity};
use crate::node::members::{ABSENT_FACT, CAPACITY_FACT, LastingMembers};
use crate::node::process::earlier_processes::EarlierProcesses;
use crate::settings::Settings;

/// Longest and shortest time between two updates. A change of the configuration causes one.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
const UPDATE_PAUSE: Duration = Duration::from_millis(100);
const VOLUME_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which memory has to stay in use before it takes room from the configuration or from clients. The peak of an
/// import or a merge is shorter.
const PEAK_TIME: Duration = Duration::from_secs(10);

pub(super) struct CapacityWatch {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    counters: Arc<Counters>,
    /// The default of `limit_counters_max`; `None` if the operator has chosen a size.
    counters_max: Option<usize>,
    /// `None` if the operator has chosen its size.
    cache: Option<Arc<ResponseCache>>,
    others: Arc<EarlierProcesses>,
    /// The limit of the memory by which the defaults of the tables were chosen.
    first_limit_bytes: u64,
    beside_configuration: LastingUse,
    beside_clients: LastingUse,
    /// `None` without a mesh.
    members: Option<Arc<LastingMembers>>,
}

/// The memory in bytes that was in use at each update within `PEAK_TIME`.
#[derive(Default)]
struct LastingUse(Mutex<VecDeque<(Instant, u64)>>);

impl LastingUse {
    /// Records a sample, and returns the least one.
    fn update(&self, bytes: u64) -> u64 {
        let mut recent = self.0.locked();
        recent.retain(|(at, _)| at.elapsed() < PEAK_TIME);
        recent.push_back((Instant::now(), bytes));
        recent.iter().map(|(_, bytes)| *bytes).min().unwrap_or(bytes)
    }
}

impl CapacityWatch {
    pub(super) fn new(
        settings: &Settings,
        ledger: &Arc<Ledger>,
        cluster: &Arc<dyn Cluster>,
        counters: &Arc<Counters>,
        cache: &Arc<ResponseCache>,
        others: &Arc<EarlierProcesses>,
        members: Option<Arc<LastingMembers>>,
    ) -> Self {
        Self {
            ledger: ledger.clone(),
            cluster: cluster.clone(),
            counters: counters.clone(),
            counters_max: settings.node.has_default_counters.then_some(settings.node.limit_counters_max),
            cache: settings.proxy.has_default_cache.then(|| cache.clone()),
            others: others.clone(),
            first_limit_bytes: memory::limit_bytes(),
            // What the start has used does not count.
            beside_configuration: LastingUse(Mutex::new([(Instant::now(), 0)].into())),
            beside_clients: LastingUse::default(),
            members,
        }
    }

    /// Enforces the budget at once, and starts the tasks.
    pub(super) fn start(self, prefix: PathBuf, supervisor: &Supervisor) {
        self.update();
        supervisor.spawn("memory", Arc::new(self), |watch| Box::pin(watch.run()));
        supervisor.spawn("volume", prefix, |prefix| Box::pin(measure_volume(prefix)));
    }

    async fn run(self: &Arc<Self>) {
        let mut revisions = self.ledger.revisions();
        loop {
            // The catalog is locked while a large change is applied.
            let watch = self.clone();
            let _ = spawn_blocking(move || watch.update()).await;

            sleep(UPDATE_PAUSE).await;
            let _ = timeout(UPDATE_INTERVAL - UPDATE_PAUSE, revisions.changed()).await;
        }
    }

    fn update(&self) {
        compiled_texts::release_unused(Instant::now());
        let limit_bytes = follow_limit();
        let configuration_bytes = self.ledger.configuration_bytes();
        memory::set_other_processes_bytes(self.others.resting_bytes());
        let used_bytes = memory::node_used_bytes();
        // The tables yield to tombstones as to the configuration.
        let stored_bytes = configuration_bytes + self.ledger.tombstone_bytes();
        let budget = MemoryBudget::new(limit_bytes, stored_bytes, used_bytes);
        self.resize_tables(budget);

        let using = |bytes| MemoryBudget::new(limit_bytes, configuration_bytes, bytes);
        let held_bytes = CLIENT_LOAN.held_bytes.load(Relaxed);
        let beside_clients = self.beside_clients.update(used_bytes.saturating_sub(held_bytes as u64));
        // Unless the node is full, only lasting use ends a draining process, and this process's clients do not count.
        self.end_draining_process(if budget.spare_bytes() == 0 { budget } else { using(beside_clients) });

        let lasting_room = using(beside_clients + held_bytes as u64).client_bytes(held_bytes);
        // A peak takes nothing from clients, but they can hardly grow during it.
        let present_room = budget.client_bytes(held_bytes).max(held_bytes + held_bytes / 16);
        CLIENT_LOAN.room_bytes.store(lasting_room.min(present_room), Relaxed);

        let beside_configuration = self.beside_configuration.update(used_bytes.saturating_sub(configuration_bytes));
        let room = using(beside_configuration + configuration_bytes).configuration_room();
        let own = Capacity::new(room, VolumeSpace::latest());
        self.cluster.publish(CAPACITY_FACT, serde_json::to_string(&own).unwrap_or_default());

        let capacities = self.capacities(own);
        self.ledger.problems().update(MEMORY_LOW, capacities.memory_problem(configuration_bytes));
        self.ledger.problems().update(VOLUME_LOW, capacities.volume_problem());
        if let Some((node_id, room)) = capacities.smallest() {
            self.ledger.set_room(node_id.to_owned(), room);
        }
    }

    fn end_draining_process(&self, budget: MemoryBudget) {
        if self.others.oldest_age().is_some_and(|age| budget.ends_draining_process(age))
            && let Some(process) = self.others.end_oldest()
        {
            tracing::warn!(
                process,
                used_mb = memory::node_used_bytes() >> 20,
                limit_mb = memory::limit_bytes() >> 20,
                "memory is short: closing the connections of the oldest draining process; add memory, or lower \
                 restart_drain_timeout"
            );
        }
    }

    fn resize_tables(&self, budget: MemoryBudget) {
        memory::enforce(budget);
        if let Some(cache) = &self.cache {
            let occupancy = cache.occupancy();
            cache.set_room(budget.response_bytes(occupancy.bytes, occupancy.bytes_max));
        }
        if let Some(counters_max) = self.counters_max {
            // The table keeps the capacity with which it was created, so it follows only a lower limit.
            let limit_bytes = memory::limit_bytes().min(self.first_limit_bytes);
            let counters_max =
                (counters_max as u128 * u128::from(limit_bytes) / u128::from(self.first_limit_bytes.max(1))) as usize;
            let scaled = |scale: TableScale| scale.of(counters_max);
            self.counters.set_room(scaled(budget.table_scale()), scaled(budget.counter_scale()));
        }
    }

    /// A dead member counts too, because it has to load the configuration when it returns.
    fn capacities(&self, own: Capacity) -> Capacities {
        let view = self.cluster.view();
        let mut by_node = BTreeMap::from_iter(self.smallest_absent(&view.nodes));
        let published = self.cluster.published(CAPACITY_FACT);
        let peers = view.nodes.into_iter().filter(|member| member.state != MemberState::Left).filter_map(|member| {
            let capacity = serde_json::from_str(published.get(&member.node_id)?).ok()?;
            Some((member.node_id, capacity))
        });

        by_node.extend(peers);
        by_node.insert(view.me.clone(), own);
        Capacities { by_node, me: view.me, shares_configuration: self.ledger.store().writable() }
    }

    /// Returns the smallest member that should run and is not alive. Gossip forgets it when all others restart, so they pass
    /// it on to nodes that are new.
    fn smallest_absent(&self, nodes: &[Member]) -> Option<(String, Capacity)> {
        let members = self.members.as_ref()?;
        let is_alive = |id: &str| nodes.iter().any(|it| it.node_id == id && it.state == MemberState::Alive);
        let absent = members.capacities().into_iter().filter(|(id, _)| members.counts_absent() && !is_alive(id));
        let absent = absent.filter_map(|(id, text)| Some((id, serde_json::from_str::<Capacity>(&text).ok()?)));

        let smallest = absent.min_by_key(|(_, capacity)| capacity.configuration_max_bytes);
        self.cluster.publish(ABSENT_FACT, serde_json::to_string(&smallest).unwrap_or_default());
        smallest
    }
}

/// Returns the present limit of the memory, and logs a change.
fn follow_limit() -> u64 {
    let before_mb = memory::refresh_limit() >> 20;
    let limit_bytes = memory::limit_bytes();
    if limit_bytes >> 20 != before_mb {
        tracing::info!(before_mb, limit_mb = limit_bytes >> 20, "the memory limit of the node has changed");
    }
    limit_bytes
}

/// A task of its own, because the volume may hang.
async fn measure_volume(prefix: &Path) {
    loop {
        let prefix = prefix.to_owned();
        let _ = spawn_blocking(move || VolumeSpace::measure(&prefix)).await;
        sleep(VOLUME_INTERVAL).await;
    }
}
