//! Selects the target of an upstream for each try, and reports the results of tries. Each worker has its own selection
//! state.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use tidegate_core::balancer::address_health::AddressHealth;
use tidegate_core::balancer::health::HealthEvent;
use tidegate_core::balancer::pool::{Algorithm, PoolTarget};
use tidegate_core::balancer::selector::{ChoiceInput, Selector, TargetLease, WorkerAddress};
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_snapshot::affinity::TargetKey;
use tidegate_snapshot::upstream_group::UpstreamGroup;

use crate::upstream::failure::UpstreamFailure;

/// Maximum time for which a request waits until the host names of a new target are resolved.
const RESOLVE_WAIT_MAX: Duration = Duration::from_secs(5);
/// Interval at which a waiting request checks whether the names are resolved.
const RESOLVE_POLL: Duration = Duration::from_millis(5);
/// Maximum time for which a request waits for a target with capacity.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(1);
/// Maximum number of attempts to select an address, because other workers may have filled the selected one meanwhile.
const CHOICES_MAX: usize = 3;

/// An address with the lease for one request.
type ChosenAddress = (Rc<WorkerAddress>, Option<TargetLease>);

/// The selectors of one worker, by the memory address of the upstream's pool. All services with the same upstream share
/// its selector.
#[derive(Default)]
pub struct WorkerSelectors(RefCell<HashMap<usize, Rc<RefCell<Selector>>, RandomState>>);

impl WorkerSelectors {
    /// Returns the selector of an upstream. Drops the selectors that no origin uses any more.
    fn of(&self, pool: &Arc<SharedPool>) -> Rc<RefCell<Selector>> {
        // The selector keeps the pool alive, so its memory address is not reused.
        let key = Arc::as_ptr(pool).addr();
        let mut selectors = self.0.borrow_mut();
        selectors.retain(|other, selector| *other == key || Rc::strong_count(selector) > 1);
        let new = || Rc::new(RefCell::new(Selector::new(Arc::clone(pool), Instant::now())));
        Rc::clone(selectors.entry(key).or_insert_with(new))
    }
}

/// An upstream with the selector of this worker.
pub(super) struct UpstreamTargets {
    group: Arc<UpstreamGroup>,
    selector: Rc<RefCell<Selector>>,
}

/// The addresses that one exchange has tried.
#[derive(Default)]
pub(super) struct TriedTargets<'a> {
    /// The only addresses that may be tried, the best first; `None`: the algorithm selects.
    listed: Option<&'a [SocketAddr]>,
    /// Address of the current try.
    current: Option<Rc<WorkerAddress>>,
    lease: Option<TargetLease>,
    /// Addresses of the earlier tries.
    failed: SmallVec<[Rc<WorkerAddress>; 1]>,
}

/// The target of a selected address.
pub(super) enum SelectedPoolTarget {
    /// Position in `UpstreamGroup::targets`.
    Known(usize),
    /// A target that `UpstreamGroup::targets` does not contain: the configuration has changed since the exchange began,
    /// or the host is that of an SRV record.
    New(PoolTarget),
}

impl UpstreamTargets {
    pub fn new(group: &Arc<UpstreamGroup>, selectors: &WorkerSelectors) -> Self {
        Self { group: Arc::clone(group), selector: selectors.of(&group.pool) }
    }

    /// Whether the next try could go to an address that the exchange has not tried.
    pub fn has_untried(&self, tried: &TriedTargets<'_>) -> bool {
        let failed: SmallVec<[_; 4]> = tried.failed.iter().chain(&tried.current).cloned().collect();
        self.selector.borrow().has_untried(&failed)
    }

    /// Returns the number of addresses that can get a try.
    pub fn available_count(&self) -> usize {
        let pool = self.group.pool.current();
        pool.addresses.iter().filter(|it| it.priority().is_some() && it.health.state().is_available()).count()
    }

    /// See `Selector::take_shared_turn`.
    pub fn take_shared_turn(&self) {
        let now = (!self.group.settings.pool.slow_start.is_zero()).then(Instant::now);
        self.selector.borrow_mut().take_shared_turn(now);
    }

