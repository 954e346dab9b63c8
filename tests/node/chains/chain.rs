//! A chain of plugins with its requests, as a function of a seed, and the routes on which a node runs it.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_plugins::bundled;

use crate::chains::bills::Tariff;
use crate::chains::choices::Mostly;
use crate::chains::conditions::Condition;
use crate::chains::crowd::Crowd;
use crate::chains::plugins::{COMPANIES, HOST, Row, TABLE};
use crate::chains::promises::{Input, Instance, Promise};
use crate::chains::requests::{self, Protocol, Request};
use crate::chains::service::{Ports, Style};
use crate::chains::uploads::UploadPlan;

/// Number of requests for a chain without and with a cache.
const REQUESTS: [usize; 2] = [4, 10];
/// Share of the chains that have a crowd.
const CROWD_SHARE: f64 = 0.06;
/// Share of the chains that also run with a condition.
const CONDITION_SHARE: f64 = 0.5;

#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub struct Chain {
    /// For a stored chain, the number of its line.
    #[serde(skip)]
    pub seed: u64,
    pub protocol: Protocol,
    /// Names and instances in the order of execution.
    pub plugins: Vec<(&'static str, Instance)>,
    pub style: Style,
    pub requests: Vec<Request>,
    pub crowd: Option<Crowd>,
    #[serde(default)]
    pub tariff_seed: u64,
    pub condition: Option<Condition>,
    /// The position of a plugin that runs a second time, with the same config and a label.
    #[serde(default)]
    pub twin: Option<usize>,
}

/// A selection of the plugins of a chain, which has a host and a service of its own.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Route {
    Whole,
    /// All plugins except `proxy-cache`.
    Uncached,
    /// The guard at this position, and the earlier plugins that supply the input by which it decides.
    Alone(usize),
    /// The plugins of a `Tariff`, and those of the chain that neither charge nor decide who pays.
    Billed,
    /// All plugins, one of them with the `Condition`.
    Conditional,
    /// All plugins, for the upload.
    Paced,
    /// The plugins that run if the `Condition` has this value.
    Decided(bool),
}

impl Chain {
    pub fn generate(seed: u64) -> Self {
        let random = &mut Random(Random(seed).next_u64());
        let mut names = random.mostly(&[][..], 0.15, COMPANIES).to_vec();
        let is_implied = |protocol: &Protocol| protocol.transcoder().is_some_and(|name| names.contains(&name));
        let protocol = Protocol::ALL.into_iter().find(is_implied).unwrap_or_else(|| random.pick(&Protocol::ALL));
        names.extend(protocol.transcoder().filter(|name| !names.contains(name)));
        let length = random.between(2, 5) as usize;
        while names.len() < length {
            names.extend(Some(weighted_name(random)).filter(|name| !names.contains(name)));
        }
        let rows = TABLE.iter().filter(|(name, ..)| names.contains(name));
        let plugins: Vec<_> = rows.map(|(name, _, instance)| (*name, instance(random, Ports::PLACEHOLDERS))).collect();
        let facets: Vec<_> = plugins.iter().flat_map(|(_, instance)| instance.facets.clone()).collect();
        let count = REQUESTS[usize::from(names.contains(&"proxy-cache"))];
        let requests = requests::series(random, protocol, &facets).take(count).collect();
        let style = Style::generate(random);
        let crowd = random.chance(CROWD_SHARE).then(|| Crowd::generate(random, &plugins));
        let tariff_seed = random.next_u64();
        let condition = random.chance(CONDITION_SHARE).then(|| Condition::generate(random, &plugins, count));
        let has_condition = |at: usize| condition.as_ref().is_some_and(|condition| condition.at == at);
        let can_be_twin = |at: &usize| bundled::definition(&twin_name(plugins[*at].0)).is_some() && !has_condition(*at);
        let twin = Some(random.below(plugins.len())).filter(can_be_twin);
        Self { seed, protocol, plugins, style, requests, crowd, tariff_seed, condition, twin }
    }

    pub fn tariff(&self) -> Tariff {
        Tariff::generate(&mut Random(self.tariff_seed), self.seed)
    }

    /// Returns all promises, each with the position of its plugin.
    pub fn promises(&self) -> impl Iterator<Item = (usize, Promise)> {
        let plugins = self.plugins.iter().enumerate();
        plugins.flat_map(|(at, (_, instance))| instance.promises.iter().map(move |promise| (at, *promise)))
    }

    /// Returns the promises of the plugins that see a request before the service does.
    pub fn promises_about_requests(&self) -> impl Iterator<Item = (usize, Promise)> {
        self.promises().take_while(|(_, promise)| *promise != Promise::CallsService)
    }

    /// Returns the positions of the plugins that refuse some requests.
    pub fn guards(&self) -> Vec<usize> {
        let is_guard = |(_, promise): &(_, Promise)| matches!(promise, Promise::Guards | Promise::GuardsBy(_));
        let mut guards: Vec<_> = self.promises_about_requests().filter(is_guard).map(|(at, _)| at).collect();
        guards.dedup();
        guards
    }

