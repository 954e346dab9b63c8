//! `GET /debug/match`: explains what the gateway does with a request, without sending it. Kong has no such endpoint.
//!
//! The route, the plugins and the targets are determined by the code that serves requests.

mod conditions;
mod consumer;
mod earlier;
mod fields;
mod probes;
mod request;
mod scoped;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tidegate_access::effects::review;
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed::InvalidArgument;
use tidegate_base::clock::unix_s;
use tidegate_base::pace;
use tidegate_core::balancer::pool::{Algorithm, PoolTarget};
use tidegate_core::balancer::selector::{ChoiceInput, Selector};
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::blocked::BlockRefusal;
use tidegate_core::plugin::chain::conditions::OnRoute;
use tidegate_core::plugin::directory::Principal;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_entity::validate::foreign_id;
use tidegate_entity::{Entity, Kind};
use tidegate_snapshot::affinity::{AffinityRequest, TargetKey, target_key};
use tidegate_snapshot::compiled::{MatchedRoute, Snapshot};
use tidegate_snapshot::plan::{Destination, RoutePlan, ServiceBackend};
use tidegate_snapshot::unrouted;
use tidegate_snapshot::upstream_group::{HashInput, UpstreamGroup};
use tidegate_snapshot::upstream_path::{RequestPath, UpstreamPath};
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::answers::explanation::{
    ConditionOutcome, ExplainedCondition, ExplainedPlugin, ExplainedTarget, ExplainedUpstream, Explanation,
    HostOrTarget, OtherRoute, ReplacedPlugin, RouteLoss, RoutedRequest,
};
use crate::answers::shared::NamedEntity;
use crate::caller::Caller;
use crate::endpoints::explain::conditions::ChainWalk;
use crate::endpoints::explain::consumer::ExplainedClient;
use crate::endpoints::explain::request::ExplainedRequest;
use crate::handles::AdminHandles;
use crate::rollouts::{header, notice};
use crate::team::TeamView;

/// Maximum number of other routes in the response.
const CANDIDATES_MAX: usize = 20;
/// Maximum number of targets in the response.
const TARGETS_MAX: usize = 10;

/// Responds to a request with these query arguments; see [`ExplainedRequest::parse`].
pub(crate) async fn explain(handles: &AdminHandles, caller: &Caller, arguments: &QueryArguments) -> Reply {
    let mut request = match ExplainedRequest::parse(arguments) {
        Ok(request) => request,
        Err(invalid) => return invalid.reply(),
    };
    match request.consumer.as_ref().map(|key| caller.find_consumer(&handles.ledger, key)) {
        Some(Ok(Some(id))) => request.consumer = Some(id.to_string()),
        Some(Err(ambiguous)) => return ambiguous.reply(),
        Some(Ok(None)) | None => {}
    }
    let route_in = |snapshot: &Snapshot| Some(snapshot.find(&request.route_query())?.plan.route_id);
    let (snapshot, ledger) = match configuration(handles, caller, arguments, route_in).await {
        Ok(configuration) => configuration,
        Err(refusal) => return refusal,
    };
    let looks_up_keys = caller.sees_secrets(Kind::KEYAUTH_CREDENTIALS);
    let team = TeamView::of(caller, &ledger);
    let explain = move || (explanation(&snapshot, &ledger, &request, looks_up_keys, team.as_ref()), team);
    match pace::run_in_background(explain).await {
        Ok((Ok(explained), team)) => scoped::reply(
            team.as_ref(),
            Explanation { rollout: notice::running(handles, &caller.identity), ..explained },
        ),
        Ok((Err(invalid), _)) => invalid.reply(),
        Err(panic) => reply::unexpected(&panic),
    }
}

