//! The compiled form of an upstream and its targets.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::HeaderName;
use tidegate_core::balancer::checks::{CheckRules, GRPC_PROBE_HEADER, ProbeKind, ProbeOptions};
use tidegate_core::balancer::health::HealthLimits;
use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_core::balancer::pool::{Algorithm, Locality, PoolOptions, PoolTarget};
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_entity::kinds::upstream::{ActiveChecks, HealthyRule, UnhealthyRule, Upstream};
use tidegate_entity::kinds::upstream_tags::{LocalityTag, UpstreamTags};
use uuid::Uuid;

use crate::upstream_tls::UpstreamTls;

/// An upstream with its targets.
pub struct UpstreamGroup {
    pub id: Uuid,
    pub name: Box<str>,
    pub settings: UpstreamSettings,
    /// In the order of their creation.
    pub targets: Arc<[PoolTarget]>,
    /// The addresses of the targets and their health. Also used by earlier and later versions of the upstream.
    pub pool: Arc<SharedPool>,
    /// TLS settings of active checks; `None` if they use no TLS.
    pub probe_tls: Option<Arc<UpstreamTls>>,
}

/// How requests are distributed over the targets, and how the targets are checked.
#[derive(Clone, Debug, PartialEq)]
pub struct UpstreamSettings {
    pub pool: PoolOptions,
    pub hash_on: HashInput,
    pub hash_fallback: HashInput,
    /// Name and path of the cookie that identifies the address for a client, for `Algorithm::StickySessions`.
    pub sticky_cookie: Option<(Box<str>, Box<str>)>,
    /// Replaces the host of the target in the `Host` header of requests and active checks.
    pub host_header: Option<Box<str>>,
    /// Whether `Host` is the host name in the SRV record from which an address comes, instead of the target's.
    pub uses_srv_names: bool,
    /// How the responses to clients' requests change the health of an address.
    pub passive: CheckRules,
    pub probes: ProbeOptions,
    /// Percentage of failed requests above which the circuit breaker pauses an address; `None`: there is no breaker.
    pub failures_max: Option<u8>,
    /// Whether health checks are on. Otherwise operators cannot change the health either.
    pub is_checked: bool,
}

/// The part of a request that determines its target.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum HashInput {
    #[default]
    None,
    /// The consumer, or else the credential.
    Consumer,
    Ip,
    Header(HeaderName),
    Cookie {
        name: Box<str>,
        path: Box<str>,
    },
    Path,
    QueryArgument(Box<str>),
    /// A capture group of the route's path, by name or number.
    UriCapture(Box<str>),
}

impl UpstreamGroup {
    /// Whether the gateway made this upstream itself, for a service whose host is an app on Fly.io. Such an upstream
    /// has the same id as its only target.
    pub fn is_of_app(&self) -> bool {
        matches!(&*self.targets, [target] if target.id == self.id)
    }

    /// Applies a change of a target's health by an operator, and logs its effect.
    pub fn set_health(&self, change: ManualHealth) {
        for (address, is_available) in self.pool.set_health(change) {
            self.log_availability(address, is_available, "set by the Admin API");
        }
    }

    /// Ends the pauses of circuit breakers that are over.
    pub fn resume_paused(&self, now: Instant) {
        if self.settings.failures_max.is_some() {
            let resumed = self.pool.resume_paused(now);
            resumed
                .into_iter()
                .for_each(|address| self.log_availability(address, true, "circuit breaker: end of pause"));
        }
    }

    /// Logs that an address is available now, or not any more.
    pub fn log_availability(&self, address: SocketAddr, is_available: bool, reason: &str) {
        let upstream = &*self.name;
        if is_available {
            tracing::info!(upstream, %address, reason, "target is healthy again");
        } else {
            tracing::warn!(upstream, %address, reason, "target is unhealthy: it gets no requests");
        }
    }
}

/// Each version of an upstream is equal to itself only.
impl PartialEq for UpstreamGroup {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for UpstreamGroup {}

impl std::fmt::Debug for UpstreamGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UpstreamGroup")
            .field("name", &self.name)
            .field("targets", &self.targets)
            .finish_non_exhaustive()
    }
}

impl UpstreamSettings {
    /// `own_region`: region of this node.
    pub fn new(upstream: &Upstream, own_region: &str) -> Self {
        let checks = &upstream.healthchecks;
        let tags = UpstreamTags::parse(upstream.tags.iter().flatten().map(String::as_str));
        let locality = |tag| Locality { own_region: own_region.into(), is_strict: tag == LocalityTag::Region };
        let probes = ProbeOptions {
            measures_distance: tags.locality.is_some(),
            is_shared: tags.shares_probes,
            ..probes(&checks.active)
        };
        let passive = rules(&checks.passive.healthy, &checks.passive.unhealthy);
        let [hash_on, hash_fallback] = hash_inputs(upstream);
        let sticky_path = || path_or_root(&upstream.sticky_sessions_cookie_path);
        Self {
            is_checked: is_checked(&probes, &passive),
            pool: PoolOptions {
                algorithm: algorithm(upstream.algorithm.as_deref().unwrap_or_default()),
                slots: upstream.slots.unwrap_or(10_000),
                threshold: checks.threshold.unwrap_or_default(),
                locality: tags.locality.map(locality),
                slow_start: tags.slow_start,
                max_connections: tags.max_connections,
            },
            hash_on,
            hash_fallback,
            sticky_cookie: upstream.sticky_sessions_cookie.as_deref().map(|name| (name.into(), sticky_path())),
            host_header: upstream.host_header.as_deref().map(Box::from),
            uses_srv_names: upstream.use_srv_name.unwrap_or_default(),
            passive,
            probes,
            failures_max: tags.failures_max,
        }
    }
}

