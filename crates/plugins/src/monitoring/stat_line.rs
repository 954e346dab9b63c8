//! Lines of the StatsD protocol, for the plugins statsd and datadog: the values of an exchange, and their types.

use std::fmt::Write;

use serde::Deserialize;
use tidegate_core::plugin::entry::LoggedHttp;
use tidegate_entity::kinds::consumer::Consumer;
use uuid::Uuid;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StatType {
    Counter,
    Gauge,
    Histogram,
    Meter,
    Set,
    Timer,
    Distribution,
}

/// A metric with one value per exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExchangeFigure {
    RequestCount,
    RequestSize,
    ResponseSize,
    Latency,
    UpstreamLatency,
    KongLatency,
}

/// The member of a consumer that identifies it in metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsumerIdentifier {
    ConsumerId,
    CustomId,
    Username,
}

impl StatType {
    fn code(self) -> &'static str {
        match self {
            Self::Counter => "c",
            Self::Gauge => "g",
            Self::Histogram => "h",
            Self::Meter => "m",
            Self::Set => "s",
            Self::Timer => "ms",
            Self::Distribution => "d",
        }
    }
}

impl ExchangeFigure {
    /// Returns the name in the line.
    pub fn name(self) -> &'static str {
        match self {
            Self::RequestCount => "request.count",
            Self::RequestSize => "request.size",
            Self::ResponseSize => "response.size",
            Self::Latency => "latency",
            Self::UpstreamLatency => "upstream_latency",
            Self::KongLatency => "kong_latency",
        }
    }

    /// Returns the value: a number, bytes or milliseconds. `None`: the request was not proxied, so it has no upstream
    /// latency.
    pub fn value(self, http: &LoggedHttp) -> Option<u64> {
        match self {
            Self::RequestCount => Some(1),
            Self::RequestSize => Some(http.request.size),
            Self::ResponseSize => Some(http.response.size),
            Self::Latency => Some(http.latencies.request_ms),
            Self::UpstreamLatency => http.latencies.proxy_ms,
            Self::KongLatency => Some(http.latencies.kong_ms),
        }
    }
}

impl ConsumerIdentifier {
    /// Returns the identifier of a consumer; `None` if it lacks the member.
    pub fn of(self, consumer: &Consumer) -> Option<String> {
        match self {
            Self::ConsumerId => Some(consumer.id.to_string()),
            Self::CustomId => consumer.custom_id.clone(),
            Self::Username => consumer.username.clone(),
        }
    }
}

/// The members of a service that identify it in metrics.
#[derive(Debug, Deserialize)]
pub struct ServiceIdentity {
    pub id: Uuid,
    pub name: Option<String>,
    pub host: String,
}

impl ServiceIdentity {
    /// Returns the name, or the host if the service has no name.
    pub fn name_or_host(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.host)
    }
}

/// Returns `:VALUE|TYPE`, and `|@RATE` if the sample rate is not 1. As in Kong, the rate is stated, but every exchange
/// is sent.
pub fn value_and_type(value: &str, stat_type: StatType, sample_rate: Option<f64>) -> String {
    let mut text = format!(":{value}|{}", stat_type.code());
    if let Some(rate) = sample_rate.filter(|rate| *rate != 1.0) {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "|@{rate}");
    }
    text
}

/// Returns text as a part of a name, as a tag or as the member of a set. White space, control characters and the
/// delimiters of all dialects of the protocol become `_`, so the text cannot end its part or begin another line.
pub(crate) fn without_delimiters(text: &str) -> String {
    text.replace(
        |c: char| matches!(c, ':' | '|' | ',' | '#' | '@' | '[' | ']') || c.is_whitespace() || c.is_control(),
        "_",
    )
}
