//! Selects the address for each try of a request. Each worker thread has its own selector per upstream, as in Kong. The
//! workers share only the pool and the health of its addresses.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use hashbrown::HashMap;

use crate::balancer::address_health::AddressHealth;
use crate::balancer::latency::LatencyAverage;
use crate::balancer::levels::{self, LevelShares};
use crate::balancer::pool::{AddressPool, Algorithm, LevelOrder, PoolAddress, UNUSED};
use crate::balancer::ranking::Ranking;
use crate::balancer::shared_pool::SharedPool;
use crate::balancer::warm_up::WarmUp;
use crate::balancer::wheel::Rotation;

/// Position of an address that the pool does not contain any more.
const GONE: u32 = u32::MAX;
/// Maximum number of failing addresses that a retry avoids. Each candidate is compared with all of them.
const FAILING_AVOIDED_MAX: usize = 64;

/// An address of an upstream, with the state that one worker keeps for it.
#[derive(Debug)]
pub struct WorkerAddress {
    pub socket: SocketAddr,
    /// Host name in the SRV record, if the address comes from one.
    pub srv_name: Option<Arc<str>>,
    pub health: Arc<AddressHealth>,
    /// Position in the current pool, or `GONE`.
    position: Cell<u32>,
    /// Position of the target in `AddressPool::targets`.
    target: Cell<u32>,
    /// Number of requests in progress.
    active: Cell<u32>,
    /// Average response time of the requests of this worker.
    latency: Cell<LatencyAverage>,
    /// Whether the address was available at the last refresh.
    was_available: Cell<bool>,
    /// The slow start of the address; `None`: the address gets all its requests.
    warm_up: Cell<Option<WarmUp>>,
    /// Whether the last try of this worker at the address has failed.
    is_failing: Cell<bool>,
}

impl WorkerAddress {
    /// Returns the position of the address's target in `AddressPool::targets` of the pool from which it was selected
    /// last.
    pub fn target(&self) -> usize {
        self.target.get() as usize
    }

    /// Records the result of a try. Retries prefer addresses whose last try has not failed.
    #[inline]
    pub fn set_failing(&self, is_failing: bool) {
        self.is_failing.set(is_failing);
    }

    /// Whether the address takes its turn. During its slow start it takes only a part of them.
    fn takes_turn(&self) -> bool {
        let Some(mut warm_up) = self.warm_up.get() else { return true };
        let takes_turn = warm_up.takes_turn();
        self.warm_up.set(Some(warm_up));
        takes_turn
    }
}

/// The properties of a request that determine its address.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChoiceInput<'a> {
    /// Hash of the request's key, for `ConsistentHashing`.
    pub hash: u32,
    /// The token in the request's cookie, for `StickySessions`.
    pub token: Option<u64>,
    /// Addresses at which earlier tries of this request have failed.
    pub failed: &'a [Rc<WorkerAddress>],
    /// Current time; only necessary if the upstream has a slow start.
    pub now: Option<Instant>,
}

/// State of an upstream in one worker.
pub struct Selector {
    shared: Arc<SharedPool>,
    /// Generation of `shared` from which the following fields were derived; `None` before the first choice.
    generation: Option<u64>,
    pool: Arc<AddressPool>,
    /// The addresses of `pool`, at the same positions.
    addresses: Vec<Rc<WorkerAddress>>,
    /// The priority levels that get requests.
    shares: LevelShares,
    /// Position in the order of turns of each level, for `RoundRobin` and `StickySessions`.
    rotations: Vec<Rotation>,
    /// Addresses in their slow start.
    warming: Vec<Rc<WorkerAddress>>,
    /// The order of the addresses by score, for `LeastConnections` and `Latency`.
    ranking: Ranking,
    /// Number of this worker.
    worker: usize,
    /// Time to which the times in `LatencyAverage` refer.
    epoch: Instant,
}

