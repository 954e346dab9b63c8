//! Compression of responses. curl is the client, and nginx with the same directives shows the right values.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::sync::{Mutex, mpsc};

use serde_json::json;

use crate::harness::backend::{Backend, read_head};
use crate::harness::curl;
use crate::harness::nginx::{Directives, Nginx};
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::requests;
use crate::scenario::client::Response;

const GZIP: &str = "Accept-Encoding: gzip";

/// Returns text that does not repeat, so that a misplaced piece is noticed.
fn text(length: usize) -> Vec<u8> {
    (0_u64..).flat_map(|number| format!("line {} ", number * number).into_bytes()).take(length).collect()
}

/// Starts a backend whose response the request describes: `X-Status`, `X-Length` of the body, and `X-Head` with header
/// lines that `|` separates. With `X-Unframed`, closing the connection ends the body.
fn backend() -> Backend {
    Backend::with_handler(|mut stream| {
        let Some(request) = read_head(&mut BufReader::new(stream.try_clone().unwrap())) else { return };
        let field = |name: &str| {
            request
                .text
                .lines()
                .find_map(|line| Some(line.split_once(": ")?).filter(|(found, _)| found.eq_ignore_ascii_case(name)))
                .map(|(_, value)| value)
        };
        let (status, length) = (field("X-Status").unwrap_or("200"), field("X-Length").unwrap_or("1000"));
        let lines = field("X-Head").unwrap_or("Content-Type: text/html").replace('|', "\r\n");
        let framing =
            if field("X-Unframed").is_some() { String::new() } else { format!("Content-Length: {length}\r\n") };
        let _ = write!(stream, "HTTP/1.1 {status} X\r\nConnection: close\r\n{framing}{lines}\r\n\r\n");
        if !request.text.starts_with("HEAD") && !matches!(status, "204" | "304") {
            let _ = stream.write_all(&text(length.parse().unwrap()));
        }
    })
}

/// Starts a node with these directives and further settings, and a route to `backend`.
fn node(backend: &Backend, directives: Directives<'_>, more: Directives<'_>) -> Node {
    let settings = directives.iter().map(|(name, value)| (format!("nginx_proxy_{name}"), *value));
    let node = Node::started(settings.chain(more.iter().map(|(name, value)| ((*name).to_owned(), *value))));
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
    node
}

/// Sends a request with curl, which decodes the body. `items` are options of curl and header lines. Without a line
/// `Accept-Encoding`, the request accepts gzip.
fn fetch(url: &str, items: &[&str]) -> Response {
    let accepts = (!items.iter().any(|item| item.starts_with("Accept-Encoding"))).then_some(GZIP);
    let arguments = items.iter().copied().chain(accepts).flat_map(|item| {
        let option = (!item.starts_with("--")).then_some("--header");
        option.into_iter().chain([item])
    });
    curl::fetch(url, &arguments.chain(["--compressed"]).collect::<Vec<_>>())
}

fn is_compressed(response: &Response) -> bool {
    response.header("content-encoding") == Some("gzip")
}

#[test]
fn responses_of_plugins_and_of_the_cache_are_compressed_for_each_client() {
    let backend = backend();
    let node = node(&backend, &[("gzip", "on"), ("gzip_types", "application/json"), ("gzip_vary", "on")], &[]);
    let message = "a message that is long enough";
    for (path, name, config) in [
        ("/cached", "proxy-cache", json!({"strategy": "memory", "content_type": ["text/html; charset=utf-8"]})),
        ("/ended", "request-termination", json!({"status_code": 403, "message": message})),
        ("/changed", "response-transformer", json!({"replace": {"headers": ["Content-Type:application/json"]}})),
        ("/cors", "cors", json!({"origins": ["http://a.test", "http://b.test"]})),
    ] {
        let route = node.admin_ok("POST", "/services/s/routes", &json!({"paths": [path]}));
        node.admin_ok("POST", "/plugins", &json!({"name": name, "route": {"id": route["id"]}, "config": config}));
    }
    let head = "X-Head: Content-Type: text/html; charset=utf-8|ETag: \"a\"";
    let url = |path: &str| format!("https://{}{path}", node.proxytls);
    for (version, accepts, status, tag) in [
        ("--http2", GZIP, "Miss", "W/\"a\""),
        ("--http2", "Accept-Encoding:", "Hit", "\"a\""),
        ("--http1.1", GZIP, "Hit", "W/\"a\""),
        ("--http2", GZIP, "Hit", "W/\"a\""),
    ] {
        let response = fetch(&url("/cached"), &[version, accepts, head, "X-Length: 500000"]);
        let headers = ["x-cache-status", "etag", "vary"].map(|name| response.header(name));
        assert_eq!(headers, [status, tag, "Accept-Encoding"].map(Some), "{version} {accepts}");
        assert!(is_compressed(&response) == (accepts == GZIP) && response.body == text(500_000), "{version} {accepts}");
    }
    for version in ["--http1.1", "--http2"] {
        let ended = fetch(&url("/ended"), &[version]);
        assert_eq!((is_compressed(&ended), &ended.json().unwrap()["message"]), (true, &json!(message)));
        let changed = fetch(&url("/changed"), &[version, "X-Head: Content-Type: image/png"]);
        assert!(is_compressed(&changed) && changed.body == text(1_000));
        let cors = fetch(&url("/cors"), &[version, "Origin: http://a.test"]);
        assert_eq!(cors.header("vary"), Some("Origin, Accept-Encoding"));
        let head = fetch(&url("/"), &[version, "--head"]);
        assert!(is_compressed(&head) && head.header("content-length").is_none());
    }
}

