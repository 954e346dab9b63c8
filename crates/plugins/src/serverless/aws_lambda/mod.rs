//! The plugin `aws-lambda`: calls an AWS Lambda function and responds with its result. The service of the route is not
//! used.
//!
//! The certificate of AWS is verified. That of a server that the config names as `host` is only with `ssl_verify`.

mod function_response;
mod gateway_event;
mod json_text;
mod payload;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use serde::Deserialize;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::http1::spelling::GivenSpelling;
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::held_counts::HeldCounts;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpProxy, Outbound, RemoteServer, spelling_names};
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, Step,
};
use tidegate_entity::declare::format;
use tidegate_entity::declare::rules;
use tidegate_entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::reach::{CLOUD, Reach, is_set};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::aws::aws_host;
use tidegate_plugin_kit::aws::credential_cache::CredentialCache;
use tidegate_plugin_kit::aws::credential_chain::{CredentialChain, CredentialSources};
use tidegate_plugin_kit::aws::credentials::AwsCredentials;
use tidegate_plugin_kit::aws::environment::AwsEnvironment;
use tidegate_plugin_kit::aws::signature::{ENCODED, SIGNATURE_NAMES, SigningScope, sign};
use tidegate_plugin_kit::aws::token_service::{AwsRole, TokenService};
use tidegate_plugin_kit::decode::body::forwarded_body;
use tidegate_plugin_kit::decode::durations::{keepalive_ms, timeout_ms};
use tidegate_plugin_kit::decode::header_config::{final_status, header_value};
use tidegate_plugin_kit::fields::{SSL_VERIFY, flag, host, port};
use tidegate_plugin_kit::refusal::without_secrets;
use tidegate_plugin_kit::steps::{refuse, wait_then};
use tokio::time::Instant;

use crate::serverless::aws_lambda::function_response::{ResponseOptions, respond};
use crate::serverless::aws_lambda::payload::{PayloadOptions, payload};

/// The definition of `aws-lambda`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `aws-lambda`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Functions,
    keywords: "amazon serverless faas",
    main_fields: &[
        "function_name",
        "aws_region",
        "aws_key",
        "aws_secret",
        "awsgateway_compatible",
        "is_proxy_integration",
    ],
    reach: Reach::ByConfig(uses_cloud_of_node),
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: Some(Forwarding::REPLACES_SERVICE),
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "aws-lambda",
    priority: 750,
    config: RecordSchema::of(&[
        Field::number("timeout").required().default(Literal::Int(60_000)),
        Field::number("keepalive").required().default(Literal::Int(60_000)),
        Field::string("aws_key").referenceable().encrypted(),
        Field::string("aws_secret").referenceable().encrypted(),
        Field::string("aws_assume_role_arn").referenceable().encrypted(),
        Field::string("aws_role_session_name").default(Literal::Str("kong")),
        Field::string("aws_sts_endpoint_url").checks(&[Check::Format(&format::URL)]),
        host("aws_region"),
        Field::string("function_name"),
        Field::string("qualifier"),
        Field::string("invocation_type")
            .required()
            .default(Literal::Str("RequestResponse"))
            .checks(&[Check::OneOf(&["RequestResponse", "Event", "DryRun"])]),
        Field::string("log_type").required().default(Literal::Str("Tail")).checks(&[Check::OneOf(&["Tail", "None"])]),
        host("host"),
        port("port").default(Literal::Int(443)),
        flag("disable_https", false),
        SSL_VERIFY,
        Field::integer("unhandled_status").checks(&[Check::Between(100, 999)]),
        flag("forward_request_method", false),
        flag("forward_request_uri", false),
        flag("forward_request_headers", false),
        flag("forward_request_body", false),
        flag("is_proxy_integration", false),
        flag("awsgateway_compatible", false),
        Field::string("proxy_url").checks(&[Check::Format(&format::URL)]),
        flag("skip_large_bodies", true),
        flag("base64_encode_body", true),
        Field::string("aws_imds_protocol_version")
            .required()
            .default(Literal::Str("v1"))
            .checks(&[Check::OneOf(&["v1", "v2"])]),
        Field::string("empty_arrays_mode")
            .required()
            .default(Literal::Str("legacy"))
            .checks(&[Check::OneOf(&["legacy", "correct"])]),
    ]),
    rules: &[
        DocumentRule::MutuallyRequired(&["config.aws_key", "config.aws_secret"]),
        DocumentRule::Custom {
            name: "",
            fields: &["config.proxy_url"],
            check: |plugin| {
                let url = rules::value_at(plugin, "config.proxy_url").as_str().unwrap_or_default();
                let is_http = url.split_once("://").is_none_or(|(scheme, _)| scheme == "http");
                let error = Violation::Entity("proxy_url scheme must be http".to_owned());
                if is_http { Vec::new() } else { vec![error] }
            },
        },
    ],
    ..PluginDeclaration::EMPTY
};

