//! The config of `zipkin`.

use http::HeaderName;
use serde::{Deserialize, Deserializer};
use tidegate_plugin_kit::decode::header_config::header_name;

#[derive(Clone, Debug, Deserialize)]
pub struct ZipkinConfig {
    pub local_service_name: String,
    pub http_endpoint: Option<String>,
    pub sample_ratio: Option<f64>,
    pub default_service_name: Option<String>,
    pub include_credential: bool,
    pub traceid_byte_count: usize,
    /// The request header with further tags.
    #[serde(deserialize_with = "header")]
    pub tags_header: HeaderName,
    pub static_tags: Option<Vec<StaticTag>>,
    pub http_span_name: SpanName,
    pub http_response_header_for_traceid: Option<String>,
    pub phase_duration_flavor: PhaseFlavor,
}

#[derive(Clone, Debug, Deserialize)]
pub struct StaticTag {
    pub name: String,
    pub value: String,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum SpanName {
    Method,
    MethodPath,
}

/// How the times of the phases are reported.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum PhaseFlavor {
    Annotations,
    Tags,
}

fn header<'de, D: Deserializer<'de>>(deserializer: D) -> Result<HeaderName, D::Error> {
    header_name(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}
