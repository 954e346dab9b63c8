//! Target selection of one worker: prepares the targets of a destination once, and then chooses target and address of
//! each try.
//!
//! A destination is a service's host, or an upstream, whose targets `upstream_targets` selects. Prepared are the `Host`
//! header, the TLS server name, the timeouts, and the round-robin positions.

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use http::HeaderValue;
use tidegate_core::balancer::pool::PoolTarget;
use tidegate_core::balancer::resolved_hosts::HostAddress;
use tidegate_core::balancer::selector::TargetLease;
use tidegate_core::balancer::{AddressSequence, RoundRobin};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::kinds::service_tags::{KeepaliveTags, passes_interim_responses};
use tidegate_entity::syntax::fly_names::app_of;
use tidegate_snapshot::affinity::TargetKey;
use tidegate_snapshot::live::service_version::ServiceVersion;
use tidegate_snapshot::plan::{Destination, ServiceBackend};

use crate::next_upstream::NextUpstream;
use crate::upstream::connection_key::TlsParameters;
use crate::upstream::failure::UpstreamFailure;
use crate::upstream::keepalive::recipe::ServerUse;
use crate::upstream::resolve::NameResolver;
use crate::upstream::resolve::name_service::ResolveError;
use crate::upstream::retry::budget::{NodeRetries, ServiceBudget};
use crate::upstream::retry::request::RequestRetries;
use crate::upstream::upstream_targets::{SelectedPoolTarget, TriedTargets, UpstreamTargets, WorkerSelectors};

/// Maximum number of cached origins. When it is reached, origins whose destination is in no snapshot any more are
/// removed. If none is removed, the whole cache is cleared and fills up again with use.
const ORIGINS_MAX: usize = 16_384;
/// Time limit for connecting to a Machine on Fly.io if another try can follow. A stopped Machine answers nothing. The
/// time allows for one lost packet on the longest round trip.
pub(crate) const MACHINE_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A destination prepared for sending requests.
pub struct Origin {
    /// A single target for a host, or the targets of an upstream.
    targets: Box<[OriginTarget]>,
    /// `None` if the destination is a single host.
    upstream: Option<OriginUpstream>,
    /// Whether the targets speak HTTP/2.
    pub(crate) uses_http2: bool,
    /// The tag `interim-responses` of the service.
    pub(crate) interim_tag: Option<bool>,
    pub(super) connect_timeout: Duration,
    pub(super) timeouts: IoTimeouts,
    keepalive_tags: KeepaliveTags,
    service: Rc<ServiceVersion>,
    /// Maximum number of retries, that is, of tries after the first.
    pub(super) retries: u32,
    /// Limits the retries of all requests together.
    pub(super) retry_budget: ServiceBudget,
    pub(super) node_retries: Arc<NodeRetries>,
    is_grpc: bool,
}

/// Creates the `OriginTarget` for a target of an upstream.
type PrepareTarget = dyn Fn(&PoolTarget) -> Result<OriginTarget, UpstreamFailure>;

/// The upstream of an origin.
struct OriginUpstream {
    targets: UpstreamTargets,
    /// Prepares a target that the upstream got after the origin was created.
    prepare: Box<PrepareTarget>,
}

/// Timeouts of the read and write operations of a try.
#[derive(Clone, Copy, Debug)]
pub struct IoTimeouts {
    /// Maximum time between two successful writes.
    pub write: Duration,
    /// Maximum time between two successful reads.
    pub read: Duration,
}

/// A host and port to which requests are sent.
pub struct OriginTarget {
    host: TargetHost,
    /// The host as written in the configuration, for logs.
    pub(super) configured_host: Box<str>,
    pub(super) port: u16,
    /// Value of the `Host` header for requests to this target.
    pub(super) host_header: HeaderValue,
    /// TLS parameters with the server name from `host_header`; `None` without TLS.
    tls: Option<Rc<TlsParameters>>,
    /// Round-robin position among the addresses of the host name.
    rotation: Cell<RoundRobin>,
}

