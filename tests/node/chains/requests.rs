//! Generates the requests for a chain.
//!
//! A request is the result of a list of facets, each with a seed of its own. The next request keeps most of these
//! seeds. So it equals the previous one or differs in one respect, which is where a cache can go wrong.

use std::fmt;

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use tidegate_base::random::Random;

use crate::chains::choices::Mostly;
use crate::chains::codings::{chunks, grpc_frame, gzip, protobuf};
use crate::chains::service::Outcome;
use crate::chains::stored;

/// The secret of all signatures.
pub const SIGNING_SECRET: &str = "the signing secret";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Protocol {
    Http1,
    Http2,
    WebSocket,
    GrpcGateway,
    GrpcWeb,
}

/// Decides one aspect of a request.
pub type Facet = fn(&mut Random, &mut Request);

#[derive(Clone, Serialize, Deserialize)]
pub struct Request {
    pub protocol: Protocol,
    pub is_http2: bool,
    pub method: &'static str,
    pub path: String,
    /// Names and values as they are sent.
    pub arguments: Vec<(String, String)>,
    pub headers: Vec<(String, String)>,
    /// Names and JSON values of the members from which `body` is made.
    pub members: Vec<(String, String)>,
    pub content_type: &'static str,
    /// Whether the request gets the signature of a webhook.
    pub is_signed: bool,
    #[serde(serialize_with = "stored::write_bytes", deserialize_with = "stored::read_bytes")]
    pub body: Vec<u8>,
    pub outcome: Outcome,
}

/// The facets before those of the plugins: what the client asks for.
const MEANING: &[Facet] = &[protocol, resource, name, representation, coding, language, condition, outcome];
/// The facets after those of the plugins: how the request is written.
const SPELLING: &[Facet] = &[odd_headers, odd_arguments, odd_members, body, connection_option, fillers];

const JSON: &str = "application/json";
const PROTO_JSON: &str = "application/protobuf+json";
const FORM: &str = "application/x-www-form-urlencoded";
const MULTIPART: &str = "multipart/form-data; boundary=part";
const WEB: &str = "application/grpc-web+proto";
const WEB_TEXT: &str = "application/grpc-web-text";
const WEB_JSON: &str = "application/grpc-web+json";

impl Protocol {
    pub const ALL: [Self; 5] = [Self::Http1, Self::Http2, Self::WebSocket, Self::GrpcGateway, Self::GrpcWeb];

    /// Returns the plugin that turns requests into gRPC calls.
    pub fn transcoder(self) -> Option<&'static str> {
        match self {
            Self::GrpcGateway => Some("grpc-gateway"),
            Self::GrpcWeb => Some("grpc-web"),
            Self::Http1 | Self::Http2 | Self::WebSocket => None,
        }
    }
}

/// Returns an endless series of similar requests. `of_plugins`: the facets that add what the plugins look for.
pub fn series(random: &mut Random, protocol: Protocol, of_plugins: &[Facet]) -> impl Iterator<Item = Request> {
    let mut facets: Vec<_> =
        [MEANING, of_plugins, SPELLING].concat().into_iter().map(|f| (f, random.next_u64())).collect();
    std::iter::repeat_with(move || {
        let mut request = Request::new(protocol);
        for (facet, seed) in &mut facets {
            if random.chance(0.12) {
                *seed = random.next_u64();
            }
            facet(&mut Random(*seed), &mut request);
        }
        request
    })
}

/// Returns the HMAC with SHA-256 of a message.
pub fn signature(message: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SIGNING_SECRET.as_bytes()), message)
}

impl Request {
    pub fn new(protocol: Protocol) -> Self {
        Self {
            protocol,
            is_http2: protocol == Protocol::Http2,
            method: "GET",
            path: String::new(),
            arguments: Vec::new(),
            headers: Vec::new(),
            members: Vec::new(),
            content_type: JSON,
            is_signed: false,
            body: Vec::new(),
            outcome: Outcome::Success,
        }
    }

    pub fn add_header(&mut self, name: &str, value: &str) {
        self.headers.push((name.to_owned(), value.to_owned()));
    }

    pub fn add_argument(&mut self, name: &str, value: &str) {
        self.arguments.push((name.to_owned(), value.to_owned()));
    }

    /// Adds a member with a text. Only requests with a body have members.
    pub fn add_member(&mut self, name: &str, text: &str) {
        self.members.push((name.to_owned(), format!("\"{text}\"")));
    }

