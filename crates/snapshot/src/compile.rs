//! Compiles single entities. `build` links the results with each other.
//!
//! Each document is deserialized into a typed struct, which is dropped after the compiled form was made.

use std::sync::Arc;

use http::StatusCode;
use tidegate_base::memory::CompiledMemory;
use tidegate_core::plugin::chain::conditions::InstanceCondition;
use tidegate_core::plugin::chain::{Instance, PluginChain};
use tidegate_core::plugin::directory::groups::ClaimedGroups;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition, Scope};
use tidegate_core::router::compiled::CompiledRule;
use tidegate_core::router::expression::compile::ExpressionRule;
use tidegate_core::router::flavor::{RouteOrder, RouterFlavor};
use tidegate_core::router::stream::StreamRule;
use tidegate_core::router::{RouteRule, expression};
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_declaration::{Plugins, UnsupportedPlugins};
use tidegate_entity::kind::plugin_facts::PluginCategory;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::kinds::plugin::{PluginInstance, is_for_streams_only};
use tidegate_entity::kinds::route::Route;
use tidegate_entity::kinds::service::Service;
use tidegate_entity::kinds::service_tags::RegionTags;
use tidegate_entity::kinds::streams::{ProxyProtocol, STREAM_MARKERS, STREAM_PROTOCOLS};
use tidegate_entity::validate::recheck::recheck;
use tidegate_entity::{Doc, Entity};
use tidegate_lua::custom::configs::InstanceConfig;
use tidegate_lua::custom::registry::CustomPlugin;
use tidegate_lua::custom::{self, registry};
use tidegate_plugins::broken;
use tidegate_plugins::bundled::{config_without_secrets, definition, runs_for_streams};
use tidegate_plugins::conditional::instance_condition;
use tidegate_plugins::installed::{bundled_definition, facts};
use uuid::Uuid;

use crate::compile_cache::CompileOutput;
use crate::plan::{Destination, Protocols, RoutePlan, ServiceBackend};
use crate::upstream_tls::ServiceTls;
use crate::{notices, secrets};

/// The compiled form of a route.
#[derive(Clone)]
pub(crate) struct CompiledRoute {
    pub(crate) rule: RouteConditions,
    /// Id of the route's service.
    pub(crate) service: Option<Uuid>,
    /// What happens with matching requests. The service and the plugin chain are set when the route is linked.
    pub(crate) plan: Arc<RoutePlan>,
    /// Position of `rule` and `plan` in the snapshot; `None` if they are not in it.
    pub(crate) slot: Option<usize>,
}

/// The conditions that requests or streams have to match.
#[derive(Clone)]
pub(crate) enum RouteConditions {
    Http(Arc<CompiledRule>),
    Stream {
        rule: Arc<StreamRule>,
        /// Whether the protocol is `tls_passthrough`.
        is_passthrough: bool,
    },
}

/// The compiled form of a service.
#[derive(Clone)]
pub(crate) struct CompiledService {
    pub(crate) enabled: bool,
    /// Host and port of the service. `destination` has the targets of an upstream instead if the host is its name.
    pub(crate) own_backend: ServiceBackend,
    /// `None`: requests are sent without TLS.
    pub(crate) tls: Option<Box<ServiceTls>>,
    pub(crate) destination: Arc<Destination>,
    /// `None`: the service is one for requests.
    pub(crate) stream: Option<StreamService>,
    pub(crate) tags: RegionTags,
}

/// The properties that only services for streams have.
#[derive(Clone, Copy)]
pub struct StreamService {
    /// From the tag `proxy-protocol`; `None`: the setting of the node applies.
    pub proxy_protocol: Option<ProxyProtocol>,
}