/// A target's host: an IP address, or a name that must be resolved.
#[derive(Clone)]
enum TargetHost {
    Address(IpAddr),
    Name(Box<str>),
}

/// Cache of one worker's origins.
///
/// The key is the memory address of the snapshot's `Destination`. Each entry holds a reference to its destination, so
/// the address cannot be reused for another one.
#[derive(Default)]
pub struct OriginCache {
    origins: RefCell<HashMap<usize, CachedOrigin, RandomState>>,
    selectors: WorkerSelectors,
    retries: Arc<NodeRetries>,
}

struct CachedOrigin {
    destination: Arc<Destination>,
    origin: Rc<Origin>,
}

impl OriginCache {
    /// Returns the cache of one of the workers that share `retries`.
    pub(crate) fn of_node(retries: Arc<NodeRetries>) -> Self {
        Self { retries, ..Self::default() }
    }

    /// Returns the origin of `destination`, and creates it on first use. Fails if a host contains characters that are
    /// invalid in a header.
    #[inline(always)]
    pub fn origin_of(&self, destination: &Arc<Destination>) -> Result<Rc<Origin>, UpstreamFailure> {
        let key = Arc::as_ptr(destination).addr();
        let known = self.origins.borrow().get(&key).map(|entry| Rc::clone(&entry.origin));
        known.map_or_else(|| self.add(key, destination), Ok)
    }

    #[cold]
    fn add(&self, key: usize, destination: &Arc<Destination>) -> Result<Rc<Origin>, UpstreamFailure> {
        let mut origins = self.origins.borrow_mut();
        let origin = Rc::new(Origin::of_node(destination, &self.selectors, &self.retries)?);
        // An upstream can have many targets, and each change of its configuration creates a new origin. So the old ones
        // are removed at once.
        if origins.len() >= ORIGINS_MAX || origin.upstream.is_some() {
            origins.retain(|_, entry| Arc::strong_count(&entry.destination) > 1);
        }
        if origins.len() >= ORIGINS_MAX {
            origins.clear();
        }
        origins.insert(key, CachedOrigin { destination: Arc::clone(destination), origin: Rc::clone(&origin) });
        Ok(origin)
    }
}

impl Origin {
    /// Returns an origin with the default rules for retries, and a budget of its own.
    pub fn new(destination: &Destination, selectors: &WorkerSelectors) -> Result<Self, UpstreamFailure> {
        Self::of_node(destination, selectors, &Arc::default())
    }

    fn of_node(
        destination: &Destination,
        selectors: &WorkerSelectors,
        retries: &Arc<NodeRetries>,
    ) -> Result<Self, UpstreamFailure> {
        let (targets, upstream) = match &destination.backend {
            ServiceBackend::Host { host, port } => ([OriginTarget::new(host, *port, destination)?].into(), None),
            ServiceBackend::Group(group) => {
                let destination = destination.clone();
                let prepare = move |target: &PoolTarget| OriginTarget::new(&target.host, target.port, &destination);
                let targets = group.targets.iter().map(&prepare).collect::<Result<_, _>>()?;
                let upstream =
                    OriginUpstream { targets: UpstreamTargets::new(group, selectors), prepare: Box::new(prepare) };
                (targets, Some(upstream))
            }
        };
        Ok(Self {
            targets,
            upstream,
            uses_http2: destination.uses_http2(),
            interim_tag: passes_interim_responses(&destination.entity.indexed_members()),
            connect_timeout: Duration::from_millis(destination.connect_timeout_ms),
            timeouts: IoTimeouts {
                write: Duration::from_millis(destination.write_timeout_ms),
                read: Duration::from_millis(destination.read_timeout_ms),
            },
            keepalive_tags: KeepaliveTags::of(&destination.entity.indexed_members()),
            service: Rc::new(ServiceVersion::of(destination)),
            retries: destination.retries,
            retry_budget: retries.budget_of(destination, Instant::now()),
            node_retries: Arc::clone(retries),
            is_grpc: destination.grpc,
        })
    }

    /// Makes the next choice of a target follow the rotation that the workers share.
    pub(super) fn take_shared_turn(&self) {
        if let Some(upstream) = &self.upstream {
            upstream.targets.take_shared_turn();
        }
    }

