//! The plugin `http-log`: sends the log document of each exchange to an HTTP server.
//!
//! As in Kong, the certificate of an HTTPS server is not verified without `ssl_verify`, and a request is repeated if the
//! response has a status of 300 or above.
//!
//! Departures from Kong: the query of `http_endpoint` is sent, and `Retry-After` is obeyed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method};
use serde::Deserialize;
use tidegate_base::pace;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound, spelling_names};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::Doc;
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, DescribedCheck, DocumentRule, Field, Literal, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::syntax::url::UrlParts;
use tidegate_plugin_kit::decode::durations::{keepalive_ms, timeout_ms};
use tidegate_plugin_kit::decode::header_config::{header_name, spelled_header};
use tidegate_plugin_kit::fields::SSL_VERIFY;
use tidegate_plugin_kit::refusal::shown_text;

use crate::delivery::custom_fields::CUSTOM_FIELDS_BY_LUA;
use crate::delivery::log_plugin::{LogBatch, LogPlugin};
use crate::delivery::queue;
use crate::delivery::queue::driver::{DeliveryOutcome, Sink};
use crate::delivery::queue::options::QueueOptions;
use crate::old_fields::before_queue;

/// Maximum expected size in bytes of a request body. The first entry of a batch can be much larger than the others.
const RESERVED_LEN_MAX: usize = 16 << 20;

/// The definition of `http-log`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `http-log`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Logs,
    keywords: "access logs logging audit webhook splunk elasticsearch loki siem",
    main_fields: &["http_endpoint", "headers", "custom_fields_by_lua"],
    reach: Reach::LUA_FIELDS,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "http-log",
    priority: 12,
    config: RecordSchema::of(&[
        Field::string("http_endpoint").required().checks(&[Check::Format(&format::URL)]).referenceable().encrypted(),
        Field::string("method").default(Literal::Str("POST")).checks(&[Check::OneOf(&["POST", "PUT", "PATCH"])]),
        Field::string("content_type")
            .default(Literal::Str("application/json"))
            .checks(&[Check::OneOf(&["application/json", "application/json; charset=utf-8"])]),
        Field::number("timeout").default(Literal::Int(10_000)),
        Field::number("keepalive").default(Literal::Int(60_000)),
        before_queue!("http-log", retry_count),
        before_queue!("http-log", queue_size),
        before_queue!("http-log", flush_timeout),
        Field::map(
            "headers",
            &Field::string("").checks(&[Check::Described(&RESERVED_HEADERS), Check::Format(&format::HEADER_NAME)]),
            &Field::string("").referenceable(),
        ),
        Field::record("queue", &queue::options::RECORD).required(),
        CUSTOM_FIELDS_BY_LUA,
        SSL_VERIFY,
    ]),
    rules: &[DocumentRule::Custom {
        name: "",
        fields: &["config"],
        check: |plugin| double_authorization(plugin).into_iter().collect(),
    }],
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

/// Rejects headers that the plugin itself sets.
static RESERVED_HEADERS: DescribedCheck = DescribedCheck {
    members: &[(
        "match_none",
        Literal::Records(&[
            &[("err", Literal::Str("cannot contain 'Host' header")), ("pattern", Literal::Str("^[Hh][Oo][Ss][Tt]$"))],
            &[
                ("err", Literal::Str("cannot contain 'Content-Length' header")),
                ("pattern", Literal::Str("^[Cc][Oo][Nn][Tt][Ee][Nn][Tt]%-[Ll][Ee][nn][Gg][Tt][Hh]$")),
            ],
            &[
                ("err", Literal::Str("cannot contain 'Content-Type' header")),
                ("pattern", Literal::Str("^[Cc][Oo][Nn][Tt][Ee][Nn][Tt]%-[Tt][Yy][Pp][Ee]$")),
            ],
        ]),
    )],
    check: |name| {
        let name = name.as_str().unwrap_or_default();
        let reserved = ["Host", "Content-Length", "Content-Type"].into_iter().find(|it| it.eq_ignore_ascii_case(name));
        reserved.map_or(Ok(()), |reserved| Err(format!("cannot contain '{reserved}' header")))
    },
};

/// Returns an error if both `http_endpoint` and `headers` contain credentials.
fn double_authorization(plugin: &Doc) -> Option<Violation> {
    let config = plugin.get("config")?;
    let url = config.get("http_endpoint")?.as_str()?;
    let has_credentials = UrlParts::split(url).has_user;
    let has_header = config.get("headers")?.as_object()?.keys().any(|name| name.eq_ignore_ascii_case("authorization"));
    let text = "specifying both an 'Authorization' header and user info in 'http_endpoint' is not allowed";
    (has_credentials && has_header).then(|| Violation::Field("config", text.to_owned()))
}

