//! Shows the health of an upstream's targets, as determined by this node, and changes it manually.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use serde_json::{Map, Value, json};
use tidegate_admin_http::reply::{self, ReplyResult};
use tidegate_base::clock::unix_ms;
use tidegate_cluster::core::view::Cluster;
use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_core::balancer::places::AddressPlace;
use tidegate_core::balancer::pool::{AddressPool, PoolAddress, TargetResolution};
use tidegate_core::serving::ServedConfig;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_snapshot::upstream_group::UpstreamGroup;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::entities::address::EntityAddress;
use crate::entities::writer::ParentInPath;
use crate::entities::{AdminRequest, EntityApi};
use crate::paths::{NestedCollection, PathKey};

/// The name of the endpoint `/upstreams/{upstream}/health`.
pub(crate) const REPORT: &str = "upstream-health";

/// Maximum time for which a report waits for the first result of a host name, and the interval at which it looks.
const RESOLVE_WAIT_MAX: Duration = Duration::from_secs(2);
const RESOLVE_POLL: Duration = Duration::from_millis(10);

const OFF: &str = "HEALTHCHECKS_OFF";
const DNS_ERROR: &str = "DNS_ERROR";

/// Returns the collection `/upstreams/{upstream}/targets`.
pub(crate) fn targets_of(upstream: &str) -> NestedCollection<'_> {
    NestedCollection { parent: Kind::UPSTREAMS, key: Cow::Borrowed(upstream), child: Kind::TARGETS, field: "upstream" }
}

/// Waits for a limited time until the host names of new targets are resolved, so that a report directly after a write
/// shows the result.
pub(crate) async fn wait_for_names(entities: &EntityApi<'_>, upstream: &str) {
    let Ok(parent_in_path) = ParentInPath::parse(&targets_of(upstream)) else { return };
    let Some(upstream) = entities.find(Kind::UPSTREAMS, &parent_in_path.address) else { return };
    let deadline = Instant::now() + RESOLVE_WAIT_MAX;
    while HealthView::new(entities, upstream.id()).pool.is_pending() && Instant::now() < deadline {
        sleep(RESOLVE_POLL).await;
    }
}

/// `GET /upstreams/{upstream}/health`: the targets with their health. With `?balancer_health=1`, the health of the
/// whole upstream.
pub(crate) fn show(entities: &EntityApi<'_>, upstream: &str, node_id: Uuid, request: &AdminRequest<'_>) -> ReplyResult {
    let parent_in_path = ParentInPath::parse(&targets_of(upstream))?;
    let page = entities.newest_children(Kind::TARGETS, &parent_in_path, request)?;
    let upstream = entities.find(Kind::UPSTREAMS, &parent_in_path.address);
    let (Some((targets, next)), Some(upstream)) = (page, upstream) else { return Ok(reply::not_found()) };
    let view = HealthView::new(entities, upstream.id());
    if request.query.is_on("balancer_health") {
        return Ok(reply::ok(&json!({ "data": view.of_upstream(upstream.id()), "next": null, "node_id": node_id })));
    }
    let targets = targets.iter().map(|target| {
        let (health, data) = view.of_target(target.id());
        let mut shown = entities.show(target);
        shown["health"] = health.into();
        shown["data"] = data;
        shown
    });
    let mut body = json!({ "data": targets.collect::<Vec<_>>(), "next": null, "node_id": node_id });
    if let Some((offset, next)) = next {
        body["offset"] = offset.into();
        body["next"] = next.into();
    }
    Ok(reply::ok(&body))
}

