//! The plugin `cors` (cross-origin resource sharing): responds to preflight requests of browsers, and adds to all other
//! responses the headers that allow web sites of other origins to read them.
//!
//! A preflight request is an `OPTIONS` request that a browser sends before the actual request. As in Kong, the plugin
//! receives it only if its route accepts the method `OPTIONS`.
//!
//! Departures from Kong: `exposed_headers` extends the service's list instead of replacing it, and the headers of limits
//! are always exposed.

mod origins;
pub(crate) mod review;

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD,
    HeaderMap, HeaderName, HeaderValue, ORIGIN, VARY,
};
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use smallvec::SmallVec;
use tidegate_core::http1::head_fields::HeadFields;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::limit_reports::exposure::{is_limit_header, join_lists};
use tidegate_core::plugin::values::short_value::text_of;
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, Step,
};
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::syntax::bounded_regex::pcre::ConfiguredPattern;
use tidegate_plugin_kit::decode::header_config::header_value;
use tidegate_plugin_kit::fields::{TEXT, flag};

use crate::security::cors::origins::{AllowedOrigin, AllowedOrigins, pattern_message};

/// The definition of `cors`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `cors`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "cross-origin cross origin browser frontend fetch access-control-allow-origin",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "cors",
    priority: 2000,
    config: RecordSchema::of(&[
        Field::array("origins", &Field::string("").checks(&[Check::Custom(check_origin)])),
        Field::array("headers", &TEXT),
        Field::array("exposed_headers", &TEXT),
        Field::array("methods", &Field::string("").checks(&[Check::OneOf(METHODS)])).default(Literal::Strs(METHODS)),
        Field::number("max_age"),
        flag("credentials", false).required(),
        flag("private_network", false).required(),
        flag("preflight_continue", false).required(),
    ]),
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

const METHODS: &[&str] = &["GET", "HEAD", "PUT", "PATCH", "POST", "DELETE", "OPTIONS", "TRACE", "CONNECT"];

/// Checks an element of `origins`: `*` or a regular expression. Plain origins such as `https://a.test` are valid
/// expressions, too.
fn check_origin(origin: &Value) -> Result<(), String> {
    let origin = origin.as_str().unwrap_or_default();
    if origin == "*" {
        return Ok(());
    }
    ConfiguredPattern::anywhere(origin).map(drop).map_err(|error| pattern_message(origin, error))
}

static REQUEST_PRIVATE_NETWORK: HeaderName = HeaderName::from_static("access-control-request-private-network");
static ALLOW_PRIVATE_NETWORK: HeaderName = HeaderName::from_static("access-control-allow-private-network");
static ALLOW_ORIGIN: StaticHeaderName = header_name!("access-control-allow-origin");
static ALLOW_CREDENTIALS: StaticHeaderName = header_name!("access-control-allow-credentials");
static EXPOSE_HEADERS: StaticHeaderName = header_name!("access-control-expose-headers");
/// Kong writes this name in lower case.
static VARY_BY: StaticHeaderName = header_name!(exactly "vary");
const BY_ORIGIN: HeaderValue = HeaderValue::from_static("Origin");
const TRUE: HeaderValue = HeaderValue::from_static("true");

#[derive(Deserialize)]
struct Config {
    origins: Option<Vec<String>>,
    headers: Option<Vec<String>>,
    exposed_headers: Option<Vec<String>>,
    methods: Option<Vec<String>>,
    max_age: Option<f64>,
    credentials: bool,
    private_network: bool,
    preflight_continue: bool,
}

/// An instance of the plugin, with its config in the form that requests need.
struct Cors {
    origins: AllowedOrigins,
    /// Whether browsers may send cookies and credentials.
    credentials: bool,
    /// Names of the response headers that web sites may read, separated by commas.
    exposed_headers: Option<HeaderValue>,
    /// Whether preflight requests are proxied to the upstream. Otherwise the plugin responds to them.
    preflight_continue: bool,
    /// `None`: a preflight response allows the headers that the request names.
    allowed_headers: Option<HeaderValue>,
    /// The allowed methods, separated by commas.
    methods: HeaderValue,
    /// Number of seconds for which browsers may cache a preflight response.
    max_age: Option<HeaderValue>,
    /// Whether browsers may send requests from public web sites to this gateway if it has a private address.
    private_network: bool,
}

/// Marks a preflight request in `Exchange::extensions`, so that `header_filter` does not change its response.
struct PreflightHandled;

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let joined = |names: Option<Vec<String>>| names.filter(|names| !names.is_empty()).map(|names| names.join(","));
    let list = |names| joined(names).map(|text| header_value(&text)).transpose();
    Ok(Box::new(Cors {
        origins: AllowedOrigins::new(&config.origins.unwrap_or_default())?,
        credentials: config.credentials,
        exposed_headers: list(config.exposed_headers)?,
        preflight_continue: config.preflight_continue,
        allowed_headers: list(config.headers)?,
        methods: header_value(&config.methods.map_or_else(|| METHODS.join(","), |methods| methods.join(",")))?,
        max_age: config.max_age.map(|seconds| header_value(&seconds.to_string())).transpose()?,
        private_network: config.private_network,
    }))
}

impl Plugin for Cors {
    fn reads_request_map(&self) -> bool {
        false
    }

