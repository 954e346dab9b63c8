//! Clients with a connection for each request, and a proxy that sends all requests over one HTTP/2 connection.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

type Sender = http2::SendRequest<Full<Bytes>>;

#[derive(Clone)]
pub struct Clients {
    address: SocketAddr,
    is_http2: bool,
    shared: Arc<Mutex<Option<Arc<Sender>>>>,
}

impl Clients {
    pub fn new(address: SocketAddr, is_http2: bool) -> Self {
        Self { address, is_http2, shared: Arc::default() }
    }

    pub async fn send(&self, path: &str, body: Bytes) -> Result<Response<Incoming>> {
        let method = if body.is_empty() { "GET" } else { "POST" };
        let request = Request::builder().method(method).uri(format!("http://a{path}")).header("host", "a");
        let request = request.body(Full::new(body))?;
        if !self.is_http2 {
            let (mut sender, connection) = http1::handshake(self.connect().await?).await?;
            tokio::spawn(connection);
            return Ok(sender.send_request(request).await?);
        }

        let mut ended = None;
        loop {
            let sender = self.connection_after(ended).await?;
            match Sender::clone(&sender).send_request(request.clone()).await {
                Err(error) if is_unsent(&error) => ended = Some(sender),
                result => return Ok(result?),
            }
        }
    }

    /// Returns the shared connection. Replaces it first if it is `ended`.
    async fn connection_after(&self, ended: Option<Arc<Sender>>) -> Result<Arc<Sender>> {
        let mut shared = self.shared.lock().await;
        if let Some(sender) = shared.as_ref().filter(|it| !ended.is_some_and(|ended| Arc::ptr_eq(it, &ended))) {
            return Ok(Arc::clone(sender));
        }
        let (sender, connection) = http2::handshake(TokioExecutor::new(), self.connect().await?).await?;
        tokio::spawn(connection);
        Ok(Arc::clone(shared.insert(Arc::new(sender))))
    }

    async fn connect(&self) -> Result<TokioIo<TcpStream>> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        Ok(TokioIo::new(stream))
    }
}

/// Whether a request came too late for a connection that ends in order (RFC 9113 §6.8).
fn is_unsent(error: &hyper::Error) -> bool {
    // If a busy machine pauses the node until the connection is full, hyper drops the first request of its own queue.
    if error.is_user() {
        println!("the client has dropped a request: {error}");
        return true;
    }
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    error.is_canceled() || cause.is_some_and(|cause| cause.is_go_away() && cause.reason() == Some(h2::Reason::NO_ERROR))
}