/// Whether health checks are on. As in Kong, the limit of successes alone does not enable them.
fn is_checked(probes: &ProbeOptions, passive: &CheckRules) -> bool {
    let HealthLimits { successes: _, http_failures, tcp_failures, timeouts } = passive.limits;
    let has_interval = !probes.healthy_interval.is_zero() || !probes.unhealthy_interval.is_zero();
    has_interval || http_failures > 0 || tcp_failures > 0 || timeouts > 0
}

/// Returns the parts of a request by which `hash_on` and `hash_fallback` select the target.
fn hash_inputs(upstream: &Upstream) -> [HashInput; 2] {
    let input = |kind: &Option<String>,
                 header: &Option<String>,
                 argument: &Option<String>,
                 capture: &Option<String>| {
        let text = |field: &Option<String>| Box::from(field.as_deref().unwrap_or_default());
        match kind.as_deref().unwrap_or_default() {
            "consumer" => HashInput::Consumer,
            "ip" => HashInput::Ip,
            "path" => HashInput::Path,
            "header" => header.as_ref().and_then(|name| name.parse().ok()).map_or(HashInput::None, HashInput::Header),
            "cookie" => HashInput::Cookie {
                name: text(&upstream.hash_on_cookie),
                path: path_or_root(&upstream.hash_on_cookie_path),
            },
            "query_arg" => HashInput::QueryArgument(text(argument)),
            "uri_capture" => HashInput::UriCapture(text(capture)),
            _ => HashInput::None,
        }
    };
    let Upstream { hash_on, hash_on_header, hash_on_query_arg, hash_on_uri_capture, .. } = upstream;
    let Upstream { hash_fallback, hash_fallback_header, hash_fallback_query_arg, hash_fallback_uri_capture, .. } =
        upstream;
    [
        input(hash_on, hash_on_header, hash_on_query_arg, hash_on_uri_capture),
        input(hash_fallback, hash_fallback_header, hash_fallback_query_arg, hash_fallback_uri_capture),
    ]
}

fn path_or_root(path: &Option<String>) -> Box<str> {
    path.as_deref().unwrap_or("/").into()
}

fn algorithm(name: &str) -> Algorithm {
    match name {
        "consistent-hashing" => Algorithm::ConsistentHashing,
        "least-connections" => Algorithm::LeastConnections,
        "latency" => Algorithm::Latency,
        "sticky-sessions" => Algorithm::StickySessions,
        _ => Algorithm::RoundRobin,
    }
}

fn probes(checks: &ActiveChecks) -> ProbeOptions {
    let duration = |seconds: Option<f64>| Duration::try_from_secs_f64(seconds.unwrap_or_default()).unwrap_or_default();
    let headers = checks.headers.iter().flatten();
    let headers =
        headers.flat_map(|(name, values)| values.iter().map(|value| (name.as_str().into(), value.as_str().into())));
    let protocol = checks.protocol.as_deref().unwrap_or_default();
    let grpc = matches!(protocol, "grpc" | "grpcs").then(|| (GRPC_PROBE_HEADER.0.into(), GRPC_PROBE_HEADER.1.into()));
    ProbeOptions {
        kind: match protocol {
            "https" | "grpcs" => ProbeKind::Https,
            "tcp" => ProbeKind::Disabled,
            _ => ProbeKind::Http,
        },
        timeout: duration(checks.timeout.or(Some(1.0))),
        concurrency: checks.concurrency.unwrap_or(10) as usize,
        path: checks.http_path.as_deref().unwrap_or("/").into(),
        sni: checks.https_sni.as_deref().map(Box::from),
        verify_certificate: checks.https_verify_certificate.unwrap_or(true),
        headers: headers.chain(grpc).collect(),
        healthy_interval: duration(checks.healthy.interval),
        unhealthy_interval: duration(checks.unhealthy.interval),
        measures_distance: false,
        is_shared: false,
        rules: rules(&checks.healthy, &checks.unhealthy),
    }
}

fn rules(healthy: &HealthyRule, unhealthy: &UnhealthyRule) -> CheckRules {
    CheckRules {
        limits: HealthLimits {
            successes: healthy.successes.unwrap_or_default(),
            http_failures: unhealthy.http_failures.unwrap_or_default(),
            tcp_failures: unhealthy.tcp_failures.unwrap_or_default(),
            timeouts: unhealthy.timeouts.unwrap_or_default(),
        },
        healthy_statuses: healthy.http_statuses.iter().flatten().copied().collect(),
        unhealthy_statuses: unhealthy.http_statuses.iter().flatten().copied().collect(),
    }
}
