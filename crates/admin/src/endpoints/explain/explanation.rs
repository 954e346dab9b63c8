//! The response to `GET /debug/match`. `contract::node` describes its members.

use std::net::SocketAddr;

use serde::Serialize;
use uuid::Uuid;

use crate::message::typed::NamedEntity;

/// The value of `OtherRoute::lost` for a route that matches too.
pub(crate) const LOWER_PRIORITY: &str = "priority";
/// The value of `OtherRoute::lost` for a route that would match if its service were enabled.
pub(crate) const SERVICE_DISABLED: &str = "service is disabled";

#[derive(Serialize)]
pub(crate) struct Explanation {
    pub request: RoutedRequest,
    pub route: Option<NamedEntity>,
    pub service: Option<NamedEntity>,
    pub consumer: Option<NamedEntity>,
    /// How the consumer was found, or what is missing without one.
    pub note: Option<String>,
    pub result: ExplainedResult,
    pub candidates: Vec<OtherRoute>,
    pub plugins: Vec<ExplainedPlugin>,
    pub upstream: Option<ExplainedUpstream>,
}

#[derive(Serialize)]
pub(crate) struct RoutedRequest {
    pub method: String,
    pub host: String,
    pub path: String,
    pub query: Option<String>,
}

/// What happens to the request after the plugins, with its description.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum ExplainedResult {
    Forwarded(&'static str),
    Refused(String),
}

#[derive(Serialize)]
pub(crate) struct OtherRoute {
    pub route: NamedEntity,
    /// `LOWER_PRIORITY`, `SERVICE_DISABLED`, or the one field that does not match.
    pub lost: &'static str,
}

#[derive(Serialize)]
pub(crate) struct ExplainedPlugin {
    pub name: Box<str>,
    pub id: Uuid,
    pub priority: i32,
    pub scope: String,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum ExplainedUpstream {
    Host { uri: String, selection: &'static str, targets: [String; 1] },
    Group { uri: String, id: Uuid, name: Box<str>, selection: String, targets: Vec<ExplainedTarget> },
}

#[derive(Serialize)]
pub(crate) struct ExplainedTarget {
    pub target: String,
    pub address: SocketAddr,
    pub weight: u32,
    pub region: Option<Box<str>>,
}