/// `PUT /upstreams/{upstream}/targets/{target}/healthy` or `…/unhealthy`: sets the health of a target on all nodes of
/// the cluster. With an address before the last segment, as in `…/{target}/{address}/healthy`, only that address
/// changes; see `HealthView::select`.
pub(crate) fn set(
    entities: &EntityApi<'_>,
    cluster: &dyn Cluster,
    [upstream, target]: [&str; 2],
    address: Option<&PathKey<'_>>,
    is_healthy: bool,
) -> ReplyResult {
    let parent_in_path = ParentInPath::parse(&targets_of(upstream))?;
    let target = EntityAddress::parse_below_parent(Kind::TARGETS, target)?;
    let found = entities.ledger.read(|catalog| {
        let draft = Draft::new(catalog, entities.now_s);
        let target = parent_in_path.child(Kind::TARGETS, &target, &draft)?;
        Some((target.id(), parent_in_path.address.find(Kind::UPSTREAMS, &draft)?))
    });
    let Some((target, upstream)) = found else { return Ok(reply::not_found()) };
    let view = HealthView::new(entities, upstream.id());
    let Some(group) = view.group.as_ref().filter(|group| group.settings.is_checked) else {
        let doc = upstream.doc();
        let name = doc.get("name").and_then(Value::as_str).unwrap_or_default();
        return Ok(reply::bad_request(&format!("no healthchecker found for {name}")));
    };
    let addresses = address.map_or_else(|| vec![None], |text| view.select(target, text));
    if addresses.is_empty() {
        return Ok(reply::not_found());
    }

    let at_ms = group.pool.next_change_ms(target, unix_ms());
    for address in addresses {
        let change = ManualHealth { target, address, is_healthy, at_ms };
        entities.live.set_health(upstream.id(), change);
        cluster.send_health_change(upstream.id(), change);
    }
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// The current state of an upstream's targets.
struct HealthView {
    /// `None` if the upstream is not in the snapshot yet.
    group: Option<Arc<UpstreamGroup>>,
    pool: Arc<AddressPool>,
}

impl HealthView {
    fn new(entities: &EntityApi<'_>, upstream: Uuid) -> Self {
        let group = entities.live.load().and_then(|snapshot| snapshot.upstreams.get(upstream).cloned());
        let pool = group.as_ref().map(|group| group.pool.current()).unwrap_or_default();
        Self { group, pool }
    }

    fn is_checked(&self) -> bool {
        self.group.as_ref().is_some_and(|group| group.settings.is_checked)
    }

    /// Returns the addresses of a target.
    fn addresses(&self, target: Uuid) -> impl Iterator<Item = &PoolAddress> {
        let position = self.pool.targets.iter().position(|listed| listed.id == target);
        self.pool.addresses.iter().filter(move |address| Some(address.target as usize) == position)
    }

    /// Returns the addresses of a target that `IP:PORT` or `NAME:PORT` stands for, as values of `ManualHealth::address`.
    /// The name is the target's own, or that in one of its SRV records.
    fn select(&self, target: Uuid, text: &str) -> Vec<Option<SocketAddr>> {
        if let Ok(socket) = text.parse::<SocketAddr>() {
            let is_listed = self.addresses(target).any(|address| address.socket == socket);
            return if is_listed { vec![Some(socket)] } else { Vec::new() };
        }
        let Some((host, Ok(port))) = text.rsplit_once(':').map(|(host, port)| (host, port.parse::<u16>())) else {
            return Vec::new();
        };

        let is_host = |name: &str| name.trim_end_matches('.').eq_ignore_ascii_case(host.trim_end_matches('.'));
        if self.pool.targets.iter().any(|listed| listed.id == target && is_host(&listed.host) && listed.port == port) {
            return vec![None];
        }
        let named = self.addresses(target).filter(|address| address.srv_name.as_deref().is_some_and(is_host));
        named.filter(|address| address.socket.port() == port).map(|address| Some(address.socket)).collect()
    }

    /// Returns the JSON fields `health` and `data` of a target.
    fn of_target(&self, target: Uuid) -> (&'static str, Value) {
        let Some(position) = self.pool.targets.iter().position(|listed| listed.id == target) else {
            return (OFF, Value::Null);
        };
        let address = |address: &PoolAddress| {
            let health = if self.is_checked() { name(is_available(address)) } else { OFF };
            let mut shown = json!({
                "ip": address.socket.ip(), "port": address.socket.port(), "weight": address.weight, "health": health,
            });
            let own = self.own_state(address);
            if !own.is_empty() {
                shown["tidegate"] = own.into();
            }
            shown
        };
        (self.health_of(position), self.details(position, address))
    }

    /// Returns the state of an address that belongs to features which Kong does not have. Contains only the features
    /// that the upstream uses.
    fn own_state(&self, address: &PoolAddress) -> Map<String, Value> {
        let mut state = Map::new();
        let options = &self.pool.options;
        if options.locality.is_some() {
            let connect_ms = address.health.connect_time().map(|time| time.as_micros() as f64 / 1e3);
            state.insert("connect_ms".to_owned(), connect_ms.into());
            state.insert("priority".to_owned(), address.priority().into());
        }
        if let AddressPlace { region, machine: Some(machine) } = self.pool.place(&address.health) {
            state.insert("machine".to_owned(), (*machine).into());
            state.insert("region".to_owned(), region.as_deref().into());
        }
        if options.max_connections.is_some() {
            state.insert("requests_in_progress".to_owned(), address.health.active().into());
        }
        if self.group.as_ref().is_some_and(|group| group.settings.failures_max.is_some()) {
            state.insert("is_paused".to_owned(), address.health.state().is_paused.into());
        }
        state
    }

    /// Returns the health of the target at this index in `pool.targets`.
    fn health_of(&self, position: usize) -> &'static str {
        let mut addresses = self.addresses_at(position).peekable();
        match self.pool.resolutions.get(position) {
            Some(TargetResolution::Failed(_) | TargetResolution::Pending) => DNS_ERROR,
            _ if !self.is_checked() || addresses.peek().is_none() => OFF,
            _ => name(addresses.any(is_available)),
        }
    }

    fn addresses_at(&self, position: usize) -> impl Iterator<Item = &PoolAddress> {
        self.pool.addresses.iter().filter(move |address| address.target as usize == position)
    }

    /// Returns the host, weight and addresses of the target at this index in `pool.targets`. `show` converts an address
    /// to JSON.
    fn details(&self, position: usize, show: impl Fn(&PoolAddress) -> Value) -> Value {
        let Some(target) = self.pool.targets.get(position) else { return Value::Null };
        let addresses: Vec<&PoolAddress> = self.addresses_at(position).collect();
        let dns = match self.pool.resolutions.get(position) {
            Some(TargetResolution::Failed(reason)) => Some(&**reason),
            Some(TargetResolution::Pending) => Some("the name server has not answered yet"),
            _ => addresses.first().map(|address| record_type(address)),
        };
        json!({
            "host": target.host,
            "port": target.port,
            "dns": dns,
            "nodeWeight": target.weight,
            "weight": weights(addresses.iter().copied()),
            "addresses": addresses.into_iter().map(show).collect::<Vec<_>>(),
        })
    }

    fn of_upstream(&self, id: Uuid) -> Value {
        let address = |address: &PoolAddress| {
            json!({
                "ip": address.socket.ip(), "port": address.socket.port(), "weight": address.weight,
                "healthy": is_available(address),
            })
        };
        let hosts: Vec<Value> = (0..self.pool.targets.len()).map(|position| self.details(position, address)).collect();
        let is_healthy = self.pool.is_healthy();
        json!({
            "id": id,
            "health": if self.is_checked() { name(is_healthy) } else { OFF },
            "balancer_health": name(is_healthy),
            "details": { "healthy": is_healthy, "weight": weights(self.pool.addresses.iter()), "hosts": hosts },
        })
    }
}

/// Returns the type of the DNS record from which an address comes. As in Kong, an IP address in the configuration counts
/// as such a record.
fn record_type(address: &PoolAddress) -> &'static str {
    match &address.srv_name {
        Some(_) => "SRV",
        None if address.socket.is_ipv4() => "A",
        None => "AAAA",
    }
}

fn name(is_available: bool) -> &'static str {
    if is_available { "HEALTHY" } else { "UNHEALTHY" }
}

fn is_available(address: &PoolAddress) -> bool {
    address.health.state().is_available()
}

/// Returns the sums of the weights of all addresses, of the available ones and of the others.
fn weights<'a>(addresses: impl Iterator<Item = &'a PoolAddress>) -> Value {
    let mut total = 0;
    let mut available = 0;
    for address in addresses {
        total += u64::from(address.weight);
        available += if is_available(address) { u64::from(address.weight) } else { 0 };
    }
    json!({ "total": total, "available": available, "unavailable": total - available })
}
