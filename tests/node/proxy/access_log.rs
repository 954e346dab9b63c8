//! The variables of the access log, with the values of real exchanges.

use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head, response};
use crate::harness::curl;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;

/// Length in bytes of the backend's body.
const BODY_BYTES: usize = 5_000;

/// Starts a node that logs to its output, with the route `/api` to `url`.
fn node(url: &str, settings: &[(&str, &str)]) -> Node {
    let node = Node::started([("proxy_access_log", "/dev/stdout")].iter().chain(settings).copied());
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": format!("{url}/base"), "retries": 1}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/api"]}));
    node
}

fn backend() -> Backend {
    Backend::with_handler(|mut stream| {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        while let Some(request) = read_head(&mut reader) {
            let mut head = "Content-Type: text/html\r\nX-Own: 1\r\nX-Own: 2".to_owned();
            // The cache reuses no response that sets a cookie.
            if !request.text.contains("case=MISS") {
                head += "\r\nSet-Cookie: a=1\r\nSet-Cookie: id=7; Path=/";
            }
            let _ = write!(stream, "HTTP/1.1 200 OK\r\n{head}\r\nContent-Length: {BODY_BYTES}\r\n\r\n");
            let _ = stream.write_all(&[b'x'; BODY_BYTES]);
        }
    })
}

