//! HTTP backends for tests: with a fixed response, with a function for each request or connection, and many on one thread.

use std::fmt::Display;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;

/// A backend on a loopback port. Its threads run until the test process ends.
pub struct Backend {
    pub address: SocketAddr,
    /// Number of request heads received. Only [`Backend::responding_ok`] counts them.
    request_count: Arc<AtomicUsize>,
    last_head: Arc<Mutex<String>>,
}

/// Backends on loopback ports that share one thread, which can serve thousands of connections. They accept requests
/// without bodies. Dropping the value closes their ports and connections.
pub struct BackendGroup {
    pub addresses: Vec<SocketAddr>,
    /// Number of requests received by each backend.
    request_counts: Arc<[AtomicUsize]>,
    /// The thread ends when this is dropped.
    _running: oneshot::Sender<()>,
}

impl BackendGroup {
    /// Starts `count` backends that respond to each request with `body`. If `body` is empty, they never respond.
    pub fn start(count: usize, body: &'static [u8]) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let bind = |_| runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("a loopback port");
        let listeners: Vec<_> = (0..count).map(bind).collect();
        let addresses = listeners.iter().map(|listener| listener.local_addr().unwrap()).collect();
        let request_counts: Arc<[AtomicUsize]> = (0..count).map(|_| AtomicUsize::new(0)).collect();
        let (running, stopped) = oneshot::channel();
        let counts = request_counts.clone();
        thread::spawn(move || {
            runtime.block_on(async move {
                for (at, listener) in listeners.into_iter().enumerate() {
                    tokio::spawn(accept(listener, counts.clone(), at, body));
                }
                let _ = stopped.await;
            });
        });
        Self { addresses, request_counts, _running: running }
    }

    /// Returns the number of requests that each backend has received.
    pub fn request_counts(&self) -> Vec<usize> {
        self.request_counts.iter().map(|count| count.load(Ordering::SeqCst)).collect()
    }
}

/// Serves the connections to backend number `at` of a group.
async fn accept(listener: tokio::net::TcpListener, counts: Arc<[AtomicUsize]>, at: usize, body: &'static [u8]) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let _ = stream.set_nodelay(true);
                let counts = counts.clone();
                tokio::spawn(async move { respond(stream, &counts[at], body).await });
            }
            // Too many open files.
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

/// Serves one connection until it is closed.
async fn respond(mut stream: tokio::net::TcpStream, count: &AtomicUsize, body: &[u8]) -> std::io::Result<()> {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
    let mut received = Vec::new();
    while stream.read_buf(&mut received).await? > 0 {
        if received.ends_with(b"\r\n\r\n") {
            received.clear();
            count.fetch_add(1, Ordering::SeqCst);
            if !body.is_empty() {
                stream.write_all(head.as_bytes()).await?;
                stream.write_all(body).await?;
            }
        }
    }
    Ok(())
}

/// The head of a request, and the framing of its body.
pub struct RequestHead {
    pub text: String,
    pub length: u64,
    chunked: bool,
}

/// A request that has reached [`Backend::answering`].
pub struct Request {
    pub head: String,
    pub body: Vec<u8>,
    /// The address of the backend.
    pub server: SocketAddr,
}

impl Request {
    pub fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap()
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

impl Backend {
    /// Starts a backend that sends these bytes after each request.
    pub fn always(response: impl Into<Vec<u8>>) -> Self {
        let response = response.into();
        Self::answering(move |_| response.clone())
    }

    /// Starts a backend that reads each request with a body of known length, and sends the bytes that `answer` returns. It
    /// closes the connection if they have the field `Connection: close`.
    pub fn answering<R: AsRef<[u8]>>(answer: impl Fn(Request) -> R + Send + Sync + 'static) -> Self {
        Self::with_handler(move |stream| {
            let server = stream.local_addr().unwrap();
            let mut connection = BufReader::new(stream);
            while let Some(head) = read_head(&mut connection) {
                let mut body = vec![0; head.length as usize];
                if connection.read_exact(&mut body).is_err() {
                    return;
                }
                let response = answer(Request { head: head.text, body, server });
                let mut fields = response.as_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
                if connection.get_mut().write_all(response.as_ref()).is_err()
                    || fields.any(|it| it == "Connection: close")
                {
                    return;
                }
            }
        })
    }

    /// Starts a backend that reads all that it gets, and never answers.
    pub fn silent() -> Self {
        Self::with_handler(|mut stream| drop(std::io::copy(&mut stream, &mut std::io::sink())))
    }

    /// Starts a backend that answers every request with 200 and the body `ok`, on keep-alive connections.
    pub fn responding_ok() -> Self {
        let request_count = Arc::new(AtomicUsize::new(0));
        let last_head = Arc::new(Mutex::new(String::new()));
        let (count, last) = (request_count.clone(), last_head.clone());
        let backend = Self::with_handler(move |stream| {
            let mut reader = BufReader::new(stream.try_clone().expect("a socket can be cloned"));
            let mut stream = stream;
            while let Some(head) = read_head(&mut reader) {
                count.fetch_add(1, Ordering::SeqCst);
                *last.lock().unwrap() = head.text.clone();
                if read_body(&mut reader, &head).is_none() {
                    return;
                }
                if stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").is_err() {
                    return;
                }
            }
        });
        Self { request_count, last_head, ..backend }
    }

    /// Starts a backend that calls `handle` for each connection, on a thread per connection.
    pub fn with_handler(handle: impl Fn(TcpStream) + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a loopback port");
        let address = listener.local_addr().expect("a bound address");
        let handle = Arc::new(handle);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _ = stream.set_nodelay(true);
                let handle = handle.clone();
                thread::spawn(move || handle(stream));
            }
        });
        Self { address, request_count: Arc::default(), last_head: Arc::default() }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the head of the last request as it was received. Only for [`Backend::responding_ok`].
    pub fn last_head(&self) -> String {
        self.last_head.lock().unwrap().clone()
    }

    pub fn request_count(&self) -> usize {
        self.request_count.load(Ordering::SeqCst)
    }
}

/// Returns a response with the length of its body. Each of the further `fields` ends with a line break.
pub fn response(status: impl Display, fields: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} -\r\n{fields}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// Reads a request's head. Returns `None` at the end of the connection. Bytes that are not UTF-8 become U+FFFD.
pub fn read_head(reader: &mut BufReader<TcpStream>) -> Option<RequestHead> {
    let mut head = RequestHead { text: String::new(), length: 0, chunked: false };
    loop {
        let mut line = Vec::new();
        if reader.read_until(b'\n', &mut line).ok()? == 0 {
            return None;
        }
        let line = String::from_utf8_lossy(&line);
        let text = line.trim_end().to_ascii_lowercase();
        if text.is_empty() && !head.text.is_empty() {
            return Some(head);
        }
        if let Some(value) = text.strip_prefix("content-length:") {
            head.length = value.trim().parse().ok()?;
        }
        head.chunked |= text.starts_with("transfer-encoding:");
        head.text += &line;
    }
}

fn read_body(reader: &mut BufReader<TcpStream>, head: &RequestHead) -> Option<()> {
    if !head.chunked {
        return discard(reader, head.length);
    }
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let size = u64::from_str_radix(line.trim(), 16).ok()?;
        discard(reader, size + 2)?;
        if size == 0 {
            return Some(());
        }
    }
}

fn discard(reader: &mut BufReader<TcpStream>, length: u64) -> Option<()> {
    let discarded = std::io::copy(&mut reader.take(length), &mut std::io::sink()).ok()?;
    (discarded == length).then_some(())
}
