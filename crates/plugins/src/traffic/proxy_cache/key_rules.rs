//! Computes the key under which the response to a request is stored.
//!
//! Plugins move input from one part of a request to another, so each part counts twice: as the client sent it, and as
//! the service receives it.

use std::borrow::Cow;

use http::Method;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_LANGUAGE, AUTHORIZATION, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE,
    COOKIE, FORWARDED, HeaderName, HeaderValue, PROXY_AUTHORIZATION, TRANSFER_ENCODING,
};
use smallvec::SmallVec;
use tidegate_core::http1::field_list::FieldLine;
use tidegate_core::http1::fields::members;
use tidegate_core::http1::header_name::is_same_name;
use tidegate_core::listen::access_log::values::ExchangeValue;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::chain::conditions::MetConditions;
use tidegate_core::plugin::diversion::Diversion;
use tidegate_core::plugin::exchange::body_members::MemberEdits;
use tidegate_core::plugin::exchange::request_edits::TargetEdit;
use tidegate_core::plugin::exchange::variables::VariableEdits;
use tidegate_core::plugin::tools::response_cache::key::{CacheKey, KeyHasher};
use tidegate_core::plugin::values::parameter::arguments;
use tidegate_plugin_kit::decode::request_headers::is_per_request;
use tidegate_plugin_kit::identity::{AcceptedTokens, SignedIn, identity_headers};

use crate::traffic::proxy_cache::personal::{WHOLE_REQUEST, is_impersonal};

/// The headers in which services usually receive the credentials of their users. `names_user` relies on their initials.
static CREDENTIAL_HEADERS: [HeaderName; 8] = [
    AUTHORIZATION,
    PROXY_AUTHORIZATION,
    HeaderName::from_static("access-token"),
    HeaderName::from_static("apikey"),
    HeaderName::from_static("api-key"),
    HeaderName::from_static("x-api-key"),
    HeaderName::from_static("x-auth-token"),
    HeaderName::from_static("x-access-token"),
];

/// The headers with which the client of a language model selects the format and the features of the answer.
static MODEL_HEADERS: [HeaderName; 2] =
    [HeaderName::from_static("anthropic-version"), HeaderName::from_static("anthropic-beta")];

/// The parts of the client's URL that the gateway passes on from a trusted peer, and otherwise replaces.
const STATED_BY_PROXIES: [&str; 5] =
    ["x-forwarded-host", "x-forwarded-path", "x-forwarded-port", "x-forwarded-prefix", "x-forwarded-proto"];

/// The headers that the gateway passes on from any peer, and that frameworks take for the method or a part of the URL.
const OVERRIDES: [&str; 5] =
    ["x-forwarded-scheme", "x-forwarded-ssl", "x-http-method-override", "x-original-url", "x-rewrite-url"];

/// The headers in which the gateway describes the client. They count only if `Vary` or `vary_headers` names them.
const ABOUT_CLIENT: [&str; 3] = ["via", "x-forwarded-for", "x-real-ip"];

/// The keys of one request, without the request headers that `Vary` names.
#[derive(Clone, Copy)]
pub(super) struct RequestKeys {
    /// The key with all that identifies the user.
    pub(super) own: CacheKey,
    /// The key for responses with `Cache-Control: public`: without cookies, and with `shares_public` without the user.
    pub(super) public: CacheKey,
}

/// The options that select the properties of a request that are part of the key.
pub(super) struct KeyRules {
    pub(super) obeys_directives: bool,
    /// Whether requests with different credentials share public responses (RFC 9111 §3.5).
    pub(super) shares_public: bool,
    pub(super) ignore_path_case: bool,
    /// Names of the query arguments that are part of the key; empty: all.
    pub(super) arguments: Box<[Box<str>]>,
    /// The request headers that are part of the key.
    pub(super) headers: Box<[HeaderName]>,
}

