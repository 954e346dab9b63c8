//! Finds an example request for a finding. Candidates come from the routes, and the real router confirms one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::router::compiled::CompiledRule;
use tidegate_core::router::expression::compile::{self as expression, ExpressionRule};
use tidegate_core::router::flavor::RouteOrder;
use tidegate_core::router::{RouteQuery, RouteRule, Router};
use tidegate_entity::kind::plugin_facts::config_view::shown;
use tidegate_entity::kinds::route::Route;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::field::EntityMember;
use tidegate_entity::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_entity::syntax::path;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_snapshot::compiled::Snapshot;
use uuid::Uuid;

use crate::area::{RouteArea, strings};
use crate::effects::attached::AttachedPlugin;
use crate::effects::exemptions::names;
use crate::effects::harm::Harm;
use crate::effects::labels::Labels;
use crate::effects::request_set::MATCH_FIELDS;
use crate::effects::route_map::{RouteMap, RoutedSet};
use crate::effects::transition::WriteSide::{self, After};
use crate::effects::transition::{STEP_COST, ScopedWrite};

/// The hosts and methods that are tried where the routes name none.
const ANY_HOST: [&str; 2] = ["example.com", "example.net"];
const ANY_METHOD: [&str; 3] = ["GET", "POST", "DELETE"];
/// What is tried after a path, because another route may have the path itself.
const PATH_ENDS: [&str; 3] = ["", "/x", "x"];
/// Maximum number of the sets of one route, and of the methods, that are tried.
const TRIED_MAX: usize = 4;
/// Maximum number of characters that a text shows of a host or a path. A shortened example cannot be tried.
const SHOWN_CHARS_MAX: usize = 250;
/// The client IP of an example that names none. It is reserved for benchmarks, so hardly any condition includes it.
const ANY_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 255, 1));

#[derive(Clone, PartialEq)]
pub(super) struct ExampleRequest {
    pub method: String,
    host: String,
    /// Normalised.
    pub path: String,
    headers: BTreeMap<String, String>,
    sni: Option<String>,
    /// Whether its route serves no request without TLS.
    needs_tls: bool,
    /// What only conditions read: query arguments, the client IP, and who the client is.
    details: BTreeMap<ConditionField, String>,
}

/// The fields of an example for the condition of one plugin.
struct ExampleFields<'a> {
    request: &'a ExampleRequest,
    labels: &'a Labels,
    /// Whether the client is some consumer, unless the labels or the request say more.
    is_identified: bool,
}

pub(super) struct Examples<'a> {
    write: &'a ScopedWrite<'a>,
    /// A snapshot of the later state, whose router is asked instead of new ones.
    live: Option<&'a Snapshot>,
    rules: RefCell<CompiledRules>,
    /// Only in the router flavor `traditional`, where the route of a request depends on all routes.
    routers: RefCell<BTreeMap<WriteSide, Rc<WholeRouter>>>,
}

/// A router with all routes of one state that hosts and paths describe.
pub(super) struct WholeRouter {
    router: Router,
    /// The id of the route at each position.
    routes: Vec<Uuid>,
}

/// The rules of routes by their ids. `None` for a route that the router does not have.
type CompiledRules = BTreeMap<(WriteSide, Uuid), Option<Arc<CompiledRule>>>;

impl<'a> Examples<'a> {
    pub(super) fn new(write: &'a ScopedWrite<'a>) -> Self {
        Self { write, live: None, rules: RefCell::default(), routers: RefCell::default() }
    }

    pub(super) fn use_router_of(&mut self, snapshot: &'a Snapshot) {
        self.live = Some(snapshot);
    }

    /// Returns a request that a route gets after the write.
    pub(super) fn of_route(&self, routes: &RouteMap<'_>, route: Uuid) -> Result<Option<ExampleRequest>, Harm> {
        for set in routes.sets(After, [route])?.iter().take(TRIED_MAX) {
            if let Some(example) = self.find([set.as_ref(); 2], |request| self.gets(After, route, request))? {
                return Ok(Some(example));
            }
        }
        Ok(None)
    }

    /// Returns the first request from the overlap of two sets that passes a test.
    pub(super) fn find(
        &self,
        sets: [&RoutedSet; 2],
        is_example: impl Fn(&ExampleRequest) -> Result<bool, Harm>,
    ) -> Result<Option<ExampleRequest>, Harm> {
        for request in candidates(sets) {
            if is_example(&request)? {
                return Ok(Some(request));
            }
        }
        Ok(None)
    }

