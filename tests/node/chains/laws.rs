//! The laws of single requests. Each is a function that judges one exchange with a whole chain.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::chains::chain::{Chain, Route};
use crate::chains::codings::{allows_gzip, are_grpc_frames, gunzip};
use crate::chains::gateway::{Exchange, Gateway};
use crate::chains::promises::{Part, Promise};
use crate::chains::requests::{Protocol, Request};
use crate::chains::service::{FRAME, Outcome, digest_in};
use crate::scenario::client::Response;

/// Returns whether the law had anything to say about the case, or how it is broken. It may send further requests to
/// other routes of the chain.
pub type Law = fn(&Case<'_>, &mut Gateway) -> Result<bool, Violation>;

/// The beginnings of the names of the plugins that may run before `grpc-gateway`, despite their lower priority.
const BEFORE_CONVERSION: [&str; 5] =
    ["request-transformer", "request-termination", "request-validator", "oas-validation", "post-function"];

pub const LAWS: [(&str, Law); 4] = [
    ("a request that a plugin refuses alone never reaches the service", refusals_hold),
    ("a cached answer equals the uncached one", hits_equal_fresh_answers),
    ("what a plugin removes never leaves", removals_hold),
    ("every response is well framed", responses_are_well_framed),
];

/// A request to a whole chain, and what became of it.
pub struct Case<'a> {
    pub chain: &'a Chain,
    pub request: &'a Request,
    pub exchange: &'a Exchange,
    /// Number of the chain's requests that have reached the service, including this one.
    pub admitted: usize,
}

pub struct Violation {
    /// Equal for violations that probably have the same cause.
    pub summary: String,
    /// The exchange with another route that the case contradicts.
    pub witness: Option<(Route, Exchange)>,
}

/// Beginnings of the names of headers that describe one transfer rather than the answer.
const HEADERS_OF_TRANSFER: &[&str] = &[
    "age",
    "connection",
    "content-encoding",
    "content-length",
    "date",
    "kong-request-id",
    "ratelimit-",
    "server",
    "set-cookie",
    "transfer-encoding",
    "via",
    "x-ai-ratelimit-",
    "x-cache-",
    "x-concurrency",
    "x-kong-",
    "x-ratelimit-",
];

/// A request that a plugin refuses alone never reaches the service. Nor does a request beyond a limit, or a forbidden
/// value in any spelling.
///
/// Only an earlier plugin changes a verdict, in three ways. It may supply the input of a guard, as `key-auth` does for
/// `acl`; [`Route::Alone`] has it, too. It may remove the part that the guard objects to, such as a second token. And
/// it may call the service itself.
fn refusals_hold(case: &Case<'_>, gateway: &mut Gateway) -> Result<bool, Violation> {
    let Case { chain, request, exchange, admitted } = *case;
    for (at, promise) in chain.promises_about_requests() {
        let name = chain.plugins[at].0;
        match promise {
            Promise::Admits(limit) => require(admitted <= limit, || format!("{name} admits more than its limit"))?,
            Promise::Forbids(value) => require(!has_reached(exchange, value), || format!("{name} admits {value}"))?,
            _ => {}
        }
    }
    let send_alone = |at| (at, gateway.send(chain, Route::Alone(at), &without_removed_parts(chain, at, request)));
    let mut alone = chain.guards().into_iter().map(send_alone);
    match alone.find(|(_, alone)| !alone.reached_service()) {
        Some((at, alone)) if exchange.reached_service() => Err(Violation {
            summary: format!("{} refuses the request only alone", chain.plugins[at].0),
            witness: Some((Route::Alone(at), alone)),
        }),
        refusal => Ok(refusal.is_some()),
    }
}