/// Maximum length in bytes of a request body, and of the result of a function. This is the limit of AWS.
const PAYLOAD_BYTES_MAX: usize = 6 << 20;

/// The characters that are encoded in the name of a function. An ARN has colons, which AWS accepts as they are.
const ENCODED_IN_NAME: &AsciiSet = &ENCODED.remove(b':');

static INVOCATION_TYPE: StaticHeaderName = header_name!("x-amz-invocation-type");
static LOG_TYPE: StaticHeaderName = header_name!("x-amz-log-type");

#[derive(Deserialize)]
struct Config {
    #[serde(deserialize_with = "timeout_ms")]
    timeout: Duration,
    #[serde(deserialize_with = "keepalive_ms")]
    keepalive: Duration,
    aws_key: Option<String>,
    aws_secret: Option<String>,
    aws_assume_role_arn: Option<String>,
    aws_role_session_name: Option<String>,
    aws_sts_endpoint_url: Option<String>,
    aws_region: Option<String>,
    function_name: Option<String>,
    qualifier: Option<String>,
    invocation_type: String,
    log_type: String,
    host: Option<String>,
    port: Option<u16>,
    disable_https: Option<bool>,
    ssl_verify: Option<bool>,
    unhandled_status: Option<u16>,
    is_proxy_integration: Option<bool>,
    proxy_url: Option<String>,
    skip_large_bodies: Option<bool>,
    empty_arrays_mode: String,
}

/// An instance of the plugin. The function is shared with the futures of requests that wait for it.
struct AwsLambda {
    function: Arc<LambdaFunction>,
    payload: PayloadOptions,
    /// Maximum length in bytes of a request body that the function receives.
    body_bytes_max: usize,
    /// Whether the function is called without a body that is longer. If not, the client gets status 413.
    skips_large_bodies: bool,
}

/// The function, and how it is called.
struct LambdaFunction {
    outbound: Arc<dyn Outbound>,
    credentials: CredentialCache,
    region: String,
    /// The request to the function without its body and signature.
    call: HttpCall,
    response: ResponseOptions,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    // Unit tests must not use the region or the credentials of the machine.
    let environment = AwsEnvironment { variable: &|name| if cfg!(test) { None } else { std::env::var(name).ok() } };
    let region = config.aws_region.clone().or_else(|| environment.region()).ok_or("no region specified")?;
    let names = [&INVOCATION_TYPE, &LOG_TYPE].into_iter().chain(SIGNATURE_NAMES);
    let outbound = &spelling_names(&build.tools.functions, &names.map(SpelledName::from).collect::<Vec<_>>());
    let skips_large_bodies = config.skip_large_bodies != Some(false);
    let function = LambdaFunction {
        outbound: Arc::clone(outbound),
        credentials: CredentialCache::new(config.credential_chain(&region, &environment, outbound)?),
        call: config.call(&region)?,
        region,
        response: ResponseOptions {
            is_proxy_integration: config.is_proxy_integration == Some(true),
            unhandled_status: config.unhandled_status.map(final_status).transpose()?,
            replaces_empty_lists: config.empty_arrays_mode == "legacy",
        },
    };
    Ok(Box::new(AwsLambda {
        function: Arc::new(function),
        payload: PayloadOptions::deserialize(build.config).map_err(|error| error.to_string())?,
        body_bytes_max: if skips_large_bodies { build.tools.body_buffer_bytes } else { PAYLOAD_BYTES_MAX },
        skips_large_bodies,
    }))
}

impl Config {
    /// Returns the request to the function without its body and signature.
    fn call(&self, region: &str) -> Result<HttpCall, String> {
        let name = self.function_name.as_deref().ok_or("function_name is not set")?;
        let name = utf8_percent_encode(name, ENCODED_IN_NAME);
        let qualifier = self.qualifier.as_deref().map(|text| utf8_percent_encode(text, ENCODED).to_string());
        let query = qualifier.map_or_else(String::new, |qualifier| format!("?Qualifier={qualifier}"));
        let target = format!("/2015-03-31/functions/{name}/invocations{query}");
        let mut call = HttpCall::post(self.remote(region)?, target, "");
        call.headers.insert(INVOCATION_TYPE.header.clone(), header_value(&self.invocation_type)?);
        call.headers.insert(LOG_TYPE.header.clone(), header_value(&self.log_type)?);
        Ok(HttpCall {
            connect_timeout: self.timeout,
            timeout: self.timeout,
            keepalive: self.keepalive,
            body_max: PAYLOAD_BYTES_MAX,
            ..call
        })
    }

