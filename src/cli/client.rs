//! The HTTP client with which commands send requests to a node. It follows no redirects, so a token reaches only the
//! URL for which it was given.

use std::fmt::Display;
use std::io::Write;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, WARNING};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tidegate_admin_http::reply::{ListPage, PlainMessage};
use tidegate_core::listen::resolver;
use tidegate_entity::Doc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::cli::admin_url::AdminUrl;
use crate::cli::client_tls::{self, ClientTls};
use crate::cli::terminal::{pretty, print_error, shortened, without_controls};

/// Default time limit for a whole request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for connecting to one address of a host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum silence of an endless response. A node sends a comment every 10 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(35);
/// Default maximum size in bytes of a response, and maximum size of a line of an endless one.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Maximum number of characters of a node's message in an error. It is enough for one that lists counters or entities.
const MESSAGE_CHARS_MAX: usize = 4_000;
/// The same for a body without a message, such as the error page of a proxy.
const BODY_CHARS_MAX: usize = 300;
/// Maximum number of pages of a list; ten times what the credits of a node can fill.
const PAGES_MAX: usize = 1_000;

/// Sends requests to one listener of a node, each on a new connection. Errors are messages for the user.
#[derive(Clone)]
pub(crate) struct NodeClient {
    pub url: AdminUrl,
    /// Time limit for a whole request, or for the head of an endless response.
    timeout: Duration,
    /// Maximum size of a complete response in bytes.
    bytes_max: usize,
    token: Option<HeaderValue>,
    pub idempotency_key: Option<HeaderValue>,
    /// The rollout in which the requests read and write.
    pub rollout: Option<HeaderValue>,
    tls: ClientTls,
}

/// A complete response.
pub(crate) struct NodeResponse {
    /// Method and path of the request, for messages.
    request: String,
    pub status: StatusCode,
    pub body: String,
    /// The texts in the header `Warning`.
    pub warnings: Vec<String>,
}

impl NodeClient {
    /// Returns a client that sends no token.
    pub(crate) fn new(url: AdminUrl) -> Self {
        Self {
            url,
            timeout: TIMEOUT,
            bytes_max: RESPONSE_BYTES_MAX,
            token: None,
            idempotency_key: None,
            rollout: None,
            tls: ClientTls::default(),
        }
    }

    pub(crate) fn with_token(self, token: Option<&str>) -> Result<Self, String> {
        let token = token.map(|token| HeaderValue::from_bytes(token.as_bytes())).transpose();
        Ok(Self { token: token.map_err(|_| "the token has a line break or another control character")?, ..self })
    }

    pub(crate) fn with_tls(self, tls: ClientTls) -> Self {
        Self { tls, ..self }
    }

    pub(crate) fn with_limits(self, timeout: Duration, bytes_max: usize) -> Self {
        Self { timeout, bytes_max, ..self }
    }

    /// Sends a GET request with these query arguments.
    pub(crate) async fn get(&self, path: &str, arguments: &[(&str, &str)]) -> Result<NodeResponse, String> {
        self.exchange(Method::GET, &target(path, arguments), None).await
    }