    /// Returns the time limit for connecting in the current try.
    #[cold]
    pub(super) fn connect_timeout_at(
        &self,
        target: &OriginTarget,
        names: &NameResolver,
        retries: &RequestRetries<'_>,
    ) -> Duration {
        let addresses = match (&target.host, &self.upstream) {
            (TargetHost::Name(name), None) if app_of(name).is_some() => names.cached_count(name),
            (TargetHost::Name(name), Some(upstream)) if app_of(name).is_some() => upstream.targets.available_count(),
            (TargetHost::Name(_) | TargetHost::Address(_), _) => return self.connect_timeout,
        };
        match retries.has_alternative(addresses, Instant::now() + MACHINE_CONNECT_TIMEOUT) {
            true => self.connect_timeout.min(MACHINE_CONNECT_TIMEOUT),
            false => self.connect_timeout,
        }
    }

    /// Returns the rules for the retries of requests.
    #[inline(always)]
    pub(super) fn request_rules(&self) -> &NextUpstream {
        let rules = &self.node_retries.rules;
        if self.is_grpc { &rules.grpc } else { &rules.http }
    }
}

impl OriginTarget {
    fn new(host: &str, port: u16, destination: &Destination) -> Result<Self, UpstreamFailure> {
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let target_host = match bare.parse() {
            Ok(address) => TargetHost::Address(address),
            Err(_) => TargetHost::Name(bare.to_ascii_lowercase().into()),
        };
        let header = match (&destination.host_header, &target_host) {
            (Some(header), _) => header.to_string(),
            (None, TargetHost::Address(IpAddr::V6(address))) => format!("[{address}]"),
            (None, TargetHost::Address(IpAddr::V4(_)) | TargetHost::Name(_)) => host.to_owned(),
        };
        let header = utf8_value(host_and_port(&header, port, destination.tls)).map_err(|_| {
            UpstreamFailure::Resolve { host: host.to_owned(), reason: "invalid character in the host name".to_owned() }
        })?;
        let tls = destination.tls.then(|| {
            Rc::new(TlsParameters { name: tls_name(header.as_bytes()), settings: destination.tls_settings.clone() })
        });
        let configured_host = host.into();
        let rotation = Cell::default();
        Ok(Self { host: target_host, configured_host, port, host_header: header, tls, rotation })
    }

    /// Returns the target with the port of an SRV record. As in Kong, the `Host` header then has this port.
    #[cold]
    fn with_port(&self, port: u16) -> Self {
        let header = self.host_header.to_str().unwrap_or(&self.configured_host);
        let host = header.strip_suffix(&format!(":{}", self.port)).unwrap_or(header);
        let header = utf8_value(host_and_port(host, port, self.tls.is_some()));
        Self {
            host: self.host.clone(),
            configured_host: self.configured_host.clone(),
            port,
            host_header: header.unwrap_or_else(|_| self.host_header.clone()),
            tls: self.tls.clone(),
            rotation: Cell::default(),
        }
    }

    /// Returns the TLS parameters of a connection to this target, or `None` for a target without TLS. `host`: the
    /// `Host` header of the request, which determines the server name; `None`: the target's own.
    #[inline(always)]
    pub(super) fn tls_parameters(&self, host: Option<&HeaderValue>) -> Option<Rc<TlsParameters>> {
        let own = self.tls.as_ref()?;
        match host.map(|host| tls_name(host.as_bytes())) {
            Some(name) if name != own.name => Some(Rc::new(TlsParameters { name, settings: own.settings.clone() })),
            _ => Some(own.clone()),
        }
    }
}

/// Selects a target and an address for each try of one exchange.
pub(super) struct TargetSelection<'a> {
    origin: &'a Origin,
    key: TargetKey,
    /// Addresses of the host, and the sequence that selects the first one. `None` before the first try, and always for
    /// an upstream.
    addresses: Option<(Addresses, AddressSequence)>,
    /// Number of tries at the addresses of the host.
    host_tries: usize,
    /// The tried addresses of an upstream.
    tried: TriedTargets<'a>,
}

