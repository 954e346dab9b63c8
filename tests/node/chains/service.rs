//! The services behind the chains, which record what reaches them, and the other servers that plugins call.
//!
//! A response is a digest of its request, so two requests with different meanings never have the same response. Each
//! response also has a secret header and a secret member, which some plugins remove.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::chains::choices::Mostly;
use crate::chains::codings::{allows_gzip, chunks, grpc_frame, gunzip, gzip, protobuf};
use crate::chains::stored;
use crate::harness::backend::Backend;
use crate::scenario::stream::Stream;
use crate::scenario::upstream::Upstream;
use crate::scenario::upstream::http::{Request, read_request};

/// Value of the header `X-Secret` in all responses.
pub const SECRET_HEADER: &str = "the-secret-header";
/// Value of the trailer `X-Secret` in gRPC responses.
pub const SECRET_TRAILER: &str = "the-secret-trailer";
/// Value of the member `password_hash` in all responses.
pub const SECRET_MEMBER: &str = "the-secret-member";
/// Value of `X-Units`: a header of all responses, or a trailer of those that have some.
pub const STATED_UNITS: u64 = 7;
/// The token that the identity provider reports as active.
pub const ACTIVE_TOKEN: &str = "the-active-token";
/// A masked WebSocket frame with the text `hi`. The service returns it and closes the tunnel.
pub const FRAME: &[u8] = b"\x81\x82\0\0\0\0hi";
const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/chains");

/// The ports of the servers on 127.0.0.1.
#[derive(Clone, Copy)]
pub struct Ports {
    /// The HTTP service, which is also a language model and a Lambda function. Requests for `/logs`, `/introspect`,
    /// `/authorize` and `/rewrite` are calls of plugins, and do not count as reaching the service.
    pub http: u16,
    pub grpc: u16,
    pub ldap: u16,
    pub tcp_logs: u16,
    pub udp_logs: u16,
}

/// How the service of a chain writes all its responses.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Style {
    content_type: &'static str,
    /// The member `password_hash` is written once with each of these names.
    #[serde(deserialize_with = "stored::read_texts")]
    secret_names: &'static [&'static str],
    is_chunked: bool,
    /// Whether clients that accept gzip get it.
    compresses: bool,
    /// Whether `Vary` names `Accept-Encoding`.
    declares_coding: bool,
    /// Number of headers before the ones that matter.
    fillers: usize,
}

/// What becomes of one request at the service. A cache must store none but the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    #[default]
    Success,
    /// Status 204, or a gRPC status that ends the call at once.
    Empty,
    /// Status 500, or a gRPC status after the headers.
    Failure,
    /// Half of a body and a closed connection, or a gRPC status after a message.
    CutOff,
}

pub struct Services {
    pub ports: Ports,
    state: Arc<Mutex<State>>,
    directory: Upstream,
    _udp_logs: UdpSocket,
}

#[derive(Default)]
struct State {
    style: Style,
    outcome: Outcome,
    /// The requests that reached the service, as text without codings.
    received: Vec<String>,
    /// The starts of the requests for `Route::Paced`, as soon as they have arrived.
    upload_heads: Vec<String>,
}

impl Ports {
    /// The numbers that stand for the ports in a chain, so that it can be stored.
    pub const PLACEHOLDERS: Self = Self { http: 0, grpc: 1, ldap: 2, tcp_logs: 3, udp_logs: 4 };

    /// Replaces the placeholders in a configuration by these ports, and the name of a proto file by its path.
    pub fn bind(self, config: &mut Value) {
        let ports = [self.http, self.grpc, self.ldap, self.tcp_logs, self.udp_logs];
        match config {
            Value::Object(members) => {
                for (name, value) in members {
                    match name.as_str() {
                        "port" | "ldap_port" => *value = ports[value.as_u64().unwrap() as usize].into(),
                        "proto" => *value = format!("{FOLDER}/{}", value.as_str().unwrap()).into(),
                        _ => self.bind(value),
                    }
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.bind(item);
                }
            }
            Value::String(url) if url.starts_with("http://") => *url = url.replace(":0/", &format!(":{}/", self.http)),
            _ => {}
        }
    }
}

impl Style {
    pub fn generate(random: &mut Random) -> Self {
        let types = ["application/json; charset=utf-8", "Application/JSON", "application/hal+json"];
        let names: [&[&str]; 2] = [&["password_hash", "password_hash"], &["password\\u005fhash"]];
        Self {
            content_type: random.mostly("application/json", 0.2, &types),
            secret_names: random.mostly(&["password_hash"][..], 0.2, &names),
            is_chunked: random.chance(0.3),
            compresses: random.chance(0.4),
            declares_coding: random.chance(0.4),
            fillers: random.mostly(0, 0.04, &[95, 110]),
        }
    }
}