/// Responds with the routes of the requests in `body`.
pub(crate) async fn match_all(
    handles: &AdminHandles,
    caller: &Caller,
    arguments: &QueryArguments,
    body: Bytes,
) -> Reply {
    let (snapshot, ledger) = match configuration(handles, caller, arguments, |_| None).await {
        Ok(configuration) => configuration,
        Err(refusal) => return refusal,
    };
    let team = TeamView::of(caller, &ledger);
    let respond = move || probes::respond(&snapshot, &ledger, team.as_ref(), &body);
    pace::run_in_background(respond).await.unwrap_or_else(|panic| reply::unexpected(&panic))
}

/// Returns the live configuration, or that of the rollout in the arguments or in the caller's header. For a rollout,
/// `route_in` returns the only route whose plugins will be read.
async fn configuration(
    handles: &AdminHandles,
    caller: &Caller,
    arguments: &QueryArguments,
    route_in: impl FnOnce(&Snapshot) -> Option<Uuid>,
) -> Result<(Arc<Snapshot>, Arc<Ledger>), Reply> {
    let rollout = match arguments.first("rollout") {
        Some(name) => header::reading(handles, caller, name)?.rollout,
        None => caller.rollout.clone(),
    };
    let configuration = match rollout {
        Some(rollout) => header::preview(handles, rollout, route_in).await,
        None => handles.live.load().map(|snapshot| (snapshot, Arc::clone(&handles.ledger))),
    };
    configuration
        .ok_or_else(|| reply::message(http::StatusCode::SERVICE_UNAVAILABLE, "the node has no configuration yet"))
}

fn explanation(
    snapshot: &Snapshot,
    ledger: &Ledger,
    request: &ExplainedRequest,
    looks_up_keys: bool,
    team: Option<&TeamView>,
) -> Result<Explanation, InvalidArgument> {
    let query = request.route_query();
    let found = snapshot.find(&query);
    let plan = found.as_ref().map(|found| &**found.plan);
    let walk = ChainWalk { snapshot, ledger, team, plan, request };
    let mut client = consumer::find(snapshot, ledger, plan, request, looks_up_keys)?;
    let mut walked = walk.run(&client);
    if walked.skips_login && (client.consumer.is_some() || client.key_auth.is_some()) {
        let note = "a condition skips the login, so the credential is not checked and names no consumer";
        client = ExplainedClient { note: Some(note.to_owned()), ..ExplainedClient::default() };
        walked = walk.run(&client);
    }
    let consumer = client.consumer.as_deref();

    let mut plugins = Vec::new();
    let mut cache = None;
    for &(instance, on_route) in &walked.instances {
        let mut shown = plugin(instance, on_route, ledger, plan.map(|it| it.route_id), consumer.map(|it| it.id));
        shown.condition = walked.evaluated.remove(&instance.id).or(shown.condition);
        cache = cache.or_else(|| cache_use(instance, shown.outcome(), plan?, request));
        plugins.push(shown);
    }
    let skipped = plugins.extract_if(.., |plugin| plugin.outcome() == ConditionOutcome::False).collect();

    let service = plan.and_then(|plan| plan.service.as_ref());
    let target = found.as_ref().zip(service);
    let upstream = target.map(|(found, service)| upstream(snapshot, found, service, consumer, request));
    let result = match found.as_ref().and_then(|found| snapshot.evaded_route(&query, found)) {
        Some(_) if team.is_some() => Err("status 400: once it is decoded, the path belongs to another route".into()),
        None if team.is_some() && plan.is_some_and(|plan| plan.build_error.is_some()) => {
            Err("status 500: the route cannot be served: an operator sees why".into())
        }
        Some(other) => Err(format!("status 400: once it is decoded, the path belongs to the route {}", other.route_id)),
        None => result(plan, request, walked.failure),
    };
    let identified = if plan.is_some() && !walked.fails_before_login { consumer } else { None };
    let result = block(snapshot, identified, request).map_or(result, Err);
    Ok(Explanation {
        request: RoutedRequest {
            method: request.method.clone(),
            host: request.host.clone(),
            path: String::from_utf8_lossy(&request.path).into_owned(),
            query: request.query.clone(),
        },
        route: plan.map(route),
        service: service.map(|service| NamedEntity { id: service.id, name: service.name.as_deref().map(Into::into) }),
        consumer: consumer.map(|it| NamedEntity { id: it.id, name: it.username.as_deref().map(Into::into) }),
        note: client.note,
        is_forwarded: result.is_ok(),
        result: result.map_or_else(|refusal| refusal, str::to_owned),
        candidates: candidates(snapshot, ledger, plan, request, team),
        cache,
        plugins,
        skipped,
        upstream,
        rollout: None,
    })
}

