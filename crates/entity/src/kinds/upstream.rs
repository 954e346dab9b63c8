//! The kind `upstreams`: virtual hosts whose requests are distributed over targets. A service uses an upstream by
//! having its name as host.

use serde_json::Value;

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::format;
use crate::declare::rules::value_at;
use crate::declare::violations::Violations;
use crate::declare::{
    Check, Declaration, DocumentRule, Field, FieldMatch, KindEndpoint, Literal, OnDelete, RecordSchema,
};
use crate::doc::{Doc, Reference};
use crate::kinds::setting_tags;
use crate::kinds::upstream_tags::UpstreamTags;

pub static DECLARATION: Declaration = Declaration {
    name: "upstreams",
    path: Some("upstreams"),
    nested_path: "upstreams",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        CREATED_AT,
        Field::string("name").required().unique().checks(&[Check::Format(&format::UPSTREAM_NAME)]),
        UPDATED_AT,
        Field::string("algorithm")
            .default(Literal::Str("round-robin"))
            .checks(&[Check::OneOfOrNewer(ALGORITHMS, &["sticky-sessions"])]),
        hash_input("hash_on"),
        hash_input("hash_fallback"),
        Field::string("hash_on_header").checks(HEADER_NAME),
        Field::string("hash_fallback_header").checks(HEADER_NAME),
        Field::string("hash_on_cookie").checks(&[Check::Format(&format::COOKIE_NAME)]),
        Field::string("hash_on_cookie_path").default(Literal::Str("/")).checks(PATH),
        Field::string("hash_on_query_arg"),
        Field::string("hash_fallback_query_arg"),
        Field::string("hash_on_uri_capture"),
        Field::string("hash_fallback_uri_capture"),
        Field::integer("slots").default(Literal::Int(10_000)).checks(&[Check::Between(10, 65536)]),
        Field::record("healthchecks", &HEALTHCHECKS).required(),
        TAGS,
        Field::string("host_header").checks(&[Check::Format(&format::HOST_WITH_OPTIONAL_PORT)]),
        Field::foreign("client_certificate", "certificates", OnDelete::Restrict),
        Field::boolean("use_srv_name").default(Literal::Bool(false)),
        // Added in Kong 3.11.
        Field::string("sticky_sessions_cookie").tidegate_only().checks(&[Check::Format(&format::COOKIE_NAME)]),
        Field::string("sticky_sessions_cookie_path").tidegate_only().checks(PATH),
    ],
    rules: &[
        needs("hash_on", "header", "hash_on_header"),
        needs("hash_fallback", "header", "hash_fallback_header"),
        needs("hash_on", "cookie", "hash_on_cookie"),
        needs("hash_fallback", "cookie", "hash_on_cookie"),
        fallback("none", &["none"]),
        fallback("cookie", &["none"]),
        fallback("consumer", &["none", "ip", "header", "cookie", "path", "query_arg", "uri_capture"]),
        fallback("ip", &["none", "consumer", "header", "cookie", "path", "query_arg", "uri_capture"]),
        fallback("path", &["none", "consumer", "header", "cookie", "query_arg", "ip", "uri_capture"]),
        DocumentRule::Distinct(&["hash_on_header", "hash_fallback_header"]),
        needs("hash_on", "query_arg", "hash_on_query_arg"),
        needs("hash_fallback", "query_arg", "hash_fallback_query_arg"),
        DocumentRule::Distinct(&["hash_on_query_arg", "hash_fallback_query_arg"]),
        needs("hash_on", "uri_capture", "hash_on_uri_capture"),
        needs("hash_fallback", "uri_capture", "hash_fallback_uri_capture"),
        DocumentRule::Distinct(&["hash_on_uri_capture", "hash_fallback_uri_capture"]),
    ],
    rewrite: Some(align_algorithm),
    endpoints: &[
        KindEndpoint { path: &["*", "health"], methods: "GET, HEAD, OPTIONS", name: "upstream-health", tag_of: None },
        KindEndpoint {
            path: &["*", "targets", "all"],
            methods: "GET, HEAD, OPTIONS",
            name: "all-targets",
            tag_of: None,
        },
        KindEndpoint {
            path: &["*", "targets", "*", "healthy"],
            methods: "OPTIONS, PUT",
            name: "target-healthy",
            tag_of: None,
        },
        KindEndpoint {
            path: &["*", "targets", "*", "unhealthy"],
            methods: "OPTIONS, PUT",
            name: "target-unhealthy",
            tag_of: None,
        },
        KindEndpoint {
            path: &["*", "targets", "*", "*", "healthy"],
            methods: "OPTIONS, PUT",
            name: "target-healthy",
            tag_of: None,
        },
        KindEndpoint {
            path: &["*", "targets", "*", "*", "unhealthy"],
            methods: "OPTIONS, PUT",
            name: "target-unhealthy",
            tag_of: None,
        },
    ],
    notices: Some(notices),
    tag_warnings: Some(|doc| setting_tags::misspelt(doc, "upstreams")),
    ..Declaration::EMPTY
};

