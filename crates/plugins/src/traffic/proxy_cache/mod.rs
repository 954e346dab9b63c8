//! The plugin `proxy-cache`: stores responses in memory and returns them for later requests.
//!
//! All instances share the cache of the node. If a response is not stored, one request goes to the upstream, and
//! further requests for the same response wait for it, at most `WAIT_MAX`. The Admin API can remove stored responses on
//! all nodes.
//!
//! The cache stands in for the service: it looks a request up after all other plugins have checked and edited it, and
//! stores the response before they filter it. They then filter a stored response as they would the service's, so both
//! give the client the same result. Whether a response is stored, and for how long, depends on the filtered head.
//!
//! Departures from Kong: users do not share responses (see `key_rules` and `personal`), and the header `Vary` is
//! obeyed. With `cache_control`, the `Age` of a response counts towards its lifetime, a response that is older
//! than its lifetime is only used if both it and the request allow that, and a successful write to a path outdates the
//! responses for it on this node.

mod directives;
pub(crate) mod endpoints;
mod key_rules;
mod media_type;
mod outcome;
mod personal;
mod storing;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AGE, CONTENT_TYPE, HeaderName, HeaderValue, UPGRADE};
use http::{Method, StatusCode};
use serde::Deserialize;
use tidegate_core::http1::fields::list_contains;
use tidegate_core::http1::framing::is_bodiless;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::diversion::Diversion;
use tidegate_core::plugin::exchange::body_members::MemberEdits;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::response_control::{
    BufferedResponse, BufferedTrailers, ReplayedResponse, ResponseOverride,
};
use tidegate_core::plugin::tools::response_cache::key::CacheKey;
use tidegate_core::plugin::tools::response_cache::{
    CacheContent, EntryNotes, FetchDecision, ResponseCache, StoredResponse,
};
use tidegate_core::plugin::{
    BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, Resume, Step,
};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_plugin_kit::decode::header_config;
use tidegate_plugin_kit::fields::{TEXT, flag};
use tidegate_plugin_kit::unfiltered_headers::UnfilteredHeaders;
use tokio::time::Instant;

use crate::traffic::proxy_cache::directives::{CacheDirectives, lifetime_s, received_age_s};
use crate::traffic::proxy_cache::key_rules::{KeyRules, RequestKeys, is_fully_known, variant};
use crate::traffic::proxy_cache::media_type::MediaTypePattern;
use crate::traffic::proxy_cache::outcome::is_without_result;
use crate::traffic::proxy_cache::personal::{forbids_sharing, has_session};
use crate::traffic::proxy_cache::storing::{CACHE_KEY, CACHE_STATUS, PendingResponse, StoreFilter, storable_headers};