    fn reads_response_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: true, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let request = exchange.request.fields();
        let is_preflight = exchange.request.method == Method::OPTIONS
            && origin(request).is_some()
            && request.has(&ACCESS_CONTROL_REQUEST_METHOD);
        if !is_preflight {
            return Step::Continue;
        }
        exchange.extensions.insert(PreflightHandled);
        if self.preflight_continue {
            return Step::Continue;
        }
        exchange.extensions.spelling.add(&(&VARY_BY).into());
        let headers = self.preflight_headers(exchange.request.header_map());
        Step::Respond(PluginResponse::Exit { status: StatusCode::OK, headers, body: Bytes::new() })
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        if exchange.extensions.find::<PreflightHandled>().is_some() {
            return;
        }
        let origin = origin(exchange.request.fields());
        let grant = self.grant(origin);
        let exposed = self.exposed(exchange, head, origin.is_some() && grant.origin.is_some());
        if grant.origin.is_none() && exchange.has_response_header(head, &ALLOW_ORIGIN) {
            exchange.response_map(head).remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        }
        exchange.response_headers.extend(grant.origin.map(|origin| (&ALLOW_ORIGIN, origin)));
        if grant.varies && exchange.has_response_header(head, &VARY_BY) {
            exchange.response_map(head);
            head.append_header(&(&VARY_BY).into(), BY_ORIGIN);
        } else if grant.varies {
            exchange.response_headers.push((&VARY_BY, BY_ORIGIN));
        }
        let headers = &mut *exchange.response_headers;
        if grant.credentials {
            headers.push((&ALLOW_CREDENTIALS, TRUE));
        }
        headers.extend(exposed.map(|names| (&EXPOSE_HEADERS, names)));
    }
}

/// The part of the response headers that depends on the origin of the request.
struct OriginGrant {
    /// Value of `Access-Control-Allow-Origin`.
    origin: Option<HeaderValue>,
    /// Whether the response has `Vary: Origin`.
    varies: bool,
    /// Whether the response has `Access-Control-Allow-Credentials: true`.
    credentials: bool,
}

impl Cors {
    /// `origin`: the header `Origin` of the request.
    fn grant(&self, origin: Option<&[u8]>) -> OriginGrant {
        let varies = self.origins.varies();
        let credentials = self.credentials;
        match (self.origins.find(origin), origin) {
            // Browsers refuse `*` together with credentials.
            (AllowedOrigin::All, Some(origin)) if credentials => {
                OriginGrant { origin: text_of(&[origin]), varies: true, credentials }
            }
            (AllowedOrigin::All, _) => {
                OriginGrant { origin: Some(HeaderValue::from_static("*")), varies, credentials: false }
            }
            (AllowedOrigin::One(origin), _) => OriginGrant { origin: Some(origin), varies, credentials },
            (AllowedOrigin::None, _) => OriginGrant { origin: None, varies, credentials },
        }
    }

    /// Returns the value of `Access-Control-Expose-Headers`: the service's list, `exposed_headers`, and the headers of
    /// limits if the response is for a web page. `None` if the service's list needs no change.
    fn exposed(&self, exchange: &Exchange<'_>, head: &ResponseHead, is_for_page: bool) -> Option<HeaderValue> {
        let mut lists: SmallVec<[&[u8]; 16]> = head.fields().values(&EXPOSE_HEADERS.header).collect();
        let of_service = lists.len();
        lists.extend(self.exposed_headers.as_ref().map(HeaderValue::as_bytes));
        if is_for_page {
            let present = head.fields().lines().map(|line| line.name);
            let pending = exchange.response_headers.iter().map(|(name, _)| name.lower.as_bytes());
            present.chain(pending).filter(|name| is_limit_header(name)).for_each(|name| lists.push(name));
        }
        if lists.len() == of_service { None } else { join_lists(&lists) }
    }

    /// Returns the headers of the response to a preflight request.
    fn preflight_headers(&self, request: &HeaderMap) -> Vec<(HeaderName, HeaderValue)> {
        let grant = self.grant(origin(HeadFields::Mapped(request)));
        let requested = || request.get(ACCESS_CONTROL_REQUEST_HEADERS).cloned();
        let private =
            self.private_network && request.get(&REQUEST_PRIVATE_NETWORK).is_some_and(|value| value == "true");
        let headers = [
            (ACCESS_CONTROL_ALLOW_ORIGIN, grant.origin),
            (VARY, grant.varies.then_some(BY_ORIGIN)),
            (ACCESS_CONTROL_ALLOW_CREDENTIALS, grant.credentials.then_some(TRUE)),
            (ACCESS_CONTROL_ALLOW_HEADERS, self.allowed_headers.clone().or_else(requested)),
            (ACCESS_CONTROL_ALLOW_METHODS, Some(self.methods.clone())),
            (ACCESS_CONTROL_MAX_AGE, self.max_age.clone()),
            (ALLOW_PRIVATE_NETWORK.clone(), private.then_some(TRUE)),
        ];
        headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

/// Returns the header `Origin`, unless it is empty.
fn origin(request: HeadFields<'_>) -> Option<&[u8]> {
    request.first(&ORIGIN).filter(|origin| !origin.is_empty())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