impl Selector {
    /// `epoch`: a time before all times that are passed to `record_latency`.
    pub fn new(shared: Arc<SharedPool>, epoch: Instant) -> Self {
        let worker = shared.next_worker();
        Self { worker, ..Self::without_traffic(shared, epoch) }
    }

    /// Returns a selector that makes the choices of a worker without counting as one.
    pub fn without_traffic(shared: Arc<SharedPool>, epoch: Instant) -> Self {
        Self {
            generation: None,
            pool: Arc::default(),
            addresses: Vec::new(),
            shares: LevelShares::new(),
            rotations: Vec::new(),
            warming: Vec::new(),
            ranking: Ranking::default(),
            worker: 0,
            shared,
            epoch,
        }
    }

    /// Returns the pool from which the last address was selected.
    pub fn pool(&self) -> &Arc<AddressPool> {
        &self.pool
    }

    /// Returns the address for the next try; `None` if none is available. Does not allocate, unless the pool or the
    /// health of an address has changed.
    pub fn choose(&mut self, input: &ChoiceInput<'_>) -> Option<Rc<WorkerAddress>> {
        self.choose_avoiding(input, false)
    }

    /// As `choose`. With `avoids_failed`, no algorithm selects a failed address again while another is available.
    pub fn choose_avoiding(&mut self, input: &ChoiceInput<'_>, avoids_failed: bool) -> Option<Rc<WorkerAddress>> {
        let generation = self.shared.generation();
        if self.generation != Some(generation) {
            self.refresh(generation, input.now);
        }
        if let Some(now) = input.now.filter(|_| !self.warming.is_empty()) {
            self.update_warming(now);
        }
        if let Some(sticky) =
            input.token.filter(|_| input.failed.is_empty()).and_then(|token| self.pool.by_token(token))
        {
            return self.addresses.get(sticky as usize).cloned();
        }
        let first = levels::next(&mut self.shares)?;
        let avoids_failed = avoids_failed || self.pool.options.locality.is_some();
        if avoids_failed && !input.failed.is_empty() && self.has_untried(input.failed) {
            return self.choose_untried(input);
        }
        let found = self.choose_by_shares(first, input, avoids_failed)?;
        self.addresses.get(found as usize).cloned()
    }

    /// Whether an address is available that is not among the `failed` ones.
    pub fn has_untried(&self, failed: &[Rc<WorkerAddress>]) -> bool {
        self.untried(failed).next().is_some()
    }

    /// Returns the first of these addresses that is available and has not failed, whatever its level.
    pub fn choose_listed(&mut self, listed: &[SocketAddr], input: &ChoiceInput<'_>) -> Option<Rc<WorkerAddress>> {
        let generation = self.shared.generation();
        if self.generation != Some(generation) {
            self.refresh(generation, input.now);
        }
        let is_usable = |address: &&Rc<WorkerAddress>| {
            address.health.state().is_available()
                && self.pool.options.max_connections.is_none_or(|max| address.health.has_capacity(max))
                && !input.failed.iter().any(|failed| Rc::ptr_eq(failed, address))
        };
        let usable = |socket: &SocketAddr| self.addresses.iter().filter(|it| it.socket == *socket).find(is_usable);
        listed.iter().find_map(usable).cloned()
    }

    /// Selects among the addresses whose checks time out. Prefers those without a failed try, and then the nearest.
    #[cold]
    pub fn choose_silent(&self, failed: &[Rc<WorkerAddress>]) -> Option<Rc<WorkerAddress>> {
        let rank = |(listed, address): &(&PoolAddress, &Rc<WorkerAddress>)| {
            (failed.iter().any(|failed| Rc::ptr_eq(failed, address)), address.is_failing.get(), listed.level)
        };
        let addresses = self.pool.addresses.iter().zip(&self.addresses);
        let silent = addresses.filter(|(listed, _)| listed.level != UNUSED && listed.health.is_silent());
        silent.min_by_key(rank).map(|(_, address)| Rc::clone(address))
    }

