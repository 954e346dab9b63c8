//! The description of a client's request that the server receives.

use http::header::HOST;
use http::{HeaderMap, HeaderName, HeaderValue, Version};
use tidegate_core::http1::fields::{HopByHop, RequestFields};
use tidegate_core::http1::header_name::bloom_bit;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::Exchange;
use tidegate_entity::syntax::path;
use tidegate_plugin_kit::decode::header_config::is_changeable;
use tidegate_plugin_kit::decode::request_headers::is_per_request;
use tidegate_plugin_kit::identity::{identity_headers, is_alias};

use crate::digest::digest;
use crate::forward_auth::aliases::begins_with_alias;
use crate::forward_auth::config::KeyPart;

const METHOD: &str = "x-forwarded-method";
const PROTO: &str = "x-forwarded-proto";
const FORWARDED_HOST: &str = "x-forwarded-host";
const URI: &str = "x-forwarded-uri";
const FOR: &str = "x-forwarded-for";
const REAL_IP: &str = "x-real-ip";
/// The headers in which the gateway describes the request. Those of the client never reach the server.
const STATED: [&str; 6] = [METHOD, PROTO, FORWARDED_HOST, URI, FOR, REAL_IP];

/// The beginnings of the names that reach the server only if `request_headers` lists them. Servers trust the first four
/// as statements of a proxy. The others would apply to the server's own response, and turn its 200 into a 304 or 416.
const WITHHELD: [&str; 10] = [
    "forwarded",
    "x-forwarded-",
    "x-original-",
    "x-rewrite-url",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "range",
];

/// Returns the names of `STATED` in their spelling.
pub(super) fn stated_names() -> impl Iterator<Item = SpelledName> {
    let spellings = [
        "X-Forwarded-Method",
        "X-Forwarded-Proto",
        "X-Forwarded-Host",
        "X-Forwarded-Uri",
        "X-Forwarded-For",
        "X-Real-IP",
    ];
    STATED.into_iter().zip(spellings).map(|(name, typed)| SpelledName::new(HeaderName::from_static(name), typed))
}

/// Returns the spelling of the lines of `sent`: that in `own`, or else that of the client or of the plugin that has set
/// the line.
pub(super) fn spelled_names(exchange: &Exchange<'_>, sent: &HeaderMap, own: &[SpelledName]) -> Vec<SpelledName> {
    let mut received = Vec::new();
    // HTTP/2 sends all names in lower case, so there is no spelling to keep.
    if exchange.request.version != Version::HTTP_2 {
        let lines = exchange.request.fields().lines();
        let names = lines.filter_map(|line| Some(SpelledName::new(HeaderName::from_bytes(line.name).ok()?, line.name)));
        // The server gets identity headers only from plugins, even if the client has sent one too.
        received.extend(names.filter(|name| identity_headers().all(|identity| name != identity)));
    }
    let of_plugins = exchange.request_edits.headers.spelled_lines().map(|(name, _)| name.clone());

    let names = received.into_iter().chain(of_plugins).filter(|name| sent.contains_key(name.header()));
    let names = names.map(|name| own.iter().find(|own| own.header() == name.header()).cloned().unwrap_or(name));
    names.chain(own.iter().cloned()).collect()
}

/// Everything that the server receives about one request.
pub(super) struct DescribedRequest {
    /// The headers of the client, with the edits of earlier plugins.
    headers: HeaderMap,
    /// The SHA-256 of `headers`, without those that differ in each request.
    pub(super) headers_digest: [u8; 32],
    pub(super) scheme: &'static str,
    method: String,
    host: String,
    path: String,
    query: Vec<u8>,
    client_ip: String,
}

impl DescribedRequest {
    /// `listed` is `request_headers`. Returns `None` if the request cannot be described without ambiguity.
    pub(super) fn of(exchange: &Exchange<'_>, listed: &[HeaderName]) -> Option<Self> {
        let headers = sent_headers(exchange, listed)?;
        Some(Self {
            headers_digest: lasting_digest(exchange, &headers, listed),
            headers,
            scheme: scheme(exchange),
            method: exchange.method().to_string(),
            host: host(exchange)?,
            path: path::escape(exchange.path).into_owned(),
            query: exchange.query().to_vec(),
            client_ip: exchange.client_ip.to_canonical().to_string(),
        })
    }