impl Services {
    pub fn start() -> Self {
        let state = Arc::<Mutex<State>>::default();
        let (of_http, of_grpc) = (state.clone(), state.clone());
        let (directory, udp_logs) = (Upstream::start().unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
        // An error is the end of its connection only.
        let ports = Ports {
            http: Backend::with_handler(move |socket| drop(serve_http(socket, &of_http))).address.port(),
            grpc: Backend::with_handler(move |socket| drop(serve_grpc(socket, &of_grpc))).address.port(),
            ldap: directory.other_ports.iter().find(|(name, _)| *name == "ldap_port").unwrap().1,
            tcp_logs: Backend::silent().address.port(),
            udp_logs: udp_logs.local_addr().unwrap().port(),
        };
        Self { ports, state, directory, _udp_logs: udp_logs }
    }

    /// Runs `send`, and returns its result with the requests that reached the service meanwhile.
    pub fn record<T>(&self, style: Style, outcome: Outcome, send: impl FnOnce() -> T) -> (T, Vec<String>) {
        self.directory.clear();
        let mut state = self.state.lock().unwrap();
        *state = State { style, outcome, received: Vec::new(), upload_heads: std::mem::take(&mut state.upload_heads) };
        drop(state);
        (send(), std::mem::take(&mut self.state.lock().unwrap().received))
    }

    /// Whether the service has seen a byte of the upload to this host.
    pub fn has_seen_upload(&self, host: &str) -> bool {
        self.state.lock().unwrap().upload_heads.iter().any(|head| head.contains(host))
    }
}

/// Returns the digest of the request that a body answers.
pub fn digest_in(body: &[u8]) -> Option<&[u8]> {
    body.windows("digest-".len() + 16).find(|text| text.starts_with(b"digest-"))
}

/// Records a request. Returns its digest, and how it is answered.
fn receive(request: &Request, state: &Mutex<State>) -> (String, Style, Outcome) {
    let body = gunzip(&request.body).unwrap_or_else(|| request.body.clone());
    let mut text = format!("{} {}?{}\n", request.method, request.path, request.query);
    for (name, value) in &request.headers {
        text.extend([name, ": ", value.as_str().unwrap(), "\n"]);
    }
    text += &String::from_utf8_lossy(&body);

    // The order of arguments has a meaning only among those of one name.
    let mut arguments: Vec<_> = form_urlencoded::parse(request.query.as_bytes()).collect();
    arguments.sort_by(|one, other| one.0.cmp(&other.0));
    let headers = ["accept-language", "x-consumer-id", "x-credential-identifier"].map(|name| header(request, name));
    let mut digest = DefaultHasher::new();
    (&request.method, &request.path, arguments, headers, body).hash(&mut digest);

    let mut state = state.lock().unwrap();
    state.received.push(text);
    (format!("digest-{:016x}", digest.finish()), state.style, state.outcome)
}

fn header<'r>(request: &'r Request, name: &str) -> &'r str {
    request.headers.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn serve_http(socket: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(Stream::Plain(socket));
    loop {
        let start = String::from_utf8_lossy(reader.fill_buf()?);
        if start.starts_with("POST /v1/") && start.contains("paced.") {
            state.lock().unwrap().upload_heads.push(start.into_owned());
        }
        let request = read_request(&mut reader)?;
        if let Some(body) = answer_to_plugin(&request) {
            let head = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
            reader.get_mut().write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
            continue;
        }
        if request.path == "/authorize" {
            reader.get_mut().write_all(decision(&request).as_bytes())?;
            continue;
        }
        let (digest, style, outcome) = receive(&request, state);
        if header(&request, "upgrade") == "websocket" && outcome == Outcome::Success {
            let head = head(101, style) + "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
            reader.get_mut().write_all(head.as_bytes())?;
            let mut frame = [0; FRAME.len()];
            reader.read_exact(&mut frame)?;
            return reader.get_mut().write_all(&frame);
        }
        reader.get_mut().write_all(&response(&request, &digest, style, outcome))?;
        if outcome == Outcome::CutOff {
            return Ok(());
        }
    }
}

/// Returns the body for a log plugin, an introspection, or a transformer whose model changes nothing.
fn answer_to_plugin(request: &Request) -> Option<String> {
    Some(match request.path.as_str() {
        "/logs" => String::new(),
        "/introspect" => {
            let is_active = String::from_utf8_lossy(&request.body).contains(ACTIVE_TOKEN);
            json!({"active": is_active, "sub": "ann"}).to_string()
        }
        "/rewrite" => {
            let chat: Value = serde_json::from_slice(&request.body).unwrap_or_default();
            format!("{{{}}}", completion(&chat["messages"][1]["content"]))
        }
        _ => return None,
    })
}

/// Returns the response to `forward-auth`. It admits the login `USER ACTIVE_TOKEN`.
fn decision(request: &Request) -> String {
    match header(request, "x-login").split_once(' ') {
        Some((user, ACTIVE_TOKEN)) => format!("HTTP/1.1 204 No Content\r\nX-User: {user}\r\n\r\n"),
        _ => "HTTP/1.1 401 Unauthorized\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n".to_owned(),
    }
}

