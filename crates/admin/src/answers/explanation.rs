//! The answer to `GET /debug/match`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::answers::rollout_notice::RolloutNotice;
use crate::answers::shared::NamedEntity;
use crate::answers::word::{Vocabulary, Word};

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct Explanation {
    /// The request as the router sees it.
    pub request: RoutedRequest,
    /// The route that matches.
    pub route: Option<NamedEntity>,
    /// The service of this route.
    pub service: Option<NamedEntity>,
    /// The given consumer, or else the owner of the request's API key.
    pub consumer: Option<NamedEntity>,
    /// How the consumer was found, or what is missing without one.
    pub note: Option<String>,
    /// Whether the request is forwarded, or else which status the client gets.
    pub result: String,
    /// Up to 20 other routes that match, or would match but for one field.
    pub candidates: Vec<OtherRoute>,
    /// The plugins that run, in their order.
    pub plugins: Vec<ExplainedPlugin>,
    /// The plugins that do not run because their condition is false.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<ExplainedPlugin>,
    /// Whether `proxy-cache` looks the request up, or why it has not stored the last response for this path.
    pub cache: Option<String>,
    /// Where the request is sent.
    pub upstream: Option<ExplainedUpstream>,
    /// The running rollout. The argument `rollout` shows what its clients get.
    pub rollout: Option<RolloutNotice>,
    #[serde(skip)]
    pub(crate) is_forwarded: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct RoutedRequest {
    /// The method.
    pub method: String,
    /// The host; empty if the request has none.
    pub host: String,
    /// The normalised path.
    pub path: String,
    /// The query string.
    pub query: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct OtherRoute {
    /// The route.
    pub route: NamedEntity,
    /// `priority` if the route matches too, `service is disabled`, or else the field that does not match.
    #[schemars(with = "String")]
    pub lost: RouteLoss,
}

/// Why a route does not get the request.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteLoss {
    #[default]
    #[serde(rename = "priority")]
    LowerPriority,
    #[serde(rename = "service is disabled")]
    ServiceDisabled,
    /// The one field that does not match.
    #[serde(untagged)]
    Mismatch(String),
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct ExplainedPlugin {
    /// The name of the plugin.
    pub name: Box<str>,
    /// The id of the plugin entity.
    pub id: Uuid,
    /// Plugins with a higher priority run first.
    pub priority: i32,
    /// `global`, or the scopes of the entity, such as `route and consumer`.
    pub scope: String,
    /// The less specific instances of this plugin that therefore do not run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<ReplacedPlugin>,
    /// The condition of the instance, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ExplainedCondition")]
    pub condition: Option<ExplainedCondition>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ExplainedCondition {
    /// The condition as it was written.
    pub text: String,
    /// Its value for this request. With `false` the plugin is skipped, and with `error` the client gets status 500.
    pub value: Word<ConditionOutcome>,
    /// The error, why the value is unknown, or why it is true although the request seems to be exempt.
    pub reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConditionOutcome {
    True,
    False,
    Error,
    Unknown,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct ReplacedPlugin {
    /// The id of the plugin entity.
    pub id: Uuid,
    /// `global`, or the scopes of the entity, such as `service`.
    pub scope: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ExplainedUpstream {
    /// The path and query that the target receives.
    pub uri: String,
    /// The id of the upstream, if the host of the service names one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Uuid")]
    pub id: Option<Uuid>,
    /// The name of this upstream.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Box<str>")]
    pub name: Option<Box<str>>,
    /// The rule by which a target is selected.
    pub selection: String,
    /// Up to 10 targets in the order of the tries, or the host and port of the service as a string.
    pub targets: Vec<HostOrTarget>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum HostOrTarget {
    Host(String),
    Target(ExplainedTarget),
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ExplainedTarget {
    /// The host and port of the target.
    pub target: Option<String>,
    /// The address that the host resolves to.
    pub address: String,
    /// The weight of the target.
    pub weight: Option<u32>,
    /// The region of the target.
    pub region: Option<Box<str>>,
}

impl ExplainedPlugin {
    /// Returns the value of the condition; true without one.
    pub(crate) fn outcome(&self) -> ConditionOutcome {
        self.condition.as_ref().and_then(|condition| condition.value.known()).unwrap_or(ConditionOutcome::True)
    }
}

impl ExplainedCondition {
    /// Returns the value with its reason.
    pub fn phrase(&self) -> String {
        let value = self.value.as_str();
        self.reason.as_ref().map_or_else(|| value.to_owned(), |reason| format!("{value}: {reason}"))
    }
}

impl Vocabulary for ConditionOutcome {
    const KNOWN: &[Self] = &[Self::True, Self::False, Self::Error, Self::Unknown];

    fn word(self) -> &'static str {
        match self {
            Self::True => "true",
            Self::False => "false",
            Self::Error => "error",
            Self::Unknown => "unknown",
        }
    }
}
