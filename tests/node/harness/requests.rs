//! Single requests, each on a new connection without TLS. A request without a response fails the test.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::{Client, Response};

pub fn get(address: SocketAddr, target: &str, headers: &[(&str, &str)]) -> Response {
    send(address, "GET", target, headers, "")
}

pub fn send(
    address: SocketAddr,
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: impl AsRef<[u8]>,
) -> Response {
    Client::new(address, false).call(method, target, headers, body)
}

/// Sends exactly these bytes, and leaves the rest of the exchange to the test.
pub fn begin(address: SocketAddr, bytes: impl AsRef<[u8]>) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    stream.write_all(bytes.as_ref()).unwrap();
    stream
}