/// Returns the members of a language model's answer.
fn completion(content: &Value) -> String {
    let message = format!(r#"{{"role":"assistant","content":{content}}}"#);
    let usage = r#"{"prompt_tokens":1,"completion_tokens":1,"total_tokens":2}"#;
    format!(r#""model":"m","choices":[{{"index":0,"message":{message},"finish_reason":"stop"}}],"usage":{usage}"#)
}

/// Returns the status line and the headers that all responses have.
fn head(status: u16, style: Style) -> String {
    let fillers: String = (0..style.fillers).map(|number| format!("X-Filler-{number}: 1\r\n")).collect();
    let coding = if style.declares_coding { ", Accept-Encoding" } else { "" };
    format!(
        "HTTP/1.1 {status} Status\r\n{fillers}Content-Type: {}\r\nX-Secret: {SECRET_HEADER}\r\nX-Kong-Limit: units=1\r\n\
         X-Units: {STATED_UNITS}\r\nCache-Control: max-age=3600\r\nVary: Accept-Language{coding}\r\nx-secret: {SECRET_HEADER}\r\n",
        style.content_type
    )
}

fn response(request: &Request, digest: &str, style: Style, outcome: Outcome) -> Vec<u8> {
    let status = match outcome {
        Outcome::Empty => return (head(204, style) + "\r\n").into_bytes(),
        Outcome::Failure => 500,
        Outcome::CutOff => 200,
        Outcome::Success if request.headers.contains_key("if-none-match") => {
            return (head(304, style) + "\r\n").into_bytes();
        }
        Outcome::Success if request.headers.contains_key("range") => 206,
        Outcome::Success => 200,
    };
    let secrets: String = style.secret_names.iter().map(|name| format!(r#""{name}":"{SECRET_MEMBER}","#)).collect();
    let mut body = format!(r#"{{"digest":"{digest}",{secrets}{}}}"#, completion(&digest.into())).into_bytes();
    let mut head = head(status, style);
    if status == 206 {
        head += &format!("Content-Range: bytes 40-{}/{}\r\n", body.len() - 1, body.len());
        body.drain(..40);
    } else if style.compresses && allows_gzip(header(request, "accept-encoding")) {
        head += "Content-Encoding: gzip\r\n";
        body = gzip(&body);
    }
    if outcome == Outcome::CutOff {
        head += "Connection: close\r\n";
    }
    if style.is_chunked {
        head += "Transfer-Encoding: chunked\r\n\r\n";
        body = chunks(&body);
    } else {
        head += &format!("Content-Length: {}\r\n\r\n", body.len());
    }
    let sent = match outcome {
        _ if request.method == "HEAD" => 0,
        Outcome::CutOff => body.len() / 2,
        _ => body.len(),
    };
    [head.as_bytes(), &body[..sent]].concat()
}

fn serve_grpc(socket: TcpStream, state: &Arc<Mutex<State>>) -> anyhow::Result<()> {
    socket.set_nonblocking(true)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut connection = h2::server::handshake(tokio::net::TcpStream::from_std(socket)?).await?;
        while let Some((call, respond)) = connection.accept().await.transpose()? {
            tokio::spawn(answer_call(call, respond, state.clone()));
        }
        Ok(())
    })
}

async fn answer_call(
    call: http::Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    state: Arc<Mutex<State>>,
) -> anyhow::Result<()> {
    let (head, mut parts) = call.into_parts();
    let mut body = Vec::new();
    while let Some(part) = parts.data().await.transpose()? {
        parts.flow_control().release_capacity(part.len())?;
        body.extend_from_slice(&part);
    }
    let joined = |name| head.headers.get_all(name).iter().flat_map(HeaderValue::to_str).collect::<Vec<_>>().join(", ");
    let headers = head.headers.keys().map(|name| (name.to_string(), joined(name).into())).collect();
    let (path, query) = (head.uri.path().to_owned(), head.uri.query().unwrap_or_default().to_owned());
    let request = Request { method: head.method.to_string(), path, query, headers, body };
    let (digest, _, outcome) = receive(&request, &state);

    let head = http::Response::builder().header("content-type", "application/grpc");
    let head = head.header("x-secret", SECRET_HEADER).header("cache-control", "max-age=3600");
    let head = head.header("vary", "Accept-Language");
    let (messages, status) = match outcome {
        Outcome::Empty => {
            return Ok(respond
                .send_response(head.header("grpc-status", "3").header("x-units", STATED_UNITS).body(())?, true)
                .map(drop)?);
        }
        Outcome::Failure => (0, "3"),
        Outcome::CutOff => (1, "13"),
        Outcome::Success => (if request.path.ends_with("/List") { 2 } else { 1 }, "0"),
    };
    let mut stream = respond.send_response(head.body(())?, false)?;
    for _ in 0..messages {
        stream.send_data(grpc_frame(&protobuf(&[&digest, SECRET_MEMBER])).into(), false)?;
    }
    let trailers = [("grpc-status", status), ("x-secret", SECRET_TRAILER)];
    let trailers = trailers.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
    let mut trailers = HeaderMap::from_iter(trailers);
    trailers.insert("x-units", STATED_UNITS.into());
    Ok(stream.send_trailers(trailers)?)
}
