//! The plugin `azure-functions`: sends the request to an Azure function and responds with its response. The service of
//! the route is not used.

use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, EXPECT, HOST, HeaderName, HeaderValue};
use http::{HeaderMap, Method, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tidegate_core::plugin::chain::held_counts::HeldCounts;
use tidegate_core::plugin::tools::outbound::{HttpCall, Outbound, RemoteServer, secret_header_value};
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, Step,
};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::syntax::path;
use tidegate_plugin_kit::decode::body::forwarded_body;
use tidegate_plugin_kit::decode::durations::{keepalive_ms, timeout_ms};
use tidegate_plugin_kit::decode::header_config::{is_changeable, remove_connection_headers};
use tidegate_plugin_kit::fields::flag;
use tidegate_plugin_kit::steps::refuse;
use tokio::time::Instant;

/// The definition of `azure-functions`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `azure-functions`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Functions,
    keywords: "microsoft serverless faas",
    main_fields: &["appname", "functionname", "apikey", "clientid"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: true,
    forwarding: Some(Forwarding::REPLACES_SERVICE),
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "azure-functions",
    priority: 749,
    config: RecordSchema::of(&[
        Field::number("timeout").default(Literal::Int(600_000)),
        Field::number("keepalive").default(Literal::Int(60_000)),
        flag("https", true),
        flag("https_verify", false),
        Field::string("apikey").referenceable().encrypted(),
        Field::string("clientid").referenceable().encrypted(),
        Field::string("appname").required(),
        Field::string("hostdomain").required().default(Literal::Str("azurewebsites.net")),
        Field::string("routeprefix").default(Literal::Str("api")),
        Field::string("functionname").required(),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

/// Maximum length in bytes of a request body, and of the response of a function. In Kong, a function gets no body that
/// is longer than `nginx_http_client_body_buffer_size`.
const BODY_BYTES_MAX: usize = 8 << 20;

static KEY: HeaderName = HeaderName::from_static("x-functions-key");
static CLIENT_ID: HeaderName = HeaderName::from_static("x-functions-clientid");

#[derive(Deserialize)]
struct Config {
    #[serde(deserialize_with = "timeout_ms")]
    timeout: Duration,
    #[serde(deserialize_with = "keepalive_ms")]
    keepalive: Duration,
    https: Option<bool>,
    https_verify: Option<bool>,
    apikey: Option<String>,
    clientid: Option<String>,
    appname: String,
    hostdomain: String,
    routeprefix: Option<String>,
    functionname: String,
}

/// An instance of the plugin.
struct AzureFunction {
    outbound: Arc<dyn Outbound>,
    /// The request to the function without the parts that come from the client: method, query, headers and body.
    call: HttpCall,
    /// Headers that identify the gateway to the function; `None`: not sent. The client's headers of these names are
    /// always removed.
    identity: [(&'static HeaderName, Option<HeaderValue>); 2],
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let host = format!("{}.{}", config.appname, config.hostdomain);
    let remote = match config.https {
        Some(false) => RemoteServer::plain(&host, 80),
        _ => RemoteServer::tls(&host, 443, config.https_verify == Some(true)),
    };
    let parts = [config.routeprefix.as_deref().unwrap_or_default(), &config.functionname];
    let parts = parts.map(|part| part.trim_matches('/')).into_iter().filter(|part| !part.is_empty());
    let path: String = parts.flat_map(|part| ["/", part]).collect();
    let header = |name, value: Option<String>| value.map(|value| secret_header_value(name, &value)).transpose();
    Ok(Box::new(AzureFunction {
        outbound: Arc::clone(&build.tools.functions),
        call: HttpCall {
            connect_timeout: config.timeout,
            timeout: config.timeout,
            keepalive: config.keepalive,
            body_max: BODY_BYTES_MAX,
            ..HttpCall::get(remote, path::escape(path.as_bytes()))
        },
        identity: [(&KEY, header("apikey", config.apikey)?), (&CLIENT_ID, header("clientid", config.clientid)?)],
    }))
}

impl Plugin for AzureFunction {
    fn phases(&self) -> Phases {
        Phases { request_body_max: BODY_BYTES_MAX, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let Some(body) = forwarded_body(exchange).cloned().filter(|body| body.len() <= BODY_BYTES_MAX) else {
            return refuse(StatusCode::PAYLOAD_TOO_LARGE, "");
        };
        let mut call =
            HttpCall { method: exchange.method().clone(), headers: self.headers(exchange), body, ..self.call.clone() };
        // Azure responds with 411 if such a request has no length.
        if call.body.is_empty() && !matches!(call.method, Method::GET | Method::HEAD) {
            call.headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        if !exchange.query().is_empty() {
            call.target.extend(["?", &path::escape(exchange.query())]);
        }
        let started = Instant::now();
        let reply = self.outbound.http(call);
        HeldCounts::count_forwarded(exchange);
        Step::wait_for(async move {
            Step::Respond(match reply.await {
                Ok(mut reply) => {
                    remove_connection_headers(&mut reply.headers);
                    PluginResponse::relayed(reply.status, &reply.headers, reply.body, started.elapsed())
                }
                Err(error) => {
                    tracing::error!(%error, "azure-functions: the function did not respond");
                    let status = StatusCode::INTERNAL_SERVER_ERROR;
                    PluginResponse::json(status, &json!({"message": "An unexpected error occurred"}))
                }
            })
        })
    }
}

impl AzureFunction {
    /// Returns the headers of the client that the function receives, and those that identify the gateway.
    fn headers(&self, exchange: &Exchange<'_>) -> HeaderMap {
        // `Connection` applies to the client's headers only, so the edits of plugins come afterwards.
        let mut headers = exchange.request.header_map().clone();
        remove_connection_headers(&mut headers);
        let edits = &exchange.request_edits.headers;
        edits.apply(&mut headers);
        edits.lines().filter(|(name, _)| !is_changeable(name)).for_each(|(name, _)| drop(headers.remove(name)));
        [&HOST, &EXPECT, &KEY, &CLIENT_ID].into_iter().for_each(|name| drop(headers.remove(name)));
        let identity = self.identity.iter().filter_map(|(name, value)| Some(((*name).clone(), value.clone()?)));
        headers.extend(identity);
        headers
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_core::plugin::tools::outbound::{HttpReply, OutboundError};

    use super::*;
    use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with, reply};
    use crate::testing::{ExchangeFixture, describe};

    /// Returns the request that the function receives, and the response.
    async fn call(
        config: serde_json::Value,
        mut fixture: ExchangeFixture,
        response: Result<HttpReply, OutboundError>,
    ) -> (HttpCall, PluginResponse) {
        let fake = FakeTools::new(ToolScript { http: [response].into(), ..ToolScript::default() });
        let plugin = build_with("azure-functions", config, &fake, None);
        let Step::Wait(wait) = plugin.access(&mut fixture.exchange()) else { panic!("no call") };
        let Step::Respond(response) = wait.await(&mut fixture.exchange()) else { panic!("no response") };
        let [ToolCall::Http(call)] = &fake.calls()[..] else { panic!("not one call") };
        (call.clone(), response)
    }

    #[tokio::test]
    async fn the_request_is_forwarded_with_the_key_of_the_gateway() {
        let config = json!({"appname": "app", "functionname": "/f/", "routeprefix": "/api/v1/", "apikey": "own"});
        let mut fixture = ExchangeFixture::get("/any?a=1&b=\u{e9}").with_body("text/plain", "hello");
        fixture.request.method = Method::PUT;
        for (name, value) in
            [("host", "h"), ("x-functions-key", "theirs"), ("x-functions-clientid", "me"), ("x-a", "1")]
        {
            fixture = fixture.with_header(name, value);
        }
        let (call, _) = call(config, fixture, Ok(reply(200, ""))).await;
        assert_eq!(call.remote, RemoteServer::tls("app.azurewebsites.net", 443, false));
        assert_eq!(
            (call.method, &*call.target, &call.body[..]),
            (Method::PUT, "/api/v1/f?a=1&b=%C3%A9", &b"hello"[..])
        );
        let mut headers: Vec<_> = call.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
        headers.sort_unstable();
        let expected: [(_, &[u8]); 3] = [("content-type", b"text/plain"), ("x-a", b"1"), ("x-functions-key", b"own")];
        assert_eq!(headers, expected);
    }

    #[tokio::test]
    async fn the_response_of_the_function_is_relayed() {
        let config = json!({"appname": "app", "functionname": "f", "routeprefix": "/", "https": false});
        let mut response = reply(404, "none");
        response.headers.extend(
            [("x-b", "2"), ("transfer-encoding", "chunked")]
                .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))),
        );
        let fixture = || ExchangeFixture::get("/").with_body("text/plain", "");
        let (call, response) = call(config.clone(), fixture(), Ok(response)).await;
        assert_eq!((call.remote, &*call.target), (RemoteServer::plain("app.azurewebsites.net", 80), "/f"));
        let PluginResponse::Relayed { status, headers, body, .. } = response else { panic!("{response:?}") };
        assert_eq!((status, headers.len(), &body[..]), (StatusCode::NOT_FOUND, 1, &b"none"[..]));
        let (_, response) = self::call(config, fixture(), Err(OutboundError::Busy)).await;
        assert_eq!(describe(&Step::Respond(response)), "500 as it stands");
    }

    #[tokio::test]
    async fn the_client_cannot_undo_the_edits_of_plugins() {
        let fixture = ExchangeFixture::get("/").with_body("text/plain", "sent").with_header("x-a", "1");
        let mut fixture =
            fixture.with_header("connection", "x-a, x-consumer-id").with_header("x_consumer_id", "forged");
        fixture.request_edits.headers.set(&HeaderName::from_static("x-consumer-id"), HeaderValue::from_static("ann"));
        fixture.request_edits.body = Some("edited".into());
        let (call, _) = call(json!({"appname": "app", "functionname": "f"}), fixture, Ok(reply(200, ""))).await;
        let headers =
            ["x-consumer-id", "x_consumer_id", "x-a"].map(|name| call.headers.get(name).map(HeaderValue::as_bytes));
        assert_eq!((headers, &call.body[..]), ([Some(&b"ann"[..]), None, None], &b"edited"[..]));
    }

    #[tokio::test]
    async fn an_empty_body_is_sent_with_its_length() {
        for (method, expected) in [(Method::POST, Some("0")), (Method::DELETE, Some("0")), (Method::GET, None)] {
            let mut fixture = ExchangeFixture::get("/").with_body("text/plain", "");
            fixture.request.method = method;
            let config = json!({"appname": "app", "functionname": "f", "timeout": 0, "keepalive": 0});
            let (call, _) = call(config, fixture, Ok(reply(200, ""))).await;
            assert_eq!(call.headers.get(CONTENT_LENGTH).map(|value| value.to_str().unwrap()), expected);
            assert_eq!((call.timeout, call.keepalive), (Duration::from_secs(60), Duration::MAX));
        }
    }
}