const ALGORITHMS: &[&str] = &["consistent-hashing", "least-connections", "round-robin", "latency"];
const HASH_INPUTS: &[&str] = &["none", "consumer", "ip", "header", "cookie", "path", "query_arg", "uri_capture"];
const HEADER_NAME: &[Check] = &[Check::Format(&format::HEADER_NAME)];
const PATH: &[Check] = &[Check::Format(&format::PATH)];
/// Allowed range for the number of successes or failures after which the health of a target changes. 0 turns the check
/// off.
const COUNT: &[Check] = &[Check::Between(0, 255)];
const SECONDS: &[Check] = &[Check::Between(0, 65535)];

static STATUS: Field = Field::integer("").checks(&[Check::Between(100, 999)]);
static HEADER: Field = Field::string("").checks(HEADER_NAME);
static HEADER_VALUES: Field = Field::array("", &HEADER_VALUE);
static HEADER_VALUE: Field = Field::string("");

static HEALTHCHECKS: RecordSchema = RecordSchema::of(&[
    Field::record("active", &ACTIVE).required(),
    Field::record("passive", &PASSIVE).required(),
    // Percentage of the targets' total weight that must be healthy for the upstream to be healthy.
    Field::number("threshold").default(Literal::Int(0)).checks(&[Check::Between(0, 100)]),
]);

/// Active health checks: requests that the gateway sends to the targets.
static ACTIVE: RecordSchema = RecordSchema::of(&[
    probe_type(),
    Field::number("timeout").default(Literal::Int(1)).checks(SECONDS),
    Field::integer("concurrency").default(Literal::Int(10)).checks(&[Check::Between(1, 2_147_483_648)]),
    Field::string("http_path").default(Literal::Str("/")).checks(PATH),
    Field::string("https_sni").checks(&[Check::Format(&format::SNI)]),
    Field::boolean("https_verify_certificate").required().default(Literal::Bool(true)),
    Field::map("headers", &HEADER, &HEADER_VALUES),
    Field::record(
        "healthy",
        &RecordSchema::of(&[
            Field::number("interval").default(Literal::Int(0)).checks(SECONDS),
            statuses(&[200, 302]),
            count("successes"),
        ]),
    )
    .required(),
    Field::record(
        "unhealthy",
        &RecordSchema::of(&[
            Field::number("interval").default(Literal::Int(0)).checks(SECONDS),
            statuses(&[429, 404, 500, 501, 502, 503, 504, 505]),
            count("tcp_failures"),
            count("timeouts"),
            count("http_failures"),
        ]),
    )
    .required(),
]);

/// Passive health checks, based on the responses to clients' requests.
static PASSIVE: RecordSchema = RecordSchema::of(&[
    probe_type(),
    Field::record(
        "healthy",
        &RecordSchema::of(&[
            statuses(&[200, 201, 202, 203, 204, 205, 206, 207, 208, 226, 300, 301, 302, 303, 304, 305, 306, 307, 308]),
            count("successes"),
        ]),
    )
    .required(),
    Field::record(
        "unhealthy",
        &RecordSchema::of(&[
            statuses(&[429, 500, 503]),
            count("tcp_failures"),
            count("timeouts"),
            count("http_failures"),
        ]),
    )
    .required(),
]);

const fn hash_input(name: &'static str) -> Field {
    Field::string(name).default(Literal::Str("none")).checks(&[Check::OneOf(HASH_INPUTS)])
}

const fn probe_type() -> Field {
    Field::string("type")
        .default(Literal::Str("http"))
        .checks(&[Check::OneOf(&["tcp", "http", "https", "grpc", "grpcs"])])
}

const fn statuses(default: &'static [i64]) -> Field {
    Field::array("http_statuses", &STATUS).default(Literal::Ints(default))
}

const fn count(name: &'static str) -> Field {
    Field::integer(name).default(Literal::Int(0)).checks(COUNT)
}

/// Returns the rule that `field` is required while the hash input in `input` is `value`.
const fn needs(input: &'static str, value: &'static str, field: &'static str) -> DocumentRule {
    DocumentRule::when(input, FieldMatch::Eq(value), field, FieldMatch::Required)
}