/// Returns the result for a client that is blocked.
fn block(snapshot: &Snapshot, consumer: Option<&Principal>, request: &ExplainedRequest) -> Option<String> {
    let blocks = snapshot.directory.blocks()?;
    let now_s = unix_s().unsigned_abs();
    if let Some(id) = blocks.of_address(request.client_ip, now_s) {
        return Some(format!("status 403: {}, by its IP address", BlockRefusal(id)));
    }
    let id = blocks.of_consumer(consumer?.id, now_s)?;
    Some(format!("status 403: {}, once a plugin has identified the consumer", BlockRefusal(id)))
}

/// Returns `None` unless the instance is a cache. `outcome`: that of its condition.
fn cache_use(
    instance: &Instance,
    outcome: ConditionOutcome,
    plan: &RoutePlan,
    request: &ExplainedRequest,
) -> Option<String> {
    let cache = instance.plugin.as_stand_in()?;
    let text = cache.explain(Some(plan.route_id), &request.method.parse().ok()?, &request.path, &request.headers);
    Some(match outcome {
        ConditionOutcome::True => text,
        ConditionOutcome::False => "not used, because its condition is false".to_owned(),
        ConditionOutcome::Error => "not used, because its condition fails".to_owned(),
        ConditionOutcome::Unknown => format!("if its condition is true: {text}"),
    })
}

fn route(plan: &RoutePlan) -> NamedEntity {
    NamedEntity { id: plan.route_id, name: plan.route_name.as_deref().map(Into::into) }
}

/// Returns what happens to the request after the plugins, in words: an error if it is not forwarded. `failure`: that of a
/// condition.
fn result(
    plan: Option<&RoutePlan>,
    request: &ExplainedRequest,
    failure: Option<String>,
) -> Result<&'static str, String> {
    let Some(plan) = plan else { return Err("status 404: no Route matched with those values".to_owned()) };
    if let Some(reason) = &plan.build_error {
        return Err(format!("status 500: the route cannot be served: {reason}"));
    }
    if plan.protocols.https_only() && !request.is_https {
        return Err(format!("status {}: the route needs HTTPS", plan.https_redirect_status_code.as_u16()));
    }
    if let Some(failure) = failure {
        return Err(failure);
    }
    if plan.protocols.any_grpc() {
        return Ok("forwarded if it is a gRPC request, else status 415");
    }
    match &plan.service {
        None => Err("status 503: no Service found with those values, unless a plugin responds".to_owned()),
        Some(_) => Ok("forwarded, unless a plugin responds"),
    }
}