/// The definition of `proxy-cache`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "proxy-cache",
    priority: 100,
    config: RecordSchema::of(&[
        Field::array("response_code", &Field::integer("").checks(&[Check::Between(100, 900)]))
            .required()
            .default(Literal::Ints(&[200, 301, 404]))
            .checks(&[Check::LenMin(1)]),
        Field::array(
            "request_method",
            &Field::string("").checks(&[Check::OneOf(&["HEAD", "GET", "POST", "PATCH", "PUT"])]),
        )
        .required()
        .default(Literal::Strs(&["GET", "HEAD"])),
        Field::array("content_type", &TEXT).required().default(Literal::Strs(&["text/plain", "application/json"])),
        Field::integer("cache_ttl").default(Literal::Int(300)).checks(&[Check::GreaterThan(0)]),
        Field::string("strategy").required().checks(&[Check::OneOf(&["memory"])]),
        flag("cache_control", false).required(),
        flag("ignore_uri_case", false),
        Field::integer("storage_ttl"),
        Field::record("memory", &MEMORY).required(),
        Field::array("vary_query_params", &TEXT),
        Field::array("vary_headers", &TEXT),
        Field::record("response_headers", &RESPONSE_HEADERS).required(),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

static RESPONSE_HEADERS: RecordSchema =
    RecordSchema::of(&[flag("age", true), flag("X-Cache-Status", true), flag("X-Cache-Key", true)]);

/// Kong requires that nginx has a shared dictionary with this name. Tidegate has no such dictionaries, so every name is
/// accepted.
static MEMORY: RecordSchema =
    RecordSchema::of(&[Field::string("dictionary_name").required().default(Literal::Str("kong_db_cache"))]);

static DEBUG: HeaderName = HeaderName::from_static("kong-debug");

/// Maximum time for which a request waits for the response to an earlier one. Then the request goes to the upstream,
/// and further requests for the same response do not wait either for a while.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum length in bytes of a request body that is part of the key. Requests with longer ones bypass the cache.
const REQUEST_BODY_BYTES_MAX: usize = 1 << 20;

#[derive(Deserialize)]
struct Config {
    response_code: Vec<u16>,
    request_method: Vec<String>,
    content_type: Vec<String>,
    cache_ttl: Option<u64>,
    cache_control: bool,
    ignore_uri_case: Option<bool>,
    storage_ttl: Option<u64>,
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

/// An instance of the plugin.
struct ProxyCache(Arc<CacheRules>);

/// The config in the form that requests need, and the cache of the node.
struct CacheRules {
    cache: Arc<ResponseCache>,
    statuses: Box<[u16]>,
    methods: Box<[String]>,
    media_types: Box<[MediaTypePattern]>,
    /// Number of seconds for which a response is fresh. Not used with `obeys_directives`.
    ttl_s: u64,
    /// Number of seconds for which a response stays in the cache; `None`: as long as it is fresh.
    storage_ttl_s: Option<u64>,
    /// Whether `Cache-Control` in requests and responses is obeyed.
    obeys_directives: bool,
    key: KeyRules,
    shown: ShownHeaders,
}

/// A stored response with the notes of its entry.
type Found = (Arc<StoredResponse>, EntryNotes);

/// Value of `X-Cache-Status`: the client gets a stored response.
const HIT: HeaderValue = HeaderValue::from_static("Hit");
/// Value of `X-Cache-Status`: no response is stored, so the request goes to the upstream.
const MISS: HeaderValue = HeaderValue::from_static("Miss");
/// Value of `X-Cache-Status`: the stored response is too old, so the request goes to the upstream.
const REFRESH: HeaderValue = HeaderValue::from_static("Refresh");
/// Value of `X-Cache-Status`: the options or headers do not allow the cache to be used for this exchange.
const BYPASS: HeaderValue = HeaderValue::from_static("Bypass");

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let headers = config.vary_headers.unwrap_or_default();
    let arguments = config.vary_query_params.unwrap_or_default();
    Ok(Box::new(ProxyCache(Arc::new(CacheRules {
        cache: Arc::clone(&build.tools.response_cache),
        statuses: config.response_code.into(),
        methods: config.request_method.into(),
        media_types: config.content_type.iter().filter_map(|text| MediaTypePattern::parse(text)).collect(),
        ttl_s: config.cache_ttl.ok_or("cache_ttl is not set")?,
        storage_ttl_s: config.storage_ttl,
        obeys_directives: config.cache_control,
        key: KeyRules {
            ignore_path_case: config.ignore_uri_case == Some(true),
            arguments: arguments.into_iter().map(String::into_boxed_str).collect(),
            headers: headers.iter().map(|name| header_config::header_name(name)).collect::<Result<_, _>>()?,
        },
        shown: config.response_headers,
    }))))
}

impl Plugin for ProxyCache {
    fn phases(&self) -> Phases {
        let reads_body = self.0.methods.iter().any(|name| name != "GET" && name != "HEAD");
        let request_body_max = if reads_body { REQUEST_BODY_BYTES_MAX } else { 0 };
        Phases { header_filter: true, body_filter: true, request_body_max, ..Phases::default() }
    }

    fn stands_in_for_service(&self) -> bool {
        true
    }

    fn unfiltered_head(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) {
        match exchange.extensions.find_mut::<PendingResponse>() {
            Some(pending) if !pending.is_diverted => pending.unfiltered = Some((head.status, head.headers.clone())),
            Some(_) => exchange.extensions.insert(UnfilteredHeaders(head.headers.clone())),
            None => {}
        }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let Self(rules) = self;
        let directives = rules.request_directives(exchange);
        // A diverted body is stored after the filters of earlier plugins, which would edit it a second time.
        let is_edited_twice = exchange.extensions.find::<Diversion>().is_some()
            && exchange.extensions.find::<MemberEdits>().is_some_and(MemberEdits::changes_response);
        if directives.no_store
            || directives.no_cache
            || is_edited_twice
            || !rules.has_method(exchange)
            || !is_fully_known(exchange)
        {
            rules.show_status(exchange, BYPASS);
            return Step::Continue;
        }
        // Only the service can accept a handshake.
        if exchange.request.header_map().get_all(UPGRADE).iter().any(|value| list_contains(value, b"websocket")) {
            rules.show_status(exchange, BYPASS);
            return Step::Continue;
        }
        let keys = rules.key.keys(exchange);
        CacheRules::look_up(rules, exchange, keys, None)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Self(rules) = self;
        if rules.is_successful_write(exchange, head.status) {
            rules.cache.invalidate(&exchange.details.host(), exchange.path);
        }
        if let Some(UnfilteredHeaders(headers)) = exchange.extensions.remove()
            && let Some(pending) = exchange.extensions.find_mut::<PendingResponse>()
        {
            pending.unfiltered = Some((head.status, headers));
        }
        let Some(pending) = exchange.extensions.find::<PendingResponse>() else { return };
        let fetched_key = pending.fetched_key;
        let is_selected = rules.selects(pending, head, exchange);
        match pending.vary(&head.headers).filter(|_| is_selected) {
            Some(vary) if rules.shows(exchange, rules.shown.key) => {
                let key = pending.key(&head.headers);
                let key = if vary.is_empty() { key } else { variant(key, &vary, exchange) };
                head.headers.insert(&CACHE_KEY.header, key_header(key));
            }
            Some(_) => {}
            None => {
                rules.cache.stop_waiting(fetched_key, exchange.now_s);
                if is_selected && !rules.obeys_directives && pending.heads(&head.headers).any(has_session) {
                    let key = pending.keep_head(&rules.cache, head, exchange.now_s, rules.ttl_s);
                    if rules.shows(exchange, rules.shown.key) {
                        head.headers.insert(&CACHE_KEY.header, key_header(key));
                    }
                } else if rules.shows(exchange, rules.shown.status) {
                    head.headers.insert(&CACHE_STATUS.header, BYPASS);
                }
                exchange.extensions.remove::<PendingResponse>();
            }
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        let Self(rules) = self;
        let pending = exchange.extensions.remove::<PendingResponse>()?;
        // As in Kong, a response without a body is not stored.
        let (status, stored) = pending.unfiltered.as_ref().map_or((head.status, &head.headers), |it| (it.0, &it.1));
        let has_body = exchange.request.method != Method::HEAD && !is_bodiless(head.status) && !is_bodiless(status);
        // A later plugin may have set a cookie since `header_filter`.
        let Some(vary) = pending.vary(&head.headers).filter(|_| has_body) else {
            rules.cache.stop_waiting(pending.fetched_key, exchange.now_s);
            return None;
        };
        let directives = CacheDirectives::read(&head.headers);
        let key = pending.key(&head.headers);
        let now_s = exchange.now_s;
        let age_s = received_age_s(&head.headers);
        let variant = variant(key, &vary, exchange);
        let ttl_s = match rules.obeys_directives {
            true => lifetime_s(&directives, &head.headers, now_s),
            false => rules.ttl_s.saturating_add(age_s),
        };
        let headers = storable_headers(stored);
        let stored_at_s = now_s.saturating_sub(age_s);
        let response = StoredResponse { status, headers, body: Bytes::new(), stored_at_s, ttl_s };
        let kept_until_s = now_s.saturating_add(rules.storage_ttl_s.unwrap_or(ttl_s.saturating_sub(age_s)));
        let is_of_service = !pending.is_diverted && exchange.details.response_source() == Some(ResponseSource::Service);
        let version = pending.version;
        let is_public = directives.is_public();
        let allows_stale = directives.allows_stale();
        let notes = EntryNotes { version, is_public, allows_stale, is_of_service, trailers: None };
        let is_replaced = !pending.is_diverted && exchange.extensions.find::<ResponseOverride>().is_some();
        let cache = Arc::clone(&rules.cache);
        let body = Some(Vec::new());
        let mut filter = StoreFilter { cache, pending, key, vary, variant, response, notes, now_s, kept_until_s, body };
        if !is_replaced {
            return Some(Box::new(filter));
        }
        // Filters get the replacement, so only a buffered response has the body of the service.
        match exchange.extensions.find::<BufferedResponse>().filter(|_| is_of_service) {
            Some(buffered) => {
                filter.trailers(&mut exchange.extensions.find::<BufferedTrailers>().map(|it| it.0.clone()));
                filter.collect(&buffered.body, true);
            }
            None => filter.give_up(),
        }
        None
    }
}

impl CacheRules {
    /// Whether responses to the method of the request are stored.
    fn has_method(&self, exchange: &Exchange<'_>) -> bool {
        self.methods.iter().any(|name| name == exchange.request.method.as_str())
    }

    /// Whether the exchange outdates the stored responses for its path (RFC 9111 §4.4). A POST whose response is
    /// stored is a query.
    fn is_successful_write(&self, exchange: &Exchange<'_>, status: StatusCode) -> bool {
        let method = &exchange.request.method;
        self.obeys_directives
            && !method.is_safe()
            && !(method == Method::POST && self.has_method(exchange))
            && (status.is_success() || status.is_redirection())
    }

    fn request_directives(&self, exchange: &Exchange<'_>) -> CacheDirectives {
        match self.obeys_directives {
            true => CacheDirectives::read(exchange.request.header_map()),
            false => CacheDirectives::default(),
        }
    }

    /// Responds with the stored response, waits for another request, or prepares to store the upstream's response.
    /// `waits_until`: when the waiting ends, if the request has already waited.
    fn look_up(
        rules: &Arc<Self>,
        exchange: &mut Exchange<'_>,
        keys: RequestKeys,
        waits_until: Option<Instant>,
    ) -> Step {
        let cache = &rules.cache;
        let now_s = exchange.now_s;
        let version = if rules.obeys_directives { cache.version(&exchange.details.host(), exchange.path) } else { 0 };
        let (shown_key, stored) = rules.find_for_cookies(keys, version, exchange);
        let directives = rules.request_directives(exchange);
        let status = match stored {
            Some(stored) if is_usable(&stored, &directives, now_s) => {
                return Step::Respond(rules.hit(exchange, shown_key, &stored));
            }
            _ if directives.only_if_cached => {
                let status = StatusCode::GATEWAY_TIMEOUT;
                return Step::Respond(PluginResponse::Exit { status, headers: Vec::new(), body: Bytes::new() });
            }
            Some(_) => REFRESH,
            None => MISS,
        };
        let purges = cache.purges();
        let decision = match exchange.request.method {
            // The response to HEAD is not stored, so it is useless to wait for it.
            Method::HEAD => FetchDecision::Proceed,
            _ => cache.begin_fetch(shown_key, now_s),
        };
        let guard = match decision {
            // An earlier fetch on another worker may have ended since the search.
            FetchDecision::Fetch(guard) => match rules.find_for_cookies(keys, version, exchange) {
                (key, Some(stored)) if is_usable(&stored, &directives, now_s) => {
                    return Step::Respond(rules.hit(exchange, key, &stored));
                }
                _ => Some(guard),
            },
            FetchDecision::Proceed => None,
            FetchDecision::Wait(mut ends) => {
                let until = waits_until.unwrap_or_else(|| Instant::now() + WAIT_MAX);
                if Instant::now() < until {
                    let rules = Arc::clone(rules);
                    return Step::Wait(Box::pin(async move {
                        // The sender sends no message: `changed` returns when the sender is dropped.
                        let _ = tokio::time::timeout_at(until, ends.changed()).await;
                        Box::new(move |exchange: &mut Exchange<'_>| Self::look_up(&rules, exchange, keys, Some(until)))
                            as Resume
                    }));
                }
                cache.stop_waiting(shown_key, now_s);
                None
            }
        };
        if rules.shows(exchange, rules.shown.key) {
            exchange.response_headers.push((&CACHE_KEY, key_header(shown_key)));
        }
        rules.show_status(exchange, status);
        let fetched_key = shown_key;
        let is_diverted = exchange.extensions.find::<Diversion>().is_some();
        let pending = PendingResponse { keys, fetched_key, purges, version, guard, is_diverted, unfiltered: None };
        exchange.extensions.insert(pending);
        Step::Continue
    }

    /// Returns the response that is stored for the cookies of a request, or else a public one, and its key.
    fn find_for_cookies(&self, keys: RequestKeys, version: u32, exchange: &Exchange<'_>) -> (CacheKey, Option<Found>) {
        let own = self.find(keys.own, version, exchange);
        let is_fresh = |stored: &Found| is_usable(stored, &CacheDirectives::default(), exchange.now_s);
        if keys.own == keys.public || own.1.as_ref().is_some_and(is_fresh) {
            return own;
        }
        match self.find(keys.public, version, exchange) {
            (key, Some(stored)) if stored.1.is_public => (key, Some(stored)),
            _ => own,
        }
    }

    /// Returns the stored response for a request, and its key. If responses depend on request headers, the key differs
    /// from `key`. `version`: the current version of the resource.
    fn find(&self, key: CacheKey, version: u32, exchange: &Exchange<'_>) -> (CacheKey, Option<Found>) {
        let find = |key| self.cache.find_with_notes(key, exchange.now_s);
        let (key, found) = match find(key) {
            Some((CacheContent::Variants(names), _)) => {
                let variant = variant(key, &names, exchange);
                (variant, find(variant))
            }
            found => (key, found),
        };
        match found {
            Some((CacheContent::Response(response), notes)) if notes.version == version => {
                (key, Some((response, notes)))
            }
            _ => (key, None),
        }
    }

    fn hit(&self, exchange: &mut Exchange<'_>, key: CacheKey, (stored, notes): &Found) -> PluginResponse {
        let mut headers = stored.headers.to_vec();
        let source = if notes.is_of_service { ResponseSource::Service } else { ResponseSource::Exit };
        exchange.extensions.insert(ReplayedResponse(source));
        if notes.is_of_service {
            let status = stored.status;
            let headers = headers.iter().cloned().collect();
            let body = stored.body.clone();
            exchange.extensions.insert(BufferedResponse { status, headers, body });
        }
        if let Some(trailers) = notes.trailers.as_deref() {
            exchange.extensions.insert(BufferedTrailers(trailers.clone()));
        }
        let age_s = exchange.now_s.saturating_sub(stored.stored_at_s);
        let added = [
            (&AGE, self.shown.age, HeaderValue::from(age_s)),
            (&CACHE_STATUS.header, self.shown.status, HIT),
            (&CACHE_KEY.header, self.shown.key, key_header(key)),
        ];
        for (name, shown, value) in added {
            if self.shows(exchange, shown) {
                headers.push((name.clone(), value));
            }
        }
        PluginResponse::Stored { status: stored.status, headers, body: stored.body.clone() }
    }

    /// Whether a response is a result that the options allow to store.
    fn selects(&self, pending: &PendingResponse, head: &ResponseHead, exchange: &Exchange<'_>) -> bool {
        let is_gateway_error = exchange.details.response_source() == Some(ResponseSource::Error);
        if is_gateway_error || pending.heads(&head.headers).any(is_without_result) {
            return false;
        }
        let content_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let Some(media_type) = content_type.and_then(MediaTypePattern::parse) else { return false };
        let directives = CacheDirectives::read(&head.headers);
        let is_fresh = || lifetime_s(&directives, &head.headers, exchange.now_s) > received_age_s(&head.headers);
        self.statuses.contains(&head.status.as_u16())
            && self.media_types.iter().any(|pattern| pattern.matches(&media_type))
            && (!self.obeys_directives || (!forbids_sharing(&head.headers) && is_fresh()))
    }

    /// Whether the client gets a header of the plugin. `shown`: the option for this header.
    fn shows(&self, exchange: &Exchange<'_>, shown: Option<bool>) -> bool {
        shown == Some(true) || exchange.request.header_map().contains_key(&DEBUG)
    }

    fn show_status(&self, exchange: &mut Exchange<'_>, status: HeaderValue) {
        if self.shows(exchange, self.shown.status) {
            exchange.response_headers.push((&CACHE_STATUS, status));
        }
    }
}

/// Whether a request with the directives `request` gets a stored response.
fn is_usable((stored, notes): &Found, request: &CacheDirectives, now_s: u64) -> bool {
    let age_s = now_s.saturating_sub(stored.stored_at_s);
    request.accept(age_s, stored.ttl_s) && (age_s < stored.ttl_s || notes.allows_stale)
}

fn key_header(key: CacheKey) -> HeaderValue {
    HeaderValue::try_from(key.to_hex()).unwrap_or(HeaderValue::from_static(""))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