    /// Whether the router selects `route` for a request.
    pub(super) fn gets(&self, side: WriteSide, route: Uuid, request: &ExampleRequest) -> Result<bool, Harm> {
        if let Some(snapshot) = self.live {
            return Ok(request.ask(|query| snapshot.find(query).map(|found| found.plan.route_id)) == Some(route));
        }

        let state = self.write.state(side);
        let mut routes = state.routes_for(Some(&request.host), request.path.as_bytes());
        if self.write.order == RouteOrder::ByPriority {
            routes.extend(state.routes_with_expression());
            return self.wins_among(side, &routes, route, request);
        }

        // The whole router is expensive, and needed only if several routes may match. Other routes decide whether
        // one with `snis` does.
        let router = self.router_of(side, &routes)?;
        let mut rivals = request.ask(|query| router.explain(query));
        rivals.retain(|rival| rival.mismatches.iter().all(|field| *field == "snis"));
        match rivals.iter().find(|rival| routes[rival.rule] == route) {
            None => Ok(false),
            Some(own) if rivals.len() == 1 && own.mismatches.is_empty() => Ok(true),
            Some(_) => Ok(self.whole_router(side)?.route_of(request) == Some(route)),
        }
    }

    fn whole_router(&self, side: WriteSide) -> Result<Rc<WholeRouter>, Harm> {
        let mut routers = self.routers.borrow_mut();
        if let Some(known) = routers.get(&side) {
            return Ok(Rc::clone(known));
        }
        let router = Rc::new(WholeRouter::new(self.write, side, self.write.order)?);
        routers.insert(side, Rc::clone(&router));
        Ok(router)
    }

    /// Whether `route` matches a request after the write, whatever other routes do.
    pub(super) fn matches(&self, route: Uuid, request: &ExampleRequest) -> Result<bool, Harm> {
        self.wins_among(After, &[route], route, request)
    }

    fn wins_among(
        &self,
        side: WriteSide,
        routes: &[Uuid],
        route: Uuid,
        request: &ExampleRequest,
    ) -> Result<bool, Harm> {
        let router = self.router_of(side, routes)?;
        let found = request.ask(|query| router.find(query));
        Ok(found.and_then(|found| routes.get(found.rule)) == Some(&route))
    }

    /// Builds a router of only `routes`, in which each is identified by its index.
    pub(super) fn router_of(&self, side: WriteSide, routes: &[Uuid]) -> Result<Router, Harm> {
        let write = self.write;
        write.spend(STEP_COST * routes.len())?;
        let mut cache = self.rules.borrow_mut();
        let rule =
            |id: &Uuid| cache.entry((side, *id)).or_insert_with(|| compile(write, side, write.order, *id)).clone();
        let rules = Vec::from_iter(routes.iter().map(rule).enumerate().filter(|(_, rule)| rule.is_some()));
        Ok(Router::in_order(write.order).with_changes(&rules))
    }
}

impl WholeRouter {
    pub(super) fn new(write: &ScopedWrite<'_>, side: WriteSide, order: RouteOrder) -> Result<Self, Harm> {
        let routes = Vec::from_iter(write.state(side).visible(Kind::ROUTES).map(|route| route.id()));
        write.spend(STEP_COST * routes.len())?;
        let rules = Vec::from_iter(routes.iter().map(|id| compile(write, side, order, *id)).enumerate());
        Ok(Self { router: Router::in_order(order).with_changes(&rules), routes })
    }

    pub(super) fn route_of(&self, request: &ExampleRequest) -> Option<Uuid> {
        self.routes.get(request.ask(|query| self.router.find(query))?.rule).copied()
    }
}

impl ExampleRequest {
    /// Returns a request for `/` with the headers and the server name that a rule demands.
    pub(super) fn to(rule: &RouteRule, method: &str, host: String, needs_tls: bool) -> Self {
        Self {
            method: method.to_owned(),
            host,
            path: "/".to_owned(),
            headers: headers_for([rule].into_iter()),
            sni: rule.snis.first().map(|name| instance_of(name)),
            needs_tls,
            details: BTreeMap::new(),
        }
    }

    pub(super) fn with_path(&self, path: String) -> Self {
        Self { path, ..self.clone() }
    }

    pub(super) fn with_method(&self, method: &str) -> Self {
        Self { method: method.to_owned(), ..self.clone() }
    }

