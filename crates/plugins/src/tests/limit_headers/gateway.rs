//! A chain of plugins with its counters, a clock that the test moves, and a service.

use std::sync::Arc;

use http::{HeaderMap, Method, StatusCode};
use serde_json::{Value, json};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::chain::scoped_instances::ScopedInstances;
use tidegate_core::plugin::chain::{ChainRun, Instance, PluginChain};
use tidegate_core::plugin::diversion::{Diversion, TryOutcome};
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::model_calls::ModelCalls;
use tidegate_core::plugin::exchange::settlement::SettledHead;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, Exchange, PluginResponse, Scope, Step};
use tidegate_counters::counter::strict::ShareSchedule;
use tidegate_counters::counter::strict::share::Share;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::bundled::definition;
use crate::testing::tools::config_with_defaults;
use crate::testing::{ExchangeFixture, NOW_S};

/// Midnight, seven days before the end of a month.
pub const START_MS: u64 = NOW_S / 86_400 * 86_400_000;

const CHAT: &str = r#"{"messages":[{"role":"user","content":"Hi"}]}"#;
/// A model's answer that costs 20 tokens.
const ANSWER: &str = r#"{"choices":[{"message":{"role":"assistant","content":"Hello"},"finish_reason":"stop"}],
    "usage":{"prompt_tokens":10,"completion_tokens":10,"total_tokens":20}}"#;

/// The name of a plugin, and its config.
pub type Configured = (&'static str, Value);

pub struct Gateway {
    chain: PluginChain,
    fixture: ExchangeFixture,
    pub now_ms: u64,
    pub path: &'static str,
    /// The head of the service's responses.
    pub status: u16,
    pub headers: Vec<(&'static str, &'static str)>,
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub has_reached_service: bool,
}

/// Returns `ai-proxy`, without which budgets count nothing.
pub fn model_proxy() -> Configured {
    let model = json!({"provider": "openai", "name": "m", "options": {"upstream_url": "http://127.0.0.1:9"}});
    let auth = json!({"header_name": "x-key", "header_value": "the-secret"});
    ("ai-proxy", json!({"route_type": "llm/v1/chat", "model": model, "auth": auth}))
}

impl Gateway {
    /// Each plugin gets a name and counters of its own, so that one may be listed twice.
    pub fn new(plugins: &[Configured]) -> Self {
        let instance = |(number, (name, config)): (u128, &Configured)| {
            let definition = definition(name).unwrap();
            let id = Uuid::from_u128(number);
            let config = &config_with_defaults(name, config.clone());
            let scope = Scope { route: Some(id), ..Scope::default() };
            let context = BuildContext { id, config, scope, tools: &Tools::none(), previous_state: None };
            let plugin = (definition.build.unwrap())(context).unwrap();
            let name = format!("{name}.{number}").into();
            (Scope::default(), Arc::new(Instance { id, name, priority: definition.declaration.priority, plugin }))
        };
        let chain = ScopedInstances::new((1..).zip(plugins).map(instance)).unmatched();

        let mut fixture =
            ExchangeFixture::get("/").with_body("application/json", CHAT).with_header("origin", "http://a.test");
        fixture.request.method = Method::POST;
        fixture.counters.strict().set_schedule(&ShareSchedule { shares: vec![(0, Share::WHOLE)], until_s: u64::MAX });
        fixture.counters.strict().carry_counts_over();
        let headers = vec![("content-type", "application/json"), ("x-kong-limit", "video=1")];
        Self { chain, fixture, now_ms: START_MS, path: "/", status: 200, headers }
    }

    pub fn set_cost(&mut self, cost: u64) {
        let route = json!({"id": Uuid::max(), "tags": [format!("cost:{cost}")]});
        self.fixture.details.route =
            Some(Arc::new(Entity::from_doc(Kind::ROUTES, route.as_object().unwrap()).unwrap()));
    }

    /// Sends `count` requests, and returns the last response.
    pub fn send_all(&mut self, count: usize) -> Response {
        (0..count).map(|_| self.send()).reduce(|_, later| later).unwrap()
    }

    /// Runs the phases of one exchange as the proxy does. Plugins also read tokio's clock, which the test has to pause.
    pub fn send(&mut self) -> Response {
        let mut run = ChainRun::default();
        let mut head = ResponseHead::default();
        let step = self.chain.access(&mut exchange(&mut self.fixture, self.now_ms, self.path), &mut run);
        let has_reached_service = matches!(step, Step::Continue);
        self.fixture.details.response_source = has_reached_service.then_some(ResponseSource::Service);

        let exchange = &mut exchange(&mut self.fixture, self.now_ms, self.path);
        let settlement = exchange.extensions.settlement.clone();
        match step {
            Step::Continue => {
                head.status = StatusCode::from_u16(self.status).unwrap();
                for (name, value) in &self.headers {
                    head.headers.append(*name, value.parse().unwrap());
                }
                if let Some(settlement) = &settlement {
                    settlement.reached(self.now_ms);
                }
                if let Some(Diversion { after_try, .. }) = exchange.extensions.remove() {
                    after_try(exchange, TryOutcome::Response(head.status));
                    exchange.now_ms = self.now_ms;
                }
            }
            Step::Respond(
                PluginResponse::Error { status, headers, .. } | PluginResponse::Exit { status, headers, .. },
            ) => {
                head.status = status;
                head.headers.extend(headers);
            }
            step => panic!("{step:?}"),
        }

        exchange.extensions.limits.fit_to_response(exchange.response_headers, &mut head);
        self.chain.header_filter(&run, exchange, &mut head);
        exchange.response_map(&mut head);
        for mut filter in self.chain.body_filters(&run, exchange, &head) {
            filter.filter(ANSWER.as_bytes(), true, &mut Vec::new());
        }
        if let Some(settlement) = settlement.filter(|settlement| settlement.awaits_response()) {
            settlement.responded(SettledHead { is_call: false, call_status: None }, self.now_ms);
        }
        if let Some(ModelCalls(calls)) = exchange.extensions.remove() {
            for call in calls {
                call.finish(None);
            }
        }
        exchange.extensions.clear();
        *exchange.request_edits = Default::default();
        Response { status: head.status.as_u16(), headers: head.headers, has_reached_service }
    }
}

fn exchange<'a>(fixture: &'a mut ExchangeFixture, now_ms: u64, path: &'static str) -> Exchange<'a> {
    Exchange { now_ms, now_s: now_ms / 1_000, path: path.as_bytes(), ..fixture.exchange() }
}

impl Response {
    /// Returns the value of a header, or `-`.
    pub fn text(&self, name: &str) -> &str {
        assert!(self.headers.get_all(name).iter().count() <= 1, "{name} is repeated: {self:?}");
        self.headers.get(name).map_or("-", |value| value.to_str().unwrap())
    }

    /// Returns the number in a header, rounded up.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.headers.contains_key(name).then(|| self.text(name).parse::<f64>().unwrap().ceil() as u64)
    }

    /// Returns the status, the limit, what remains, the reset, `Retry-After` and `X-Should-Retry`.
    pub fn summary(&self) -> String {
        let names = ["ratelimit-limit", "ratelimit-remaining", "ratelimit-reset", "retry-after", "x-should-retry"];
        format!("{} {}", self.status, names.map(|name| self.text(name)).join(" "))
    }
}