/// Returns a format whose lines are JSON objects with these variables, and with `$arg_case` to find a line.
fn format_of(names: &str) -> String {
    let members: String = names.split_whitespace().map(|name| format!(r#","{name}":"${name}""#)).collect();
    format!(r#"{{"case":"$arg_case"{members}}}"#)
}

/// Waits for the line of the request with this argument `case`, and checks its values. Returns all values.
fn check(node: &Node, case: &str, expected: &Value) -> Value {
    let start = format!(r#"{{"case":"{case}""#);
    let log = node.wait_for_log(&start);
    let line: Value = serde_json::from_str(log.lines().find(|line| line.starts_with(&start)).unwrap()).unwrap();
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&line[name], value, "${name} in {line}");
    }
    line
}

/// Sends requests, of which the last has `Connection: close`, and returns the responses.
fn send(address: SocketAddr, requests: &str) -> Vec<u8> {
    let (mut stream, mut responses) = (TcpStream::connect(address).unwrap(), Vec::new());
    stream.write_all(requests.as_bytes()).unwrap();
    stream.read_to_end(&mut responses).unwrap();
    responses
}

fn get(target: &str, lines: &str) -> String {
    format!("GET {target} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n{lines}\r\n")
}

#[test]
fn the_default_format_has_the_escaped_user_and_no_password() {
    let node = node(&backend().url(), &[("admin_access_log", "/dev/stdout")]);
    // `alice:secret`, `a"\n\xc3\xa4:secret`, and `secret`.
    for (number, (credentials, user)) in
        [("YWxpY2U6c2VjcmV0", "alice"), ("YSIKw6Q6c2VjcmV0", r"a\x22\x0A\xC3\xA4"), ("c2VjcmV0", "-")]
            .iter()
            .enumerate()
    {
        for (address, path) in [(node.proxy, "api"), (node.admin, "status")] {
            let target = format!("/{path}?{number}");
            send(address, &get(&target, &format!("Authorization: Basic {credentials}\r\n")));
            let log = node.wait_for_log(&target);
            let line = log.lines().find(|line| line.contains(&target)).unwrap();
            assert!(line.starts_with(&format!("127.0.0.1 - {user} [")) && !line.contains("secret"), "{line}");
        }
    }
}

#[test]
fn a_named_format_is_written_as_in_nginx() {
    let format =
        r#"mine "\"$STATUS\"\t" '$upstream_connect_time $upstream_http_a $cookie_a $ssl_cipher $gzip_ratio $pipe'"#;
    let settings = [("nginx_http_log_format", format), ("proxy_access_log", "/dev/stdout mine")];
    let node = node(&backend().url(), &settings);
    send(node.proxy, &get("/none", "Cookie: a=\"b\"\r\n"));
    node.wait_for_log("\"404\"\t- - \\x22b\\x22 - - .\n");
}

#[test]
fn variables_of_the_request_and_its_connection() {
    let format = format_of(
        "arg_a arg_none cookie_b http_x_a http_x_b content_type is_args server_name server_addr hostname pid pipe \
         connection connection_requests proxy_protocol_addr realip_remote_addr remote_addr proxy_add_x_forwarded_for \
         ssl_protocol ssl_cipher ssl_server_name ssl_session_reused https http2 request_body",
    );
    let (tls, proxied, plain) = (free_address(), free_address(), free_address());
    let mut node = Node::new([
        ("proxy_access_log", "/dev/stdout"),
        ("proxy_access_log_format", &format),
        ("proxy_listen", &format!("{plain}, {tls} ssl http2, {proxied} proxy_protocol")),
        ("trusted_ips", "127.0.0.1"),
    ]);
    node.proxy = plain;
    node.start_ready();
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": Backend::responding_ok().url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));

    let first = "POST /?ba=0&A=x%20y&a=2&case=first HTTP/1.1\r\nHost: a\r\nCookie: ab=0\r\nCookie: a=1; B=2\r\nX-A: 1\r\n\
                 X-A: 2\r\nx_b: 3\r\nContent-Type: a/b\r\nX-Real-IP: 192.0.2.1\r\nX-Forwarded-For: 192.0.2.2\r\n\
                 Content-Length: 4\r\n\r\na\"\nb";
    send(plain, &format!("{first}{}", get("/?case=second", "")));
    let hostname = node.read("/")["hostname"].as_str().unwrap().to_lowercase();
    let expected = json!({
        "arg_a": "x%20y", "arg_none": "", "cookie_b": "2", "http_x_a": "1, 2", "http_x_b": "3", "content_type": "a/b",
        "is_args": "?", "server_name": "kong", "server_addr": "127.0.0.1", "hostname": hostname,
        "pid": node.pid().to_string(), "pipe": ".", "connection_requests": "1", "proxy_protocol_addr": "",
        "realip_remote_addr": "127.0.0.1", "remote_addr": "192.0.2.1", "ssl_protocol": "", "https": "", "http2": "",
        "proxy_add_x_forwarded_for": "192.0.2.2, 192.0.2.1", "request_body": "a\"\nb",
    });
    let first = check(&node, "first", &expected);
    check(&node, "second", &json!({"pipe": "p", "connection": first["connection"], "connection_requests": "2"}));

    send(proxied, &format!("PROXY TCP4 192.0.2.3 192.0.2.4 1 2\r\n{}", get("/?case=proxied", "")));
    let third = check(&node, "proxied", &json!({"proxy_protocol_addr": "192.0.2.3", "pipe": "."}));
    assert_ne!(third["connection"], first["connection"]);

    let (port, cipher) = (tls.port(), "TLS_AES_128_GCM_SHA256");
    let arguments = ["--http2", "--tls13-ciphers", cipher, "--resolve", &format!("a.test:{port}:127.0.0.1")];
    curl::fetch(&format!("https://a.test:{port}/?case=tls"), &arguments);
    let expected = json!({
        "ssl_protocol": "TLSv1.3", "ssl_cipher": cipher, "ssl_server_name": "a.test", "ssl_session_reused": ".",
        "https": "on", "http2": "h2",
    });
    check(&node, "tls", &expected);
}

#[test]
fn variables_of_the_upstream_and_the_response() {
    let format = format_of(
        "upstream_connect_time upstream_header_time upstream_response_time upstream_response_length upstream_uri \
         upstream_bytes_sent upstream_bytes_received upstream_http_x_own upstream_cookie_id upstream_host proxy_host \
         upstream_scheme upstream_cache_status sent_http_x_own sent_http_content_encoding gzip_ratio body_bytes_sent",
    );
    let backend = backend();
    let node = node(&backend.url(), &[("proxy_access_log_format", &format), ("nginx_proxy_gzip", "on")]);
    let replace = json!({"replace": {"headers": ["X-Own:changed"]}});
    node.admin_ok("POST", "/plugins", &json!({"name": "response-transformer", "config": replace}));

    send(node.proxy, &get("/api/x?case=plain", ""));
    let (host, length) = (backend.address.to_string(), BODY_BYTES.to_string());
    let expected = json!({
        "upstream_response_length": length, "upstream_uri": "/base/x?case=plain", "upstream_http_x_own": "1, 2",
        "upstream_cookie_id": "7", "upstream_host": host, "proxy_host": host, "upstream_scheme": "http",
        "upstream_cache_status": "", "sent_http_x_own": "changed", "gzip_ratio": "", "upstream_bytes_received": "5129",
    });
    let line = check(&node, "plain", &expected);
    let number = |line: &Value, name: &str| line[name].as_str().unwrap().parse::<f64>().unwrap();
    let times = ["connect", "header", "response"].map(|name| number(&line, &format!("upstream_{name}_time")));
    assert!(times.is_sorted() && number(&line, "upstream_bytes_sent") > 100.0, "{line}");

    send(node.proxy, &get("/api?case=gzip", "Accept-Encoding: gzip\r\n"));
    let line = check(&node, "gzip", &json!({"upstream_response_length": length, "sent_http_content_encoding": "gzip"}));
    assert_eq!(line["gzip_ratio"], format!("{:.2}", BODY_BYTES as f64 / number(&line, "body_bytes_sent")));

    let cache = json!({"strategy": "memory", "content_type": ["text/html"], "vary_query_params": ["none"]});
    node.admin_ok("POST", "/plugins", &json!({"name": "proxy-cache", "config": cache}));
    for (case, length) in [("MISS", length.as_str()), ("HIT", "")] {
        send(node.proxy, &get(&format!("/api?case={case}"), ""));
        check(&node, case, &json!({"upstream_cache_status": case, "upstream_response_length": length}));
    }
}

#[test]
fn variables_of_forwarding_and_completion() {
    let format = format_of(
        "upstream_x_forwarded_for upstream_x_forwarded_proto upstream_x_forwarded_host upstream_x_forwarded_port \
         upstream_x_forwarded_path upstream_x_forwarded_prefix request_completion nginx_version ssl_client_verify \
         ssl_client_s_dn",
    );
    let backend = Backend::with_handler(|mut stream| {
        let head = read_head(&mut BufReader::new(stream.try_clone().unwrap()));
        let length = if head.is_some_and(|head| head.text.contains("case=cut")) { 9 } else { 2 };
        let _ = write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {length}\r\n\r\nok");
    });
    let node = node(&backend.url(), &[("proxy_access_log_format", &format)]);
    send(node.proxy, &get("/api/x?case=whole", "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: https\r\n"));
    let expected = json!({
        "upstream_x_forwarded_for": "192.0.2.1, 127.0.0.1", "upstream_x_forwarded_proto": "http",
        "upstream_x_forwarded_host": "a.test", "upstream_x_forwarded_port": node.proxy.port().to_string(),
        "upstream_x_forwarded_path": "/api/x", "upstream_x_forwarded_prefix": "/api", "request_completion": "OK",
        "nginx_version": tidegate::VERSION, "ssl_client_verify": "", "ssl_client_s_dn": "",
    });
    check(&node, "whole", &expected);
    let _cut = requests::begin(node.proxy, get("/api?case=cut", "").as_bytes());
    check(&node, "cut", &json!({"request_completion": ""}));

    for (case, method) in [("tls", "--get"), ("head", "--head")] {
        curl::fetch(&format!("https://{}/api?case={case}", node.proxytls), &["--http2", method]);
        check(&node, case, &json!({"request_completion": "OK", "ssl_client_verify": "NONE", "ssl_client_s_dn": ""}));
    }
}

#[test]
fn a_keepalive_timeout_of_0_closes_the_connection_after_one_request() {
    let node = node(&backend().url(), &[("nginx_http_keepalive_timeout", "0")]);
    let response = String::from_utf8(send(node.proxy, "GET /none HTTP/1.1\r\nHost: a\r\n\r\n")).unwrap();
    assert!(response.starts_with("HTTP/1.1 404") && response.contains("Connection: close\r\n"), "{response}");
}

#[test]
fn failed_tries_have_no_times_for_what_they_did_not_reach() {
    let format = format_of("upstream_status upstream_connect_time upstream_header_time upstream_response_length");
    let node = node(&format!("http://{}", free_address()), &[("proxy_access_log_format", &format)]);
    send(node.proxy, &get("/api?case=refused", ""));
    let expected = json!({
        "upstream_status": "502, 502", "upstream_connect_time": "-, -", "upstream_header_time": "-, -",
        "upstream_response_length": "0, 0",
    });
    check(&node, "refused", &expected);
}

#[test]
#[cfg(feature = "lua")]
fn status_444_of_a_plugin_is_logged_and_not_sent() {
    let backend = Backend::always(response(444, "Connection: close\r\n", ""));
    let node = node(&backend.url(), &[("proxy_access_log_format", &format_of("status bytes_sent"))]);
    assert!(send(node.proxy, &get("/api", "")).starts_with(b"HTTP/1.1 444"), "a service's status is forwarded");
    node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": {"access": ["ngx.exit(444)"]}}));
    assert_eq!(send(node.proxy, "GET /api?case=closed HTTP/1.1\r\nHost: a\r\n\r\n"), b"");
    check(&node, "closed", &json!({"status": "444", "bytes_sent": "0"}));

    let mut curl = curl::command();
    let output = curl.args(["--http2", "--include", &format!("https://{}/api", node.proxytls)]).output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
}
