//! A backend for tests. A function maps each received request to the bytes of the response.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use crate::tests::client::header;

/// A request as the backend received it.
#[derive(Clone, Debug)]
pub struct RecordedRequest {
    pub head: String,
    /// The head as received; `head` is its lossy conversion to text.
    pub raw: Vec<u8>,
    pub body: Vec<u8>,
}

impl RecordedRequest {
    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.head, name)
    }

    /// Returns the request line.
    pub fn line(&self) -> &str {
        self.head.lines().next().unwrap()
    }
}

pub struct TestBackend {
    pub address: SocketAddr,
    received: Arc<Mutex<Vec<RecordedRequest>>>,
}

/// Maps a request and the number of earlier requests to the bytes of the response.
type Script = dyn Fn(&RecordedRequest, usize) -> Vec<u8> + Send + Sync;

impl TestBackend {
    /// Starts a backend that sends these bytes in response to every request.
    pub fn responding(response: impl Into<Vec<u8>>) -> Self {
        let response = response.into();
        Self::start(move |_, _| response.clone())
    }

    /// Starts a backend that responds with the result of `script`, which gets the request and the number of earlier
    /// requests. The backend closes the connection after an empty response and after one that contains `Connection:
    /// close`.
    pub fn start(script: impl Fn(&RecordedRequest, usize) -> Vec<u8> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.3:0").unwrap();
        let address = listener.local_addr().unwrap();
        let received = Arc::new(Mutex::new(Vec::new()));
        let (script, kept): (Arc<Script>, _) = (Arc::new(script), Arc::clone(&received));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (script, kept) = (Arc::clone(&script), Arc::clone(&kept));
                std::thread::spawn(move || serve(stream, &*script, &kept));
            }
        });
        Self { address, received }
    }

    /// Starts a backend that reads the head of each connection's first request and then passes the connection to
    /// `then`.
    pub fn tunnelling(then: impl Fn(TcpStream) + Send + Sync + 'static) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.3:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                read_head(&mut BufReader::with_capacity(1, stream.try_clone().unwrap()));
                then(stream);
            }
        });
        address
    }

    pub fn requests(&self) -> Vec<RecordedRequest> {
        self.received.lock().unwrap().clone()
    }

    pub fn last_head_bytes(&self) -> Vec<u8> {
        self.last_request().raw
    }

    pub fn last_request(&self) -> RecordedRequest {
        self.requests().pop().expect("a request at the backend")
    }
}

fn serve(mut stream: TcpStream, script: &Script, received: &Mutex<Vec<RecordedRequest>>) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    while let Some(raw) = read_head(&mut reader) {
        let head = String::from_utf8_lossy(&raw).into_owned();
        let Some(body) = read_body(&mut reader, &head) else { return };
        let request = RecordedRequest { head, raw, body };
        let before = {
            let mut received = received.lock().unwrap();
            received.push(request.clone());
            received.len() - 1
        };
        let response = script(&request, before);
        let closes = response.is_empty()
            || String::from_utf8_lossy(&response).to_ascii_lowercase().contains("connection: close");
        if stream.write_all(&response).is_err() || closes {
            return;
        }
    }
}

fn read_head(reader: &mut impl BufRead) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if reader.read_until(b'\n', &mut head).ok()? == 0 {
            return None;
        }
    }
    Some(head)
}

fn read_body(reader: &mut impl BufRead, head: &str) -> Option<Vec<u8>> {
    if header(head, "transfer-encoding").is_some() {
        return read_chunks(reader);
    }
    let length = header(head, "content-length").map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    Some(body)
}

fn read_chunks(reader: &mut impl BufRead) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let size = usize::from_str_radix(line.trim(), 16).ok()?;
        let mut chunk = vec![0; size + 2];
        reader.read_exact(&mut chunk).ok()?;
        if size == 0 {
            return Some(body);
        }
        body.extend_from_slice(&chunk[..size]);
    }
}
