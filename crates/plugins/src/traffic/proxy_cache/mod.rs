//! The plugin `proxy-cache`: stores responses in memory and returns them for later requests.
//!
//! The cache stands in for the service: it looks a request up after all other plugins have checked and edited it, and
//! stores the response before they filter it. They then filter a stored response as they would the service's, so both
//! give the client the same result. Whether a response is stored, and for how long, depends on the filtered head.
//!
//! `lookup` finds a response or waits for one, `fill` requests or validates it, and `storing` keeps it.
//!
//! Departures from Kong: users do not share responses (see `key_rules` and `personal`), `Vary` is obeyed, and with
//! `cache_control` so are RFC 9111 and RFC 5861.

mod directives;
pub(crate) mod endpoints;
mod fill;
mod freshness;
mod hit;
mod key_rules;
mod lookup;
mod media_type;
mod outcome;
mod patience;
mod pending;
mod personal;
mod request_class;
mod rules;
mod signatures;
mod storing;
mod validators;

use std::sync::Arc;

use http::{HeaderMap, Method};
use tidegate_core::http1::head_fields::HeadFields;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::stand_in::StandIn;
use tidegate_core::plugin::tools::response_cache::written_paths::written_paths;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::Entity;
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::kinds::cache_tags;
use tidegate_entity::kinds::setting_tags::PUBLIC_RESPONSES;
use tidegate_plugin_kit::fields::{TEXT, flag};
use tidegate_plugin_kit::unfiltered_headers::UnfilteredHeaders;
use uuid::Uuid;

use crate::traffic::proxy_cache::pending::PendingResponse;
use crate::traffic::proxy_cache::rules::CacheRules;

/// The definition of `proxy-cache`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `proxy-cache`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "caching cdn ttl purge performance speed",
    main_fields: &["strategy", "cache_ttl", "content_type", "response_code", "request_method", "cache_control"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: true,
    forwarding: None,
    protection: None,
    counting: None,
};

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

/// Maximum length in bytes of a request body that is part of the key. Requests with longer ones bypass the cache.
const REQUEST_BODY_BYTES_MAX: usize = 1 << 20;

/// An instance of the plugin.
struct ProxyCache(Arc<CacheRules>);

fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(ProxyCache(Arc::new(CacheRules::new(&build)?))))
}

impl Plugin for ProxyCache {
    fn phases(&self) -> Phases {
        let reads_body = self.0.methods.iter().any(|name| name != "GET" && name != "HEAD");
        let request_body_max = if reads_body { REQUEST_BODY_BYTES_MAX } else { 0 };
        Phases { header_filter: true, body_filter: true, request_body_max, ..Phases::default() }
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn stands_in_for_service(&self) -> bool {
        true
    }

    fn as_stand_in(&self) -> Option<&dyn StandIn> {
        Some(self)
    }

    fn read_tags(&mut self, entity: &Entity) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            let plugin = entity.doc();
            rules.key.shares_public = PUBLIC_RESPONSES.is_set_to(&plugin, "shared");
            rules.replica_lag = cache_tags::replica_lag(&plugin);
        }
    }

    fn unfiltered_head(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) {
        match exchange.extensions.find_mut::<PendingResponse>() {
            Some(pending) if !pending.is_diverted => pending.unfiltered = Some((head.status, head.headers.clone())),
            Some(_) => exchange.extensions.insert(UnfilteredHeaders(head.headers.clone())),
            None => {}
        }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        lookup::begin(&self.0, exchange)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let has_succeeded = head.status.is_success() || head.status.is_redirection();
        if self.follows_writes() && self.is_write(&exchange.request.method) && has_succeeded {
            let host = exchange.details.host();
            for path in written_paths(&host, exchange.path, head.fields()) {
                self.note_write(&host, &path);
            }
        }
        if let Some(pending) = exchange.extensions.remove() {
            storing::judge_head(pending, exchange, head);
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        storing::collect_body(exchange.extensions.remove()?, exchange, head)
    }
}

impl StandIn for ProxyCache {
    fn follows_writes(&self) -> bool {
        self.0.obeys_directives
    }

    /// A POST whose response is stored is a query.
    fn is_write(&self, method: &Method) -> bool {
        !(method.is_safe() || (method == Method::POST && self.0.has_method(method)))
    }

    fn note_write(&self, host: &str, path: &[u8]) {
        self.0.cache.invalidate(host, path);
    }

    fn explain(&self, route: Option<Uuid>, method: &Method, path: &[u8], headers: &HeaderMap) -> String {
        let Self(rules) = self;
        let headers = HeadFields::Mapped(headers);
        if let Err(reason) = rules.check_request(method, headers, &rules.request_directives(headers)) {
            return format!("the request bypasses the cache: {reason}");
        }
        let statistics = rules.cache.statistics();
        match statistics.last_reason(statistics.place(route, path)) {
            Some(reason) => format!("this node has not stored the last response for this path: {reason}"),
            None => "the request is looked up, and this node has no recent bypass for this path".to_owned(),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