/// Returns the other routes that match, or would match but for one field or for their disabled service.
fn candidates(
    snapshot: &Snapshot,
    ledger: &Ledger,
    matched: Option<&RoutePlan>,
    request: &ExplainedRequest,
    team: Option<&TeamView>,
) -> Vec<OtherRoute> {
    let explained = snapshot.explain(&request.route_query()).into_iter();
    let others = explained.filter(|(plan, mismatches)| {
        mismatches.len() <= 1 && matched.is_none_or(|matched| matched.route_id != plan.route_id)
    });
    let shown = |(plan, mismatches): (_, Vec<&str>)| OtherRoute {
        route: route(plan),
        lost: mismatches.first().map_or(RouteLoss::LowerPriority, |&field| RouteLoss::Mismatch(field.to_owned())),
    };
    let disabled = unrouted::matching(snapshot, &of_disabled_services(snapshot, ledger), &request.route_query());
    let disabled = disabled.iter().map(|plan| OtherRoute { route: route(plan), lost: RouteLoss::ServiceDisabled });
    // Nearly all routes of a large configuration differ only in their paths, and would displace the close ones.
    let (distant, close): (Vec<_>, Vec<_>) = others.partition(|(_, mismatches)| mismatches[..] == ["paths"]);
    let is_seen = |other: &OtherRoute| team.is_none_or(|team| team.has(Kind::ROUTES, other.route.id));
    disabled.chain(close.into_iter().chain(distant).map(shown)).filter(is_seen).take(CANDIDATES_MAX).collect()
}

/// Returns the routes that the snapshot lacks because their service is disabled.
fn of_disabled_services(snapshot: &Snapshot, ledger: &Ledger) -> Vec<Arc<Entity>> {
    let routed: BTreeSet<_> = snapshot.plans().map(|plan| plan.route_id).collect();
    let mut routes: Vec<_> = ledger.read(|catalog| catalog.all(Kind::ROUTES).cloned().collect());
    routes.retain(|route| {
        pace::yield_point();
        !routed.contains(&route.id()) && has_disabled_service(route, ledger)
    });
    routes
}

pub(crate) fn has_disabled_service(route: &Entity, ledger: &Ledger) -> bool {
    let id = route.doc().get("service").and_then(foreign_id);
    let service = id.and_then(|id| ledger.read(|catalog| catalog.get(Kind::SERVICES, id).cloned()));
    service.is_some_and(|service| service.doc().get("enabled").is_some_and(|enabled| enabled == false))
}

/// Returns a plugin instance with its scope, and with the instances that it replaces for a consumer on a route. Its
/// condition has the value that the route alone gives it.
pub(crate) fn plugin(
    instance: &Instance,
    on_route: OnRoute<'_>,
    ledger: &Ledger,
    route: Option<Uuid>,
    consumer: Option<Uuid>,
) -> ExplainedPlugin {
    let value = match on_route {
        OnRoute::Runs => ConditionOutcome::True,
        OnRoute::Skipped(_) => ConditionOutcome::False,
        OnRoute::Pending(_) => ConditionOutcome::Unknown,
    };
    ledger.read(|catalog| {
        let draft = Draft::new(catalog, unix_s());
        let replaced = review::replaced_by(&draft, instance.id, route, consumer).into_iter();
        let text = catalog.get(Kind::PLUGINS, instance.id).and_then(|entity| entity.text_member(CONDITION));
        ExplainedPlugin {
            name: instance.name.clone(),
            id: instance.id,
            priority: instance.priority,
            scope: scope_of(&draft, instance.id),
            replaces: replaced.map(|id| ReplacedPlugin { id, scope: scope_of(&draft, id) }).collect(),
            condition: text.map(|text| ExplainedCondition { text: text.into(), value: value.into(), reason: None }),
        }
    })
}

/// Returns the scope of a plugin, such as `route and consumer`.
fn scope_of(draft: &Draft<'_>, plugin: Uuid) -> String {
    let entity = draft.get(Kind::PLUGINS, plugin);
    let is_set = |field: &&str| entity.as_ref().is_some_and(|entity| entity.reference(field).is_some());
    let scope: Vec<_> = ["route", "service", "consumer", "consumer_group"].into_iter().filter(is_set).collect();
    if scope.is_empty() { "global".to_owned() } else { scope.join(" and ") }
}