    /// Makes the next choice of `RoundRobin` follow the rotation that the workers share. This is for streams: they are
    /// few and last long, so the differences between the rotations of the workers would not even out. Has no effect
    /// while several levels get requests, because each level would see only some of the turns.
    pub fn take_shared_turn(&mut self, now: Option<Instant>) {
        let generation = self.shared.generation();
        if self.generation != Some(generation) {
            self.refresh(generation, now);
        }
        if self.shares.len() == 1 {
            let turn = self.shared.next_turn();
            for (level, rotation) in self.pool.levels.iter().zip(&mut self.rotations) {
                if let LevelOrder::Turns(turns) = &level.order {
                    rotation.seek(turns, turn);
                }
            }
        }
    }

    /// Selects an address of the level at the position `first` in `shares`, or of another level if that one has no
    /// available address. Returns the position of the address.
    fn choose_by_shares(&mut self, first: usize, input: &ChoiceInput<'_>, avoids_failed: bool) -> Option<u32> {
        let others = (0..self.shares.len()).filter(|at| *at != first);
        for at in std::iter::once(first).chain(others) {
            let level = self.shares.get(at)?.level as usize;
            if let Some(found) = self.choose_in(level, input, avoids_failed) {
                return Some(found);
            }
        }
        // Once all addresses have failed, the avoided ones are used again. As in Kong, `LeastConnections` does so too.
        let skips_failed = avoids_failed || self.pool.options.algorithm == Algorithm::LeastConnections;
        if !skips_failed || input.failed.is_empty() {
            return None;
        }
        let level = self.shares.get(first)?.level as usize;
        self.choose_in(level, &ChoiceInput { failed: &[], ..*input }, false)
    }

    /// Selects an untried address of the best level that has one, even if that level gets no first tries: without
    /// health checks, a stopped target counts as available for ever. `None` if the untried addresses are full.
    #[cold]
    fn choose_untried(&mut self, input: &ChoiceInput<'_>) -> Option<Rc<WorkerAddress>> {
        let failing = self.addresses.iter().filter(|address| address.is_failing.get()).take(FAILING_AVOIDED_MAX);
        let avoided: Vec<_> = input.failed.iter().chain(failing).cloned().collect();
        let cautious = ChoiceInput { failed: &avoided, ..*input };

        let best = self.untried(input.failed).map(|address| address.level as usize).min()?;
        for level in best..self.pool.levels.len() {
            // Failover targets replace failed addresses, not full ones.
            if level > best && self.pool.levels[level].is_failover {
                break;
            }
            if let Some(found) = self.choose_in(level, &cautious, true).or_else(|| self.choose_in(level, input, true)) {
                return self.addresses.get(found as usize).cloned();
            }
        }
        None
    }

    /// Returns the available addresses that are not among the `failed` ones.
    fn untried(&self, failed: &[Rc<WorkerAddress>]) -> impl Iterator<Item = &PoolAddress> {
        self.pool.addresses.iter().filter(move |address| {
            address.level != UNUSED
                && address.health.state().is_available()
                && !failed.iter().any(|tried| Arc::ptr_eq(&tried.health, &address.health))
        })
    }

    /// Returns the position of the selected address of one level; `None` if none is available.
    fn choose_in(&mut self, level: usize, input: &ChoiceInput<'_>, avoids_failed: bool) -> Option<u32> {
        let addresses = &self.pool.addresses;
        let options = &self.pool.options;
        let has_capacity = |at: u32| {
            let has_capacity = |max| addresses.get(at as usize).is_some_and(|address| address.health.has_capacity(max));
            options.max_connections.is_none_or(has_capacity)
        };
        let has_failed = |at: u32| input.failed.iter().any(|failed| failed.position.get() == at);
        // As in Kong, a retry may use the same address again, except with `Score` or `avoids_failed`.
        let is_usable = |at: u32| has_capacity(at) && !(avoids_failed && has_failed(at));
        match &self.pool.levels.get(level)?.order {
            LevelOrder::Turns(turns) => {
                let rotation = self.rotations.get_mut(level)?;
                let addresses = &self.addresses;
                let accepts =
                    |at: u32| addresses.get(at as usize).is_none_or(|address| address.takes_turn()) && is_usable(at);
                let accepted = if self.warming.is_empty() { None } else { rotation.next(turns, accepts) };
                accepted.or_else(|| rotation.next(turns, is_usable))
            }
            LevelOrder::Ring(ring) => {
                let is_available = |at: &u32| addresses[*at as usize].health.state().is_available() && is_usable(*at);
                ring.preferred(input.hash).find(is_available)
            }
            LevelOrder::Score => {
                let found = self.ranking.first(level, |at| !has_failed(at) && has_capacity(at))?;
                self.ranking.choose(found as usize);
                Some(found)
            }
        }
    }