/// Target and address of one try.
pub(super) struct SelectedTarget<'a> {
    pub(super) target: TargetRef<'a>,
    pub(super) address: SocketAddr,
}

impl<'a> SelectedTarget<'a> {
    #[inline(always)]
    fn new(target: TargetRef<'a>, address: SocketAddr) -> Self {
        let target = match address.port() == target.port {
            true => target,
            false => TargetRef::AdHoc(Box::new(target.with_port(address.port()))),
        };
        Self { target, address }
    }

    /// Returns the `Host` of the try. `replaced`: the one that the request brings along.
    pub(super) fn host<'h>(&'h self, replaced: Option<&'h HeaderValue>) -> &'h HeaderValue {
        replaced.unwrap_or(&self.target.host_header)
    }
}

/// The target of a try.
pub(super) enum TargetRef<'a> {
    /// A target that was prepared with the origin.
    Prepared(&'a OriginTarget),
    /// A target that was prepared for this try: its upstream got it later, or its host or port comes from an SRV record.
    AdHoc(Box<OriginTarget>),
}

impl Deref for TargetRef<'_> {
    type Target = OriginTarget;

    fn deref(&self) -> &OriginTarget {
        match self {
            Self::Prepared(target) => target,
            Self::AdHoc(target) => target,
        }
    }
}

/// The addresses of a host.
enum Addresses {
    /// The host is an IP address.
    One([HostAddress; 1]),
    /// The addresses of a host name.
    Some(Arc<[HostAddress]>),
}

impl<'a> TargetSelection<'a> {
    pub(super) fn new(origin: &'a Origin, key: TargetKey) -> Self {
        Self::among(origin, key, None)
    }

    /// `listed`: the only addresses of an upstream that may be tried, the best first.
    pub(super) fn among(origin: &'a Origin, key: TargetKey, listed: Option<&'a [SocketAddr]>) -> Self {
        Self { origin, key, addresses: None, host_tries: 0, tried: TriedTargets::among(listed) }
    }

    /// Returns how the current try uses its server.
    pub(super) fn server_use(&self) -> ServerUse<'_> {
        let Origin { keepalive_tags: tags, connect_timeout, .. } = *self.origin;
        ServerUse { tags, connect_timeout, service: &self.origin.service, health: self.tried.health() }
    }

    /// Whether a try may be left for another region.
    pub(super) fn has_locality(&self) -> bool {
        self.origin.upstream.as_ref().is_some_and(|upstream| upstream.targets.has_locality())
    }

    /// Whether the next try could go to an address that the exchange has not tried.
    pub(super) fn has_untried(&self) -> bool {
        match &self.origin.upstream {
            Some(upstream) => upstream.targets.has_untried(&self.tried),
            None => matches!(&self.addresses, Some((Addresses::Some(all), _)) if self.host_tries < all.len()),
        }
    }

    /// See `UpstreamTargets::should_leave`.
    pub(super) fn should_leave(&self) -> bool {
        self.origin.upstream.as_ref().is_some_and(|upstream| upstream.targets.should_leave(&self.tried))
    }

    /// Returns target and address of the next try. A host is resolved once per exchange.
    pub(super) async fn next(&mut self, names: &Rc<NameResolver>) -> Result<SelectedTarget<'a>, UpstreamFailure> {
        let origin = self.origin;
        if let Some(upstream) = &origin.upstream {
            let (chosen, target) = upstream.targets.choose(&mut self.tried, self.key).await?;
            let target = match target {
                SelectedPoolTarget::Known(at) => {
                    TargetRef::Prepared(origin.targets.get(at).ok_or(UpstreamFailure::NoTarget)?)
                }
                SelectedPoolTarget::New(target) => TargetRef::AdHoc(Box::new((upstream.prepare)(&target)?)),
            };
            return Ok(SelectedTarget::new(target, chosen.socket));
        }
        let target = origin.targets.first().ok_or(UpstreamFailure::NoTarget)?;
        let (addresses, sequence) = match &mut self.addresses {
            Some(current) => current,
            none => none.insert((resolve(target, names).await?, next_sequence(&target.rotation))),
        };
        let addresses = match addresses {
            Addresses::One(address) => &address[..],
            Addresses::Some(addresses) => addresses,
        };
        let address = address_of_try(addresses, *sequence, self.host_tries).ok_or(UpstreamFailure::NameNotFound)?;
        self.host_tries += 1;
        let socket = SocketAddr::new(address.ip, address.port.unwrap_or(target.port));
        Ok(SelectedTarget::new(TargetRef::Prepared(target), socket))
    }

    /// Records the response to the current try. Returns the state that the exchange keeps until the response was sent.
    pub(super) fn end(&mut self, status: u16, started: Instant, responded_at: Instant) -> TargetUse {
        let Some(upstream) = &self.origin.upstream else { return TargetUse::default() };
        let latency = responded_at.saturating_duration_since(started);
        upstream.targets.report_response(&self.tried, status, latency, responded_at);
        let new_token = upstream.targets.new_token(&self.tried, self.key);
        TargetUse { lease: self.tried.take_lease(), new_token, cookie: None }
    }

    /// Records that the current try got no response.
    pub(super) fn report_failure(&self, is_timeout: bool, is_retried: bool) {
        if let Some(upstream) = &self.origin.upstream {
            upstream.targets.report_failure(&self.tried, is_timeout, is_retried);
        }
    }
}