/// The compiled form of an enabled plugin entity.
#[derive(Clone)]
pub(crate) enum CompiledPlugin {
    Running(RunningPlugin),
    /// This version cannot run the plugin with this name, and its entities have no effect.
    WithoutEffect(&'static str),
}

/// A plugin instance with the requests that it runs for.
#[derive(Clone)]
pub(crate) struct RunningPlugin {
    pub(crate) scope: Scope,
    /// The consumer group whose members the instance runs for; `None`: for all consumers that `scope` allows.
    pub(crate) consumer_group: Option<Uuid>,
    pub(crate) runs_for: PluginTraffic,
    pub(crate) instance: Arc<Instance>,
    pub(crate) condition: Option<Arc<InstanceCondition>>,
    /// `None` for a placeholder.
    _memory: Option<Arc<CompiledMemory>>,
}

/// The traffic that a plugin instance runs for, by its `protocols`.
#[derive(Clone, Copy)]
pub(crate) struct PluginTraffic {
    pub(crate) requests: bool,
    pub(crate) streams: bool,
}

impl RunningPlugin {
    /// Returns the instance and its scope. If the instance is limited to a consumer group, `Scope::consumer` holds an id
    /// that stands for the group, so the scope stays the same when members join or leave.
    pub(crate) fn scoped(&self) -> (Scope, Arc<Instance>) {
        let consumer = self.consumer_group.map(ClaimedGroups::scope_of).or(self.scope.consumer);
        (Scope { consumer, ..self.scope }, Arc::clone(&self.instance))
    }
}

impl PluginTraffic {
    fn of(plugin: &Entity) -> Self {
        // The search spares most plugins the second parsing.
        let doc = if STREAM_MARKERS.iter().any(|text| plugin.contains(text)) { plugin.doc() } else { Doc::new() };
        Self { requests: !is_for_streams_only(&doc), streams: runs_for_streams(&doc) }
    }
}

impl CompiledPlugin {
    pub(crate) fn running(&self) -> Option<&RunningPlugin> {
        match self {
            Self::Running(running) => Some(running),
            Self::WithoutEffect(_) => None,
        }
    }
}

/// Compiles a route.
pub(crate) fn route(entity: &Arc<Entity>, flavor: RouterFlavor, order: RouteOrder) -> CompileOutput<CompiledRoute> {
    let route: Route = match entity.read() {
        Ok(route) => route,
        Err(reason) => return (None, Some(reason)),
    };
    let protocols = Protocols::from_names(&route.protocols);
    let service = route.service.map(|service| service.id);
    let plan = plan(entity, &route, protocols);
    let created_s = entity.created_s().unwrap_or_default();
    let rule = if route.expression.is_some() && flavor != RouterFlavor::Expressions {
        Err("it has an expression: set router_flavor = expressions, or use other match fields".to_owned())
    } else if protocols.is_empty() {
        let is_passthrough = route.protocols.iter().any(|protocol| protocol == "tls_passthrough");
        let rule = StreamRule::compile_in(order, &route, created_s);
        rule.map(|rule| RouteConditions::Stream { rule: Arc::new(rule), is_passthrough })
    } else {
        compile_rule(route, flavor, order, created_s).map(|rule| RouteConditions::Http(Arc::new(rule)))
    };
    match rule {
        Ok(rule) => (Some(CompiledRoute { rule, service, plan: Arc::new(plan), slot: None }), None),
        Err(reason) => (None, Some(reason.into())),
    }
}

/// Compiles the conditions of an HTTP route.
fn compile_rule(
    mut route: Route,
    flavor: RouterFlavor,
    order: RouteOrder,
    created_s: i64,
) -> Result<CompiledRule, String> {
    let with_expressions = flavor == RouterFlavor::Expressions;
    if let Some(expression) = route.expression.take() {
        let rule = ExpressionRule { id: route.id, expression, priority: route.priority, protocols: route.protocols };
        return expression::compile::compile(&rule).map_err(|error| error.reason);
    }
    let conditions =
        with_expressions.then(|| (route.protocols.clone(), route.sources.clone(), route.destinations.clone()));
    let mut rule = order.compile(&rule(route), created_s).map_err(|error| error.reason)?;
    if let Some((protocols, sources, destinations)) = conditions {
        let sources = sources.unwrap_or_default();
        let destinations = destinations.unwrap_or_default();
        expression::compile::restrict(&mut rule, &protocols, &sources, &destinations);
    }
    Ok(rule)
}

/// Compiles a service.
pub(crate) fn service(entity: &Arc<Entity>, _: Option<&CompiledService>, _: &Tools) -> CompileOutput<CompiledService> {
    let mut service: Service = match entity.read() {
        Ok(service) => service,
        Err(reason) => return (None, Some(reason)),
    };
    // The search spares most services the second parsing.
    let is_tagged = entity.contains("locality:") || entity.contains("fly-replay");
    let mut tags = if is_tagged { RegionTags::of(&entity.indexed_members()) } else { RegionTags::default() };
    if !service.protocol.starts_with("http") || is_tagged {
        notices::log(entity);
    }
    // The checks of a locality use TCP.
    tags.locality.take_if(|_| service.protocol == "udp");
    let is_for_streams = STREAM_PROTOCOLS.contains(&service.protocol.as_str());
    let stream = is_for_streams.then(|| StreamService { proxy_protocol: ProxyProtocol::of_service(&entity.doc()) });
    let uses_tls = matches!(service.protocol.as_str(), "https" | "grpcs" | "tls");
    let tls = uses_tls.then(|| Box::new(ServiceTls::of(&mut service)));
    let own_backend = ServiceBackend::Host { host: service.host.into_boxed_str(), port: service.port };
    let destination = Destination {
        entity: Arc::clone(entity),
        id: service.id,
        name: service.name.map(String::into_boxed_str),
        tls: uses_tls,
        grpc: matches!(service.protocol.as_str(), "grpc" | "grpcs"),
        backend: own_backend.clone(),
        path: service.path.map(String::into_boxed_str),
        retries: service.retries.unwrap_or(5),
        connect_timeout_ms: service.connect_timeout.unwrap_or(60_000),
        write_timeout_ms: service.write_timeout.unwrap_or(60_000),
        read_timeout_ms: service.read_timeout.unwrap_or(60_000),
        host_header: None,
        tls_settings: None,
    };
    (
        Some(CompiledService {
            enabled: service.enabled,
            own_backend,
            tls,
            destination: Arc::new(destination),
            stream,
            tags,
        }),
        None,
    )
}

/// Compiles a plugin entity. A disabled one is skipped. For one that cannot be built, returns the error together with a
/// placeholder that fails the requests and streams for which the plugin would run.
pub(crate) fn plugin(
    entity: &Arc<Entity>,
    previous: Option<&CompiledPlugin>,
    tools: &Tools,
    unsupported: UnsupportedPlugins,
) -> CompileOutput<CompiledPlugin> {
    let (consumer_group, built) = match entity.read::<PluginInstance>() {
        Ok(plugin) if !plugin.enabled => return (None, None),
        Ok(plugin) => {
            (plugin.consumer_group.map(|group| group.id), build(entity, &plugin, previous, tools, unsupported))
        }
        Err(reason) => (None, Err((lenient_scope_and_name(&entity.doc()), reason))),
    };
    match built {
        Ok(compiled) => (Some(compiled), None),
        Err(((scope, name), reason)) => {
            let needs_consumer = scope.consumer.is_some() || consumer_group.is_some();
            let placeholder = if needs_consumer { broken::instance_for_consumers } else { broken::instance };
            let instance = Arc::new(placeholder(entity.id(), &name, &reason));
            let condition = placeholder_condition(entity, &instance);
            let running = RunningPlugin {
                scope,
                consumer_group,
                runs_for: PluginTraffic::of(entity),
                instance,
                condition,
                _memory: None,
            };
            (Some(CompiledPlugin::Running(running)), Some(reason))
        }
    }
}

/// Returns the condition for a placeholder, so that exempt requests do not fail with a plugin that they do not need.
/// `None` for an unknown plugin: its placeholder has another turn, at which the condition could have another value.
fn placeholder_condition(entity: &Entity, placeholder: &Instance) -> Option<Arc<InstanceCondition>> {
    if registry::named(&placeholder.name).is_none() && definition(&placeholder.name).is_none() {
        return None;
    }
    let config = entity.read::<PluginInstance>().ok()?.config;
    Some(Arc::new(instance_condition(entity.condition().ok()??, placeholder, &config)))
}

/// What runs the instances of a plugin.
#[derive(Clone, Copy)]
enum PluginCode {
    Bundled(fn(BuildContext<'_>) -> BuildResult),
    Custom(&'static CustomPlugin),
}

/// Builds the instance of a plugin. On failure, returns the error, and the scope and name that its placeholder needs.
fn build(
    entity: &Entity,
    plugin: &PluginInstance,
    previous: Option<&CompiledPlugin>,
    tools: &Tools,
    unsupported: UnsupportedPlugins,
) -> Result<CompiledPlugin, ((Scope, String), Box<str>)> {
    let id = |reference: Option<tidegate_entity::Reference>| reference.map(|reference| reference.id);
    let scope = Scope { route: id(plugin.route), service: id(plugin.service), consumer: id(plugin.consumer) };
    let failed = |reason: String| ((scope, plugin.name.clone()), reason.into_boxed_str());
    let (declaration, code) = match (registry::named(&plugin.name), bundled_definition(&plugin.name)) {
        (Some(custom), _) => (&custom.declaration, PluginCode::Custom(custom)),
        (None, Some(&PluginDefinition { declaration, build: Some(build), .. })) => {
            (declaration, PluginCode::Bundled(build))
        }
        (None, Some(PluginDefinition { declaration, .. })) if unsupported == UnsupportedPlugins::Store => {
            return Ok(CompiledPlugin::WithoutEffect(declaration.name));
        }
        (None, Some(_)) => {
            return Err(failed(format!(
                "this version cannot run the plugin {}; delete it, or set unsupported_plugins = store to ignore it",
                plugin.name
            )));
        }
        (None, None) => {
            let way_out = "install it, and add it to the setting 'plugins'";
            return Err(failed(format!("there is no plugin {} on this node; {way_out}", plugin.name)));
        }
    };
    let condition = entity.condition().map_err(|reason| failed(format!("invalid condition: {reason}")))?;
    let previous = previous.and_then(CompiledPlugin::running).map(|running| &running.instance);
    let previous = previous.filter(|instance| *instance.name == *plugin.name);
    let previous = previous.and_then(|instance| instance.plugin.state());
    let resolved = match secrets::resolved_config(entity, plugin, declaration, &tools.secrets) {
        Ok(resolved) => resolved,
        Err(reason) => {
            Some(config_without_secrets(declaration, &plugin.config, &reason).ok_or_else(|| failed(reason))?)
        }
    };
    let config = resolved.as_ref().unwrap_or(&plugin.config);
    let build = BuildContext { id: plugin.id, config, scope, tools, previous_state: previous };
    let built = match code {
        PluginCode::Bundled(build_instance) => build_instance(build),
        PluginCode::Custom(custom) => {
            if let Err(violations) = recheck(entity, &Plugins::new([declaration])) {
                let name = declaration.name;
                let reason = violations.message();
                tracing::warn!(plugin = %plugin.id, "the config does not fit the schema of '{name}', update it: {reason}");
            }
            let doc = entity.doc();
            custom::build(InstanceConfig::new(custom, &build, value_at(&doc, "instance_name").as_str()), tools)
        }
    };
    let mut running = built.map_err(|reason| match resolved {
        None => failed(reason),
        Some(_) => {
            failed("the plugin rejects its config. The reason is hidden, because it may contain a secret".into())
        }
    })?;
    if let (PluginCode::Bundled(_), Some(label)) = (code, PluginName::split(&plugin.name).label) {
        running.set_label(label);
    }
    running.read_tags(entity);
    let consumer_group = plugin.consumer_group.map(|group| group.id);
    if let Some(group) = consumer_group {
        running.set_consumer_group(group);
    }
    for notice in declaration.notices(&plugin.config) {
        tracing::warn!(plugin = %plugin.id, "{notice}");
    }
    let instance =
        Instance { id: plugin.id, name: plugin.name.as_str().into(), priority: declaration.priority, plugin: running };
    let runs_for = PluginTraffic::of(entity);
    let condition = condition.map(|condition| Arc::new(instance_condition(condition, &instance, config)));
    Ok(CompiledPlugin::Running(RunningPlugin {
        scope,
        consumer_group,
        runs_for,
        instance: Arc::new(instance),
        condition,
        _memory: Some(Arc::new(CompiledMemory::beside_schemas(instance_bytes(&plugin.name)))),
    }))
}

/// Returns about the bytes that an instance holds beyond `Entity::memory_bytes`. Its patterns and schemas count themselves.
fn instance_bytes(name: &str) -> usize {
    use PluginCategory::{Ai, Authentication, Custom, Functions, Limits, Logs, Messages, Monitoring, Security};
    match facts(name).category {
        // Most of these have a queue, a client for another server, or their config as a tree.
        Ai | Custom | Functions | Logs | Monitoring => 8 << 10,
        Authentication | Limits | Messages | Security => 1 << 10,
    }
}

/// Returns the scope and the plugin name of a plugin document that cannot be deserialized. An unreadable part of the
/// scope counts as absent, so that too many requests fail rather than too few.
fn lenient_scope_and_name(doc: &Doc) -> (Scope, String) {
    let id = |field: &str| doc.get(field)?.get("id")?.as_str()?.parse().ok();
    let name = doc.get("name").and_then(|name| name.as_str()).unwrap_or_default();
    (Scope { route: id("route"), service: id("service"), consumer: id("consumer") }, name.to_owned())
}

/// Returns the plan of a route that is not linked yet.
fn plan(entity: &Arc<Entity>, route: &Route, protocols: Protocols) -> RoutePlan {
    RoutePlan {
        entity: Arc::clone(entity),
        route_id: route.id,
        route_name: route.name.as_deref().map(Box::from),
        protocols,
        https_redirect_status_code: StatusCode::from_u16(route.https_redirect_status_code)
            .unwrap_or(StatusCode::UPGRADE_REQUIRED),
        strip_path: route.strip_path,
        preserve_host: route.preserve_host,
        request_buffering: route.request_buffering,
        service: None,
        chain: Arc::new(PluginChain::default()),
        build_error: None,
    }
}

/// Returns the conditions of a route in the form that the router compiles.
fn rule(route: Route) -> RouteRule {
    RouteRule {
        id: route.id,
        methods: route.methods.unwrap_or_default(),
        hosts: route.hosts.unwrap_or_default(),
        paths: route.paths.unwrap_or_default(),
        headers: route.headers.unwrap_or_default().into_iter().collect(),
        snis: route.snis.unwrap_or_default(),
        regex_priority: route.regex_priority.unwrap_or_default(),
    }
}
