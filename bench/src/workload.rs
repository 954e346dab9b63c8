//! The workloads: a request, and what the gateways do besides forwarding it.

use clap::ValueEnum;
use serde_json::{Value, json};

/// The API key of all requests that have one.
pub const KEY: &str = "bench-key";
/// Usual length of the backend's response bodies in bytes.
pub const RESPONSE_LEN: usize = 1024;
const ORDER: &[u8] = include_bytes!("order/body.json");
const ORDER_DOCUMENT: &str = include_str!("order/openapi.yaml");
const ORIGIN: &str = "https://web.test";

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// One route
    Plain,
    /// key-auth, and rate-limiting with the policy cluster
    Limited,
    /// As limited, with a condition on the route's name and tags
    ByRoute,
    /// As limited, with a condition on the path and the client IP
    ByRequest,
    /// As limited, with a second rate-limiting under a label
    TwoLabels,
    /// As limited, with the same limit of rate-limiting-advanced too
    TwoPlugins,
    /// As limited, with cors, correlation-id, prometheus and the access log
    Typical,
    /// key-auth, and quota with two limits
    Quota,
    /// key-auth and metering
    Metering,
    /// TLS and HTTP/2 from the client
    H2,
    /// Responses of 1 MiB
    Big,
    /// POST of 4 KiB
    Upload,
    /// POST of an order of 1 kB in JSON
    Json,
    /// As json, with oas-validation
    Validated,
    /// A connection for each request
    Connect,
}

impl Workload {
    /// Whether the gateways check an API key and a limit. Tidegate then opens its cluster listener, without peers.
    pub fn is_limited(self) -> bool {
        self.route() == "limited" || self == Self::Quota
    }

    /// Returns the plugins of tidegate's service.
    pub fn plugins(self) -> Value {
        let key_auth = json!({"name": "key-auth"});
        let limit = json!({"name": "rate-limiting", "config": {"minute": 1_000_000_000, "policy": "cluster"}});
        let limited_if = |condition: &str| json!([{"name": "key-auth", "condition": condition}, limit]);
        match self {
            Self::Plain | Self::H2 | Self::Big | Self::Upload | Self::Json | Self::Connect => json!([]),
            Self::Validated => json!([{"name": "oas-validation", "config": {"api_spec": ORDER_DOCUMENT}}]),
            Self::Limited => json!([key_auth, limit]),
            Self::ByRoute => limited_if("route.name != 'health' && (route.tags == null || !('open' in route.tags))"),
            Self::ByRequest => {
                limited_if("!http.path.startsWith('/health/') && !cidr('10.0.0.0/8').containsIP(net.src.ip)")
            }
            Self::TwoLabels => json!([key_auth, limit, {"name": "rate-limiting.second", "config": limit["config"]}]),
            Self::TwoPlugins => {
                let config = json!({
                    "limit": [1_000_000_000], "window_size": [60], "window_type": "fixed", "strategy": "cluster",
                });
                json!([key_auth, limit, {"name": "rate-limiting-advanced", "config": config}])
            }
            Self::Typical => {
                let cors = json!({"name": "cors", "config": {"origins": [ORIGIN]}});
                let metrics = json!({"status_code_metrics": true, "latency_metrics": true, "bandwidth_metrics": true});
                json!([key_auth, limit, cors, {"name": "correlation-id"}, {"name": "prometheus", "config": metrics}])
            }
            Self::Quota => {
                let burst = json!({"name": "burst", "limit": 1_000_000_000, "period": "minute"});
                let calls = json!({"name": "calls", "limit": 10_000_000_000_u64, "period": "month"});
                json!([key_auth, {"name": "quota", "config": {"limits": [burst, calls]}}])
            }
            Self::Metering => json!([key_auth, {"name": "metering"}]),
        }
    }

    /// Returns the name of tidegate's route, which is also the first segment of the path.
    pub fn route(self) -> &'static str {
        match self {
            Self::Limited | Self::ByRoute | Self::ByRequest | Self::TwoLabels | Self::TwoPlugins | Self::Typical => {
                "limited"
            }
            _ => "plain",
        }
    }

    pub fn method(self) -> &'static str {
        if self.body().is_empty() { "GET" } else { "POST" }
    }

    pub fn path(self) -> String {
        format!("/{}/x", self.route())
    }

    pub fn headers(self) -> Vec<(String, String)> {
        let body_len = self.body().len().to_string();
        let usual = [("Host", "bench.test"), ("User-Agent", "bench"), ("Accept", "*/*")];
        let own: &[(&str, &str)] = match self {
            Self::Plain | Self::H2 | Self::Big => &[],
            Self::Limited | Self::ByRoute | Self::ByRequest | Self::Quota | Self::Metering => &[("apikey", KEY)],
            Self::TwoLabels | Self::TwoPlugins => &[("apikey", KEY)],
            Self::Typical => &[("apikey", KEY), ("Origin", ORIGIN)],
            Self::Upload => &[("Content-Type", "text/plain"), ("Content-Length", &body_len)],
            Self::Json | Self::Validated => &[("Content-Type", "application/json"), ("Content-Length", &body_len)],
            Self::Connect => &[("Connection", "close")],
        };
        usual.iter().chain(own).map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    pub fn body(self) -> &'static [u8] {
        match self {
            Self::Upload => &[b'x'; 4096],
            Self::Json | Self::Validated => ORDER,
            _ => &[],
        }
    }

    /// Returns the request as it is sent over HTTP/1.1.
    pub fn request(self) -> Vec<u8> {
        let headers: String = self.headers().iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let head = format!("{} {} HTTP/1.1\r\n{headers}\r\n", self.method(), self.path());
        [head.as_bytes(), self.body()].concat()
    }

    pub fn response_len(self) -> usize {
        if self == Self::Big { 1 << 20 } else { RESPONSE_LEN }
    }

    /// Returns the number of connections of a load to each gateway.
    pub fn connections(self) -> usize {
        if matches!(self, Self::H2 | Self::Big) { 16 } else { 64 }
    }
}

/// Returns the name of a workload on the command line.
pub fn name_of(workload: &impl ValueEnum) -> String {
    workload.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}