impl KeyRules {
    /// Returns the keys of a request. As in Kong, requests of different routes and consumers have different keys.
    ///
    /// Departures from Kong: the HTTP version is not part of the key, but the scheme, the host, the body, the
    /// destination, what plugins set, and everything that identifies a user are. Kong returns the response for one user
    /// to all other users of the consumer.
    pub(super) fn keys(&self, exchange: &Exchange<'_>) -> RequestKeys {
        let mut key = KeyHasher::default();
        key.add(exchange.route_id.unwrap_or_default().as_bytes());
        // A response that was stored under other options may depend on what those left out.
        key.add(&[self.ignore_path_case, self.obeys_directives, self.shares_public].map(u8::from));
        add_list(&mut key, self.arguments.iter().map(|name| name.as_bytes()));
        if !self.shares_public {
            self.add_credentials(&mut key, exchange);
        }
        let method = &exchange.request.method;
        key.add(if method == Method::HEAD { b"GET" } else { method.as_str().as_bytes() });
        add_origin(&mut key, exchange);
        add_destination(&mut key, exchange);
        add_set_headers(&mut key, exchange);
        if let Some(MetConditions(instances)) = exchange.extensions.find() {
            add_list(&mut key, instances.iter());
        }
        for path in [exchange.request.target.path(), exchange.request_edits.path.as_deref().unwrap_or_default()] {
            match self.ignore_path_case {
                true => key.add(&path.to_ascii_lowercase()),
                false => key.add(path),
            }
        }
        add_body(&mut key, exchange);
        self.headers.iter().for_each(|name| add_headers(&mut key, exchange, name));
        // Plugins may skip a compressed body, so the coding decides what the client reads.
        if exchange.extensions.find::<MemberEdits>().is_some_and(MemberEdits::changes_response) {
            add_headers(&mut key, exchange, &ACCEPT_ENCODING);
        }
        add_unforwarded_names(&mut key, exchange);
        self.add_arguments(&mut key, exchange.query());
        if let Some(diversion) = exchange.extensions.find::<Diversion>() {
            key.add(diversion.query.as_bytes());
            add_list(&mut key, diversion.body.iter());
            // The gateway's own `Authorization` may be a signature of the time. That of the client is in `add_user`.
            let lasting = diversion.headers.iter().filter(|(name, _)| *name != AUTHORIZATION && !is_per_request(name));
            add_lines(&mut key, lasting.filter_map(|(name, value)| Some((name, value.as_ref()?))));
            MODEL_HEADERS.iter().for_each(|name| add_headers(&mut key, exchange, name));
        }
        let public = key.finish();
        let has_cookies = exchange.request.fields().has(&COOKIE) || set_values(exchange, &COOKIE).next().is_some();
        if !has_cookies && !self.shares_public {
            return RequestKeys { own: public, public };
        }
        let mut own = KeyHasher::default();
        own.add(public.as_bytes());
        add_list(&mut own, exchange.request.fields().values(&COOKIE));
        add_list(&mut own, set_values(exchange, &COOKIE));
        if self.shares_public {
            self.add_credentials(&mut own, exchange);
        }
        RequestKeys { own: own.finish(), public }
    }

    /// Adds the user, and the client's query, from which a plugin may have removed a credential.
    fn add_credentials(&self, key: &mut KeyHasher, exchange: &Exchange<'_>) {
        add_user(key, exchange);
        let is_edited = exchange.request_edits.query.is_some();
        self.add_arguments(key, exchange.request.target.query().filter(|_| is_edited).unwrap_or_default());
    }

    /// Adds the selected arguments, sorted by name. The values of one name keep their order, which services observe.
    fn add_arguments(&self, key: &mut KeyHasher, query: &[u8]) {
        if query.is_empty() {
            return key.add(&[]);
        }
        let is_selected = |name: &[u8]| {
            self.arguments.is_empty()
                || names_user(name)
                || self.arguments.iter().any(|selected| selected.as_bytes() == name)
        };
        let mut selected: Vec<_> = arguments(query).filter(|(name, _)| is_selected(name)).collect();
        selected.sort_by(|(one, _), (other, _)| one.cmp(other));
        for (name, value) in selected {
            key.add(&[u8::from(value.is_some())]);
            key.add(&name);
            key.add(&value.unwrap_or_default());
        }
        key.add(&[]);
    }
}

/// Returns the key of the response for this request, if the upstream's responses depend on the request headers `names`.
/// `key`: the key without these headers.
pub(super) fn variant(key: CacheKey, names: &[HeaderName], exchange: &Exchange<'_>) -> CacheKey {
    let mut variant = KeyHasher::default();
    variant.add(key.as_bytes());
    for name in names {
        if *name == WHOLE_REQUEST {
            add_whole_request(&mut variant, exchange);
        } else {
            add_headers(&mut variant, exchange, name);
        }
    }
    variant.finish()
}

/// Returns a key for another purpose than a response, which no request has.
pub(super) fn derived_key(purpose: &str, key: CacheKey) -> CacheKey {
    let mut derived = KeyHasher::default();
    derived.add(purpose.as_bytes());
    derived.add(key.as_bytes());
    derived.finish()
}

/// Whether plugins see the body of a request, so that its key can contain it.
pub(super) fn is_fully_known(exchange: &Exchange<'_>) -> bool {
    let method = &exchange.request.method;
    let headers = exchange.request.fields();
    let may_have_body = || {
        !method.is_safe()
            || headers.has(&TRANSFER_ENCODING)
            || headers.first(&CONTENT_LENGTH).is_some_and(|length| length != b"0")
    };
    exchange.body.is_some() || !may_have_body()
}

