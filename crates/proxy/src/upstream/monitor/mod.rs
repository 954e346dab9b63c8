//! Resolves the host names of all upstreams and checks the health of their targets, on a thread of its own. So neither
//! requests nor the Admin API wait for this, and an upstream is checked even while no service uses it.

mod dropped;
mod grpc_probe;
mod places;
mod probe;

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use futures_util::future::join;
use futures_util::{FutureExt, StreamExt};
use hashbrown::{HashMap, HashSet};
use tidegate_core::balancer::health::HealthEvent;
use tidegate_core::balancer::probe_schedule::{ProbeSchedule, ProbedAddress};
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::balancer::region::region_of;
use tidegate_core::balancer::resolved_hosts::{HostAddress, HostResult};
use tidegate_core::listen::socket_budget::{SOCKETS, SocketUse};
use tidegate_entity::syntax::fly_names::app_of;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_snapshot::target_groups::TargetGroups;
use tidegate_snapshot::upstream_group::UpstreamGroup;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{Notify, watch};
use uuid::Uuid;

use crate::upstream::monitor::places::LocatedHost;
use crate::upstream::monitor::probe::ProbeTarget;
use crate::upstream::options::UpstreamOptions;
use crate::upstream::resolve::name_service::ResolveError;
use crate::upstream::resolve::{NameResolver, SharedNameCache};
use crate::upstream::tls::TlsClientConfigs;

/// Interval at which host names are looked up again, and regions are sorted by their measured distance. The name cache
/// answers lookups until the TTL of a DNS response ends, or for one second if a name does not exist. As this interval is
/// shorter, such a name is queried every 1.5 s.
const UPDATE_INTERVAL: Duration = Duration::from_millis(750);
/// Maximum number of names of one upstream that are resolved at once.
const NAMES_AT_ONCE: usize = 32;
/// Minimum time between two passes over all schedules. Probes that become due in between start together.
const PASS_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Maximum number of probes that run at once, over all upstreams. Others start when one of them has finished.
const PROBES_MAX: usize = 256;
/// Maximum time between two passes.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

type LocatedHosts = HashMap<Box<str>, LocatedHost, foldhash::fast::RandomState>;

type UpstreamSelection = fn(&Snapshot) -> Arc<TargetGroups>;

/// The state for one set of upstreams. Those that a rollout has changed are a second set, because their ids are the same.
struct TargetMonitor {
    live: Arc<LiveSnapshot>,
    /// Returns the upstreams of this monitor.
    select: UpstreamSelection,
    /// Distributes the probes among the nodes of a region, for upstreams that are configured so.
    sharing: Arc<ProbeSharing>,
    names: Rc<NameResolver>,
    tls: Rc<TlsClientConfigs>,
    /// Probe schedules by the id of the upstream.
    schedules: RefCell<HashMap<Uuid, ProbeSchedule, foldhash::fast::RandomState>>,
    /// Upstreams whose names are being resolved.
    resolving: RefCell<HashSet<Uuid, foldhash::fast::RandomState>>,
    /// The hosts that are apps on Fly.io, by the id of the upstream.
    located: RefCell<HashMap<Uuid, LocatedHosts, foldhash::fast::RandomState>>,
    running_probes: Cell<usize>,
    /// Notified when a probe or a name resolution has finished.
    probe_finished: Notify,
    /// State of the random number generator.
    random: Cell<u64>,
}

/// Starts the thread. It ends when `shutdown` has a value.
pub fn start(
    options: &UpstreamOptions,
    names: SharedNameCache,
    live: Arc<LiveSnapshot>,
    sharing: Arc<ProbeSharing>,
    mut shutdown: watch::Receiver<Option<Duration>>,
) -> io::Result<JoinHandle<()>> {
    let options = options.clone();
    std::thread::Builder::new().name("targets".to_owned()).spawn(move || {
        let runtime = match Builder::new_current_thread().enable_all().build_local(LocalOptions::default()) {
            Ok(runtime) => runtime,
            Err(error) => return tracing::error!(%error, "cannot check the targets of upstreams: no runtime"),
        };
        runtime.block_on(async {
            let tls = match TlsClientConfigs::new(&options.trusted_certificates, &options.tls) {
                Ok(tls) => Rc::new(tls),
                Err(error) => return tracing::error!(%error, "cannot check the targets of upstreams"),
            };
            let names = NameResolver::new(&options.dns, names);
            let monitor = |select: UpstreamSelection, sharing| {
                Rc::new(TargetMonitor {
                    live: Arc::clone(&live),
                    select,
                    sharing,
                    names: Rc::clone(&names),
                    tls: Rc::clone(&tls),
                    schedules: RefCell::default(),
                    resolving: RefCell::default(),
                    located: RefCell::default(),
                    running_probes: Cell::new(0),
                    probe_finished: Notify::new(),
                    random: Cell::new(RandomState::new().hash_one(0)),
                })
            };
            tokio::select! {
                _ = shutdown.wait_for(Option::is_some) => {}
                () = monitor(|snapshot| Arc::clone(&snapshot.upstreams), sharing).run() => {}
                // Peers cannot share these checks.
                () = monitor(|snapshot| Arc::new(snapshot.trial_upstreams()), Arc::default()).run() => {}
            }
        });
    })
}

