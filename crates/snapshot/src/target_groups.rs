//! The upstreams of a snapshot, as backends of the services whose host is the name of an upstream.

use std::sync::Arc;
use std::time::Instant;

use foldhash::fast::RandomState;
use hashbrown::{HashMap, HashSet};
use tidegate_base::order::Order;
use tidegate_core::balancer::checks::ProbeKind;
use tidegate_core::balancer::pool::PoolTarget;
use tidegate_core::balancer::region::region_of;
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_core::listen::tls::stored_certificate::StoredCertificate;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::Entity;
use tidegate_entity::kinds::service::TlsSans;
use tidegate_entity::kinds::target::Target;
use tidegate_entity::kinds::upstream::Upstream;
use uuid::Uuid;

use crate::compile_cache::{CompileCache, CompileOutput};
use crate::notices;
use crate::plan::ServiceBackend;
use crate::service_needs::ServiceNeeds;
use crate::upstream_group::{UpstreamGroup, UpstreamSettings};
use crate::upstream_tls::UpstreamTls;

/// The compiled form of a target.
#[derive(Clone)]
pub(crate) struct CompiledTarget {
    upstream: Uuid,
    /// Unix time in seconds. Targets are sorted by it.
    created_at: f64,
    target: PoolTarget,
}

/// The compiled form of an upstream without its targets.
#[derive(Clone)]
pub(crate) struct CompiledUpstream {
    id: Uuid,
    pub name: Box<str>,
    pub settings: UpstreamSettings,
    /// Certificate that is presented to the targets.
    pub client_certificate: Option<Uuid>,
}

/// The upstreams of a snapshot.
#[derive(Clone, Default)]
pub struct TargetGroups {
    by_id: HashMap<Uuid, Arc<UpstreamGroup>, RandomState>,
    /// The upstreams by name, as backends of services.
    backends: HashMap<Box<str>, ServiceBackend, RandomState>,
    /// The upstreams without an entity that services for apps on Fly.io get, by their own id and by that of the service.
    of_apps: HashMap<Uuid, Arc<UpstreamGroup>, RandomState>,
    app_backends: HashMap<Uuid, ServiceBackend, RandomState>,
    /// The ids of the services that follow replays, and of their upstreams.
    followers: HashSet<Uuid, RandomState>,
    followed: HashSet<Uuid, RandomState>,
    /// The ids of those in `of_apps` whose Machines speak HTTP/1 without TLS.
    plain_http_apps: HashSet<Uuid, RandomState>,
}

impl CompiledUpstream {
    fn for_streams(&self) -> Self {
        let mut upstream = self.clone();
        upstream.settings.probes = self.settings.probes.for_streams();
        upstream
    }
}