/// Adds all by which a service can recognise a user, also what the options leave out.
fn add_whole_request(key: &mut KeyHasher, exchange: &Exchange<'_>) {
    key.add(exchange.client_ip.to_string().as_bytes());
    key.add(exchange.request.target.path_and_query());
    key.add(exchange.request_edits.path.as_deref().unwrap_or_default());
    key.add(exchange.query());
    add_lines(key, exchange.request.header_map().iter().filter(|(name, _)| !is_impersonal(name)));
}

/// Adds the scheme and the host that the client has used, also as proxies state them.
fn add_origin(key: &mut KeyHasher, exchange: &Exchange<'_>) {
    key.add(exchange.details.scheme().as_bytes());
    key.add(exchange.details.host().as_bytes());

    let received = exchange.request.fields();
    let is_passed = |line: FieldLine<'_>| {
        (STATED_BY_PROXIES.iter().any(|name| line.is(name)) && exchange.details.is_peer_trusted())
            || OVERRIDES.iter().any(|other| is_same_name(line.name, other.as_bytes()))
    };
    add_fields(key, received.lines().filter(|line| line.begins_with("x") && is_passed(*line)));

    let forwarded = FORWARDED;
    let pairs = received.values(&forwarded).flat_map(|value| value.split(|byte| b",;".contains(byte)));
    let is_address = |pair: &[u8]| pair.starts_with(b"for=") || pair.starts_with(b"by=");
    add_list(key, pairs.filter(|pair| !is_address(pair.trim_ascii())));
}

/// Adds the headers that plugins have set, except for those of the user and those that differ in each request.
fn add_set_headers(key: &mut KeyHasher, exchange: &Exchange<'_>) {
    let lines = exchange.request_edits.headers.lines_without_ids();
    add_lines(key, lines.filter(|(name, _)| **name != COOKIE && !is_per_request(name) && !names_user(name.as_ref())));

    let by_variables = exchange.extensions.find::<VariableEdits>().into_iter().flat_map(|edits| &edits.added_headers);
    let values = by_variables.map(|(name, value)| (name, value.as_ref().map(HeaderValue::as_bytes)));
    add_list(key, values.flat_map(|(name, value)| [name.as_bytes(), value.unwrap_or_default()]));
}

/// Adds what identifies the user, except cookies. Credentials count as the client sent them, because plugins may have
/// removed them.
fn add_user(key: &mut KeyHasher, exchange: &Exchange<'_>) {
    key.add(exchange.consumer.map(|consumer| consumer.id).unwrap_or_default().as_bytes());
    key.add(exchange.credential.map(|credential| credential.id).unwrap_or_default().as_bytes());
    add_list(key, exchange.extensions.find::<AcceptedTokens>().into_iter().flat_map(|tokens| &tokens.0));
    add_list(key, exchange.details.client_certificate().into_iter().map(|certificate| &certificate.leaf[..]));
    let mut signed_in = exchange.extensions.find::<SignedIn>().map(|signed_in| signed_in.0);
    let edits = &exchange.request_edits.headers;
    let mut received = SmallVec::<[_; 4]>::new();
    for line in exchange.request.fields().lines() {
        if names_user(line.name) && signed_in.take_if(|name| line.is(name.as_str())).is_none() {
            received.push(line);
        }
    }
    add_sorted(key, &mut received);
    // Whether the service receives each of them.
    for line in &received {
        key.add(&[u8::from(edits.replaces_spelled(line.name, line.bloom_bit))]);
    }
    add_lines(key, edits.lines().filter(|(name, _)| names_user(name.as_ref())));
}

/// Whether a header or an argument has a credential or an identity. CGI and WSGI servers take a name with underscores
/// for the same one.
fn names_user(name: &[u8]) -> bool {
    let mut known = CREDENTIAL_HEADERS.iter().chain(identity_headers());
    matches!(name.first().map(u8::to_ascii_lowercase), Some(b'a' | b'p' | b'x'))
        && known.any(|other| is_same_name(name, other.as_ref()))
}

/// Adds the body, and the headers that say how it is read.
fn add_body(key: &mut KeyHasher, exchange: &Exchange<'_>) {
    let received = exchange.body.as_deref().unwrap_or_default();
    key.add(received);
    add_list(key, exchange.request_edits.body.iter());
    if !received.is_empty() {
        [CONTENT_TYPE, CONTENT_ENCODING].iter().for_each(|name| add_headers(key, exchange, name));
    }
}

