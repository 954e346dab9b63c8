//! Requests that come through the proxy of Fly.io, which passes on the `X-Forwarded-*` headers of its clients.

use http::HeaderName;
use serde_json::{Value, json};

use crate::tests::backend::TestBackend;
use crate::tests::gateway::Gateway;

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
/// Headers that Fly's proxy sets for a request to its port 80.
const OF_FLY: &str =
    "Fly-Client-IP: 192.0.2.7\r\nFly-Forwarded-Port: 80\r\nFly-Forwarded-Proto: http\r\nFly-Forwarded-Ssl: off\r\n";
const OF_CLIENT: &str = "X-Forwarded-Host: forged.test\r\nX-Forwarded-Host: again.test\r\nX-Forwarded-Path: /forged\r\n\
    X-Forwarded-Prefix: /forged\r\nX-Forwarded-Port: 1\r\nX-Forwarded-Proto: https\r\n\
    X-Forwarded-Ssl: off\r\nX-Forwarded-Ssl: on\r\n";

fn gateway(backend: &TestBackend, route: Value, real_ip_header: &'static str, trusted: &str) -> Gateway {
    Gateway::with(backend.address, json!({}), route, |options| {
        options.real_ip_header = HeaderName::from_static(real_ip_header);
        options.trusted_ips = vec![trusted.parse().unwrap()];
    })
}

fn request(headers: &str) -> String {
    format!("GET /api/x HTTP/1.1\r\nHost: app.test\r\n{headers}\r\n")
}

/// Returns the values of `X-Forwarded-Host`, `-Path`, `-Prefix`, `-Port`, `-Proto` and `-Ssl` that the service receives.
/// The gateway's own port is shown as `OWN`.
fn received(real_ip_header: &'static str, trusted: &str, headers: &str) -> [String; 6] {
    let backend = TestBackend::responding(OK);
    let gateway = gateway(&backend, json!({"paths": ["/api"], "strip_path": true}), real_ip_header, trusted);
    assert_eq!(gateway.fetch(&request(headers)).status, 200);
    let head = backend.last_request().head.to_lowercase();
    ["host", "path", "prefix", "port", "proto", "ssl"].map(|name| {
        let start = format!("x-forwarded-{name}: ");
        let values: Vec<&str> = head.lines().filter_map(|line| line.strip_prefix(&start)).collect();
        values.join(",").replace(&gateway.address().port().to_string(), "OWN")
    })
}

#[test]
fn services_get_the_values_of_fly_and_not_those_of_its_clients() {
    for headers in [OF_FLY.to_owned(), format!("{OF_CLIENT}{OF_FLY}")] {
        let expected = ["app.test", "/api/x", "/api", "80", "http", "off"];
        assert_eq!(received("fly-client-ip", "0.0.0.0/0", &headers), expected, "{headers}");
    }
}

#[test]
fn only_the_scheme_is_accepted_without_the_headers_of_fly() {
    let expected = ["app.test", "/api/x", "/api", "OWN", "https", "off,on"];
    assert_eq!(received("fly-client-ip", "0.0.0.0/0", OF_CLIENT), expected);
}

#[test]
fn headers_of_fly_from_an_untrusted_peer_have_no_effect() {
    let headers = "Fly-Forwarded-Port: 443\r\nFly-Forwarded-Proto: https\r\nFly-Forwarded-Ssl: on\r\n";
    assert_eq!(received("fly-client-ip", "10.0.0.0/8", headers), ["app.test", "/api/x", "/api", "OWN", "http", ""]);
}

#[test]
fn another_real_ip_header_keeps_the_values_of_a_proxy_in_front_of_fly() {
    let expected = ["forged.test", "/forged", "/forged", "1", "https", "off,on"];
    assert_eq!(received("cf-connecting-ip", "0.0.0.0/0", &format!("{OF_CLIENT}{OF_FLY}")), expected);
}

#[test]
fn a_client_can_neither_avoid_nor_divert_the_redirect_to_https() {
    let backend = TestBackend::responding(OK);
    let route = json!({"protocols": ["https"], "https_redirect_status_code": 308});
    let gateway = gateway(&backend, route, "fly-client-ip", "0.0.0.0/0");
    let response = gateway.fetch(&request(&format!("{OF_CLIENT}{OF_FLY}")));
    assert_eq!((response.status, response.header("location")), (308, Some("https://app.test/api/x")));
    assert_eq!(gateway.fetch(&request("Fly-Forwarded-Proto: https\r\n")).status, 200);
}