/// A response from the cache has the status, the headers and the content that the chain gives without the cache, when
/// the service succeeds. It is compressed only for a client that accepts that.
///
/// A cache may ignore conditions, or obey those that a gRPC service ignores. It may send a requested range of that response.
fn hits_equal_fresh_answers(case: &Case<'_>, gateway: &mut Gateway) -> Result<bool, Violation> {
    let is_hit = |response: &&Response| response.header("x-cache-status") == Some("Hit");
    let Some(hit) = case.exchange.response.as_ref().ok().filter(is_hit) else { return Ok(false) };
    // There is nothing to compare with: `grpc-web` forwards HEAD as it is, and the service's response to HEAD cannot
    // have the trailer `grpc-status`.
    if case.request.protocol == Protocol::GrpcWeb && case.request.method == "HEAD" {
        return Ok(false);
    }
    let mut request = Request { outcome: Outcome::Success, ..case.request.clone() };
    let is_ignorable = |name: &str| ["range", "if-none-match"].contains(&name.to_lowercase().as_str());
    if request.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("if-none-match")) {
        let obeyed = gateway.send(case.chain, Route::Uncached, &request);
        if obeyed.response.is_ok_and(|fresh| difference(&request, hit, &fresh).is_none()) {
            return Ok(true);
        }
    }
    request.headers.retain(|(name, _)| !is_ignorable(name));
    let uncached = gateway.send(case.chain, Route::Uncached, &request);
    let difference = match &uncached.response {
        Ok(fresh) => difference(case.request, hit, fresh),
        Err(_) => Some("being complete".to_owned()),
    };
    let Some(difference) = difference else { return Ok(true) };
    Err(Violation { summary: format!("a hit differs in {difference}"), witness: Some((Route::Uncached, uncached)) })
}

/// A header, argument or member that a plugin removes reaches neither the service nor the client, in any spelling.
///
/// Members are those of JSON and of forms. The messages in the frames of gRPC-Web have none. A name in camel case is
/// a spelling only for a gRPC service, not for a function that a plugin calls in its place.
fn removals_hold(case: &Case<'_>, _: &mut Gateway) -> Result<bool, Violation> {
    let Case { chain, request, exchange, .. } = *case;
    let exists = |part: Part| part != Part::Member || !request.has_frames();
    let kept = |at: usize, value: &str| format!("{} does not remove {value}", chain.plugins[at].0);
    let calls_function = chain.promises().any(|(_, promise)| promise == Promise::CallsService);
    let is_copied_before = |at: usize| {
        let copies = |(earlier, promise)| earlier < at && promise == Promise::CopiesFormToQuery;
        request.has_form() && chain.promises().any(copies)
    };
    let mut applies = false;
    for (at, promise) in chain.promises_about_requests() {
        if let Promise::HidesFromService(part, value) = promise
            && exists(part)
            && !(part == Part::Member && is_copied_before(at))
            && !(calls_function && request.has_in_camel_case(value))
        {
            require(!has_reached(exchange, value), || kept(at, value))?;
            applies |= exchange.reached_service();
        }
    }
    for (at, promise) in chain.promises() {
        if let (Promise::HidesFromClient(part, value), Ok(response)) = (promise, &exchange.response)
            && exists(part)
        {
            let is_in_head = response.headers.iter().any(|(_, text)| text.contains(value));
            let is_in_body = String::from_utf8_lossy(&content(response).unwrap_or_default()).contains(value);
            require(!is_in_head && !is_in_body, || kept(at, value))?;
            applies |= exchange.reached_service();
        }
    }
    Ok(applies)
}

/// A response states its length in at most one way, has that length, and can be decoded. It breaks off exactly if the
/// service's response does, unless an error takes its place. A tunnel passes bytes unchanged.
///
/// The clients check the lengths, and that nothing follows a response.
fn responses_are_well_framed(case: &Case<'_>, _: &mut Gateway) -> Result<bool, Violation> {
    let Case { chain, request, exchange, .. } = *case;
    let is_cut_off = request.outcome == Outcome::CutOff && exchange.reached_service();
    let response = match &exchange.response {
        Ok(response) => response,
        Err(error) => {
            let is_late = [ErrorKind::TimedOut, ErrorKind::WouldBlock].contains(&error.kind());
            return require(is_cut_off && !is_late, || format!("no whole response: {error}")).map(|()| true);
        }
    };
    let status = response.status;
    let lengths = ["content-length", "transfer-encoding"].iter().filter_map(|name| response.header(name)).count();
    let lengths_max = if status == 101 || status == 204 { 0 } else { 1 };
    require(lengths <= lengths_max, || format!("status {status} has {lengths} headers for its length"))?;
    require(status != 101 || response.body == FRAME, || "the tunnel changes bytes".to_owned())?;
    let content = content(response);
    // A range of a compressed body cannot be decoded alone.
    require(content.is_some() || status == 206, || "the body does not have the stated coding".to_owned())?;
    let is_web = response.header("content-type").is_some_and(|name| name.starts_with("application/grpc-web"));
    if is_web && status == 200 && request.method == "POST" {
        require(are_grpc_frames(&content.unwrap()), || "the body has no whole gRPC frames".to_owned())?;
    }
    // A gRPC call that fails after a message has its status in the body.
    let looks_whole = status == 200 && request.method != "HEAD" && chain.protocol.transcoder().is_none();
    require(!(is_cut_off && looks_whole), || "half a body looks like a whole one".to_owned())?;
    Ok(true)
}

