//! The upstreams of a snapshot, as backends of the services whose host is the name of an upstream.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_core::balancer::checks::ProbeKind;
use tidegate_core::balancer::pool::PoolTarget;
use tidegate_core::balancer::region::region_of;
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_core::entity::Entity;
use tidegate_core::entity::kinds::service::TlsSans;
use tidegate_core::entity::kinds::target::Target;
use tidegate_core::entity::kinds::upstream::Upstream;
use tidegate_core::listen::tls::stored_certificate::StoredCertificate;
use tidegate_core::order::Order;
use tidegate_core::plugin::tools::Tools;
use uuid::Uuid;

use crate::compile_cache::{CompileCache, CompileOutput};
use crate::notices;
use crate::plan::ServiceBackend;
use crate::upstream_group::{UpstreamGroup, UpstreamSettings};
use crate::upstream_tls::UpstreamTls;

/// The compiled form of a target.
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
    /// their addresses. `stream_hosts`: the hosts of the services for streams.
    pub(crate) fn new<'a>(
        previous: &Self,
        upstreams: impl Iterator<Item = &'a CompiledUpstream>,
        targets: impl Iterator<Item = &'a CompiledTarget>,
        certificates: &CompileCache<Arc<StoredCertificate>>,
        stream_hosts: &BTreeSet<Box<str>>,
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
            let for_streams = stream_hosts.contains(&upstream.name).then(|| upstream.for_streams());
            let upstream = for_streams.as_ref().unwrap_or(upstream);
            group(previous.get(upstream.id), upstream, targets, probe_tls(upstream, certificates), now)
        };
        let groups: Vec<Arc<UpstreamGroup>> = upstreams.map(group).collect();
        Self {
            backends: groups
                .iter()
                .map(|group| (group.name.clone(), ServiceBackend::Group(Arc::clone(group))))
                .collect(),
            by_id: groups.into_iter().map(|group| (group.id, group)).collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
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
    pub(crate) fn backend<'a>(&'a self, own: &'a ServiceBackend) -> &'a ServiceBackend {
        match own {
            ServiceBackend::Host { host, .. } => self.backends.get(host).unwrap_or(own),
            ServiceBackend::Group(_) => own,
        }
    }
}

/// Returns the new version of an upstream, or `previous` if nothing has changed.
fn group(
    previous: Option<&Arc<UpstreamGroup>>,
    upstream: &CompiledUpstream,
    targets: Arc<[PoolTarget]>,
    probe_tls: Option<Arc<UpstreamTls>>,
    now: Instant,
) -> Arc<UpstreamGroup> {
    let has_same_pool =
        previous.is_some_and(|group| group.targets == targets && group.settings.pool == upstream.settings.pool);
    if let Some(group) = previous.filter(|_| has_same_pool)
        && group.name == upstream.name
        && group.settings == upstream.settings
        && group.probe_tls == probe_tls
    {
        return Arc::clone(group);
    }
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
    let (name, settings) = (upstream.name.clone(), upstream.settings.clone());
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