    /// Records the time from the start of a try until its response.
    pub fn record_latency(&mut self, address: &WorkerAddress, seconds: f64, now: Instant) {
        if self.pool.options.algorithm == Algorithm::Latency {
            let now_s = now.saturating_duration_since(self.epoch).as_secs_f64();
            address.latency.set(address.latency.get().after(seconds, now_s));
            self.update_score(address);
        }
    }

    /// Adds `change` to the number of requests in progress at an address.
    fn add_active(&mut self, address: &WorkerAddress, change: i32) {
        address.active.set(address.active.get().saturating_add_signed(change));
        self.update_score(address);
    }

    fn update_score(&mut self, address: &WorkerAddress) {
        let position = address.position.get() as usize;
        if let Some(weight) = self.pool.addresses.get(position).map(|address| address.weight) {
            self.ranking.set_score(position, score(self.pool.options.algorithm, address, weight));
        }
    }

    /// Derives the state from the current pool and the health of its addresses.
    fn refresh(&mut self, generation: u64, now: Option<Instant>) {
        let pool = self.shared.current();
        if self.generation.is_none() || !Arc::ptr_eq(&pool, &self.pool) {
            self.adopt(pool);
        }
        self.generation = Some(generation);
        let pool = &self.pool;
        let is_available: Vec<bool> =
            pool.addresses.iter().map(|address| address.health.state().is_available()).collect();
        self.start_warming(&is_available, now);
        let pool = &self.pool;
        self.shares = levels::shares(&pool.level_weights(|at| is_available[at]), pool.options.threshold);
        for (level, rotation) in pool.levels.iter().zip(&mut self.rotations) {
            if let LevelOrder::Turns(turns) = &level.order {
                rotation.update(turns, |at| is_available[at as usize]);
            }
        }
        if matches!(pool.options.algorithm, Algorithm::LeastConnections | Algorithm::Latency) {
            let levels = pool.addresses.iter().zip(&is_available);
            let level_of = |(address, available): (&PoolAddress, &bool)| {
                Some(address.level).filter(|level| *available && *level != UNUSED)
            };
            let levels: Vec<_> = levels.map(level_of).collect();
            let algorithm = pool.options.algorithm;
            let addresses = &self.addresses;
            self.ranking
                .rebuild(pool.levels.len(), &levels, |at| score(algorithm, &addresses[at], pool.addresses[at].weight));
        }
    }

    /// Begins the slow start of the addresses that have become available since the last refresh.
    fn start_warming(&mut self, is_available: &[bool], now: Option<Instant>) {
        for (address, is_available) in self.addresses.iter().zip(is_available) {
            let was_available = address.was_available.replace(*is_available);
            let has_returned = *is_available && !was_available;
            if let Some(now) = now.filter(|_| has_returned) {
                address.warm_up.set(Some(WarmUp::new(now)));
                self.warming.push(Rc::clone(address));
            }
        }
    }

    /// Updates the parts of the addresses in their slow start, and removes those whose slow start has ended.
    fn update_warming(&mut self, now: Instant) {
        let duration = self.pool.options.slow_start;
        let mut warming = std::mem::take(&mut self.warming);
        warming.retain(|address| {
            address.warm_up.set(address.warm_up.get().and_then(|warm_up| warm_up.at(now, duration)));
            self.update_score(address);
            address.warm_up.get().is_some() && address.position.get() != GONE
        });
        self.warming = warming;
    }