/// State about the selected target of an upstream. Empty if the service has a single host.
#[derive(Default)]
pub struct TargetUse {
    /// Counts the request as in progress until the lease is dropped.
    pub lease: Option<TargetLease>,
    /// Value for the client's cookie of `sticky-sessions`.
    pub new_token: Option<u64>,
    /// `Set-Cookie` for the client, so that its next requests go to the same target. Set by the exchange.
    pub cookie: Option<Box<HeaderValue>>,
}

/// Advances the round-robin position and returns the sequence that starts there.
fn next_sequence(rotation: &Cell<RoundRobin>) -> AddressSequence {
    let mut round_robin = rotation.get();
    let sequence = round_robin.start();
    rotation.set(round_robin);
    sequence
}

/// Returns the address of a host for the try after `earlier` ones. Weights select only the first address, so that the
/// retries reach each of the others.
#[inline(always)]
fn address_of_try(addresses: &[HostAddress], mut sequence: AddressSequence, earlier: usize) -> Option<&HostAddress> {
    let first = sequence.next_by_weight(addresses)?;
    if earlier == 0 {
        return Some(first);
    }
    let position = addresses.iter().position(|address| std::ptr::eq(address, first))?;
    addresses.get((position + earlier) % addresses.len())
}

async fn resolve(target: &OriginTarget, names: &Rc<NameResolver>) -> Result<Addresses, UpstreamFailure> {
    match &target.host {
        TargetHost::Address(address) => Ok(Addresses::One([(*address).into()])),
        TargetHost::Name(name) => match names.addresses(name).await {
            Ok(addresses) => Ok(Addresses::Some(addresses)),
            Err(ResolveError::NotFound) => Err(UpstreamFailure::NameNotFound),
            Err(ResolveError::Failed(reason)) => {
                Err(UpstreamFailure::Resolve { host: target.configured_host.to_string(), reason: reason.to_string() })
            }
        },
    }
}

/// Returns the value of `Host`, which has no port if it is the default.
fn host_and_port(host: &str, port: u16, tls: bool) -> String {
    let default_port = if tls { 443 } else { 80 };
    if port == default_port { host.to_owned() } else { format!("{host}:{port}") }
}