    /// Returns the position of `proxy-cache`.
    pub fn cache(&self) -> Option<usize> {
        self.plugins.iter().position(|(name, _)| *name == "proxy-cache")
    }

    pub fn host(&self, route: Route) -> String {
        match route {
            Route::Whole => format!("whole.{}.test", self.seed),
            Route::Billed => format!("billed.{}.test", self.seed),
            Route::Uncached => format!("uncached.{}.test", self.seed),
            Route::Paced => format!("paced.{}.test", self.seed),
            Route::Conditional => format!("conditional.{}.test", self.seed),
            Route::Decided(value) => format!("decided-{value}.{}.test", self.seed),
            Route::Alone(at) => format!("alone-{at}.{}.test", self.seed),
        }
    }

    pub fn crowd_host(&self) -> String {
        format!("crowd.{}.test", self.seed)
    }

    /// Returns the services of all routes, for a declarative configuration.
    pub fn services(&self) -> impl Iterator<Item = Value> {
        let ports = Ports::PLACEHOLDERS;
        let routes = [Route::Whole, Route::Billed].into_iter().chain(self.cache().map(|_| Route::Uncached));
        let of_condition = [Route::Conditional, Route::Decided(true), Route::Decided(false)];
        let routes = routes.chain(self.condition.iter().flat_map(move |_| of_condition));
        let routes = routes.chain(UploadPlan::of(self).map(|_| Route::Paced));
        let services = routes.chain(self.guards().into_iter().map(Route::Alone)).map(move |route| {
            let plugins = self.plugins.iter().enumerate().filter(|(at, _)| self.has(route, *at));
            let (names, mut plugins): (Vec<_>, Vec<_>) =
                plugins.map(|(_, (name, instance))| (*name, json!({"name": name, "config": instance.config}))).unzip();
            if let Some(at) = self.twin.filter(|at| self.has(route, *at)) {
                let (name, instance) = &self.plugins[at];
                plugins.push(json!({"name": twin_name(name), "config": instance.config}));
            }
            // Skipping a transcoder does not change the service.
            let is_grpc =
                self.protocol.transcoder().is_some_and(|name| names.contains(&name) || route == Route::Decided(false));
            let (protocol, port) = if is_grpc { ("grpc", ports.grpc) } else { ("http", ports.http) };
            let host = self.host(route);
            let mut service = json!({"name": host, "protocol": protocol, "host": HOST, "port": port, "retries": 0});
            service["routes"] = json!([{"hosts": [host]}]);
            if route == Route::Billed {
                let tariff = self.tariff();
                let [of_service, of_route] = tariff.plugins();
                plugins.extend(of_service);
                service["routes"][0]["plugins"] = of_route.into();
                service["routes"][0]["tags"] = json!([format!("cost:{}", tariff.cost)]);
            }
            service["plugins"] = Value::Array(plugins);
            if let (Route::Conditional, Some(condition)) = (route, &self.condition) {
                condition.attach(&mut service);
            }
            service
        });
        services.chain(self.crowd.as_ref().map(|crowd| crowd.service(&self.crowd_host())))
    }

    /// Whether a route has the plugin at this position.
    pub fn has(&self, route: Route, at: usize) -> bool {
        let promises = |at: usize| &self.plugins[at].1.promises;
        let is_supplied = |promise: &Promise| match promise {
            Promise::GuardsBy(input) => promises(at).contains(&Promise::Supplies(*input)),
            _ => false,
        };
        match route {
            Route::Whole | Route::Paced | Route::Conditional | Route::Decided(true) => true,
            Route::Decided(false) => self.condition.as_ref().is_none_or(|condition| condition.at != at),
            Route::Billed => {
                !["quota", "metering", "oidc"].contains(&self.plugins[at].0)
                    && !promises(at).contains(&Promise::Supplies(Input::Consumer))
            }
            Route::Uncached => self.cache() != Some(at),
            Route::Alone(guard) => at == guard || (at < guard && promises(guard).iter().any(is_supplied)),
        }
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plugins.iter().try_for_each(|(name, instance)| writeln!(out, "  {name}: {}", instance.config))?;
        writeln!(out, "  condition: {:?}", self.condition)?;
        writeln!(out, "  runs twice: {:?}", self.twin.map(|at| self.plugins[at].0))?;
        write!(out, "  service: {:?}", self.style)
    }
}

fn twin_name(plugin: &str) -> String {
    format!("{plugin}.twin")
}

/// Returns the name of a plugin, with the frequencies of the table.
fn weighted_name(random: &mut Random) -> &'static str {
    let mut rest = random.below(TABLE.iter().map(|(_, frequency, _)| frequency).sum());
    let is_chosen = |(_, frequency, _): &&Row| rest.checked_sub(*frequency).map(|less| rest = less).is_none();
    TABLE.iter().find(is_chosen).unwrap().0
}
