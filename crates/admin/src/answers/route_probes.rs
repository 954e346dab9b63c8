//! The requests in the body of `POST /debug/match`, and the answer.

use std::collections::BTreeSet;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answers::shared::NamedEntity;

/// A request whose route is wanted. The contract of the operation describes the members.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RouteProbe {
    pub method: String,
    pub target: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub host: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub https: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_ip: Option<IpAddr>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ProbedRoutes {
    /// For each request, the index of its outcome. The list ends after a second of CPU time: send the rest again.
    pub data: Vec<usize>,
    /// The distinct outcomes.
    pub outcomes: Vec<ProbeOutcome>,
    /// What routes compare besides method and path. Only for an empty list of requests and a token without a scope.
    pub compared: Option<ComparedParts>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct ProbeOutcome {
    /// The route that matches.
    pub route: Option<NamedEntity>,
    /// 400 if the gateway rejects the request, or 500 if it cannot serve the route.
    pub status: Option<u16>,
    /// Whether a route outside the scope of the token matches. The other members are then null.
    pub hidden: bool,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ComparedParts {
    /// Whether a route compares the host, the TLS server name, the scheme or the port.
    pub host: bool,
    /// The names of the headers, in lower case and with `-` for `_`.
    pub headers: BTreeSet<String>,
    /// Whether a route compares arguments of the query.
    pub query: bool,
}

impl ComparedParts {
    pub fn has_header(&self, name: &str) -> bool {
        !self.headers.is_empty() && self.headers.contains(&header_key(name))
    }
}

/// Returns the name of a header as `ComparedParts` lists it.
pub(crate) fn header_key(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}
