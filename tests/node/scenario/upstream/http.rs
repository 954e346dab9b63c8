//! The HTTP servers among the upstreams. The path of a request selects the response.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::ServerConfig;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::scenario::stream::Stream;
use crate::scenario::upstream::log::Log;
use crate::scenario::upstream::{otlp, tls};

/// Time limit for the next request on a connection, and for its parts.
const IDLE_LIMIT: Duration = Duration::from_secs(120);

/// Starts a server and returns its port. `number` identifies the server in the record of requests. Server 4 closes each
/// connection after one response.
pub(super) fn serve(number: u8, tls: Option<Arc<ServerConfig>>, log: Log) -> u16 {
    let handle = move |socket: TcpStream| {
        let stream = match tls.clone() {
            Some(config) => Stream::accept_tls(socket, config),
            None => Ok(Stream::Plain(socket)),
        };
        // A failed handshake is the end of this connection only.
        if let Ok(stream) = stream {
            Connection { number, log: log.clone(), reader: BufReader::new(stream) }.run();
        }
    };
    Backend::with_handler(handle).address.port()
}

struct Connection {
    number: u8,
    log: Log,
    reader: BufReader<Stream>,
}

/// A received request. Header names are lower-case, and repeated headers are joined by `, `.
pub struct Request {
    pub method: String,
    pub path: String,
    pub query: String,
    pub headers: serde_json::Map<String, Value>,
    pub body: Vec<u8>,
}

impl Connection {
    fn run(mut self) {
        if self.reader.get_ref().set_timeout(IDLE_LIMIT).is_err() {
            return;
        }
        while let Ok(request) = read_request(&mut self.reader) {
            let close = request.headers.get("connection").is_some_and(|value| value == "close");
            if self.respond(&request).is_err() || close || self.number == 4 {
                return;
            }
        }
    }

    /// Records the request and sends the response that its path selects, such as `/status/404` or `/delay/100`. By
    /// default, the response describes the request as JSON.
    fn respond(&mut self, request: &Request) -> io::Result<()> {
        let mut seen = json!({"method": request.method, "path": request.path, "query": request.query,
            "headers": request.headers, "body": String::from_utf8_lossy(&request.body), "server": self.number});
        if let Some(tls) = tls::describe(self.reader.get_ref()) {
            seen["tls"] = tls;
        }
        let payload = seen.to_string().into_bytes();
        seen["json"] = request.json().unwrap_or_default();
        let request_count = self.log.add(seen);
        let parts: Vec<&str> = request.path.split('/').filter(|part| !part.is_empty()).collect();
        let last = parts.last().copied().unwrap_or_default();
        let word = if parts.len() > 1 { parts[parts.len() - 2] } else { "" };
        let number = last.parse::<u64>().ok();
        let encoded = parts.iter().find_map(|part| part.strip_prefix("b64-")).map(decode);
        match (word, number, last, encoded) {
            ("status", Some(status), ..) => self.send(request, status as u16, &payload, "application/json", &[]),
            ("delay", Some(wait_ms), ..) => {
                thread::sleep(Duration::from_millis(wait_ms));
                self.send(request, 200, &payload, "application/json", &[])
            }
            ("bytes", Some(size), ..) => {
                self.send(request, 200, &vec![b'x'; size as usize], "application/octet-stream", &[])
            }
            ("chunks", Some(count), ..) => {
                let lines: Vec<_> = (1..=count).map(|i| format!("chunk {i}\n").into_bytes()).collect();
                self.send_chunks(request, "text/plain; charset=utf-8", &lines)
            }
            (.., Some(document)) => self.send(request, 200, &document, "application/json", &[]),
            ("sse", ..) => self.send_chunks(request, "text/event-stream", &events(&decode(last))),
            ("flaky", Some(failures), ..) if request_count <= failures as usize => {
                Err(io::ErrorKind::ConnectionAborted.into())
            }
            (_, _, "close", _) => Err(io::ErrorKind::ConnectionAborted.into()),
            (_, _, "headers", _) => self.send(request, 200, &payload, "application/json", &pairs(&request.query)),
            (_, _, "answer", _) => self.send_requested_response(request),
            _ => self.send(request, 200, &payload, "application/json", &[]),
        }
    }

    /// Sends the response that the query describes: `_status`, `_type`, `_body`, and headers.
    fn send_requested_response(&mut self, request: &Request) -> io::Result<()> {
        let parameters = pairs(&request.query);
        let special = |name: &str| parameters.iter().rev().find(|(key, _)| key == name).map(|(_, value)| value.clone());
        let status = special("_status").and_then(|text| text.parse().ok()).unwrap_or(200);
        let extra: Vec<_> = parameters.iter().filter(|(key, _)| !key.starts_with('_')).cloned().collect();
        let kind = special("_type").unwrap_or_else(|| "text/plain".to_owned());
        self.send(request, status, special("_body").unwrap_or_default().as_bytes(), &kind, &extra)
    }