    /// Returns the elements of all pages of a list.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        arguments: &[(&str, &str)],
    ) -> Result<Vec<T>, String> {
        let mut page: ListPage<T> = self.get(path, arguments).await?.read()?;
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            all.append(&mut page.data);
            let Some(offset) = page.offset.take() else { return Ok(all) };
            page = self.get(path, &[arguments, &[("offset", offset.as_str())]].concat()).await?.read()?;
        }
        Err(format!("GET {path} returned more than {PAGES_MAX} pages"))
    }

    pub(crate) async fn post(&self, path: &str, content_type: &str, body: String) -> Result<NodeResponse, String> {
        self.exchange(Method::POST, path, Some((content_type, body))).await
    }

    pub(crate) async fn patch(&self, path: &str, body: &Value) -> Result<NodeResponse, String> {
        self.exchange(Method::PATCH, path, Some(("application/json", body.to_string()))).await
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<NodeResponse, String> {
        self.exchange(Method::DELETE, path, None).await
    }

    /// Calls `receive` with each line of an endless response, until it returns `false`. The end of the response is an error.
    pub(crate) async fn follow(
        &self,
        path: &str,
        arguments: &[(&str, &str)],
        mut receive: impl FnMut(&str) -> bool,
    ) -> Result<(), String> {
        let response = self.open(path, arguments).await?.map_err(|refusal| refusal.failure())?;
        print_warnings(&warnings(response.headers()));
        let mut body = response.into_body();
        let mut pending = Vec::new();

        // A node that stops may close the connection within the body.
        while let Some(Ok(frame)) = self.within(IDLE_TIMEOUT, async { Ok(body.frame().await) }).await? {
            for part in frame.into_data().unwrap_or_default().split_inclusive(|byte| *byte == b'\n') {
                pending.extend_from_slice(part);
                if pending.len() > RESPONSE_BYTES_MAX {
                    return Err(format!("GET {path} returned a line of more than {RESPONSE_BYTES_MAX} bytes"));
                }
                if part.ends_with(b"\n") && !receive(String::from_utf8_lossy(&std::mem::take(&mut pending)).trim_end())
                {
                    return Ok(());
                }
            }
        }
        Err(format!("the node at {} has stopped or closed the connection: ask it again, or another node", self.url))
    }

    /// Writes a response of any length to `output`, and returns its headers. A response that breaks off is an error.
    pub(crate) async fn download(
        &self,
        path: &str,
        arguments: &[(&str, &str)],
        output: &mut impl Write,
    ) -> Result<HeaderMap, String> {
        self.download_or_refusal(path, arguments, output).await?.map_err(|refusal| refusal.failure())
    }

    /// As `download`. The inner error is a response whose status is not a success.
    pub(crate) async fn download_or_refusal(
        &self,
        path: &str,
        arguments: &[(&str, &str)],
        output: &mut impl Write,
    ) -> Result<Result<HeaderMap, NodeResponse>, String> {
        let (head, mut body) = match self.open(path, arguments).await? {
            Ok(response) => response.into_parts(),
            Err(refusal) => return Ok(Err(refusal)),
        };
        let unwritten = |error: std::io::Error| format!("cannot write the output, so it is incomplete: {error}");
        while let Some(frame) = self.within(self.timeout, async { Ok(body.frame().await) }).await? {
            let frame = frame.map_err(|_| {
                format!("the node at {} has broken off, so the output is incomplete: ask again", self.url)
            })?;
            output.write_all(&frame.into_data().unwrap_or_default()).map_err(unwritten)?;
        }
        output.flush().map(|()| Ok(head.headers)).map_err(unwritten)
    }

    /// Sends a GET request, and returns the head of a successful response, or all of any other.
    async fn open(
        &self,
        path: &str,
        arguments: &[(&str, &str)],
    ) -> Result<Result<Response<Incoming>, NodeResponse>, String> {
        let response = self.within(self.timeout, self.send(Method::GET, &target(path, arguments), None)).await?;
        if response.status().is_success() {
            return Ok(Ok(response));
        }
        self.within(self.timeout, complete(format!("GET {path}"), response, self.bytes_max)).await.map(Err)
    }

    async fn exchange(
        &self,
        method: Method,
        target: &str,
        body: Option<(&str, String)>,
    ) -> Result<NodeResponse, String> {
        let request = format!("{method} {}", target.split('?').next().unwrap_or_default());
        let exchange = async { complete(request, self.send(method, target, body).await?, self.bytes_max).await };
        self.within(self.timeout, exchange).await
    }

    /// Limits the time of `work`, and names the node in its error.
    async fn within<T>(&self, limit: Duration, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let result = timeout(limit, work).await.unwrap_or_else(|_| Err(format!("timeout after {} s", limit.as_secs())));
        result.map_err(|reason| format!("the node at {} does not respond: {}", self.url, without_controls(&reason)))
    }

    /// Sends a request, whose `body` is a content type and a text. Returns when the head of the response has arrived.
    async fn send(
        &self,
        method: Method,
        target: &str,
        body: Option<(&str, String)>,
    ) -> Result<Response<Incoming>, String> {
        let mut request = Request::builder().method(method).uri(format!("{}{target}", self.url.base));
        request = request.header(HOST, self.url.authority.as_bytes());
        if let Some(token) = &self.token {
            request = request.header("kong-admin-token", token);
        }
        if let Some(key) = &self.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        if let Some(name) = &self.rollout {
            request = request.header("tidegate-rollout", name);
        }
        if let Some((content_type, _)) = &body {
            request = request.header(CONTENT_TYPE, *content_type);
        }
        let request = request.body(Full::from(body.map(|(_, body)| body).unwrap_or_default())).map_err(text)?;
        let stream = self.connect().await?;
        if !self.url.is_https {
            return send_on(stream, request).await.map_err(text);
        }
        let sent = send_on(self.tls.connect(&self.url.host, stream).await?, request).await;
        sent.map_err(|error| client_tls::late_failure(&error))
    }

    /// Connects to the first address of the host that accepts. If none does, returns the last error.
    async fn connect(&self) -> Result<TcpStream, String> {
        let mut failure = String::new();
        for address in resolver::addresses(&self.url.host, self.url.port).await? {
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => failure = error.to_string(),
                Err(_) => failure = format!("no connection after {} s", CONNECT_TIMEOUT.as_secs()),
            }
        }
        Err(failure)
    }
}