    /// Returns the request with another value of a field. A header that the request has stays, because its route needs it.
    pub(super) fn with_field(&self, field: &ConditionField, value: String) -> Self {
        let mut request = self.clone();
        match field {
            ConditionField::Method => request.method = value,
            ConditionField::Host => request.host = value,
            ConditionField::Path => request.path = value,
            ConditionField::Protocol => request.needs_tls |= value == "https",
            ConditionField::Header(name) | ConditionField::HeaderList(name) => {
                if self.header(name).is_none() {
                    request.headers.insert(name.replace('_', "-"), value);
                }
            }
            ConditionField::QueryList(name) => _ = request.details.insert(ConditionField::Query(name.clone()), value),
            _ => _ = request.details.insert(field.clone(), value),
        }
        request
    }

    /// Returns the value of a plugin's condition for this request.
    pub(super) fn meets(&self, plugin: &AttachedPlugin, labels: &Labels) -> Result<bool, Undecided> {
        plugin.runs(&ExampleFields { request: self, labels, is_identified: !plugin.is_login() })
    }

    fn header(&self, name: &str) -> Option<&String> {
        self.headers.iter().find(|(own, _)| names(own, name)).map(|(_, value)| value)
    }

    /// Returns the text of the request without the values of its headers, because some routes compare one with a secret.
    pub(super) fn without_values(&self) -> String {
        let headers = self.headers.keys().map(|name| (name.clone(), "...".to_owned())).collect();
        Self { headers, ..self.clone() }.to_string()
    }

    /// Calls `question` with the request as the router takes it.
    pub(super) fn ask<T>(&self, question: impl FnOnce(&RouteQuery<'_>) -> T) -> T {
        let header = |(name, value): (&String, &String)| {
            HeaderName::try_from(name.as_str()).ok().zip(utf8_value(value.as_str()).ok())
        };
        let headers: HeaderMap = self.headers.iter().filter_map(header).collect();
        question(&RouteQuery {
            method: &self.method,
            host: &self.host,
            path: self.path.as_bytes(),
            headers: &headers,
            sni: self.sni.as_deref(),
            port: 80,
            origin: None,
        })
    }
}

impl FieldSource for ExampleFields<'_> {
    fn value(&self, field: &ConditionField, budget: &ConditionBudget) -> Result<ConditionValue<'_>, Undecided> {
        use ConditionField as Field;
        if let Ok(known) = self.labels.value(field, budget) {
            return Ok(known);
        }
        let request = self.request;
        let detail = request.details.get(field);
        let list = |element: Option<&String>| ConditionValue::list_or_null(element.cloned().map(ConditionValue::text));
        Ok(match field {
            Field::Method => ConditionValue::text(&request.method),
            Field::Host => ConditionValue::text(request.host.split(':').next().unwrap_or_default().to_lowercase()),
            Field::Path => ConditionValue::text(&request.path),
            Field::Protocol => ConditionValue::text(if request.needs_tls { "https" } else { "http" }),
            Field::Header(name) | Field::HeaderList(name) if &**name == "host" => list(Some(&request.host)),
            Field::Header(name) | Field::HeaderList(name) => list(request.header(name)),
            Field::Query(name) | Field::QueryList(name) => list(request.details.get(&Field::Query(name.clone()))),
            Field::SourceIp => ConditionValue::Address(detail.and_then(|it| it.parse().ok()).unwrap_or(ANY_CLIENT)),
            Field::GroupNames | Field::GroupIds => list(detail),
            Field::Consumer(EntityMember::Tags) | Field::Credential(EntityMember::Tags) => list(detail),
            Field::Consumer(EntityMember::Id | EntityMember::Name) if self.is_identified => {
                ConditionValue::text(detail.map_or("x", String::as_str))
            }
            Field::Consumer(_) | Field::Credential(_) => detail.map_or(ConditionValue::Null, ConditionValue::text),
            _ => return Err(Undecided::Unknown),
        })
    }
}

impl fmt::Display for ExampleRequest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.needs_tls { "https://" } else { "" };
        write!(out, "{} {scheme}{}{}", shown(&self.method), shown_path(&self.host), shown_path(&self.path))?;
        for (name, value) in &self.headers {
            write!(out, " with {}: {}", shown(name), shown(value))?;
        }
        for (field, value) in &self.details {
            write!(out, " with {field}: {}", shown(value))?;
        }
        Ok(())
    }
}