/// Starts a backend with a stream of events. Each connection sends the lines that the returned channel gets, and ends at
/// an empty one.
fn event_backend() -> (Backend, mpsc::Sender<String>) {
    let (sender, events) = mpsc::channel::<String>();
    let events = Mutex::new(events);
    let backend = Backend::with_handler(move |mut stream| {
        read_head(&mut BufReader::new(stream.try_clone().unwrap()));
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n");
        for event in events.lock().unwrap().iter().take_while(|event| !event.is_empty()) {
            let _ = writeln!(stream, "{event}");
        }
    });
    (backend, sender)
}

#[test]
fn a_compressed_stream_arrives_event_by_event() {
    let (backend, events) = event_backend();
    let node = node(&backend, &[("gzip", "on"), ("gzip_types", "text/event-stream")], &[]);
    for version in ["--http1.1", "--http2"] {
        let mut command = curl::command();
        command.args([version, "--compressed", "--no-buffer", "--write-out", "%header{content-encoding}"]);
        let mut child = command.arg(format!("https://{}/", node.proxytls)).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        for number in 0..5 {
            events.send(format!("data: {number}")).unwrap();
            assert_eq!(lines.next(), Some(format!("data: {number}")), "{version}");
        }
        events.send(String::new()).unwrap();
        assert_eq!(lines.next().as_deref(), Some("gzip"), "{version}");
        assert!(child.wait().unwrap().success());
    }
}

#[test]
fn responses_stay_uncompressed_while_compressors_use_their_part_of_the_memory() {
    let (backend, _events) = event_backend();
    let settings = [("client_memory_max", "8m"), ("nginx_worker_processes", "1")];
    let mut node = node(&backend, &[("gzip", "on"), ("gzip_types", "*")], &settings);
    let open = |node: &Node| {
        let stream = requests::begin(node.proxy, format!("GET / HTTP/1.1\r\nHost: a\r\n{GZIP}\r\n\r\n"));
        let head = read_head(&mut BufReader::new(stream.try_clone().unwrap())).expect("a response");
        (stream, head.text.contains("Content-Encoding: gzip"))
    };
    let streams: Vec<_> = (0..30).map(|_| open(&node)).collect();
    let compressed = streams.iter().filter(|(_, is_compressed)| *is_compressed).count();
    assert!((5..10).contains(&compressed), "{compressed} compressors of 448 KiB in half of 8 MiB");
    drop(streams);
    node.wait_for("the memory was not returned", START_LIMIT, |node| open(node).1);
}

#[test]
fn a_changed_body_loses_the_fields_that_describe_its_bytes() {
    let backend = backend();
    let node = node(&backend, &[("gzip", "on")], &[]);
    let names = ["content-digest", "repr-digest", "digest", "content-md5", "accept-ranges"];
    let head = format!("X-Head: Content-Type: text/html|ETag: \"a\"|{}: a", names.join(": a|"));
    let check = |items: &[&str], expected: (bool, &str, usize)| {
        let response = fetch(&format!("http://{}/", node.proxy), items);
        let kept = names.iter().filter(|name| response.header(name).is_some()).count();
        assert_eq!((is_compressed(&response), response.header("etag").unwrap(), kept), expected, "{items:?}");
    };
    check(&[&head], (true, "W/\"a\"", 0));
    check(&[&format!("{head}|Cache-Control: public, No-Transform")], (false, "\"a\"", 5));
    check(&[&head, "Cache-Control: no-transform"], (false, "\"a\"", 5));
    let signs = "if kong.request.get_header('x-sign') then kong.response.set_header('digest', 'b') end";
    let config = json!({"header_filter": [signs], "body_filter": ["ngx.arg[1] = ngx.arg[1]:upper()"]});
    node.admin_ok("POST", "/plugins", &json!({"name": "post-function", "config": config}));
    check(&[&head, "Accept-Encoding:"], (false, "W/\"a\"", 0));
    check(&[&head, "Accept-Encoding:", "X-Sign: 1"], (false, "W/\"a\"", 1));
}