    /// Makes the request a chat with a language model, unless it is one or is a handshake.
    pub fn ask_model(&mut self, prompt: &str) {
        if self.header("Upgrade").is_none() {
            self.method = "POST";
            self.members.retain(|(name, _)| name != "messages");
            self.members.push(("messages".to_owned(), format!(r#"[{{"role":"user","content":"{prompt}"}}]"#)));
        }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    /// Whether the argument or member with this value has the name that gRPC gives it in JSON.
    pub fn has_in_camel_case(&self, value: &str) -> bool {
        let is_camel_case = |name: &str| name.chars().all(char::is_alphabetic) && name.contains(char::is_uppercase);
        self.arguments.iter().chain(&self.members).any(|(name, text)| text.contains(value) && is_camel_case(name))
    }

    pub fn target(&self) -> String {
        if self.arguments.is_empty() { self.path.clone() } else { format!("{}?{}", self.path, form(&self.arguments)) }
    }

    pub fn has_form(&self) -> bool {
        self.content_type == FORM
    }

    /// Whether the messages of the request and its response are in the frames of gRPC-Web.
    pub fn has_frames(&self) -> bool {
        [WEB, WEB_TEXT, WEB_JSON].contains(&self.content_type)
    }
}

impl fmt::Display for Request {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{} {} HTTP/{}", self.method, self.target(), if self.is_http2 { "2" } else { "1.1" })?;
        let (fillers, others): (Vec<_>, Vec<_>) = self.headers.iter().partition(|(name, _)| name.starts_with("Filler"));
        writeln!(out, "    {} filler headers, then {others:?}", fillers.len())?;
        write!(out, "    body: {}\n    outcome at the service: {:?}", self.body.escape_ascii(), self.outcome)
    }
}

fn protocol(random: &mut Random, request: &mut Request) {
    request.method = random.mostly("GET", 0.4, &["POST", "POST", "POST", "POST", "PUT", "HEAD", "OPTIONS"]);
    request.content_type = random.mostly(JSON, 0.4, &[FORM, MULTIPART, "Application/JSON; charset=UTF-8", PROTO_JSON]);
    match request.protocol {
        Protocol::WebSocket if random.chance(0.6) => {
            request.method = "GET";
            request.add_header("Connection", random.pick(&["Upgrade", "keep-alive, upgrade"]));
            request.add_header("Upgrade", "websocket");
            request.add_header("Sec-WebSocket-Version", "13");
            request.add_header("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==");
        }
        Protocol::Http1 | Protocol::Http2 | Protocol::WebSocket => {}
        Protocol::GrpcGateway => {
            request.is_http2 = random.chance(0.3);
            request.content_type = random.pick(&[JSON, JSON, PROTO_JSON]);
        }
        Protocol::GrpcWeb => {
            request.is_http2 = random.chance(0.3);
            request.method = random.mostly("POST", 0.1, &["GET", "HEAD", "OPTIONS"]);
            request.content_type = random.pick(&[JSON, JSON, JSON, PROTO_JSON, WEB, WEB_TEXT, WEB_JSON]);
        }
    }
}

fn resource(random: &mut Random, request: &mut Request) {
    let odd = [
        "/v1/items/b",
        "/v1/items/A",
        "/v1/items/%61",
        "/v1/items/a/b",
        "/v1/items/a%2Fb",
        "/v1/items/a%3Fname=b",
        "/v1//items/a",
        "/v1/lists/a",
        "/v1/lists/../items/a",
        "/v1/items/private",
        "/v1/items/%70rivate",
        "/v1/items/a/..%2fprivate",
    ];
    request.path = match request.protocol {
        Protocol::GrpcWeb => random.mostly("/shop.Items/Get", 0.3, &["/shop.Items/List", "/shop.Items/%47et"]),
        _ => random.mostly("/v1/items/a", 0.5, &odd),
    }
    .to_owned();
}

fn name(random: &mut Random, request: &mut Request) {
    let names: [&[&str]; 7] = [&[], &["a"], &["b"], &["a", "b"], &["b", "a"], &["a%26name=b"], &["a+b"]];
    let names = random.pick(&names);
    names.iter().for_each(|name| request.add_argument("name", name));
    request.add_member("id", &names.concat());
}

fn representation(random: &mut Random, request: &mut Request) {
    if random.chance(0.5) {
        let types = [PROTO_JSON, PROTO_JSON, "text/html, application/protobuf+json;q=0.9", JSON, "*/*", "text/html"];
        request.add_header("Accept", random.pick(&types));
    }
}

fn coding(random: &mut Random, request: &mut Request) {
    if random.chance(0.4) {
        let codings = ["gzip", "gzip", "GZIP", "br, gzip;q=0.5", "*", "identity", "gzip;q=0", "br"];
        request.add_header("Accept-Encoding", random.pick(&codings));
    }
}

fn language(random: &mut Random, request: &mut Request) {
    if random.chance(0.3) {
        request.add_header("Accept-Language", random.pick(&["de", "fr"]));
    }
}

fn condition(random: &mut Random, request: &mut Request) {
    if random.chance(0.1) {
        let (name, value) = random.pick(&[("Range", "bytes=40-"), ("If-None-Match", "*")]);
        request.add_header(name, value);
    }
}

fn outcome(random: &mut Random, request: &mut Request) {
    request.outcome = random.mostly(Outcome::Success, 0.15, &[Outcome::Empty, Outcome::Failure, Outcome::CutOff]);
}

fn odd_headers(random: &mut Random, request: &mut Request) {
    // The handshake stays valid.
    let kept = if request.header("Upgrade").is_some() { 4 } else { 0 };
    let mut headers = request.headers.split_off(kept);
    respell(random, &mut headers, "other", &[str::to_uppercase, |name| name.replace('-', "_")]);
    request.headers.extend(headers);
}

fn odd_arguments(random: &mut Random, request: &mut Request) {
    let encoded = |name: &str| format!("%{:02x}{}", name.as_bytes()[0], &name[1..]);
    let spellings: &[fn(&str) -> String] = &[encoded, camel_case];
    let count = if request.protocol == Protocol::GrpcGateway { 2 } else { 1 };
    respell(random, &mut request.arguments, "other", &spellings[..count]);
}

fn odd_members(random: &mut Random, request: &mut Request) {
    let escaped: fn(&str) -> String = match request.content_type {
        FORM => |name| name.replace('_', "%5F"),
        MULTIPART => str::to_owned,
        _ => |name| name.replace('_', "\\u005f"),
    };
    let count = if request.protocol.transcoder().is_some() { 2 } else { 1 };
    respell(random, &mut request.members, "\"other\"", &[escaped, camel_case][..count]);
}

/// Gives some of the pairs another spelling of their name, and repeats some with the value `other`.
fn respell(random: &mut Random, pairs: &mut Vec<(String, String)>, other: &str, spellings: &[fn(&str) -> String]) {
    for (mut name, value) in std::mem::take(pairs) {
        let repetition = random.chance(0.06).then(|| (name.clone(), other.to_owned()));
        if random.chance(0.15) {
            name = random.pick(spellings)(&name);
        }
        let at = pairs.len() + random.below(2);
        pairs.push((name, value));
        pairs.splice(at..at, repetition);
    }
}

/// Returns the other name that a field of a gRPC message has in JSON.
fn camel_case(name: &str) -> String {
    match name.split_once('_') {
        Some((first, rest)) => format!("{first}{}{}", rest[..1].to_uppercase(), &rest[1..]),
        None => name.to_owned(),
    }
}

fn form(pairs: &[(String, String)]) -> String {
    pairs.iter().map(|(name, value)| format!("{name}={}", value.trim_matches('"'))).collect::<Vec<_>>().join("&")
}

pub fn body(random: &mut Random, request: &mut Request) {
    let has_body = ["POST", "PUT"].contains(&request.method);
    if has_body {
        request.add_header("Content-Type", request.content_type);
        request.body = encode_members(request);
    }
    if has_body && random.chance(0.1) {
        request.add_header("Content-Encoding", "gzip");
        request.body = gzip(&request.body);
    }
    if request.is_signed {
        let signature = BASE64_STANDARD.encode(signature(&[b"1.1700000000.", &request.body[..]].concat()));
        request.add_header("Webhook-Id", "1");
        request.add_header("Webhook-Timestamp", "1700000000");
        request.add_header("Webhook-Signature", &format!("v1,{signature}"));
    }
    if has_body && random.chance(0.25) {
        // In HTTP/2, the body has no stated length instead.
        request.add_header("Transfer-Encoding", "chunked");
        if !request.is_http2 {
            request.body = chunks(&request.body);
        }
    }
}

fn encode_members(request: &Request) -> Vec<u8> {
    let members = || request.members.iter();
    let json = || {
        let members: Vec<_> = members().map(|(name, value)| format!("\"{name}\":{value}")).collect();
        format!("{{{}}}", members.join(",")).into_bytes()
    };
    let binary = || grpc_frame(&protobuf(&[&request.members[0].1]));
    let part = |(name, value): &(String, String)| {
        format!("--part\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{}\r\n", value.trim_matches('"'))
    };
    match request.content_type {
        FORM => form(&request.members).into_bytes(),
        MULTIPART => (members().map(part).collect::<String>() + "--part--\r\n").into_bytes(),
        WEB => binary(),
        WEB_TEXT => BASE64_STANDARD.encode(binary()).into_bytes(),
        WEB_JSON => grpc_frame(&json()),
        _ => json(),
    }
}

/// Declares a header of the client or of a plugin to be meant for this connection only.
fn connection_option(random: &mut Random, request: &mut Request) {
    if random.chance(0.1) {
        let names =
            ["Accept-Language", "Accept-Encoding", "Content-Type", "Content-Encoding", "X-Consumer-ID", "close"];
        request.add_header("Connection", random.pick(&names));
    }
}

/// Puts about 100 headers or arguments before the others.
fn fillers(random: &mut Random, request: &mut Request) {
    let pairs = match random.below(30) {
        0 | 1 => &mut request.headers,
        2 => &mut request.arguments,
        _ => return,
    };
    pairs.splice(..0, (0..random.between(94, 104)).map(|number| (format!("Filler{number}"), "1".to_owned())));
}
