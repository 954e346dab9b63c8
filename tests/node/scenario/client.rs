//! A client that sends exactly the method, path and headers of a scenario: by HTTP/1.1 over one keep-alive connection, or
//! by HTTP/2. It also holds conversations in lines of text.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustls::pki_types::ServerName;

use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::http2;
use crate::scenario::stream::Stream;

/// Maximum length of a response body in bytes.
const MAX_BODY: usize = 32 << 20;
/// Time limit for the connection and for each line of a conversation.
const LINE_LIMIT: Duration = Duration::from_secs(3);
/// A conversation ends when the peer sends nothing for this time.
const SILENCE: Duration = Duration::from_millis(700);

/// A response. Header names are lower-case, and repeated headers are joined by `, `.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// How the connection of a conversation ended: `open`, `closed`, `refused` or `handshake failed`.
    pub end: Option<&'static str>,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> Option<serde_json::Value> {
        serde_json::from_slice(&self.body).ok()
    }
}

/// The reason why a request got no valid response.
#[derive(Debug)]
pub struct RequestError {
    pub text: String,
    /// Whether the time limit has passed, rather than the connection failed.
    pub timed_out: bool,
}

/// A client of one listener.
pub struct Client {
    /// Address of the listener that gets the requests.
    pub address: SocketAddr,
    /// Address of the listener that gets requests in HTTP/1.1, and conversations. If `address` is another one, it gets
    /// its requests by HTTP/2.
    http1_address: SocketAddr,
    tls: bool,
    sni: Option<String>,
    connection: Option<BufReader<Stream>>,
    /// The server's certificate of the last TLS connection, in DER.
    pub certificate: Vec<u8>,
}

impl Client {
    pub fn new(address: SocketAddr, tls: bool) -> Self {
        Self { address, http1_address: address, tls, sni: None, connection: None, certificate: Vec::new() }
    }

    /// Returns a client that uses HTTP/2 without TLS, except for text in HTTP/1.1, which goes to `http1_address`.
    pub fn http2(address: SocketAddr, http1_address: SocketAddr) -> Self {
        Self { http1_address, ..Self::new(address, false) }
    }

