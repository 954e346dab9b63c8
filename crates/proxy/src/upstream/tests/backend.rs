//! A backend for tests that handles each connection with a function of the test.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;

pub(super) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

pub(super) struct ScriptedBackend {
    pub(super) address: SocketAddr,
    /// All received requests, with head and body as text.
    pub(super) received: Rc<RefCell<Vec<String>>>,
    /// Number of accepted connections.
    pub(super) accepted: Rc<Cell<usize>>,
}

pub(super) trait Duplex: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

/// A connection on the backend's side.
pub(super) struct BackendConnection {
    pub(super) stream: Box<dyn Duplex>,
    received: Rc<RefCell<Vec<String>>>,
    buffer: Vec<u8>,
}

impl ScriptedBackend {
    /// Starts a backend. `handle` gets each connection and its number, starting at 0.
    pub(super) async fn start<F: Future<Output = ()> + 'static>(
        handle: impl Fn(usize, BackendConnection) -> F + 'static,
    ) -> Self {
        Self::start_at("127.0.0.1:0", None, handle).await
    }

    pub(super) async fn start_at<F: Future<Output = ()> + 'static>(
        address: &str,
        tls: Option<tokio_rustls::TlsAcceptor>,
        handle: impl Fn(usize, BackendConnection) -> F + 'static,
    ) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let (received, accepted) = (Rc::<RefCell<Vec<String>>>::default(), Rc::<Cell<usize>>::default());
        let backend =
            Self { address: listener.local_addr().unwrap(), received: received.clone(), accepted: accepted.clone() };
        tokio::task::spawn_local(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let number = accepted.replace(accepted.get() + 1);
                let stream: Box<dyn Duplex> = match &tls {
                    None => Box::new(stream),
                    Some(tls) => match tls.accept(stream).await {
                        Ok(stream) => Box::new(stream),
                        Err(_) => continue,
                    },
                };
                tokio::task::spawn_local(handle(
                    number,
                    BackendConnection { stream, received: received.clone(), buffer: Vec::new() },
                ));
            }
        });
        backend
    }

    /// Starts a backend that sends the same response to every request.
    pub(super) async fn responding(response: &'static str) -> Self {
        Self::start(move |_, mut connection| async move { while connection.exchange(response).await {} }).await
    }

    pub(super) fn request_count(&self) -> usize {
        self.received.borrow().len()
    }

    pub(super) fn last_request(&self) -> String {
        self.received.borrow().last().unwrap().clone()
    }
}

impl BackendConnection {
    /// Reads a request and sends `response`. Returns false if the client closed the connection.
    pub(super) async fn exchange(&mut self, response: &str) -> bool {
        let received = self.read_request().await;
        if received {
            self.write(response).await;
        }
        received
    }

    /// Reads a whole request. Returns false if the client closed the connection.
    pub(super) async fn read_request(&mut self) -> bool {
        loop {
            if let Some(length) = request_length(&self.buffer) {
                let request: Vec<u8> = self.buffer.drain(..length).collect();
                self.received.borrow_mut().push(String::from_utf8(request).unwrap());
                return true;
            }
            if self.stream.read_buf(&mut self.buffer).await.unwrap_or(0) == 0 {
                return false;
            }
        }
    }

    pub(super) async fn write(&mut self, text: &str) {
        // An error is ignored: the client may have closed the connection after it received enough.
        let _ = self.stream.write_all(text.as_bytes()).await;
        let _ = self.stream.flush().await;
    }

    /// Waits until the client closes the connection.
    pub(super) async fn wait_for_close(&mut self) {
        while self.stream.read_buf(&mut self.buffer).await.unwrap_or(0) > 0 {}
    }
}

/// Returns the length of the request at the start of `bytes`, if it was received completely.
fn request_length(bytes: &[u8]) -> Option<usize> {
    let head = bytes.windows(4).position(|window| window == b"\r\n\r\n")? + 4;
    let text = String::from_utf8_lossy(&bytes[..head]).to_ascii_lowercase();
    if text.contains("transfer-encoding: chunked") {
        let body = &bytes[head..];
        let last = body.windows(3).position(|window| window == b"0\r\n")?;
        let end = body[last..].windows(4).position(|window| window == b"\r\n\r\n")?;
        return Some(head + last + end + 4);
    }
    let length = text
        .split("content-length: ")
        .nth(1)
        .map_or(0, |rest| rest.split("\r\n").next().unwrap().parse::<usize>().unwrap());
    (bytes.len() >= head + length).then_some(head + length)
}