impl TargetGroups {
    /// Returns the upstreams after a change. Unchanged ones are shared with `previous`, and all keep the health of
    /// their addresses. `live`: the upstreams of the live configuration, if these are for a rollout.
    pub(crate) fn new<'a>(
        (previous, live): (&Self, Option<&Self>),
        upstreams: impl Iterator<Item = &'a CompiledUpstream>,
        targets: impl Iterator<Item = &'a CompiledTarget>,
        certificates: &CompileCache<Arc<StoredCertificate>>,
        needs: &ServiceNeeds,
    ) -> Self {
        let mut by_upstream: HashMap<Uuid, Vec<&CompiledTarget>, RandomState> = HashMap::default();
        targets.for_each(|target| by_upstream.entry(target.upstream).or_default().push(target));
        let now = Instant::now();
        let group = |upstream: &CompiledUpstream| {
            let mut targets = by_upstream.remove(&upstream.id).unwrap_or_default();
            targets.order_by(|one, other| {
                one.created_at.total_cmp(&other.created_at).then(one.target.id.cmp(&other.target.id))
            });
            let targets: Arc<[PoolTarget]> = targets.into_iter().map(|target| target.target.clone()).collect();
            let for_streams = needs.stream_hosts.contains(&upstream.name).then(|| upstream.for_streams());
            let upstream = for_streams.as_ref().unwrap_or(upstream);
            let earlier = (previous.get(upstream.id), live.and_then(|live| live.get(upstream.id)));
            group(earlier, upstream, targets, probe_tls(upstream, certificates), now)
        };
        let groups: Vec<Arc<UpstreamGroup>> = upstreams.map(group).collect();
        let mut all = Self {
            backends: groups
                .iter()
                .map(|group| (group.name.clone(), ServiceBackend::Group(Arc::clone(group))))
                .collect(),
            by_id: groups.into_iter().map(|group| (group.id, group)).collect(),
            ..Self::default()
        };
        all.add_regional_services((previous, live), needs, now);
        all
    }

    /// Gives each service for an app on Fly.io its upstream, and records who follows replays.
    fn add_regional_services(&mut self, (previous, live): (&Self, Option<&Self>), needs: &ServiceNeeds, now: Instant) {
        for (service_id, service) in &needs.regional {
            let named = self.backends.get(&service.host).cloned();
            let of_app = || {
                let (name, settings, target) = service.upstream(&needs.own_region)?;
                let upstream =
                    CompiledUpstream { id: target.id, name: name.into(), settings, client_certificate: None };
                let earlier = (previous.of_apps.get(&upstream.id), live.and_then(|it| it.of_apps.get(&upstream.id)));
                let new = || group(earlier, &upstream, [target].into(), None, now);
                let backend = ServiceBackend::Group(Arc::clone(self.of_apps.entry(upstream.id).or_insert_with(new)));
                self.app_backends.insert(*service_id, backend.clone());
                if service.is_plain_http {
                    self.plain_http_apps.insert(upstream.id);
                }
                Some(backend)
            };
            let backend = named.or_else(of_app);
            if service.tags.follows_replays {
                self.followers.insert(*service_id);
                if let Some(ServiceBackend::Group(group)) = backend {
                    self.followed.insert(group.id);
                }
            }
        }
    }

    /// Returns the upstreams of entities and those of services for apps on Fly.io.
    pub fn all(&self) -> impl Iterator<Item = &Arc<UpstreamGroup>> {
        self.iter().chain(self.of_apps.values())
    }

    /// Returns the upstreams that these do not share with `live`. They serve as no backends.
    pub(crate) fn apart_from(&self, live: &Self) -> Self {
        type ById = HashMap<Uuid, Arc<UpstreamGroup>, RandomState>;
        let own = |groups: &ById, live: &ById| -> ById {
            let own = groups.iter().filter(|(id, group)| live.get(*id).is_none_or(|live| !Arc::ptr_eq(live, group)));
            own.map(|(id, group)| (*id, Arc::clone(group))).collect()
        };
        let by_id = own(&self.by_id, &live.by_id);
        let of_apps = own(&self.of_apps, &live.of_apps);
        let plain_http_apps = self.plain_http_apps.clone();
        Self { by_id, of_apps, followed: self.followed.clone(), plain_http_apps, ..Self::default() }
    }

    /// Whether `all` has an upstream with this id.
    pub fn contains(&self, id: Uuid) -> bool {
        self.by_id.contains_key(&id) || self.of_apps.contains_key(&id)
    }

    /// Whether a service has the tag `fly-replay:follow`. `service` returns its id, and is called only if any has.
    #[inline]
    pub fn follows_replays(&self, service: impl FnOnce() -> Option<Uuid>) -> bool {
        !self.followers.is_empty() && service().is_some_and(|id| self.followers.contains(&id))
    }

    /// Whether it matters where the addresses of an upstream run.
    pub fn needs_places(&self, group: &UpstreamGroup) -> bool {
        group.settings.pool.locality.is_some() || self.is_followed(group)
    }

    /// Whether a service of an upstream follows replays.
    pub fn is_followed(&self, group: &UpstreamGroup) -> bool {
        self.followed.contains(&group.id)
    }

    /// Whether an upstream is that of a service for an app on Fly.io, which speaks HTTP/1 without TLS.
    pub fn is_plain_http_app(&self, group: &UpstreamGroup) -> bool {
        self.plain_http_apps.contains(&group.id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty() && self.of_apps.is_empty()
    }

    pub fn get(&self, id: Uuid) -> Option<&Arc<UpstreamGroup>> {
        self.by_id.get(&id)
    }

    /// Returns the upstream with this name, as the backend of a service.
    pub fn named(&self, name: &str) -> Option<&ServiceBackend> {
        self.backends.get(name)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<UpstreamGroup>> {
        self.by_id.values()
    }

    /// Returns the backend of a service whose own backend is `own`: the targets of an upstream if the host is its name.
    pub(crate) fn backend<'a>(&'a self, service: Uuid, own: &'a ServiceBackend) -> &'a ServiceBackend {
        match own {
            ServiceBackend::Host { host, .. } => {
                self.backends.get(host).or(self.app_backends.get(&service)).unwrap_or(own)
            }
            ServiceBackend::Group(_) => own,
        }
    }
}

/// Returns the new version of an upstream, or an earlier one if nothing has changed. The pool of `live` stays as it is.
fn group(
    (previous, live): (Option<&Arc<UpstreamGroup>>, Option<&Arc<UpstreamGroup>>),
    upstream: &CompiledUpstream,
    targets: Arc<[PoolTarget]>,
    probe_tls: Option<Arc<UpstreamTls>>,
    now: Instant,
) -> Arc<UpstreamGroup> {
    let previous = previous.filter(|previous| live.is_none_or(|live| !Arc::ptr_eq(&live.pool, &previous.pool)));
    let is_unchanged = |group: &&Arc<UpstreamGroup>| {
        (&group.targets, &group.name, &group.settings, &group.probe_tls)
            == (&targets, &upstream.name, &upstream.settings, &probe_tls)
    };
    if let Some(group) = live.into_iter().chain(previous).find(is_unchanged) {
        return Arc::clone(group);
    }
    let has_same_pool =
        previous.is_some_and(|group| group.targets == targets && group.settings.pool == upstream.settings.pool);
    let pool = previous.map_or_else(Arc::<SharedPool>::default, |group| Arc::clone(&group.pool));
    if !has_same_pool {
        pool.configure(upstream.settings.pool.clone(), Arc::clone(&targets), now);
    }
    // Without its checks, an unhealthy address would never recover.
    let ends_checks = |before: &UpstreamSettings| {
        (before.is_checked && !upstream.settings.is_checked)
            || (before.probes.only_connects() && upstream.settings.probes.kind == ProbeKind::Disabled)
    };
    if previous.is_some_and(|group| ends_checks(&group.settings)) {
        pool.reset_health();
    }
    let name = upstream.name.clone();
    let settings = upstream.settings.clone();
    Arc::new(UpstreamGroup { id: upstream.id, name, settings, targets, pool, probe_tls })
}

/// Returns the TLS settings for active checks; `None` if the checks use no TLS.
fn probe_tls(
    upstream: &CompiledUpstream,
    certificates: &CompileCache<Arc<StoredCertificate>>,
) -> Option<Arc<UpstreamTls>> {
    let probes = &upstream.settings.probes;
    if probes.kind != ProbeKind::Https {
        return None;
    }
    let certificate = upstream.client_certificate.and_then(|id| certificates.get(id)?.compiled.clone());
    let verification = (Some(probes.verify_certificate), None);
    Some(Arc::new(UpstreamTls::new(verification, None, TlsSans::default(), certificate)))
}

/// Compiles an upstream. `own_region`: region of this node.
pub(crate) fn upstream(entity: &Arc<Entity>, own_region: &str) -> CompileOutput<CompiledUpstream> {
    notices::log(entity);
    match entity.read::<Upstream>() {
        Ok(upstream) => {
            let settings = UpstreamSettings::new(&upstream, own_region);
            let client_certificate = upstream.client_certificate.map(|certificate| certificate.id);
            (Some(CompiledUpstream { id: upstream.id, name: upstream.name.into(), settings, client_certificate }), None)
        }
        Err(reason) => (None, Some(reason)),
    }
}

/// Compiles a target.
pub(crate) fn target(entity: &Arc<Entity>, _: Option<&CompiledTarget>, _: &Tools) -> CompileOutput<CompiledTarget> {
    let target: Target = match entity.read() {
        Ok(target) => target,
        Err(reason) => return (None, Some(reason)),
    };
    let address = target.target.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let Some((host, port)) = address else { return (None, Some("the address has no port".into())) };
    let tags = target.tags.iter().flatten().map(String::as_str);
    let region = region_of(host, tags).map(Box::from);
    let compiled = CompiledTarget {
        upstream: target.upstream.id,
        created_at: target.created_at.unwrap_or_default(),
        target: PoolTarget {
            id: target.id,
            host: host.trim_start_matches('[').trim_end_matches(']').to_ascii_lowercase().into(),
            port,
            weight: target.weight.unwrap_or(100),
            is_failover: target.failover.unwrap_or_default(),
            region,
        },
    };
    (Some(compiled), None)
}