#[derive(Deserialize)]
struct Config {
    http_endpoint: String,
    method: Option<String>,
    content_type: Option<String>,
    #[serde(deserialize_with = "timeout_ms")]
    timeout: Duration,
    #[serde(deserialize_with = "keepalive_ms")]
    keepalive: Duration,
    headers: Option<BTreeMap<String, String>>,
    ssl_verify: Option<bool>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let options = QueueOptions::from_plugin_config(build.config);
    let sends_list = options.max_batch_size > 1;
    let names: Vec<_> = config.headers.iter().flatten().filter_map(|(name, _)| spelled_header(name).ok()).collect();
    let outbound = spelling_names(&build.tools.outbound, &names);
    let sink = config
        .call()
        .map(|call| -> Arc<dyn Sink<_>> { Arc::new(HttpSink { outbound, call: call.into(), sends_list }) });
    Ok(Box::new(LogPlugin::new("http-log", &build, options, sink)))
}

impl Config {
    /// Returns the request without its body.
    fn call(&self) -> Result<HttpCall, String> {
        let url = HttpUrl::parse(&self.http_endpoint, self.ssl_verify == Some(true))
            .map_err(|reason| format!("http_endpoint: {reason}"))?;
        let target = url.target();
        let method = self.method.as_deref().unwrap_or("POST");
        Ok(HttpCall {
            method: Method::from_bytes(method.as_bytes()).map_err(|error| error.to_string())?,
            headers: self.headers(url.authorization)?,
            connect_timeout: self.timeout,
            timeout: self.timeout,
            keepalive: self.keepalive,
            ..HttpCall::post(url.remote, target, "")
        })
    }

    fn headers(&self, authorization: Option<HeaderValue>) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        for (name, value) in self.headers.iter().flatten() {
            let name = header_name(name)?;
            let value = utf8_value(value).map_err(|_| format!("the value of {name} has a line break"))?;
            headers.insert(name, value);
        }
        let content_type = self.content_type.as_deref().unwrap_or("application/json");
        headers.insert(CONTENT_TYPE, utf8_value(content_type).map_err(|error| error.to_string())?);
        headers.extend(authorization.map(|value| (AUTHORIZATION, value)));
        Ok(headers)
    }
}

/// Sends each batch as one request.
struct HttpSink {
    outbound: Arc<dyn Outbound>,
    /// The request without its body.
    call: Arc<HttpCall>,
    /// Whether the body is a JSON list of documents. Otherwise each batch has one document, and the body is this
    /// document.
    sends_list: bool,
}

impl Sink<Arc<LogEntry>> for HttpSink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        self.attempt(batch).map(DeliveryOutcome::into_result).boxed()
    }

    fn attempt(&self, batch: LogBatch) -> BoxFuture<'static, DeliveryOutcome> {
        let outbound = self.outbound.clone();
        let call = self.call.clone();
        let sends_list = self.sends_list;
        let send = async move {
            let body = match batch.len() {
                1 => body(&batch, sends_list),
                // Takes milliseconds.
                _ => pace::run_in_background(move || body(&batch, sends_list))
                    .await
                    .map_err(|error| error.to_string())?,
            };
            let reply = outbound.http(HttpCall { body: body.into(), ..HttpCall::clone(&call) }).await;
            reply.map(|reply| outcome(&call, &reply)).map_err(|error| error.to_string())
        };
        send.map(|sent| sent.unwrap_or_else(|reason| DeliveryOutcome::Failed { reason, pause: Duration::ZERO })).boxed()
    }
}

/// Returns the request body for a batch. It makes no intermediate copies: every retry serializes the batch again, and
/// the allocator holds freed memory for a second, so copies would pile up.
fn body(batch: &[Arc<LogEntry>], sends_list: bool) -> Vec<u8> {
    let entries: Vec<&LogEntry> = batch.iter().map(Arc::as_ref).collect();
    let expected_len = match entries[..] {
        [entry] if !sends_list => return entry.to_json().into_bytes(),
        [first, _, ..] => first.to_json().len().saturating_mul(entries.len()).min(RESERVED_LEN_MAX),
        _ => 0,
    };
    let mut body = Vec::with_capacity(expected_len + expected_len / 8);
    // Serializing cannot fail, because log entries have only string keys.
    let _ = serde_json::to_writer(&mut body, &entries);
    body
}

/// Returns the outcome for the response of the log server to `call`.
fn outcome(call: &HttpCall, reply: &HttpReply) -> DeliveryOutcome {
    let status = reply.status.as_u16();
    if status < 300 {
        return DeliveryOutcome::Accepted;
    }
    let server = &call.remote;
    let body = shown_text(&reply.body, call);
    let reason = format!("request to {server} returned status code {status} and body {body}");
    DeliveryOutcome::Failed { reason, pause: reply.retry_after(SystemTime::now()) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