    fn remote(&self, region: &str) -> Result<RemoteServer, String> {
        let host = self.host.clone().unwrap_or_else(|| aws_host("lambda", region));
        let remote = match (self.disable_https, self.port.unwrap_or(443)) {
            (Some(true), port) => RemoteServer::plain(&host, port),
            (_, port) => RemoteServer::tls(&host, port, self.host.is_none() || self.ssl_verify == Some(true)),
        };
        Ok(RemoteServer { proxy: self.proxy()?, ..remote })
    }

    fn proxy(&self) -> Result<Option<Arc<HttpProxy>>, String> {
        let Some(url) = &self.proxy_url else { return Ok(None) };
        let HttpUrl { remote, authorization, .. } =
            HttpUrl::parse(url, true).map_err(|reason| format!("proxy_url: {reason}"))?;
        Ok(Some(Arc::new(HttpProxy { host: remote.host, port: remote.port, authorization })))
    }

    fn credential_chain(
        &self,
        region: &str,
        environment: &AwsEnvironment<'_>,
        outbound: &Arc<dyn Outbound>,
    ) -> Result<CredentialChain, String> {
        let sources = match (&self.aws_key, &self.aws_secret) {
            (Some(key), Some(secret)) => {
                CredentialSources::Keys(AwsCredentials::keys(key.clone(), secret.clone(), None))
            }
            _ => environment.sources(),
        };
        let session_name = self.aws_role_session_name.clone().unwrap_or_else(|| "kong".to_owned());
        let endpoint = match &self.aws_sts_endpoint_url {
            Some(url) => HttpUrl::parse(url, false).map_err(|reason| format!("aws_sts_endpoint_url: {reason}"))?,
            None => HttpUrl::parse(&format!("https://{}", aws_host("sts", region)), true)?,
        };
        Ok(CredentialChain {
            sources,
            role: self.aws_assume_role_arn.clone().map(|arn| AwsRole { arn, session_name, external_id: None }),
            token_service: TokenService {
                outbound: Arc::clone(outbound),
                remote: RemoteServer { proxy: self.proxy()?, ..endpoint.remote },
                path: endpoint.path,
                region: region.to_owned(),
            },
            outbound: Arc::clone(outbound),
        })
    }
}

impl Plugin for AwsLambda {
    fn phases(&self) -> Phases {
        Phases { request_body_max: self.body_bytes_max, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        // The body can be longer if another plugin for this request accepts longer ones.
        let body = forwarded_body(exchange).filter(|body| body.len() <= self.body_bytes_max);
        if body.is_none() && !self.skips_large_bodies {
            return refuse(StatusCode::PAYLOAD_TOO_LARGE, "");
        }
        if body.is_none() {
            let bytes_max = self.body_bytes_max;
            log_throttled!(warn, bytes_max, "aws-lambda: request body left out because it is too long");
        }
        let payload = payload(exchange, body.filter(|body| !body.is_empty()), self.payload);
        let function = Arc::clone(&self.function);
        let now_s = exchange.now_s;
        HeldCounts::count_forwarded(exchange);
        wait_then(async move { function.invoke(payload.into(), now_s).await }, |exchange, result| match result {
            Ok((response, spelling)) => {
                exchange.extensions.spelling.add_all(&spelling);
                Step::Respond(response)
            }
            Err(reason) => Step::Fail(format!("aws-lambda: {reason}").into()),
        })
    }
}

impl LambdaFunction {
    /// Calls the function and returns the response to the client. `now_s`: the current Unix time in seconds.
    async fn invoke(&self, payload: Bytes, now_s: u64) -> Result<(PluginResponse, GivenSpelling), String> {
        let started = Instant::now();
        let credentials = self.credentials.credentials(now_s).await?;
        let mut call = HttpCall { body: payload, ..self.call.clone() };
        sign(&mut call, &credentials, SigningScope { region: &self.region, service: "lambda" }, now_s)?;
        let reply = self.outbound.http(call).await.map_err(|error| error.to_string())?;
        if reply.status.as_u16() >= 400 {
            return Err(format!(
                "the service returned status code {}: {}",
                reply.status.as_u16(),
                without_secrets(&message(&reply.body), credentials.sent_values())
            ));
        }
        let mut spelling = GivenSpelling::default();
        let response = respond(reply, started.elapsed(), self.response, &mut spelling);
        Ok((response, spelling))
    }
}

/// Returns the message in the JSON document of an error.
fn message(document: &[u8]) -> String {
    #[derive(Deserialize)]
    struct ErrorDocument {
        #[serde(alias = "Message")]
        message: String,
    }
    serde_json::from_slice(document).map_or_else(|_| "no message".to_owned(), |error: ErrorDocument| error.message)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod credential_tests;
fn uses_cloud_of_node(config: &serde_json::Value) -> Option<String> {
    let has_keys = is_set(&config["aws_key"]) && is_set(&config["aws_secret"]);
    (!has_keys).then(|| format!("{CLOUD}, without aws_key and aws_secret"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