#[test]
fn filters_add_no_framing_to_responses_without_a_body() {
    let backend = backend();
    let node = node(&backend, &[("gzip", "on")], &[]);
    let method = "local to = kong.request.get_header('x-method') if to then kong.service.request.set_method(to) end";
    let status = "local to = kong.request.get_header('x-new') if to then kong.response.set_status(tonumber(to)) end";
    let mut config = json!({"access": [method], "header_filter": [status]});
    let plugin = node.admin_ok("POST", "/plugins", &json!({"name": "post-function", "config": config}));
    let check = |method: &str, lines: &str, expected: &[&str]| {
        let mut stream = requests::begin(node.proxy, format!("{method} / HTTP/1.1\r\nHost: a\r\n{lines}\r\n\r\n"));
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        let head = read_head(&mut reader).expect("a response").text.to_ascii_lowercase();
        if expected[0] != "101" {
            write!(stream, "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
            assert!(read_head(&mut reader).expect("a response").text.starts_with("HTTP/1.1 200"), "{method} {lines}");
        }
        let is_framing = |line: &&str| line.starts_with("content-length") || line.starts_with("transfer-encoding");
        let shown: Vec<_> = [&head[9..12]].into_iter().chain(head.lines().filter(is_framing)).collect();
        assert_eq!(shown, expected, "{method} {lines}");
    };
    let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\nX-Status: 101\r\nX-Head: Upgrade: websocket";
    check("GET", upgrade, &["101"]);
    check("GET", &format!("{upgrade}\r\nX-New: 403"), &["403", "content-length: 0"]);
    check("GET", "X-Status: 304\r\nX-New: 200", &["200", "content-length: 0"]);
    check("GET", "X-Method: HEAD", &["200", "content-length: 0"]);
    check("HEAD", "X-Method: GET", &["200", "content-length: 1000"]);
    config["body_filter"] = json!(["ngx.arg[1] = ngx.arg[1] .. '!'"]);
    node.admin_ok("PATCH", &format!("/plugins/{}", plugin["id"].as_str().unwrap()), &json!({"config": config}));
    check("GET", upgrade, &["101"]);
    check("HEAD", "X-Status: 200", &["200"]);
    for status in ["204", "304"] {
        check("GET", &format!("X-Status: {status}"), &[status]);
        check("GET", &format!("X-New: {status}"), &[status]);
    }
}

#[test]
fn invalid_directives_are_named() {
    for (name, value) in [("comp_level", "10"), ("min_length", "long"), ("proxied", "all"), ("disable", "MSIE(")] {
        let name = format!("nginx_proxy_gzip_{name}");
        let output = Node::new([(name.as_str(), value)]).command("check").output().unwrap();
        let message = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            !output.status.success() && message.contains(&format!("{name} has an invalid value: '{value}'")),
            "{message}"
        );
    }
}

mod interop {
    use super::*;

    /// Checks that the node and nginx respond alike to each request, and whether the response is compressed.
    fn check(directives: Directives<'_>, cases: &[(&[&str], bool)]) {
        let backend = backend();
        let nginx = Nginx::in_front_of(&[backend.address], directives);
        let node = node(&backend, directives, &[]);
        for (items, expected) in cases {
            let [ours, theirs] = [node.proxy, nginx.address].map(|address| fetch(&format!("http://{address}/"), items));
            for name in ["content-encoding", "content-length", "vary", "etag", "accept-ranges"] {
                let members = |response: &Response| -> BTreeSet<String> {
                    response.header(name).into_iter().flat_map(|list| list.split(", ")).map(str::to_owned).collect()
                };
                assert_eq!(members(&ours), members(&theirs), "{name} of {items:?}");
            }
            assert_eq!((ours.status, is_compressed(&ours)), (theirs.status, *expected), "{items:?}");
            assert!(ours.body == theirs.body, "{items:?}");
        }
    }

    #[test]
    fn compression_is_off_by_default() {
        check(&[("gzip_types", "*"), ("gzip_vary", "on")], &[(&[], false)]);
    }

