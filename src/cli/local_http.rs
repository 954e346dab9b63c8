//! A minimal blocking HTTP client, with which commands send requests to the node on this machine.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::Duration;

use crate::settings::Settings;
use crate::settings::listen::ListenEntry;

/// Time limit for connecting, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response in bytes. `GET /cluster` of a thousand nodes is smaller.
const RESPONSE_BYTES_MAX: u64 = 4 << 20;

/// A response of the local node.
pub struct LocalHttpResponse {
    /// 0 if the response is not HTTP.
    pub status: u16,
    pub body: String,
}

/// Returns the address of the first listener without TLS, as reachable from this machine.
pub fn local_address(listen: &[ListenEntry]) -> Option<SocketAddr> {
    let plain = listen.iter().find(|entry| !entry.ssl())?;
    let mut address = plain.addresses().ok()?.first()?.socket;
    if address.ip().is_unspecified() {
        let loopback = if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        address.set_ip(loopback);
    }
    Some(address)
}

/// Returns the token for the Admin API. The read-only token is used only if `reading` is true and there is no other.
pub fn token(settings: &Settings, reading: bool) -> Option<&str> {
    let readonly = settings.admin.token_readonly.as_deref().filter(|_| reading);
    settings.admin.token.as_deref().or(readonly)
}

/// Sends a request without a body.
pub fn request(address: SocketAddr, method: &str, path: &str, token: Option<&str>) -> io::Result<LocalHttpResponse> {
    send(address, method, path, &token_header(token), "")
}

/// Sends a POST request with a JSON body.
pub fn post_json(address: SocketAddr, path: &str, token: Option<&str>, json: &str) -> io::Result<LocalHttpResponse> {
    let headers = format!("{}Content-Type: application/json\r\n", token_header(token));
    send(address, "POST", path, &headers, json)
}

/// Sends a POST request with a URL-encoded form.
pub fn post(address: SocketAddr, path: &str, form: &str) -> io::Result<LocalHttpResponse> {
    send(address, "POST", path, "Content-Type: application/x-www-form-urlencoded\r\n", form)
}

/// Sends a GET request and passes the lines of the response's body to `line` as they arrive, until it returns `false` or
/// the response ends. Returns the status.
pub fn follow(
    address: SocketAddr,
    path: &str,
    token: Option<&str>,
    mut line: impl FnMut(&str) -> bool,
) -> io::Result<u16> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    // With HTTP/1.0 the body has no chunks.
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n{}\r\n", token_header(token));
    stream.write_all(request.as_bytes())?;
    let mut lines = BufReader::new(stream).lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    let status = first.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    let mut is_body = false;
    for next in lines {
        let next = next?;
        if is_body && !line(&next) {
            break;
        }
        is_body |= next.is_empty();
    }
    Ok(status)
}

fn token_header(token: Option<&str>) -> String {
    token.map(|token| format!("Kong-Admin-Token: {token}\r\n")).unwrap_or_default()
}

fn send(address: SocketAddr, method: &str, path: &str, headers: &str, body: &str) -> io::Result<LocalHttpResponse> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}");
    stream.write_all(format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
    let mut bytes = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    Ok(LocalHttpResponse { status, body: body.to_owned() })
}
