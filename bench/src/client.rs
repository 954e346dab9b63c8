//! Blocking HTTP/1.1 client for single requests, for example to the Admin API.
//!
//! It may share a core with a load generator, whose latencies are measured. So it sends and reads long bodies in small
//! pieces, and yields the core after each.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::BenchResult;

/// Maximum time for a response, for example to a configuration with 100,000 routes.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Number of bytes sent or read at once.
const PIECE_LEN: usize = 16 * 1024;

/// A connection to the node, with or without TLS.
pub trait ReadWrite: Read + Write {}

impl<T: Read + Write> ReadWrite for T {}

pub fn connect(address: SocketAddr) -> BenchResult<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    Ok(stream)
}

/// Returns a TLS configuration that trusts the certificate in `pem` only.
pub fn tls_config(pem: &[u8]) -> BenchResult<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(pem)?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(Arc::new(versions.with_root_certificates(roots).with_no_client_auth()))
}

pub fn connect_tls(
    address: SocketAddr,
    config: &Arc<ClientConfig>,
) -> BenchResult<StreamOwned<ClientConnection, TcpStream>> {
    let connection = ClientConnection::new(config.clone(), ServerName::try_from("bench.test")?)?;
    Ok(StreamOwned::new(connection, connect(address)?))
}

/// A complete response.
pub struct Response {
    pub status: u16,
    pub body: Vec<u8>,
}

/// Sends a request and reads the complete response. Its body must have a `Content-Length`.
pub fn send_request(stream: &mut impl ReadWrite, method: &str, path: &str, body: &[u8]) -> BenchResult<Response> {
    let kind = if body.is_empty() { "" } else { "Content-Type: application/json\r\n" };
    let head = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\n{kind}Content-Length: {}\r\n\r\n", body.len());
    stream.write_all(head.as_bytes())?;
    for piece in body.chunks(PIECE_LEN) {
        stream.write_all(piece)?;
        std::thread::yield_now();
    }
    stream.flush()?;
    let mut received = Vec::new();
    let mut buffer = vec![0; PIECE_LEN];
    loop {
        let len = stream.read(&mut buffer)?;
        std::thread::yield_now();
        received.extend(buffer.get(..len).unwrap_or_default());
        if let Some(head) = parse_head(&received)?
            && received.len() >= head.len + head.body_len
        {
            return Ok(Response { status: head.status, body: received.split_off(head.len) });
        }
        if len == 0 {
            return Err(format!("{method} {path}: the connection was closed before the response was complete").into());
        }
    }
}

/// Status of a response, and the lengths of its head and body in bytes.
struct ResponseHead {
    status: u16,
    len: usize,
    body_len: usize,
}

/// Parses the head of a response. Returns `None` if it is incomplete.
fn parse_head(received: &[u8]) -> BenchResult<Option<ResponseHead>> {
    let Some(len) = memchr::memmem::find(received, b"\r\n\r\n").map(|at| at + 4) else { return Ok(None) };
    let head = std::str::from_utf8(received.get(..len).unwrap_or_default())?.to_ascii_lowercase();
    let status: u16 = head.split(' ').nth(1).unwrap_or_default().parse()?;
    let body_len =
        head.lines().find_map(|line| line.strip_prefix("content-length:")).or((status == 204).then_some("0"));
    let body_len = body_len.ok_or("a response has no Content-Length")?.trim().parse()?;
    Ok(Some(ResponseHead { status, len, body_len }))
}