    /// Selects the address of the next try. The address of the previous try counts as failed.
    pub async fn choose(
        &self,
        tried: &mut TriedTargets<'_>,
        key: TargetKey,
    ) -> Result<(Rc<WorkerAddress>, SelectedPoolTarget), UpstreamFailure> {
        tried.lease = None;
        tried.failed.extend(tried.current.take());
        let (address, lease) = match self.choose_now(tried, key) {
            Some(chosen) => chosen,
            // Boxed, because this future is rarely needed and would enlarge the future of every exchange.
            None => Box::pin(self.wait_for_target(tried, key)).await?,
        };
        tried.lease = lease;
        tried.current = Some(Rc::clone(&address));
        let target = self.target(&address);
        Ok((address, target))
    }

    /// Selects an address without waiting. Returns `None` if none is available or all are full.
    fn choose_now(&self, tried: &TriedTargets<'_>, key: TargetKey) -> Option<ChosenAddress> {
        let now = (!self.group.settings.pool.slow_start.is_zero()).then(Instant::now);
        let input = ChoiceInput { hash: key.hash, token: key.token, failed: &tried.failed, now };
        // An address can become full between the choice and the lease, because other workers use it, too.
        (0..CHOICES_MAX).find_map(|_| {
            let address = match tried.listed {
                None => self.selector.borrow_mut().choose_avoiding(&input, !tried.failed.is_empty())?,
                Some(listed) => self.selector.borrow_mut().choose_listed(listed, &input)?,
            };
            let lease = TargetLease::new(&self.selector, &address).ok()?;
            Some((address, lease))
        })
    }

    /// Waits until the names of new targets are resolved, or until a target has capacity.
    async fn wait_for_target(
        &self,
        tried: &TriedTargets<'_>,
        key: TargetKey,
    ) -> Result<ChosenAddress, UpstreamFailure> {
        if self.group.pool.current().is_pending() {
            wait_for_names(&self.group.pool).await;
            if let Some(chosen) = self.choose_now(tried, key) {
                return Ok(chosen);
            }
        }
        let pool = self.group.pool.current();
        let Some(max) = pool.options.max_connections.filter(|_| pool.is_healthy()) else {
            return self.last_resort(tried).ok_or(UpstreamFailure::NoTarget);
        };
        // At most as many requests may wait as the targets can serve at once.
        let places = max.saturating_mul(u32::try_from(pool.addresses.len()).unwrap_or(u32::MAX));
        let place = self.group.pool.queue.enter(places).ok_or(UpstreamFailure::Overload)?;
        let deadline = tokio::time::Instant::now() + QUEUE_WAIT_MAX;
        loop {
            let woken = place.woken();
            if let Some(chosen) = self.choose_now(tried, key) {
                return Ok(chosen);
            }
            tokio::time::timeout_at(deadline, woken).await.map_err(|_| UpstreamFailure::Overload)?;
        }
    }

    /// Selects a Machine whose automatic checks time out. It may still answer within the service's `connect_timeout`.
    fn last_resort(&self, tried: &TriedTargets<'_>) -> Option<ChosenAddress> {
        if !self.group.is_of_app() || tried.listed.is_some() {
            return None;
        }
        Some((self.selector.borrow().choose_silent(&tried.failed)?, None))
    }

    /// Returns the target to which an address belongs.
    fn target(&self, address: &WorkerAddress) -> SelectedPoolTarget {
        let selector = self.selector.borrow();
        let own = &self.group.targets;
        let targets = &selector.pool().targets;
        let srv_name = address.srv_name.as_ref().filter(|_| self.group.settings.uses_srv_names);
        if let Some((name, target)) = srv_name.zip(targets.get(address.target())) {
            let host = Box::from(&**name);
            let port = address.socket.port();
            return SelectedPoolTarget::New(PoolTarget { host, port, ..target.clone() });
        }
        if Arc::ptr_eq(targets, own) {
            return SelectedPoolTarget::Known(address.target());
        }
        let target = targets.get(address.target());
        match target.and_then(|target| own.iter().position(|known| known.id == target.id && known == target)) {
            Some(known) => SelectedPoolTarget::Known(known),
            None => target.cloned().map_or(SelectedPoolTarget::Known(address.target()), SelectedPoolTarget::New),
        }
    }