    /// Changes to another pool. Addresses that were in the previous one keep their state.
    fn adopt(&mut self, pool: Arc<AddressPool>) {
        let key = |health: &Arc<AddressHealth>| Arc::as_ptr(health).addr();
        self.addresses.iter().for_each(|address| address.position.set(GONE));
        let known: HashMap<usize, Rc<WorkerAddress>, foldhash::fast::RandomState> =
            self.addresses.drain(..).map(|address| (key(&address.health), address)).collect();
        let now_s = pool.built_at.map_or(0.0, |at| at.saturating_duration_since(self.epoch).as_secs_f64());
        // The addresses of the first pool need no slow start: all are new.
        let is_first = self.generation.is_none();
        let average = LatencyAverage::mean(known.values().map(|address| address.latency.get()), now_s);
        for (position, listed) in (0..).zip(&pool.addresses) {
            let address = known.get(&key(&listed.health)).cloned().unwrap_or_else(|| {
                Rc::new(WorkerAddress {
                    socket: listed.socket,
                    srv_name: listed.srv_name.clone(),
                    health: Arc::clone(&listed.health),
                    position: Cell::new(GONE),
                    target: Cell::new(0),
                    active: Cell::new(0),
                    latency: Cell::new(average),
                    was_available: Cell::new(is_first),
                    warm_up: Cell::new(None),
                    is_failing: Cell::new(false),
                })
            });
            address.position.set(position);
            address.target.set(listed.target);
            self.addresses.push(address);
        }
        let turns = |level: usize| match pool.levels.get(level).map(|level| &level.order) {
            Some(LevelOrder::Turns(turns)) => turns.len(),
            _ => 0,
        };
        let start = |level: usize| self.worker.checked_rem(turns(level)).unwrap_or(0);
        self.rotations = (0..pool.levels.len()).map(|level| Rotation::new(start(level))).collect();
        self.ranking.clear();
        if pool.options.slow_start.is_zero() {
            self.warming.drain(..).for_each(|address| address.warm_up.set(None));
        }
        self.pool = pool;
    }
}

/// Returns the score of an address; the lowest one is selected.
fn score(algorithm: Algorithm, address: &WorkerAddress, weight: u32) -> f64 {
    let weight = f64::from(weight) * address.warm_up.get().map_or(1.0, |warm_up| warm_up.part);
    match algorithm {
        Algorithm::Latency => address.latency.get().score(weight),
        _ => (f64::from(address.active.get()) + 1.0) / weight,
    }
}

/// Counts a request as in progress at an address until the lease is dropped.
pub struct TargetLease {
    selector: Rc<RefCell<Selector>>,
    address: Rc<WorkerAddress>,
    /// Whether the request uses one of the address's `PoolOptions::max_connections`.
    is_limited: bool,
}

/// The address has reached `PoolOptions::max_connections`.
#[derive(Debug)]
pub struct AddressFull;

impl TargetLease {
    /// Returns `None` if neither the algorithm nor a limit depends on the number of requests.
    pub fn new(selector: &Rc<RefCell<Selector>>, address: &Rc<WorkerAddress>) -> Result<Option<Self>, AddressFull> {
        let mut state = selector.borrow_mut();
        let max = state.pool.options.max_connections;
        if max.is_none() && state.pool.options.algorithm != Algorithm::LeastConnections {
            return Ok(None);
        }
        if max.is_some_and(|max| !address.health.try_begin(max)) {
            return Err(AddressFull);
        }
        state.add_active(address, 1);
        Ok(Some(Self { selector: Rc::clone(selector), address: Rc::clone(address), is_limited: max.is_some() }))
    }
}

impl Drop for TargetLease {
    fn drop(&mut self) {
        let mut selector = self.selector.borrow_mut();
        selector.add_active(&self.address, -1);
        if self.is_limited {
            self.address.health.end();
            selector.shared.queue.wake_one();
        }
    }
}