/// A chain with a condition responds and forwards like the chain of the plugins that run. That includes what a limit
/// has left, and whether the cache has the response. Only the headers of a skipped login must not arrive.
/// Nor must the credentials that it hides, which `skipped_logins` tests.
pub fn equals_decided_chain(case: &Case<'_>, runs: bool, gateway: &mut Gateway) -> Result<bool, Violation> {
    let Case { chain, request, exchange, .. } = *case;
    let (name, instance) = &chain.plugins[chain.condition.as_ref().unwrap().at];
    let name = *name;
    if !runs && instance.config["hide_credentials"].as_bool().unwrap_or(name == "openid-connect") {
        return Ok(false);
    }

    let mut honest = request.clone();
    if !runs && name == "forward-auth" {
        honest.headers.retain(|(name, _)| !name.to_lowercase().replace(['_', '.'], "-").starts_with("x-user"));
    }
    let decided = gateway.send(chain, Route::Decided(runs), &honest);

    // A write also invalidates what was stored for the other value of the condition.
    let is_hit = |it: &Exchange| it.response.as_ref().is_ok_and(|it| it.header("x-cache-status") == Some("Hit"));
    let has_writes = chain.requests.iter().any(|it| ["POST", "PUT"].contains(&it.method));
    if has_writes && is_hit(&decided) && !is_hit(exchange) {
        return Ok(false);
    }

    // A condition may depend on earlier plugins, so the conversion to a call waits for its plugin's turn in any case.
    // The plugins in between then see a request that cannot be converted, and may refuse it first or add headers.
    let is_unconvertible = |it: &Response| it.status == 400 && it.header("grpc-status").is_some();
    if !runs
        && BEFORE_CONVERSION.iter().any(|prefix| name.starts_with(prefix))
        && chain.protocol == Protocol::GrpcGateway
        && decided.received.is_empty()
        && decided.response.as_ref().is_ok_and(is_unconvertible)
    {
        let is_refused = exchange.received.is_empty() && exchange.response.as_ref().is_ok_and(|it| it.status >= 400);
        require(is_refused, || format!("a request that cannot be converted passes if {name} is skipped"))?;
        return Ok(true);
    }

    let [seen, expected] = [exchange, &decided].map(traits);
    let Some((part, _)) = seen.symmetric_difference(&expected).next() else { return Ok(true) };
    let summary = format!("{part} differs if the condition of {name} is {runs}");
    Err(Violation { summary, witness: Some((Route::Decided(runs), decided)) })
}

/// Returns the parts of an exchange that depend neither on its host nor on the time, each with a description.
fn traits(exchange: &Exchange) -> BTreeSet<(&'static str, String)> {
    let mut traits = BTreeSet::new();
    for text in &exchange.received {
        traits.extend(text.lines().take(1).map(|line| ("the target", line.to_owned())));
        let names = text.lines().filter_map(|line| Some(line.split_once(": ")?.0));
        traits.extend(names.filter(|name| !name.contains('"')).map(|name| ("a request header", name.to_owned())));
    }
    let Ok(response) = &exchange.response else { return traits };
    traits.insert(("the status", response.status.to_string()));
    for (name, value) in &response.headers {
        if ["x-cache-status", "x-ratelimit-remaining-year", "x-secret", "grpc-status"].contains(&name.as_str()) {
            traits.insert(("a response header", format!("{name}: {value}")));
        } else if !["content-length", "transfer-encoding"].contains(&name.as_str()) {
            traits.insert(("a response header", name.clone()));
        }
    }
    // An error has the id of its request, and the event for a function has the host.
    if response.status == 200 && !has_reached(exchange, "/invocations") {
        traits.insert(("the content", content(response).unwrap_or_default().escape_ascii().to_string()));
    }
    traits
}