    /// Returns the protocol version of the requests as in a request line.
    pub fn version(&self) -> &'static str {
        if self.address == self.http1_address { "HTTP/1.1" } else { "HTTP/2.0" }
    }

    /// Sets the TLS server name for the next requests. A change closes the connection.
    pub fn set_server_name(&mut self, sni: Option<String>) {
        if self.sni != sni {
            self.connection = None;
            self.sni = sni;
        }
    }

    /// Sends a request and reads its response. If a reused connection turns out to be closed, the request is sent once
    /// more on a new one.
    pub fn request(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(String, String)],
        body: &[u8],
        limit: Duration,
    ) -> Result<Response, RequestError> {
        if self.address != self.http1_address {
            let connection = http2::Connection::open(self.address, limit).map_err(request_error)?;
            return connection.request(method, path, headers, body, limit).map_err(request_error);
        }
        let head = self.head(method, path, headers, body);
        let reused = self.connection.is_some();
        match self.exchange(&head, body, method, limit) {
            Err(error) if reused && is_closed(&error) => {
                self.exchange(&head, body, method, limit).map_err(request_error)
            }
            other => other.map_err(request_error),
        }
    }

    /// Like [`Client::request`], but fails the test if there is no response.
    pub fn call(&mut self, method: &str, target: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Response {
        let headers = Vec::from_iter(headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        let response = self.request(method, target, &headers, body.as_ref(), WAIT_MAX);
        response.unwrap_or_else(|error| panic!("{method} {target}: {}", error.text))
    }

    /// Sends `text` unchanged on a new connection and reads one response.
    pub fn raw(&mut self, text: &str, limit: Duration) -> Result<Response, RequestError> {
        self.connection = None;
        let method = text.split(' ').next().unwrap_or_default().to_owned();
        let response = self.exchange(text.as_bytes(), b"", &method, limit).map_err(request_error);
        self.connection = None;
        response
    }

    /// Sends a request once, and fails if bytes follow its response. After status 101, it sends `message` through the
    /// tunnel, and the body is all that arrives until the tunnel is closed.
    #[allow(dead_code, reason = "only the chains use it, and they need Lua")]
    pub fn request_strictly(
        &mut self,
        (method, path): (&str, &str),
        headers: &[(String, String)],
        (body, message): (&[u8], &[u8]),
        limit: Duration,
    ) -> io::Result<Response> {
        let deadline = Instant::now() + limit;
        let mut connection = self.send(&self.head(method, path, headers, body), body, limit)?;
        let (mut response, keep) = read_response(&mut connection, method, deadline)?;
        if response.status == 101 {
            connection.get_mut().write_all(message)?;
            response.body = read_to_end(&mut connection, deadline)?;
        }
        if !connection.buffer().is_empty() {
            return Err(invalid("bytes follow the response"));
        }
        self.connection = keep.then_some(connection);
        Ok(response)
    }

    /// Sends a GET request, and returns the function that reads its response. So one thread can have several in progress.
    #[allow(dead_code, reason = "only the chains use it, and they need Lua")]
    pub fn begin<'c>(
        &'c mut self,
        path: &str,
        headers: &[(String, String)],
        limit: Duration,
    ) -> impl FnOnce() -> io::Result<Response> + use<'c> {
        let sent = self.send(&self.head("GET", path, headers, b""), b"", limit);
        move || {
            let mut connection = sent?;
            let (response, keep) = read_response(&mut connection, "GET", Instant::now() + limit)?;
            self.connection = keep.then_some(connection);
            Ok(response)
        }
    }

    fn head(&self, method: &str, path: &str, headers: &[(String, String)], body: &[u8]) -> Vec<u8> {
        let mut head = format!("{method} {path} HTTP/1.1\r\n");
        if !has_header(headers, "host") {
            head += &format!("Host: {}\r\n", self.address);
        }
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        if let Some(length) = content_length(method, headers, body) {
            head += &format!("Content-Length: {length}\r\n");
        }
        (head + "\r\n").into_bytes()
    }

    fn exchange(&mut self, head: &[u8], body: &[u8], method: &str, limit: Duration) -> io::Result<Response> {
        let deadline = Instant::now() + limit;
        let mut connection = self.send(head, body, limit)?;
        let (response, keep) = read_response(&mut connection, method, deadline)?;
        self.connection = keep.then_some(connection);
        Ok(response)
    }

    /// Sends a request on the open connection or on a new one, and returns that connection.
    fn send(&mut self, head: &[u8], body: &[u8], limit: Duration) -> io::Result<BufReader<Stream>> {
        let deadline = Instant::now() + limit;
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let socket = self.connect(limit)?;
                BufReader::new(self.secure(socket)?)
            }
        };
        let stream = connection.get_mut();
        stream.set_deadline(deadline)?;
        stream.write_all(&[head, body].concat())?;
        stream.flush()?;
        Ok(connection)
    }

    /// Sends each text on a new connection and reads one line after each. Then reads until the peer closes the
    /// connection or is silent.
    pub fn talk(&mut self, texts: &[String]) -> Response {
        let mut received = Vec::new();
        let end = match self.connect(LINE_LIMIT).map(|socket| self.secure(socket)) {
            Err(_) => "refused",
            Ok(Err(_)) => "handshake failed",
            Ok(Ok(mut stream)) => match converse(&mut stream, texts, &mut received) {
                Err(error) if is_timeout(&error) => "open",
                Err(_) | Ok(()) => "closed",
            },
        };
        Response { status: 0, headers: Vec::new(), body: received, end: Some(end) }
    }

    fn connect(&self, limit: Duration) -> io::Result<TcpStream> {
        let socket = TcpStream::connect_timeout(&self.http1_address, limit)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(limit))?;
        Ok(socket)
    }

    /// Performs the TLS handshake if the listener uses TLS.
    fn secure(&mut self, socket: TcpStream) -> io::Result<Stream> {
        if !self.tls {
            return Ok(Stream::Plain(socket));
        }
        // A server name that is an address is not sent.
        let name = self.sni.clone().unwrap_or_else(|| self.address.ip().to_string());
        let stream = Stream::connect_tls(socket, ServerName::try_from(name).map_err(io::Error::other)?)?;
        self.certificate = stream.server_certificate();
        Ok(stream)
    }
}

/// Returns when the peer has closed the connection. A peer that is silent for too long is an error.
fn converse(stream: &mut Stream, texts: &[String], received: &mut Vec<u8>) -> io::Result<()> {
    let mut part = [0; 8192];
    stream.set_timeout(LINE_LIMIT)?;
    for text in texts {
        stream.write_all(text.as_bytes())?;
        stream.flush()?;
        let line_count = |bytes: &[u8]| bytes.iter().filter(|&&byte| byte == b'\n').count();
        let awaited = line_count(received) + 1;
        while line_count(received) < awaited {
            match stream.read(&mut part)? {
                0 => return Ok(()),
                count => received.extend_from_slice(&part[..count]),
            }
        }
    }
    stream.set_timeout(SILENCE)?;
    loop {
        match stream.read(&mut part)? {
            0 => return Ok(()),
            count => received.extend_from_slice(&part[..count]),
        }
    }
}

/// Reads the response to a request that the test has written itself.
#[allow(dead_code, reason = "only the chains use it, and they need Lua")]
pub fn read_last_response(socket: TcpStream, method: &str, limit: Duration) -> io::Result<Response> {
    Ok(read_response(&mut BufReader::new(Stream::Plain(socket)), method, Instant::now() + limit)?.0)
}