    #[test]
    fn the_defaults_are_those_of_nginx() {
        check(
            &[("gzip", "on")],
            &[
                (&[], true),
                (&["--head"], true),
                (&["--head", "X-Length: 19"], false),
                (&["--http1.0"], false),
                (&["Via: 1.1 other"], false),
                (&["X-Length: 19"], false),
                (&["X-Length: 20"], true),
                (&["X-Length: 1", "X-Unframed: 1"], true),
                (&["X-Length: 0", "X-Unframed: 1"], true),
                (&["X-Length: 3000000"], true),
                (&["X-Status: 403"], true),
                (&["X-Status: 404"], true),
                (&["X-Status: 201"], false),
                (&["X-Status: 204", "X-Unframed: 1"], false),
                (&["X-Status: 206"], false),
                (&["X-Status: 304", "X-Unframed: 1"], false),
                (&["X-Status: 500"], false),
                (&["X-Head: Content-Type: TEXT/html; charset=utf-8"], true),
                (&["X-Head: Content-Type: application/json"], false),
                (&["X-Head: X-No-Type: 1"], false),
                (&["X-Head: Content-Type: text/html|Content-Encoding: identity"], false),
                (&["X-Head: Content-Type: text/html|ETag: \"a\"|Accept-Ranges: bytes"], true),
                (&["X-Head: Content-Type: text/html|ETag: W/\"a\""], true),
                (&["X-Head: Content-Type: text/html|ETag: a"], true),
                (&["X-Head: Content-Type: text/html|ETag: \"a\"|Accept-Ranges: bytes", "Accept-Encoding:"], false),
            ],
        );
    }

    #[test]
    fn accept_encoding_is_read_as_nginx_reads_it() {
        check(
            &[("gzip", "on"), ("gzip_vary", "on")],
            &[
                (&["Accept-Encoding:"], false),
                (&["Accept-Encoding: br, GZip , deflate"], true),
                (&["Accept-Encoding: br;q=0,gzip"], true),
                (&["Accept-Encoding: gzip;q=0.001"], true),
                (&["Accept-Encoding: gzip ; Q=1.000, br"], true),
                (&["Accept-Encoding: gzip;q=1"], true),
                (&["Accept-Encoding: gzip;q=0"], false),
                (&["Accept-Encoding: gzip;q=0.000, br"], false),
                (&["Accept-Encoding: gzip;q=1.5"], false),
                (&["Accept-Encoding: gzip;q=0.0001"], false),
                (&["Accept-Encoding: gzip;level=1"], false),
                (&["Accept-Encoding: x-gzip, gzipped"], false),
                (&["Accept-Encoding: *"], false),
                (&["X-Head: Content-Type: text/html|Vary: Origin"], true),
                (&["X-Head: Content-Type: image/png"], false),
            ],
        );
    }

    #[test]
    fn the_directives_select_types_lengths_versions_and_clients() {
        check(
            &[
                ("gzip", "on"),
                ("gzip_types", "text/css Application/JSON"),
                ("gzip_comp_level", "9"),
                ("gzip_min_length", "512"),
                ("gzip_http_version", "1.0"),
                ("gzip_proxied", "any"),
                ("gzip_disable", r#"msie6 "old client [1-3]\.(?!.*patched)""#),
            ],
            &[
                (&[], true),
                (&["X-Head: Content-Type: application/json"], true),
                (&["X-Head: Content-Type: application/json-seq"], false),
                (&["X-Length: 511"], false),
                (&["--http1.0"], true),
                (&["Via: 1.1 other"], true),
                (&["User-Agent: Old Client 2.0"], false),
                (&["User-Agent: Old Client 2.0 patched"], true),
                (&["User-Agent: Mozilla/4.0 (compatible; MSIE 6.0; Windows NT 5.1)"], false),
                (&["User-Agent: Mozilla/4.0 (compatible; MSIE 6.0; Windows NT 5.1; SV1)"], true),
            ],
        );
    }

    #[test]
    fn a_quoted_pattern_with_a_blank_stays_one_pattern() {
        check(
            &[("gzip", "on"), ("gzip_disable", r#""MSIE [1-6]\.""#)],
            &[(&["User-Agent: Mozilla/5.0 Firefox/130.0"], true), (&["User-Agent: Mozilla/4.0 (MSIE 6.0)"], false)],
        );
    }

    #[test]
    fn requests_through_proxies_follow_gzip_proxied() {
        const VIA: &str = "Via: 1.1 other";
        check(
            &[("gzip", "on"), ("gzip_types", "*"), ("gzip_proxied", "expired no-store private auth no_etag")],
            &[
                (&[VIA, "X-Head: X-No-Type: 1"], true),
                (&[VIA, "X-Head: ETag: \"a\""], false),
                (&[VIA, "X-Head: ETag: \"a\"", "Authorization: Bearer a"], true),
                (&[VIA, "X-Head: Cache-Control: max-age=1, Private"], true),
                (&[VIA, "X-Head: Cache-Control: no-cache"], false),
                (&[VIA, "X-Head: Expires: Thu, 01 Jan 2004 00:00:00 GMT|Date: Sat, 01 Jan 2005 00:00:00 GMT"], true),
                (&[VIA, "X-Head: Expires: Thu, 01 Jan 2004 00:00:00 GMT|Date: Wed, 01 Jan 2003 00:00:00 GMT"], false),
                (&[VIA, "X-Head: Expires: 0|Cache-Control: private"], false),
            ],
        );
    }
}