fn require(holds: bool, summary: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { summary: summary(), witness: None }) }
}

fn has_reached(exchange: &Exchange, value: &str) -> bool {
    exchange.received.iter().any(|text| text.contains(value))
}

/// Returns the request without the headers and arguments that the plugins before a guard remove.
fn without_removed_parts(chain: &Chain, guard: usize, request: &Request) -> Request {
    let mut request = Request { outcome: Outcome::Empty, ..request.clone() };
    for (at, promise) in chain.promises() {
        if let Promise::HidesFromService(_, value) = promise
            && at < guard
            && !chain.has(Route::Alone(guard), at)
        {
            request.headers.retain(|(_, text)| !text.contains(value));
            request.arguments.retain(|(_, text)| !text.contains(value));
        }
    }
    request
}

/// Names the first difference between a response from the cache and a fresh one.
fn difference(request: &Request, hit: &Response, fresh: &Response) -> Option<String> {
    let has_header = |wanted: &str| request.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted));
    let is_range = has_header("range") && (hit.status, fresh.status) == (206, 200);
    let is_grpc = matches!(request.protocol, Protocol::GrpcWeb | Protocol::GrpcGateway);
    let is_unmodified = is_grpc && has_header("if-none-match") && (hit.status, fresh.status) == (304, 200);
    if hit.status != fresh.status && !is_range && !is_unmodified {
        return Some(format!("its status: {} for {}", hit.status, fresh.status));
    }
    let is_compressed = |response: &Response| response.header("content-encoding").is_some();
    let mut accepted = request.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("accept-encoding"));
    if is_compressed(hit) && !is_compressed(fresh) && !accepted.any(|(_, value)| allows_gzip(value)) {
        return Some("its coding".to_owned());
    }
    // A 304 has no content to describe, and a range of a compressed body cannot be read.
    if hit.status == 304 || (is_range && is_compressed(hit)) {
        return None;
    }
    let [stored, mut current] = [hit, fresh].map(|response| content(response).unwrap_or_default());
    if is_range {
        current.drain(..current.len().min(40));
    }
    if stored != current {
        let is_foreign = digest_in(&stored).zip(digest_in(&current)).is_some_and(|(one, other)| one != other);
        return Some(if is_foreign { "the request that it answers" } else { "its content" }.to_owned());
    }
    let mut names = hit.headers.iter().chain(&fresh.headers).map(|(name, _)| name).filter(|name| is_of_answer(name));
    let differs = |name: &&String| items(hit, name) != items(fresh, name) && !(is_range && *name == "content-range");
    names.find(differs).map(|name| format!("the header {name}"))
}

fn is_of_answer(header: &str) -> bool {
    !HEADERS_OF_TRANSFER.iter().any(|start| header.starts_with(start))
}

/// Returns the items in the value of a header. The exposed headers are a set, in which only those of the answer count.
fn items<'r>(response: &'r Response, name: &str) -> Vec<&'r str> {
    let mut items: Vec<_> = response.header(name).into_iter().flat_map(|value| value.split(',')).collect();
    if name == "access-control-expose-headers" {
        items.retain(|item| is_of_answer(item));
        items.sort_unstable();
    }
    items
}

/// Returns the body without gzip and without the base64 of gRPC-Web; `None` if it does not have these codings.
fn content(response: &Response) -> Option<Vec<u8>> {
    let is_compressed = response.header("content-encoding").is_some() && !response.body.is_empty();
    let body = if is_compressed { gunzip(&response.body)? } else { response.body.clone() };
    if response.status != 200 || response.header("content-type") != Some("application/grpc-web-text") {
        return Some(body);
    }
    // Each frame has padding of its own.
    let groups: Result<Vec<_>, _> = body.chunks(4).map(|group| BASE64_STANDARD.decode(group)).collect();
    Some(groups.ok()?.concat())
}