impl TargetMonitor {
    /// Resolves names and starts probes when they are due. Returns when no further configuration can be published.
    async fn run(self: Rc<Self>) {
        let mut changes = self.live.upstream_changes();
        let mut updates_due = Instant::now();
        let mut has_updates = false;
        loop {
            let now = Instant::now();
            let upstreams = self.live.load().map(|snapshot| (self.select)(&snapshot)).unwrap_or_default();
            if now >= updates_due {
                updates_due = now + UPDATE_INTERVAL;
                self.located.borrow_mut().retain(|id, _| upstreams.contains(*id));
                upstreams.all().for_each(|group| self.update(group, &upstreams, now));
                has_updates = upstreams.all().any(|group| needs_updates(group));
            }
            let next_probe = self.start_probes(&upstreams, now);
            let next = [next_probe, has_updates.then_some(updates_due)].into_iter().flatten().min();
            let wait = next.map_or(IDLE_INTERVAL, |next| next.saturating_duration_since(now)).max(PASS_INTERVAL_MIN);
            tokio::select! {
                changed = changes.changed() => match changed {
                    Ok(()) => updates_due = Instant::now(),
                    Err(_) => return,
                },
                () = self.probe_finished.notified() => tokio::time::sleep(PASS_INTERVAL_MIN).await,
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Updates the state that changes with time: the addresses of host names, the distances of regions, and the pauses
    /// of circuit breakers.
    fn update(self: &Rc<Self>, group: &Arc<UpstreamGroup>, upstreams: &TargetGroups, now: Instant) {
        group.pool.set_probed(group.settings.probes.check_interval(true).is_some(), now);
        self.resolve_names(group, upstreams);
        group.pool.update_distances(now);
        group.resume_paused(now);
    }

    /// Resolves the names of an upstream in the background, unless that is already running.
    fn resolve_names(self: &Rc<Self>, group: &Arc<UpstreamGroup>, upstreams: &TargetGroups) {
        let names = group.pool.names();
        if names.is_empty() || !self.resolving.borrow_mut().insert(group.id) {
            return;
        }
        let needs_places = upstreams.needs_places(group);
        let needs_whole_app = upstreams.is_followed(group) && group.targets.len() == 1;
        let monitor = Rc::clone(self);
        let group = Arc::clone(group);
        let mut located = self.located.borrow_mut().remove(&group.id).unwrap_or_default();
        tokio::task::spawn_local(async move {
            let resolve = |name: Box<str>| {
                let monitor = &monitor;
                let group = &group;
                let mut host = located.remove(&name).unwrap_or_default();
                async move {
                    let result = host_result(monitor.names.addresses(&name).await);
                    let mut addresses = result.clone().unwrap_or_default();
                    if needs_whole_app {
                        addresses = monitor.whole_app(group, &name, addresses, &mut host).await;
                    }
                    if needs_places {
                        monitor.locate(group, &name, &addresses, host).await;
                    } else {
                        group.pool.set_places(&name, None, Instant::now());
                    }
                    (name, result)
                }
            };
            let mut results = futures_util::stream::iter(names).map(resolve).buffer_unordered(NAMES_AT_ONCE);
            while let Some(first) = results.next().await {
                // Results that are available together change the pool once.
                let mut batch = vec![first];
                while let Some(Some(next)) = results.next().now_or_never() {
                    batch.push(next);
                }
                let before = group.pool.current();
                let failures = group.pool.set_addresses(batch, Instant::now());
                monitor.check_dropped(&group, &before);
                for (host, reason) in failures {
                    let upstream = &*group.name;
                    let host = &*host;
                    let reason = &*reason;
                    tracing::warn!(upstream, host, reason, "cannot resolve the host of a target: it gets no requests");
                }
            }
            drop(results);
            monitor.resolving.borrow_mut().remove(&group.id);
            monitor.probe_finished.notify_one();
        });
    }

    /// Adds the other Machines of a name's app to its addresses, for replays.
    async fn whole_app(
        &self,
        group: &UpstreamGroup,
        name: &str,
        addresses: Arc<[HostAddress]>,
        host: &mut LocatedHost,
    ) -> Arc<[HostAddress]> {
        let Some(app) = app_of(name) else { return addresses };
        let lookups = host.lookups(group.pool.missing_machines.take());
        let (of_app, found) = join(self.names.app_addresses(app), self.names.addresses_at(app, lookups)).await;
        host.looked_up([&addresses[..], &of_app[..]].concat(), &found)
    }

    /// Gives the pool the places of a name's addresses, if it is an app on Fly.io. Precedes the addresses themselves, so
    /// that no request goes to a far Machine for lack of its region.
    async fn locate(&self, group: &UpstreamGroup, name: &str, addresses: &Arc<[HostAddress]>, mut host: LocatedHost) {
        let Some(app) = app_of(name) else { return };
        if host.needs_search(addresses, Instant::now()) {
            let found = self.names.places(app, &host.places.clone().unwrap_or_default()).await;
            if host.searched(found, Instant::now()) && region_of(name, std::iter::empty()).is_none() {
                tracing::warn!(
                    upstream = &*group.name,
                    host = name,
                    "DNS has no TXT record regions.{app}.internal, so locality and replays know no region of this \
                     host: outside of Fly.io, use an upstream whose targets have tags such as region:fra"
                );
            }
        }
        group.pool.set_places(name, host.places.clone(), Instant::now());
        self.located.borrow_mut().entry(group.id).or_default().insert(name.into(), host);
    }

    /// Starts the probes that are due. Returns the time at which the next one is.
    fn start_probes(self: &Rc<Self>, upstreams: &TargetGroups, now: Instant) -> Option<Instant> {
        let mut schedules = self.schedules.borrow_mut();
        schedules.retain(|id, _| upstreams.contains(*id));
        let mut next: Option<Instant> = None;
        for group in upstreams.all() {
            let options = &group.settings.probes;
            if options.interval(true).is_none() && options.interval(false).is_none() {
                continue;
            }
            let pool = group.pool.current();
            let schedule = schedules.entry(group.id).or_default();
            let (due, next_due) =
                schedule.start_due(&pool, options, now, |address| self.sharing.is_prober(address), || self.random());
            next = next.into_iter().chain(next_due).min();
            for address in due.into_iter().filter_map(|at| pool.addresses.get(at)) {
                let host = pool.targets.get(address.target as usize).map(|target| target.host.clone());
                let target = ProbeTarget {
                    group: Arc::clone(group),
                    socket: address.socket,
                    host: host.unwrap_or_default(),
                    health: Arc::clone(&address.health),
                    asks_readiness: pool.tracks_readiness() && upstreams.is_plain_http_app(group),
                    is_dropped: false,
                };
                tokio::task::spawn_local(Rc::clone(self).probe(target));
            }
        }
        next
    }

    /// Probes an address once, and records and reports the result.
    async fn probe(self: Rc<Self>, target: ProbeTarget) {
        while self.running_probes.get() >= PROBES_MAX {
            tokio::time::sleep(PASS_INTERVAL_MIN).await;
        }
        self.running_probes.set(self.running_probes.get() + 1);
        // The probe's time limit begins after this wait, so a lack of files makes no target unhealthy.
        let permit = SOCKETS.wait(SocketUse::HealthCheck).await;
        let result = target.probe(&self.tls).await;
        drop(permit);
        self.running_probes.set(self.running_probes.get() - 1);
        let group = &target.group;
        let limits = &target.group.settings.probes.rules.limits;
        let is_failure = result.event.is_some_and(|event| event != HealthEvent::Success);
        let is_shared = group.settings.probes.is_shared && target.health.state().is_available();
        if is_failure && is_shared && self.sharing.is_prober(target.socket) {
            self.sharing.report((group.id, target.socket));
        }
        // Before the health, so that a Machine that has restarted gets no request while it loads.
        if let Some(is_ready) = group.pool.report_readiness(&target.health, result.sign, Instant::now()) {
            let state = if is_ready { "ready" } else { "on standby until it is ready" };
            let address = target.socket;
            tracing::info!(upstream = &*group.name, %address, reason = &*result.reason, "target is {state}");
        }
        if let Some(is_available) = result.event.and_then(|event| target.health.report_check(event, limits)) {
            group.log_availability(target.socket, is_available, &result.reason);
        }
        if let Some(schedule) = self.schedules.borrow_mut().get_mut(&group.id) {
            schedule.finish(ProbedAddress::new(&target.health));
        }
        self.probe_finished.notify_one();
    }

    /// Returns a number from 0 to 1 for the distribution of probes over time.
    fn random(&self) -> f64 {
        // Constants of Knuth's MMIX generator.
        let next = self.random.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        self.random.set(next);
        (next >> 32) as f64 / f64::from(u32::MAX)
    }
}

/// Whether an upstream has a state that changes with time, or probes that begin only when the health of a target
/// changes. Such a change does not wake this thread.
fn needs_updates(group: &UpstreamGroup) -> bool {
    let settings = &group.settings;
    settings.pool.locality.is_some()
        || settings.probes.is_shared
        || settings.probes.interval(true).is_some() != settings.probes.interval(false).is_some()
        || settings.failures_max.is_some()
        || !group.pool.names().is_empty()
}

/// Converts the result of a lookup. The text for a missing name is Kong's.
fn host_result(result: Result<Arc<[HostAddress]>, ResolveError>) -> HostResult {
    result.map_err(|error| match error {
        ResolveError::NotFound => "dns server error: 3 name error".into(),
        ResolveError::Failed(reason) => reason,
    })
}