    pub(super) fn part(&self, part: KeyPart) -> &[u8] {
        match part {
            KeyPart::Method => self.method.as_bytes(),
            KeyPart::Host => self.host.as_bytes(),
            KeyPart::Path => self.path.as_bytes(),
            KeyPart::Query => &self.query,
            KeyPart::Ip => self.client_ip.as_bytes(),
        }
    }

    /// Returns the headers for the server; `None` if an earlier plugin has put control characters into the query.
    pub(super) fn into_headers(self) -> Option<HeaderMap> {
        let mut uri = self.path.into_bytes();
        if !self.query.is_empty() {
            uri.push(b'?');
            uri.extend(self.query);
        }

        let mut headers = self.headers;
        for (name, value) in [
            (METHOD, self.method.as_bytes()),
            (PROTO, self.scheme.as_bytes()),
            (FORWARDED_HOST, self.host.as_bytes()),
            (URI, &uri[..]),
            (FOR, self.client_ip.as_bytes()),
            (REAL_IP, self.client_ip.as_bytes()),
        ] {
            headers.insert(name, HeaderValue::from_bytes(value).ok()?);
        }
        Some(headers)
    }
}

/// Selects among the headers that the service would receive. So a header that the client lists in `Connection` reaches
/// neither of the two, unless a plugin has set it.
fn sent_headers(exchange: &Exchange<'_>, listed: &[HeaderName]) -> Option<HeaderMap> {
    let request = exchange.request;
    let edits = &exchange.request_edits.headers;
    let hop_by_hop = HopByHop::of(request.fields(), &RequestFields::of(request.fields(), request.version).ok()?);
    let is_forwarded = |name: &HeaderName| {
        let bit = bloom_bit(name.as_str().as_bytes());
        !hop_by_hop.contains(name, bit) && !edits.replaces(name, bit)
    };

    let forwarded = request.header_map().iter().filter(|(name, _)| is_forwarded(name)).chain(edits.lines());
    let sent = forwarded.filter(|(name, _)| is_sent(name, listed));
    Some(sent.map(|(name, value)| (name.clone(), value.clone())).collect())
}

fn is_sent(name: &HeaderName, listed: &[HeaderName]) -> bool {
    let is_selected = match listed {
        [] => !WITHHELD.iter().any(|prefix| begins_with_alias(name, prefix)),
        _ => listed.iter().any(|listed| is_alias(name, listed.as_str())),
    };
    is_selected && is_changeable(name) && *name != HOST && !STATED.iter().any(|stated| is_alias(name, stated))
}

/// Hashes the headers in the order of their names. Leaves out ids and traces, unless `request_headers` lists them.
fn lasting_digest(exchange: &Exchange<'_>, headers: &HeaderMap, listed: &[HeaderName]) -> [u8; 32] {
    let edits = &exchange.request_edits.headers;
    let is_generated_id = |name: &HeaderName| {
        edits.lines().any(|(set, _)| set == name) && edits.lines_without_ids().all(|(set, _)| set != name)
    };
    let is_noise = |name: &HeaderName| is_per_request(name) || is_generated_id(name) || *name == "sec-websocket-key";

    let lasting = headers.keys().filter(|name| !listed.is_empty() || !is_noise(name));
    let mut names = Vec::from_iter(lasting.map(HeaderName::as_str));
    names.sort_unstable();
    let lines = names.into_iter().flat_map(|name| headers.get_all(name).iter().map(move |value| (name, value)));
    digest(lines.flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]))
}

/// Returns the scheme as the routes see it: that of the connection, unless a trusted proxy states one.
fn scheme(exchange: &Exchange<'_>) -> &'static str {
    match exchange.request.header_map().get(PROTO).filter(|_| exchange.details.is_peer_trusted()) {
        Some(stated) if stated == "https" => "https",
        Some(_) => "http",
        None => exchange.details.scheme(),
    }
}

/// Returns the host by which the request was routed, with the port that the client has named. Not `X-Forwarded-Host`,
/// because many trusted proxies pass on that of the client.
///
/// Servers join the host and the URI to a URL, so `a.test#` would hide the path from them. Such a host gives `None`.
fn host(exchange: &Exchange<'_>) -> Option<String> {
    let name = exchange.details.host();
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte)) {
        return None;
    }

    let request = exchange.request;
    let sent = request.target.authority().map(|host| &host[..]).or_else(|| request.fields().first(&HOST));
    let port = sent.and_then(|sent| str::from_utf8(sent).ok()?.rsplit_once(':')?.1.parse::<u16>().ok());
    Some(match port {
        Some(port) => format!("{name}:{port}"),
        None => name,
    })
}