/// Returns the TLS server name for a `Host` value: the host without port. Empty for an IP address, which is never sent
/// as a server name.
fn tls_name(host: &[u8]) -> Box<str> {
    let text = std::str::from_utf8(host).unwrap_or_default();
    if text.starts_with('[') {
        return Box::default();
    }
    let name = text.split_once(':').map_or(text, |(name, _)| name).trim_end_matches('.');
    if name.parse::<IpAddr>().is_ok() { Box::default() } else { name.into() }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_entity::Kind;
    use tidegate_plugins::testing::empty_entity;

    use super::*;

    fn destination(tls: bool, host: &str, port: u16) -> Destination {
        let id = uuid::Uuid::nil();
        Destination {
            entity: empty_entity(Kind::SERVICES, id),
            id,
            name: None,
            tls,
            grpc: false,
            backend: ServiceBackend::Host { host: host.into(), port },
            path: None,
            retries: 5,
            connect_timeout_ms: 1,
            write_timeout_ms: 2,
            read_timeout_ms: 3,
            host_header: None,
            tls_settings: None,
        }
    }

    fn target(tls: bool, host: &str, port: u16) -> Result<OriginTarget, UpstreamFailure> {
        OriginTarget::new(host, port, &destination(tls, host, port))
    }

    #[test]
    fn host_header_has_the_port_unless_it_is_the_default() {
        let table = [
            (false, "a.test", 80, "a.test"),
            (false, "a.test", 8080, "a.test:8080"),
            (false, "a.test", 443, "a.test:443"),
            (true, "a.test", 443, "a.test"),
            (true, "a.test", 80, "a.test:80"),
            (false, "10.0.0.1", 80, "10.0.0.1"),
            (false, "::1", 8080, "[::1]:8080"),
            (false, "[::1]", 80, "[::1]"),
        ];
        for (tls, host, port, expected) in table {
            assert_eq!(target(tls, host, port).ok().unwrap().host_header, expected);
        }
        assert!(target(false, "a\r\nb", 80).is_err());
        let named = Destination { host_header: Some("named.test".into()), ..destination(true, "a.test", 8443) };
        assert_eq!(OriginTarget::new("10.0.0.1", 8443, &named).ok().unwrap().host_header, "named.test:8443");
    }

    #[test]
    fn the_port_of_an_srv_record_replaces_that_of_the_target() {
        let table = [
            (false, "a.test", 80, 8080, "a.test:8080"),
            (false, "a.test", 8000, 8080, "a.test:8080"),
            (true, "a.test", 8443, 443, "a.test"),
            (false, "a.test", 80, 443, "a.test:443"),
        ];
        for (tls, host, port, other, expected) in table {
            let moved = target(tls, host, port).ok().unwrap().with_port(other);
            assert_eq!((moved.host_header.to_str().unwrap(), moved.port), (expected, other));
        }
    }

    #[test]
    fn the_server_name_is_the_host_without_port_and_never_an_address() {
        let table = [
            ("a.test", None, "a.test"),
            ("a.test", Some("b.test:8443"), "b.test"),
            ("a.test", Some("b.test."), "b.test"),
            ("a.test", Some("10.0.0.1:8443"), ""),
            ("10.0.0.1", None, ""),
            ("::1", None, ""),
            ("::1", Some("b.test"), "b.test"),
        ];
        for (own, sent, expected) in table {
            let sent = sent.map(HeaderValue::from_static);
            let secured = target(true, own, 443).ok().unwrap().tls_parameters(sent.as_ref()).unwrap();
            assert_eq!(&*secured.name, expected, "{own} {sent:?}");
        }
        assert!(target(false, "a.test", 80).ok().unwrap().tls_parameters(None).is_none());
    }

    #[test]
    fn an_origin_is_created_once_per_destination_and_the_cache_is_bounded() {
        let origins = OriginCache::default();
        let kept = Arc::new(destination(true, "kept", 443));
        let first = origins.origin_of(&kept).ok().unwrap();
        assert!(Rc::ptr_eq(&first, &origins.origin_of(&kept).ok().unwrap()));
        assert_eq!(first.timeouts.read, Duration::from_millis(3));
        for number in 0..ORIGINS_MAX {
            origins.origin_of(&Arc::new(destination(true, &number.to_string(), 443))).ok().unwrap();
        }
        assert!(origins.origins.borrow().len() < ORIGINS_MAX);
        assert!(Rc::ptr_eq(&first, &origins.origin_of(&kept).ok().unwrap()));
    }
}