    /// Whether the upstream has other regions to turn to.
    pub fn has_locality(&self) -> bool {
        self.group.settings.pool.locality.is_some()
    }

    /// Whether the address of the current try has gone silent, and another one could take the request.
    pub fn should_leave(&self, tried: &TriedTargets<'_>) -> bool {
        tried.current.as_ref().is_some_and(|address| address.health.is_silent())
            && self.group.pool.current().is_healthy()
    }

    /// Records the response to the current try.
    pub fn report_response(&self, tried: &TriedTargets<'_>, status: u16, latency: Duration, now: Instant) {
        let Some(address) = &tried.current else { return };
        let event = match status {
            504 => Some(HealthEvent::Timeout),
            status => self.group.settings.passive.event(status),
        };
        self.report(address, event, || format!("status {status} of a response"));
        self.record_result(address, status >= 500, now);
        if self.group.settings.pool.algorithm == Algorithm::Latency {
            self.selector.borrow_mut().record_latency(address, latency.as_secs_f64(), now);
        }
    }

    /// Records that the current try got no response. As in Kong, a failed connection counts as such only if another try
    /// may follow. Otherwise it counts as the response 502.
    pub fn report_failure(&self, tried: &TriedTargets<'_>, is_timeout: bool, is_retried: bool) {
        let Some(address) = &tried.current else { return };
        let event = match (is_timeout, is_retried) {
            (true, _) => Some(HealthEvent::Timeout),
            (false, true) => Some(HealthEvent::TcpFailure),
            (false, false) => self.group.settings.passive.event(502),
        };
        self.report(address, event, || if is_timeout { "timeout" } else { "connection failed" }.to_owned());
        self.record_result(address, true, Instant::now());
    }

    /// Keeps the result of a try for the choice of retries, and passes it to the circuit breaker if there is one.
    fn record_result(&self, address: &WorkerAddress, is_failure: bool, now: Instant) {
        address.set_failing(is_failure);
        let Some(failures_max) = self.group.settings.failures_max else { return };
        if address.health.record_result(is_failure, failures_max, now) {
            self.group.log_availability(address.socket, false, "circuit breaker: too many failures");
        }
    }

    /// Reports a health event, and logs the change if the address thereby becomes available or unavailable.
    fn report(&self, address: &WorkerAddress, event: Option<HealthEvent>, reason: impl Fn() -> String) {
        let limits = &self.group.settings.passive.limits;
        if let Some(is_available) = event.and_then(|event| address.health.report(event, limits)) {
            self.group.log_availability(address.socket, is_available, &reason());
        }
    }

    /// Returns the token of the current address if the client's cookie must be set to it.
    pub fn new_token(&self, tried: &TriedTargets<'_>, key: TargetKey) -> Option<u64> {
        if self.group.settings.pool.algorithm != Algorithm::StickySessions {
            return None;
        }
        let address = tried.current.as_ref()?;
        let pool = self.group.pool.current();
        let listed = pool.addresses.iter().find(|listed| Arc::ptr_eq(&listed.health, &address.health))?;
        Some(pool.token(listed)).filter(|token| key.token != Some(*token))
    }
}

impl<'a> TriedTargets<'a> {
    pub fn among(listed: Option<&'a [SocketAddr]>) -> Self {
        Self { listed, ..Self::default() }
    }

    /// Returns the health of the current try's address.
    pub fn health(&self) -> Option<&Arc<AddressHealth>> {
        self.current.as_ref().map(|address| &address.health)
    }

    /// Returns the lease of the current try, which the exchange keeps until the end of the response.
    pub fn take_lease(&mut self) -> Option<TargetLease> {
        self.lease.take()
    }
}

/// Waits for a limited time until the host names of all targets are resolved.
pub(crate) async fn wait_for_names(pool: &SharedPool) {
    let deadline = Instant::now() + RESOLVE_WAIT_MAX;
    while pool.current().is_pending() && Instant::now() < deadline {
        tokio::time::sleep(RESOLVE_POLL).await;
    }
}
