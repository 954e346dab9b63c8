//! The config in the form that requests need: which requests and responses use the cache, and what clients see of it.

use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, UPGRADE};
use http::{Method, StatusCode};
use serde::Deserialize;
use tidegate_core::http1::fields::has_member;
use tidegate_core::http1::head_fields::HeadFields;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_core::plugin::tools::response_cache::key::CacheKey;
use tidegate_core::plugin::tools::response_cache::statistics::{BypassReason, CacheResult};
use tidegate_core::plugin::tools::response_cache::url::CachedUrl;
use tidegate_core::plugin::{BuildContext, Exchange};
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_plugin_kit::decode::header_config;

use crate::traffic::proxy_cache::directives::{CacheDirectives, lifetime_s, received_age_s};
use crate::traffic::proxy_cache::key_rules::KeyRules;
use crate::traffic::proxy_cache::media_type::MediaTypePattern;
use crate::traffic::proxy_cache::personal::forbids_sharing;

pub(super) static CACHE_STATUS: StaticHeaderName = header_name!("x-cache-status");
pub(super) static CACHE_KEY: StaticHeaderName = header_name!("x-cache-key");
static DEBUG: HeaderName = HeaderName::from_static("kong-debug");

#[derive(Deserialize)]
struct Config {
    response_code: Vec<u16>,
    request_method: Vec<String>,
    content_type: Vec<String>,
    cache_ttl: Option<u64>,
    cache_control: bool,
    ignore_uri_case: Option<bool>,
    storage_ttl: Option<i64>,
    vary_query_params: Option<Vec<String>>,
    vary_headers: Option<Vec<String>>,
    response_headers: ShownHeaders,
}

/// Whether the plugin adds each of its response headers. Requests with the header `Kong-Debug` get all of them.
#[derive(Clone, Copy, Deserialize)]
struct ShownHeaders {
    age: Option<bool>,
    #[serde(rename = "X-Cache-Status")]
    status: Option<bool>,
    #[serde(rename = "X-Cache-Key")]
    key: Option<bool>,
}

pub(super) struct CacheRules {
    pub(super) cache: Arc<ResponseCache>,
    statuses: Box<[u16]>,
    pub(super) methods: Box<[String]>,
    media_types: Box<[MediaTypePattern]>,
    /// Number of seconds for which a response is fresh. Not used with `obeys_directives`.
    pub(super) ttl_s: u64,
    /// Number of seconds for which a response stays in the cache; `None`: as long as it can be used.
    pub(super) storage_ttl_s: Option<u64>,
    /// Whether `Cache-Control` in requests and responses is obeyed.
    pub(super) obeys_directives: bool,
    /// Time after a write in which no response for its URL is stored.
    pub(super) replica_lag: Duration,
    pub(super) key: KeyRules,
    shown: ShownHeaders,
}

impl CacheRules {
    pub(super) fn new(build: &BuildContext<'_>) -> Result<Self, String> {
        let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
        let headers = config.vary_headers.unwrap_or_default();
        let arguments = config.vary_query_params.unwrap_or_default();
        Ok(Self {
            cache: Arc::clone(&build.tools.response_cache),
            statuses: config.response_code.into(),
            methods: config.request_method.into(),
            media_types: config.content_type.iter().filter_map(|text| MediaTypePattern::parse(text)).collect(),
            ttl_s: config.cache_ttl.ok_or("cache_ttl is not set")?,
            storage_ttl_s: config.storage_ttl.filter(|seconds| *seconds > 0).map(i64::unsigned_abs),
            obeys_directives: config.cache_control,
            replica_lag: Duration::ZERO,
            key: KeyRules {
                obeys_directives: config.cache_control,
                shares_public: false,
                ignore_path_case: config.ignore_uri_case == Some(true),
                arguments: arguments.into_iter().map(String::into_boxed_str).collect(),
                headers: headers.iter().map(|name| header_config::header_name(name)).collect::<Result<_, _>>()?,
            },
            shown: config.response_headers,
        })
    }