    fn send(
        &mut self,
        request: &Request,
        status: u16,
        payload: &[u8],
        kind: &str,
        extra: &[(String, String)],
    ) -> io::Result<()> {
        let mut head = format!("HTTP/1.1 {status} Status\r\nServer: scenario-upstream\r\nDate: {DATE}\r\n");
        if self.number == 4 {
            head += "Connection: close\r\n";
        }
        let has_body = status >= 200 && status != 204 && status != 304;
        if has_body {
            head += &format!("Content-Type: {kind}\r\nContent-Length: {}\r\n", payload.len());
        }
        for (name, value) in extra {
            head += &format!("{name}: {value}\r\n");
        }
        head += "\r\n";
        let body = if has_body && request.method != "HEAD" { payload } else { b"" };
        self.write(&[head.as_bytes(), body].concat())
    }

    /// Sends a response in chunks, each in a write of its own.
    fn send_chunks(&mut self, request: &Request, kind: &str, chunks: &[Vec<u8>]) -> io::Result<()> {
        let head = format!(
            "HTTP/1.1 200 OK\r\nServer: scenario-upstream\r\nDate: {DATE}\r\n\
             Content-Type: {kind}\r\nTransfer-Encoding: chunked\r\n\r\n"
        );
        self.write(head.as_bytes())?;
        if request.method == "HEAD" {
            return Ok(());
        }
        for chunk in chunks {
            self.write(&[format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat())?;
        }
        self.write(b"0\r\n\r\n")
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let stream = self.reader.get_mut();
        stream.write_all(bytes)?;
        stream.flush()
    }
}

impl Request {
    /// Returns the body as JSON, either as it is or decoded from OpenTelemetry's protobuf.
    fn json(&self) -> Option<Value> {
        let is_protobuf = self.headers.get("content-type").is_some_and(|kind| kind.to_string().contains("protobuf"));
        match (is_protobuf, self.path.contains("logs")) {
            (false, _) => serde_json::from_slice(&self.body).ok(),
            (true, true) => otlp::decode_logs(&self.body),
            (true, false) => otlp::decode_traces(&self.body),
        }
    }
}

/// Decodes base64url without padding. A scenario that contains something else gets an empty response.
fn decode(text: &str) -> Vec<u8> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).unwrap_or_default()
}

/// Splits a stream of server-sent events into its events.
fn events(stream: &[u8]) -> Vec<Vec<u8>> {
    String::from_utf8_lossy(stream).split_inclusive("\n\n").map(|event| event.as_bytes().to_vec()).collect()
}

/// Value of `Date` in all responses.
const DATE: &str = "Tue, 24 Nov 2026 11:00:00 GMT";

/// Reads a request with its body.
pub fn read_request(reader: &mut BufReader<Stream>) -> io::Result<Request> {
    let line = read_line(reader)?;
    let mut words = line.split(' ');
    let (Some(method), Some(target)) = (words.next(), words.next()) else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let mut headers = serde_json::Map::new();
    loop {
        let line = read_line(reader)?;
        let Some((name, value)) = line.split_once(':') else { break };
        let (name, value) = (name.to_lowercase(), value.trim());
        let joined = match headers.get(&name).and_then(Value::as_str) {
            Some(known) => format!("{known}, {value}"),
            None => value.to_owned(),
        };
        headers.insert(name, Value::String(joined));
    }
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let body = read_body(reader, &headers)?;
    Ok(Request { method: method.to_owned(), path: path.to_owned(), query: query.to_owned(), headers, body })
}

fn read_body(reader: &mut BufReader<Stream>, headers: &serde_json::Map<String, Value>) -> io::Result<Vec<u8>> {
    let text = |name: &str| headers.get(name).and_then(Value::as_str).unwrap_or_default();
    if !text("transfer-encoding").contains("chunked") {
        let mut body = vec![0; text("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut body)?;
        return Ok(body);
    }
    let mut body = Vec::new();
    loop {
        let line = read_line(reader)?;
        let size = usize::from_str_radix(line.split(';').next().unwrap_or_default().trim(), 16).unwrap_or(0);
        if size == 0 {
            while !read_line(reader)?.is_empty() {}
            return Ok(body);
        }
        let mut chunk = vec![0; size];
        reader.read_exact(&mut chunk)?;
        body.extend(chunk);
        read_line(reader)?;
    }
}

fn read_line(reader: &mut BufReader<Stream>) -> io::Result<String> {
    let mut line = Vec::new();
    if reader.read_until(b'\n', &mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let text: String = match String::from_utf8(line) {
        Ok(text) => text,
        Err(error) => error.into_bytes().iter().map(|&byte| char::from(byte)).collect(),
    };
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn pairs(query: &str) -> Vec<(String, String)> {
    form_urlencoded::parse(query.as_bytes()).into_owned().collect()
}
