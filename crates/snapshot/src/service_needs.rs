//! What the services of a snapshot need of the upstreams, and the upstream that a service for an app on Fly.io gets
//! without an entity.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_core::balancer::checks::{CheckRules, ProbeOptions};
use tidegate_core::balancer::health::HealthLimits;
use tidegate_core::balancer::pool::PoolTarget;
use tidegate_core::balancer::region::region_of;
use tidegate_entity::kinds::service_tags::RegionTags;
use tidegate_entity::kinds::upstream::Upstream;
use tidegate_entity::kinds::upstream_tags::LocalityTag;
use tidegate_entity::syntax::fly_names::app_of;
use uuid::Uuid;

use crate::compile::CompiledService;
use crate::plan::ServiceBackend;
use crate::upstream_group::UpstreamSettings;

/// Time between two checks of a Machine, and time limit of each. Two failures take about 3 s.
const CHECK_TIME: Duration = Duration::from_secs(1);
/// Maximum number of simultaneous checks of an app. Those of a silent region must not delay the others.
const CHECKS_AT_ONCE: usize = 64;

/// The needs of all services.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct ServiceNeeds {
    /// Region of this node.
    pub own_region: Arc<str>,
    /// The hosts of the services for streams.
    pub stream_hosts: BTreeSet<Box<str>>,
    /// The services that have a locality or follow replays, by id.
    pub regional: BTreeMap<Uuid, RegionalService>,
}

/// A service for which the regions of its addresses matter.
#[derive(Clone, PartialEq)]
pub(crate) struct RegionalService {
    pub host: Box<str>,
    port: u16,
    pub tags: RegionTags,
    is_for_streams: bool,
    /// Whether the service speaks HTTP/1 without TLS.
    pub is_plain_http: bool,
}

impl ServiceNeeds {
    /// Replaces the needs by those of these services. Returns whether they have changed.
    pub(crate) fn update<'a>(&mut self, services: impl Iterator<Item = &'a CompiledService>) -> bool {
        let mut needs = Self { own_region: Arc::clone(&self.own_region), ..Self::default() };
        for service in services {
            tidegate_base::pace::yield_point();
            let ServiceBackend::Host { host, port } = &service.own_backend else { continue };
            if service.stream.is_some() {
                needs.stream_hosts.insert(host.clone());
            }
            if service.tags.locality.is_some() || service.tags.follows_replays {
                let is_for_streams = service.stream.is_some();
                let is_plain_http = !is_for_streams && !service.destination.tls && !service.destination.uses_http2();
                let regional = RegionalService {
                    host: host.clone(),
                    port: *port,
                    tags: service.tags,
                    is_for_streams,
                    is_plain_http,
                };
                needs.regional.insert(service.destination.id, regional);
            }
        }
        std::mem::replace(self, needs) != *self
    }
}

impl RegionalService {
    /// Returns the name, the settings and the only target of the upstream, if the host is an app on Fly.io. The target's
    /// id depends on the name alone. The upstream has checks that only open a connection.
    pub(crate) fn upstream(&self, own_region: &str) -> Option<(String, UpstreamSettings, PoolTarget)> {
        let host = self.host.to_ascii_lowercase();
        let port = self.port;
        app_of(&host)?;
        let tag = self.tags.locality.map(|locality| match locality {
            LocalityTag::Nearest => "locality:nearest".to_owned(),
            LocalityTag::Region => "locality:region".to_owned(),
        });
        let name = tag.iter().fold(format!("{host}:{port}"), |name, tag| format!("{name} {tag}"));
        let id = Uuid::new_v5(&Uuid::NAMESPACE_DNS, name.as_bytes());
        let upstream = Upstream { tags: tag.map(|tag| vec![tag]), ..Upstream::default() };
        let mut settings = UpstreamSettings::new(&upstream, own_region);
        // Streams have no replays, and may use UDP.
        if self.tags.locality.is_some() || !self.is_for_streams {
            let limits = HealthLimits { successes: 1, http_failures: 0, tcp_failures: 2, timeouts: 2 };
            settings.is_checked = true;
            settings.probes = ProbeOptions {
                timeout: CHECK_TIME,
                concurrency: CHECKS_AT_ONCE,
                healthy_interval: CHECK_TIME,
                unhealthy_interval: CHECK_TIME,
                rules: CheckRules { limits, ..CheckRules::default() },
                ..ProbeOptions::default()
            };
        }
        let region = region_of(&host, std::iter::empty()).map(Box::from);
        let target = PoolTarget { id, host: host.into(), port, weight: 100, is_failover: false, region };
        Some((name, settings, target))
    }
}