    /// Whether the service may still answer from a replica that lacks the last write to the URL of a request.
    pub(super) fn awaits_replicas(&self, exchange: &Exchange<'_>) -> bool {
        let url = || CachedUrl::new(&exchange.details.host(), exchange.path);
        self.obeys_directives && !self.replica_lag.is_zero() && self.cache.has_write_within(&url(), self.replica_lag)
    }

    pub(super) fn request_directives(&self, headers: HeadFields<'_>) -> CacheDirectives {
        if self.obeys_directives { CacheDirectives::read(headers) } else { CacheDirectives::default() }
    }

    /// Checks whether the head of a request allows it to get a stored response.
    pub(super) fn check_request(
        &self,
        method: &Method,
        headers: HeadFields<'_>,
        directives: &CacheDirectives,
    ) -> Result<(), BypassReason> {
        if !self.has_method(method) {
            Err(BypassReason::Method)
        } else if headers.values(&UPGRADE).any(|value| has_member(value, b"websocket")) {
            Err(BypassReason::Upgrade)
        } else if directives.no_store || directives.no_cache {
            Err(BypassReason::RequestDirective)
        } else {
            Ok(())
        }
    }

    /// Checks whether the options allow a response to be stored.
    pub(super) fn check_response(
        &self,
        status: StatusCode,
        headers: &HeaderMap,
        now_s: u64,
    ) -> Result<(), BypassReason> {
        let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let is_listed = |media_type| self.media_types.iter().any(|pattern| pattern.matches(&media_type));
        if !self.statuses.contains(&status.as_u16()) {
            Err(BypassReason::Status(status.as_u16()))
        } else if !MediaTypePattern::parse(content_type).is_some_and(is_listed) {
            Err(BypassReason::ContentType(shorten(content_type).into()))
        } else if !self.obeys_directives {
            Ok(())
        } else if forbids_sharing(headers) {
            Err(BypassReason::Forbidden)
        } else {
            let directives = CacheDirectives::of_response(headers);
            let usable_s = lifetime_s(&directives, headers, now_s) + directives.stale_s();
            if usable_s > received_age_s(headers) { Ok(()) } else { Err(BypassReason::NoLifetime) }
        }
    }

    /// Returns the value of `X-Cache-Status`, if the client gets this header. The values are Kong's.
    pub(super) fn status_header(&self, exchange: &Exchange<'_>, result: CacheResult) -> Option<HeaderValue> {
        let value = match result {
            CacheResult::Hit | CacheResult::Stale => const { HeaderValue::from_static("Hit") },
            CacheResult::Miss => const { HeaderValue::from_static("Miss") },
            CacheResult::Refresh | CacheResult::Revalidated => const { HeaderValue::from_static("Refresh") },
            CacheResult::Bypass => const { HeaderValue::from_static("Bypass") },
        };
        shows(exchange, self.shown.status).then_some(value)
    }

    pub(super) fn key_header(&self, exchange: &Exchange<'_>, key: CacheKey) -> Option<HeaderValue> {
        shows(exchange, self.shown.key).then(|| key.to_header())
    }

    pub(super) fn age_header(&self, exchange: &Exchange<'_>, age_s: u64) -> Option<HeaderValue> {
        shows(exchange, self.shown.age).then(|| age_s.into())
    }

    /// Requests the headers of the plugin for a response that has not arrived yet.
    pub(super) fn announce(&self, exchange: &mut Exchange<'_>, result: CacheResult, key: Option<CacheKey>) {
        let key = key.and_then(|key| self.key_header(exchange, key));
        let status = self.status_header(exchange, result);
        exchange.response_headers.extend(key.map(|key| (&CACHE_KEY, key)));
        exchange.response_headers.extend(status.map(|status| (&CACHE_STATUS, status)));
    }

    pub(super) fn has_method(&self, method: &Method) -> bool {
        self.methods.iter().any(|name| name == method.as_str())
    }
}

/// Whether the client gets a header of the plugin. `shown`: the option for this header.
fn shows(exchange: &Exchange<'_>, shown: Option<bool>) -> bool {
    shown == Some(true) || exchange.request.fields().has(&DEBUG)
}
