//! Sends requests by HTTP/2 without TLS.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use http::{HeaderValue, Request, Version};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use crate::scenario::client::{Response, add_header, content_length};

/// The header that `:authority` replaces, and those that HTTP/2 does not allow (RFC 9113, section 8.2.2).
const OMITTED: [&str; 6] = ["host", "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"];

/// A connection for one request at a time.
pub struct Connection {
    address: SocketAddr,
    sender: SendRequest<Bytes>,
    runtime: Runtime,
}

/// A request whose body the test sends in pieces. They move while the connection waits for any response.
#[allow(dead_code, reason = "only the chains use it, and they need Lua")]
pub struct PartialRequest(ResponseFuture, SendStream<Bytes>);

impl Connection {
    pub fn open(address: SocketAddr, limit: Duration) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let sender = runtime.block_on(async { tokio::time::timeout(limit, connect(address)).await? })?;
        Ok(Self { address, sender, runtime })
    }

    /// Sends a request and reads its response.
    pub fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(String, String)],
        body: &[u8],
        limit: Duration,
    ) -> io::Result<Response> {
        let mut request = self.head(method, path, headers)?;
        if let Some(length) = content_length(method, headers, body) {
            request = request.header("content-length", length);
        }
        let request = request.body(()).map_err(io::Error::other)?;
        self.runtime
            .block_on(async { tokio::time::timeout(limit, exchange(self.sender.clone(), request, body)).await? })
    }

    fn head(&self, method: &str, path: &str, headers: &[(String, String)]) -> io::Result<http::request::Builder> {
        let host = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("host"));
        let authority = host.map_or_else(|| self.address.to_string(), |(_, value)| value.clone());
        let uri = format!("http://{authority}{path}");
        let mut request = Request::builder().method(method).uri(uri).version(Version::HTTP_2);
        for (name, value) in headers.iter().filter(|(name, _)| !OMITTED.contains(&name.to_lowercase().as_str())) {
            request = request.header(name, HeaderValue::from_bytes(value.trim().as_bytes()).map_err(io::Error::other)?);
        }
        Ok(request)
    }
}

#[allow(dead_code, reason = "only the chains use it, and they need Lua")]
impl Connection {
    pub fn begin(&self, method: &str, path: &str, headers: &[(String, String)]) -> io::Result<PartialRequest> {
        let request = self.head(method, path, headers)?.body(()).map_err(io::Error::other)?;
        let mut sender = self.runtime.block_on(self.sender.clone().ready()).map_err(io::Error::other)?;
        let (response, upload) = sender.send_request(request, false).map_err(io::Error::other)?;
        Ok(PartialRequest(response, upload))
    }

    pub fn finish(&self, request: PartialRequest, limit: Duration) -> io::Result<Response> {
        self.runtime.block_on(async { tokio::time::timeout(limit, receive(request.0)).await? })
    }
}

#[allow(dead_code, reason = "only the chains use it, and they need Lua")]
impl PartialRequest {
    /// Does nothing after the server has reset the stream.
    pub fn send(&mut self, piece: Vec<u8>, is_last: bool) {
        let _ = self.1.send_data(piece.into(), is_last);
    }

    pub fn cancel(&mut self) {
        self.1.send_reset(Reason::CANCEL);
    }
}

async fn connect(address: SocketAddr) -> io::Result<SendRequest<Bytes>> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let (sender, connection) = h2::client::handshake(socket).await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}

async fn exchange(sender: SendRequest<Bytes>, request: Request<()>, body: &[u8]) -> io::Result<Response> {
    let mut sender = sender.ready().await.map_err(io::Error::other)?;
    let (response, mut upload) = sender.send_request(request, body.is_empty()).map_err(io::Error::other)?;
    if !body.is_empty() {
        upload.send_data(Bytes::copy_from_slice(body), true).map_err(io::Error::other)?;
    }
    receive(response).await
}

async fn receive(response: ResponseFuture) -> io::Result<Response> {
    let (head, mut parts) = response.await.map_err(io::Error::other)?.into_parts();
    let mut headers = Vec::new();
    for (name, value) in &head.headers {
        add_header(&mut headers, name.as_str(), &String::from_utf8_lossy(value.as_bytes()));
    }
    let mut body = Vec::new();
    while let Some(part) = parts.data().await {
        let part = part.map_err(io::Error::other)?;
        parts.flow_control().release_capacity(part.len()).map_err(io::Error::other)?;
        body.extend(part);
    }
    Ok(Response { status: head.status.as_u16(), headers, body, end: None })
}
