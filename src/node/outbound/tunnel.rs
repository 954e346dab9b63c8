//! Tunnels through HTTP proxies, for calls to TLS servers.

use tidegate_core::plugin::tools::outbound::{HttpProxy, OutboundError, RemoteServer, bracketed};

use crate::node::outbound::message;
use crate::node::outbound::socket::CountedSocket;

/// Maximum length in bytes of the proxy's response to `CONNECT`.
const RESPONSE_MAX: usize = 16 << 10;

/// Asks the proxy, to which `stream` is connected, to connect to `remote`. Then `stream` is a connection to `remote`.
pub(super) async fn open(
    stream: &mut CountedSocket,
    proxy: &HttpProxy,
    remote: &RemoteServer,
) -> Result<(), OutboundError> {
    let response = message::request(stream, &request(proxy, remote), remote, head_len, RESPONSE_MAX).await?;
    if is_accepted(&response) {
        return Ok(());
    }
    let status = response.split(|byte| *byte == b'\r').next().unwrap_or_default();
    let reason = format!("the proxy {} responded '{}'", proxy.host, String::from_utf8_lossy(status));
    Err(OutboundError::Connect { remote: remote.to_string(), reason })
}

fn request(proxy: &HttpProxy, remote: &RemoteServer) -> Vec<u8> {
    let server = format!("{}:{}", bracketed(&remote.host), remote.port);
    let mut head = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n").into_bytes();
    if let Some(authorization) = &proxy.authorization {
        head.extend([b"Proxy-Authorization: ", authorization.as_bytes(), b"\r\n"].concat());
    }
    head.extend(b"\r\n");
    head
}

/// Returns the length of a response head once it is complete. The response to an accepted `CONNECT` has no body.
fn head_len(received: &[u8]) -> Option<usize> {
    received.ends_with(b"\r\n\r\n").then_some(received.len())
}

/// Whether the status is 2xx.
fn is_accepted(head: &[u8]) -> bool {
    head.starts_with(b"HTTP/1.") && head.get(8..10) == Some(b" 2")
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn the_proxy_gets_the_server_and_the_credentials() {
        let authorization = Some(HeaderValue::from_static("Basic YTpi"));
        let mut proxy = HttpProxy { host: "proxy.test".into(), port: 3128, authorization };
        let remote = RemoteServer::tls("::1", 443, true);
        let expected = "CONNECT [::1]:443 HTTP/1.1\r\nHost: [::1]:443\r\nProxy-Authorization: Basic YTpi\r\n\r\n";
        assert_eq!(request(&proxy, &remote), expected.as_bytes());
        proxy.authorization = None;
        let remote = RemoteServer::tls("h.test", 8443, true);
        assert_eq!(request(&proxy, &remote), b"CONNECT h.test:8443 HTTP/1.1\r\nHost: h.test:8443\r\n\r\n");
    }

    #[test]
    fn only_a_status_of_2xx_opens_the_tunnel() {
        let check = |head: &str, expected: bool| assert_eq!(is_accepted(head.as_bytes()), expected, "{head}");
        check("HTTP/1.1 200 Connection established\r\n\r\n", true);
        check("HTTP/1.0 200\r\n\r\n", true);
        check("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n", false);
        check("\r\n\r\n", false);
    }
}