/// Adds the names in `Connection`, whose headers the service does not receive.
fn add_unforwarded_names(key: &mut KeyHasher, exchange: &Exchange<'_>) {
    let is_option = |name: &[u8]| ["keep-alive", "close"].iter().any(|it| name.eq_ignore_ascii_case(it.as_bytes()));
    add_list(key, exchange.request.fields().values(&CONNECTION).flat_map(members).filter(|name| !is_option(name)));
}

/// Adds where the configuration sends the request, and the method, host, scheme and target that plugins have set.
fn add_destination(key: &mut KeyHasher, exchange: &Exchange<'_>) {
    exchange.details.describe_forwarding(&mut |property| key.add(property));

    let edits = &*exchange.request_edits;
    add_list(key, edits.destination.iter().filter_map(|destination| Some([u8::from(destination.uses_tls?)])));
    add_list(key, edits.method.iter().map(|method| method.as_str()));
    add_list(key, edits.host.iter());
    match edits.destination.as_ref().and_then(|destination| destination.target.as_ref()) {
        Some(TargetEdit::Host { host, port }) => add_list(key, [host.as_bytes(), &port.to_le_bytes()].into_iter()),
        Some(TargetEdit::Upstream(name)) => add_list(key, [name.as_bytes()].into_iter()),
        None => add_list(key, std::iter::empty::<&[u8]>()),
    }
}

/// Returns the values that plugins have set for a header.
fn set_values<'e>(exchange: &'e Exchange<'_>, name: &'e HeaderName) -> impl Iterator<Item = &'e HeaderValue> {
    exchange.request_edits.headers.lines().filter(move |(other, _)| *other == name).map(|(_, value)| value)
}

/// Adds the values of a header as the client sent them and as the upstream receives them. Spellings with underscores
/// count too, because CGI and WSGI servers take them for the same header.
fn add_headers(key: &mut KeyHasher, exchange: &Exchange<'_>, name: &HeaderName) {
    key.add(name.as_ref());
    for line in exchange.request.fields().lines().filter(|line| is_same_name(line.name, name.as_ref())) {
        add_name(key, line);
        key.add(&normalised(name, line.value));
    }
    key.add(&[]);
    add_list(key, exchange.header_bytes(name).map(|value| normalised(name, value)));

    let of_gateway = ABOUT_CLIENT.into_iter().find(|added| name.as_str() == *added).zip(exchange.details.variables());
    if let Some((added, variables)) = of_gateway {
        add_list(key, variables.value(&ExchangeValue::UpstreamAdded(added)).iter());
    }
}

/// Returns a value without the differences that mean nothing in this header (RFC 9111 §4.1).
fn normalised<'v>(name: &HeaderName, value: &'v [u8]) -> Cow<'v, [u8]> {
    if name != ACCEPT_ENCODING && name != ACCEPT_LANGUAGE {
        return value.into();
    }
    let members: SmallVec<[_; 8]> = members(value).collect();
    let mut joined = members.join(&b',');
    joined.make_ascii_lowercase();
    joined.into()
}

fn add_lines<'h>(key: &mut KeyHasher, lines: impl Iterator<Item = (&'h HeaderName, &'h HeaderValue)>) {
    add_fields(key, lines.map(|(name, value)| FieldLine::of(name, value)));
}

fn add_fields<'h>(key: &mut KeyHasher, mut lines: impl Iterator<Item = FieldLine<'h>>) {
    let Some(first) = lines.next() else { return key.add(&[]) };
    let mut all = SmallVec::<[_; 8]>::from_slice(&[first]);
    all.extend(lines);
    add_sorted(key, &mut all);
}

/// Adds headers, sorted by name. The values of one name keep their order. Not generic, so that the program has one copy
/// of the sort.
fn add_sorted(key: &mut KeyHasher, lines: &mut [FieldLine<'_>]) {
    let lower = u8::to_ascii_lowercase;
    lines.sort_by(|one, other| one.name.iter().map(lower).cmp(other.name.iter().map(lower)));
    for line in lines {
        add_name(key, *line);
        key.add(line.value);
    }
    key.add(&[]);
}

/// Adds the name of a header in lower case. No name is empty, so an empty property can end a list of headers.
fn add_name(key: &mut KeyHasher, line: FieldLine<'_>) {
    let mut name = SmallVec::<[u8; 32]>::from_slice(line.name);
    name.make_ascii_lowercase();
    key.add(&name);
}

/// Adds a list. Each value follows a marker, and an empty property ends the list.
fn add_list(key: &mut KeyHasher, values: impl Iterator<Item = impl AsRef<[u8]>>) {
    for value in values {
        key.add(b"+");
        key.add(value.as_ref());
    }
    key.add(b"");
}