/// Returns where the request is sent.
fn upstream(
    snapshot: &Snapshot,
    found: &MatchedRoute<'_>,
    service: &Destination,
    consumer: Option<&Principal>,
    request: &ExplainedRequest,
) -> ExplainedUpstream {
    let path = RequestPath {
        path: &request.path,
        matched_len: found.found.matched_len,
        replaced: None,
        query: request.query.as_deref().map(str::as_bytes),
        is_query_replaced: false,
    };
    let mut uri = Vec::new();
    if let Some(path) = UpstreamPath::new(service.path.as_deref(), found.plan.strips_path(), path) {
        path.with_v1(snapshot.has_path_handling_v1(found.plan)).write(&mut uri);
    }
    let uri = String::from_utf8_lossy(&uri).into_owned();
    let group = match &service.backend {
        ServiceBackend::Host { host, port } => {
            let selection = "the host of the service".to_owned();
            let targets = vec![HostOrTarget::Host(format!("{host}:{port}"))];
            return ExplainedUpstream { uri, id: None, name: None, selection, targets };
        }
        ServiceBackend::Group(group) => group,
    };
    let affinity = AffinityRequest {
        headers: &request.headers,
        path: &request.path,
        query: request.query.as_deref().map(str::as_bytes),
        client_ip: request.client_ip,
        identity: consumer.map(|consumer| consumer.id),
        snapshot,
        matched: Some(found.found),
    };
    let (key, _) = target_key(&affinity, group);
    ExplainedUpstream {
        uri,
        id: Some(group.id),
        name: Some(group.name.clone()),
        selection: selection(group),
        targets: targets(group, key),
    }
}

/// Returns the rule by which an upstream selects a target.
fn selection(group: &UpstreamGroup) -> String {
    let settings = &group.settings;
    match settings.pool.algorithm {
        Algorithm::RoundRobin => "in turn by weight; each worker thread has its own turn".to_owned(),
        Algorithm::LeastConnections => "fewest requests in progress".to_owned(),
        Algorithm::Latency => "shortest response time".to_owned(),
        Algorithm::StickySessions => "the target in the client's cookie, else in turn by weight".to_owned(),
        Algorithm::ConsistentHashing => {
            let fallback = match &settings.hash_fallback {
                HashInput::None => String::new(),
                fallback => format!(", else of {}", input_name(fallback)),
            };
            format!("by the hash of {}{fallback}", input_name(&settings.hash_on))
        }
    }
}

fn input_name(input: &HashInput) -> String {
    match input {
        HashInput::None => "nothing".to_owned(),
        HashInput::Consumer => "the consumer".to_owned(),
        HashInput::Ip => "the client IP".to_owned(),
        HashInput::Header(name) => format!("the header {name}"),
        HashInput::Cookie { name, .. } => format!("the cookie {name}"),
        HashInput::Path => "the path".to_owned(),
        HashInput::QueryArgument(name) => format!("the query argument {name}"),
        HashInput::UriCapture(name) => format!("the capture group {name} of the route's path"),
    }
}

/// Returns the targets of the tries of this request, as long as all of them fail.
fn targets(group: &UpstreamGroup, key: TargetKey) -> Vec<HostOrTarget> {
    let mut selector = Selector::without_traffic(Arc::clone(&group.pool), Instant::now());
    let mut tried = Vec::new();
    while tried.len() < TARGETS_MAX {
        let input = ChoiceInput { hash: key.hash, token: key.token, failed: &tried, now: None };
        match selector.choose(&input) {
            Some(address) if !tried.iter().any(|other| std::rc::Rc::ptr_eq(other, &address)) => tried.push(address),
            _ => break,
        }
    }
    let pool = selector.pool();
    let shown = tried.iter().filter_map(|address| {
        let PoolTarget { host, port, weight, .. } = pool.targets.get(address.target())?;
        let target = Some(format!("{host}:{port}"));
        let region = pool.place(&address.health).region.as_deref().map(Box::from);
        Some(ExplainedTarget { target, address: address.socket.to_string(), weight: Some(*weight), region })
    });
    shown.map(HostOrTarget::Target).collect()
}