/// Returns the rule that `hash_fallback` must be one of `allowed` while `hash_on` is `value`.
const fn fallback(value: &'static str, allowed: &'static [&'static str]) -> DocumentRule {
    DocumentRule::when("hash_on", FieldMatch::Eq(value), "hash_fallback", FieldMatch::Is(Check::OneOf(allowed)))
}

/// Makes `algorithm` and `hash_on` agree, as Kong does: an algorithm without hashing resets `hash_on`, and `hash_on`
/// determines whether requests are hashed.
fn align_algorithm(sent: &mut Doc, _: Option<&Doc>) -> Result<(), Violations> {
    if matches!(value_at(sent, "algorithm").as_str(), Some("least-connections" | "latency" | "sticky-sessions")) {
        sent.insert("hash_on".to_owned(), "none".into());
        return Ok(());
    }
    let algorithm = match sent.get("hash_on") {
        Some(Value::Null) => {
            sent.insert("hash_on".to_owned(), "none".into());
            return Ok(());
        }
        Some(Value::String(input)) if input == "none" => "round-robin",
        Some(Value::String(input)) if HASH_INPUTS.contains(&input.as_str()) => "consistent-hashing",
        // The value is absent or invalid.
        _ => return Ok(()),
    };
    // An invalid algorithm is left for validation.
    if value_at(sent, "algorithm").as_str().is_none_or(|sent| ALGORITHMS.contains(&sent)) {
        sent.insert("algorithm".to_owned(), algorithm.into());
    }
    Ok(())
}

/// Returns warnings about settings that the data plane does not apply. As in Kong, active checks of HTTP upstreams need
/// the type `http` or `https`; Kong ignores the others silently.
fn notices(doc: &Doc) -> Vec<&'static str> {
    let UpstreamTags { locality, mut warnings, .. } = UpstreamTags::parse(setting_tags::tags(doc));
    let is_set = |field: &str| value_at(doc, &format!("healthchecks.{field}")).as_f64() > Some(0.0);
    let counts_timeouts = is_set("passive.unhealthy.timeouts")
        || (is_set("active.unhealthy.timeouts") && is_set("active.healthy.interval"));
    if locality.is_some() && !counts_timeouts {
        warnings.push(
            "no health check counts timeouts, so with the tag locality each request waits for a target that has gone \
             silent: set healthchecks.active.unhealthy.timeouts and healthchecks.active.healthy.interval",
        );
    }
    warnings
}

/// Returns the warning about an upstream with active checks of the type `tcp`, for a node without listeners for streams.
pub fn tcp_checks_notice(doc: &Doc) -> Option<&'static str> {
    let interval = |state: &str| value_at(doc, &format!("healthchecks.active.{state}.interval")).as_f64();
    let is_enabled = ["healthy", "unhealthy"].into_iter().filter_map(interval).any(|seconds| seconds > 0.0);
    (is_enabled && *value_at(doc, "healthchecks.active.type") == "tcp").then_some(
        "active health checks have no effect with the type tcp, unless a service for streams uses the upstream",
    )
}

/// The fields of an upstream that the data plane uses.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct Upstream {
    pub id: uuid::Uuid,
    pub name: String,
    pub algorithm: Option<String>,
    pub hash_on: Option<String>,
    pub hash_fallback: Option<String>,
    pub hash_on_header: Option<String>,
    pub hash_fallback_header: Option<String>,
    pub hash_on_cookie: Option<String>,
    pub hash_on_cookie_path: Option<String>,
    pub hash_on_query_arg: Option<String>,
    pub hash_fallback_query_arg: Option<String>,
    pub hash_on_uri_capture: Option<String>,
    pub hash_fallback_uri_capture: Option<String>,
    pub slots: Option<u32>,
    pub healthchecks: HealthChecks,
    pub host_header: Option<String>,
    pub use_srv_name: Option<bool>,
    pub client_certificate: Option<Reference>,
    pub sticky_sessions_cookie: Option<String>,
    pub sticky_sessions_cookie_path: Option<String>,
    pub tags: Option<Vec<String>>,
}

/// The field `healthchecks`.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct HealthChecks {
    pub threshold: Option<f64>,
    pub active: ActiveChecks,
    pub passive: PassiveChecks,
}

/// Active health checks. Times are in seconds.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct ActiveChecks {
    #[serde(rename = "type")]
    pub protocol: Option<String>,
    pub timeout: Option<f64>,
    pub concurrency: Option<u32>,
    pub http_path: Option<String>,
    pub https_sni: Option<String>,
    pub https_verify_certificate: Option<bool>,
    pub headers: Option<std::collections::BTreeMap<String, Vec<String>>>,
    pub healthy: HealthyRule,
    pub unhealthy: UnhealthyRule,
}

/// Passive health checks.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct PassiveChecks {
    pub healthy: HealthyRule,
    pub unhealthy: UnhealthyRule,
}

/// When an address becomes healthy. `interval` is the time between active checks in seconds; passive checks have none.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct HealthyRule {
    pub interval: Option<f64>,
    pub http_statuses: Option<Vec<u16>>,
    pub successes: Option<u8>,
}

/// When an address becomes unhealthy. `interval` is the time between active checks in seconds; passive checks have
/// none.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct UnhealthyRule {
    pub interval: Option<f64>,
    pub http_statuses: Option<Vec<u16>>,
    pub tcp_failures: Option<u8>,
    pub timeouts: Option<u8>,
    pub http_failures: Option<u8>,
}