impl NodeResponse {
    /// Prints the warnings of the node to stderr.
    pub(crate) fn warned(self) -> Self {
        print_warnings(&self.warnings);
        self
    }

    /// Returns the answer in a successful response.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<T, String> {
        if !self.status.is_success() {
            return Err(self.failure());
        }
        serde_json::from_str(&self.body).map_err(|error| self.unreadable(&error))
    }

    /// Returns the body of a successful response with all members, also those that this version does not have.
    pub(crate) fn json(&self) -> Result<Value, String> {
        self.read()
    }

    /// Returns the output of a command: all of the JSON if `is_json`, and else the answer as `format` writes it.
    pub(crate) fn json_or<T: DeserializeOwned>(
        &self,
        is_json: bool,
        format: impl FnOnce(&T) -> String,
    ) -> Result<String, String> {
        Ok(if is_json { pretty(&self.json()?) } else { format(&self.read()?) })
    }

    /// Returns the output of `--json` with one member added or replaced.
    pub(crate) fn json_with(&self, name: &str, value: Value) -> Result<String, String> {
        let mut members: Doc = self.read()?;
        members.insert(name.to_owned(), value);
        Ok(pretty(&members.into()))
    }

    /// Returns the body of an error; `None` if it has another form, as the error page of a proxy has.
    pub(crate) fn error<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(&self.body).ok()
    }

    /// Returns the member `message` of the body, or else the beginning of the body.
    fn message(&self) -> String {
        match self.error::<PlainMessage>() {
            Some(error) => shortened(&without_controls(&error.message), MESSAGE_CHARS_MAX),
            None => shortened(&without_controls(self.body.trim()), BODY_CHARS_MAX),
        }
    }

    fn unreadable(&self, error: &serde_json::Error) -> String {
        let reason = shortened(&without_controls(&error.to_string()), BODY_CHARS_MAX);
        match error.is_data() {
            true => format!(
                "{} returned an unexpected answer: {reason}: check that the URL is that of a node",
                self.request
            ),
            false => format!("{} returned invalid JSON: {reason}", self.request),
        }
    }

    /// Returns the error for a response whose status is not the expected one.
    pub(crate) fn failure(&self) -> String {
        let way_out = match self.status {
            StatusCode::UNAUTHORIZED => {
                "\nPass the token with --token-file FILE. The admin_token of the settings (-c) is sent to the node of \
                 the prefix, and to the URL of --admin only with --local-token."
            }
            _ => "",
        };
        format!("{} failed with status {}: {}{way_out}", self.request, self.status.as_u16(), self.message())
    }
}

async fn send_on(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> hyper::Result<Response<Incoming>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the response is read or dropped.
    tokio::spawn(connection);
    sender.send_request(request).await
}

async fn complete(request: String, response: Response<Incoming>, bytes_max: usize) -> Result<NodeResponse, String> {
    let status = response.status();
    let warnings = warnings(response.headers());
    let body = Limited::new(response.into_body(), bytes_max).collect().await.map_err(text)?.to_bytes();
    Ok(NodeResponse { request, status, warnings, body: String::from_utf8_lossy(&body).into_owned() })
}

fn warnings(headers: &HeaderMap) -> Vec<String> {
    let lines = headers.get_all(WARNING).iter().filter_map(|value| value.to_str().ok());
    let texts = lines.flat_map(|line| line.split("299 tidegate \"").skip(1));
    texts.map(|text| text.trim_end_matches([',', ' ', '"']).to_owned()).collect()
}

fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        print_error(&format!("Warning: {warning}\n"));
    }
}

fn target(path: &str, arguments: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(arguments).finish();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
}

fn text(error: impl Display) -> String {
    error.to_string()
}