/// Reads one response, skipping interim responses. Returns it, and whether the connection can be reused.
fn read_response(reader: &mut BufReader<Stream>, method: &str, deadline: Instant) -> io::Result<(Response, bool)> {
    let (version, status, headers) = loop {
        let head = read_head(reader, deadline)?;
        if head.1 >= 200 || head.1 == 101 {
            break head;
        }
    };
    let mut response = Response { status, headers, body: Vec::new(), end: None };
    let closing = response.header("connection").is_some_and(|value| value.to_lowercase().contains("close"));
    let mut keep = version == "HTTP/1.1" && !closing && status != 101;
    let bodiless = method == "HEAD" || status == 101 || status == 204 || status == 304;
    if bodiless {
        return Ok((response, keep));
    }
    if response.header("transfer-encoding").is_some_and(|value| value.to_lowercase().contains("chunked")) {
        response.body = read_chunks(reader, deadline)?;
    } else if let Some(length) = response.header("content-length") {
        let length = length.parse().map_err(|_| invalid("invalid Content-Length"))?;
        response.body = read_exactly(reader, length, deadline)?;
    } else {
        keep = false;
        response.body = read_to_end(reader, deadline)?;
    }
    Ok((response, keep))
}

/// HTTP version, status and headers of a response.
type Head = (String, u16, Vec<(String, String)>);

fn read_head(reader: &mut BufReader<Stream>, deadline: Instant) -> io::Result<Head> {
    let line = read_line(reader, deadline)?;
    let mut words = line.splitn(3, ' ');
    let version = words.next().filter(|word| word.starts_with("HTTP/")).ok_or_else(|| invalid(&line))?.to_owned();
    let status = words.next().and_then(|word| word.parse().ok()).ok_or_else(|| invalid(&line))?;
    let mut headers: Vec<(String, String)> = Vec::new();
    loop {
        let line = read_line(reader, deadline)?;
        if line.is_empty() {
            return Ok((version, status, headers));
        }
        let (name, value) = line.split_once(':').ok_or_else(|| invalid(&line))?;
        add_header(&mut headers, &name.to_lowercase(), value.trim());
    }
}

/// Adds a header with a lower-case name to those of a response.
pub fn add_header(headers: &mut Vec<(String, String)>, name: &str, value: &str) {
    match headers.iter_mut().find(|(known, _)| known == name) {
        Some((_, joined)) => *joined = format!("{joined}, {value}"),
        None => headers.push((name.to_owned(), value.to_owned())),
    }
}

fn has_header(headers: &[(String, String)], name: &str) -> bool {
    headers.iter().any(|(key, _)| key.eq_ignore_ascii_case(name))
}

/// Returns the value of `Content-Length` that a request needs in addition to its headers.
pub fn content_length(method: &str, headers: &[(String, String)], body: &[u8]) -> Option<usize> {
    let is_framed = has_header(headers, "transfer-encoding") || has_header(headers, "content-length");
    let has_body = !body.is_empty() || ["POST", "PUT", "PATCH"].contains(&method);
    (!is_framed && has_body).then_some(body.len())
}

fn read_line(reader: &mut BufReader<Stream>, deadline: Instant) -> io::Result<String> {
    if !reader.buffer().contains(&b'\n') {
        reader.get_ref().set_deadline(deadline)?;
    }
    let mut line = Vec::new();
    reader.by_ref().take(1 << 20).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let text: String = match String::from_utf8(line) {
        Ok(text) => text,
        Err(error) => error.into_bytes().iter().map(|&byte| char::from(byte)).collect(),
    };
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn read_exactly(reader: &mut BufReader<Stream>, length: usize, deadline: Instant) -> io::Result<Vec<u8>> {
    if length > MAX_BODY {
        return Err(invalid("the body is too long"));
    }
    let mut body = vec![0; length];
    let mut filled = 0;
    while filled < length {
        reader.get_ref().set_deadline(deadline)?;
        match reader.read(&mut body[filled..])? {
            0 => return Err(invalid("the body ended early")),
            count => filled += count,
        }
    }
    Ok(body)
}

fn read_chunks(reader: &mut BufReader<Stream>, deadline: Instant) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let line = read_line(reader, deadline)?;
        let size = usize::from_str_radix(line.split(';').next().unwrap_or_default().trim(), 16)
            .map_err(|_| invalid("invalid chunk size"))?;
        if size == 0 {
            while !read_line(reader, deadline)?.is_empty() {}
            return Ok(body);
        }
        if body.len() + size > MAX_BODY {
            return Err(invalid("the body is too long"));
        }
        body.extend(read_exactly(reader, size, deadline)?);
        if !read_line(reader, deadline)?.is_empty() {
            return Err(invalid("a chunk is longer than its size"));
        }
    }
}

fn read_to_end(reader: &mut BufReader<Stream>, deadline: Instant) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    let mut part = [0; 8192];
    loop {
        reader.get_ref().set_deadline(deadline)?;
        match reader.read(&mut part)? {
            0 => return Ok(body),
            count if body.len() + count > MAX_BODY => return Err(invalid("the body is too long")),
            count => body.extend_from_slice(&part[..count]),
        }
    }
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.to_owned())
}

fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock)
}

fn request_error(error: io::Error) -> RequestError {
    RequestError { text: format!("no valid response: {error}"), timed_out: is_timeout(&error) }
}