/// Returns requests that may be in both sets, the most natural first.
pub(super) fn candidates(sets: [&RoutedSet; 2]) -> Vec<ExampleRequest> {
    let rules = Vec::from_iter(sets.iter().filter_map(|set| rule_of(&set.route)));
    let headers = headers_for(rules.iter());
    let sni = rules.iter().find_map(|rule| rule.snis.first()).map(|name| instance_of(name));

    let needs_tls = sets.iter().any(|set| needs_tls(&set.route.members(&["protocols"])));

    let patterns = || sets.iter().filter_map(|set| set.requests.host.as_deref());
    let start = patterns().find_map(|host| host.strip_suffix(".*"));
    let end = patterns().find_map(|host| host.strip_prefix('*'));
    let of_both = start.zip(end).map(|(start, end)| format!("{start}{end}"));
    let hosts = or_else(patterns().map(instance_of).chain(of_both).chain(sni.clone()), &ANY_HOST);
    let [one, other] = sets.map(|set| set.requests.methods());
    let is_common = |method: &&String| [one, other].iter().all(|list| list.is_empty() || list.contains(*method));
    let methods = or_else(one.iter().chain(other).filter(is_common).take(TRIED_MAX).cloned(), &ANY_METHOD);
    let [first, second] = sets.map(|set| &set.requests);
    let samples = [
        first.sample_paths(),
        second.sample_paths(),
        second.sample_paths_within(first),
        first.sample_paths_within(second),
    ];
    let paths = or_else(samples.into_iter().flatten().filter(|it| it.starts_with('/')), &["/"]);

    let mut requests = Vec::new();
    for path in PATH_ENDS.iter().flat_map(|end| paths.iter().map(move |path| format!("{path}{end}"))) {
        // The gateway merges slashes before it routes.
        let path = path.replace("//", "/");
        for (host, method) in hosts.iter().flat_map(|host| methods.iter().map(move |method| (host, method))) {
            requests.push(ExampleRequest {
                method: method.clone(),
                host: host.clone(),
                path: path.clone(),
                headers: headers.clone(),
                sni: sni.clone(),
                needs_tls,
                details: BTreeMap::new(),
            });
        }
    }
    requests
}

/// Returns hosts that match some of these patterns, or any hosts if there is no pattern. A wildcard gets two, because
/// another route may have the first.
pub(super) fn hosts_for(patterns: &[&str]) -> Vec<String> {
    or_else(patterns.iter().flat_map(|host| [instance_of(host), host.replace('*', "x")]), &ANY_HOST)
}

/// Whether a route with these members serves only encrypted requests.
pub(super) fn needs_tls(route: &Doc) -> bool {
    strings(route, "protocols").all(|protocol| protocol.ends_with('s'))
}

/// Returns a path as a client can send it.
pub(super) fn shown_path(path: &str) -> String {
    let escaped = path::escape(path.as_bytes());
    match escaped.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &escaped[..end]),
        None => escaped.into_owned(),
    }
}

/// Returns `None` for a route that the router does not have.
fn compile(write: &ScopedWrite<'_>, side: WriteSide, order: RouteOrder, id: Uuid) -> Option<Arc<CompiledRule>> {
    write.served(side, id)?;
    let route = write.state(side).get(Kind::ROUTES, id)?;
    let compiled = match rule_of(&route) {
        Some(rule) => order.compile(&rule, route.created_s().unwrap_or_default()),
        // Only the flavor `expressions`, which has the default order, serves a route with an expression.
        None if order == RouteOrder::ByPriority => {
            let Route { expression, priority, protocols, .. } = route.read().ok()?;
            expression::compile(&ExpressionRule { id, expression: expression?, priority, protocols })
        }
        None => return None,
    };
    compiled.ok().map(Arc::new)
}

fn headers_for<'r>(rules: impl Iterator<Item = &'r RouteRule>) -> BTreeMap<String, String> {
    let conditions = rules.flat_map(|rule| &rule.headers);
    conditions.filter_map(|(name, values)| Some((name.clone(), values.first()?.clone()))).collect()
}

fn rule_of(route: &Entity) -> Option<RouteRule> {
    Some(RouteRule { id: route.id(), ..RouteArea::of(&route.members(MATCH_FIELDS))?.rule })
}

/// Returns a name that a host with a wildcard matches.
fn instance_of(host: &str) -> String {
    host.replace('*', if host.starts_with('*') { "www" } else { "com" })
}

fn or_else(values: impl Iterator<Item = String>, defaults: &[&str]) -> Vec<String> {
    let mut values = Vec::from_iter(values);
    values.dedup();
    if values.is_empty() { defaults.iter().map(|it| (*it).to_owned()).collect() } else { values }
}
