//! Uploads by curl and by Python's `http.client`: large, chunked, refused, and with `Expect: 100-continue`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use serde_json::json;

use crate::counterparts::python;
use crate::harness::backend::{Backend, read_head, response};
use crate::harness::curl;
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::requests;

/// Length in bytes of a large upload; more than the socket buffers of both sides hold.
const LARGE_BYTES: usize = 30_000_000;
const CHUNKED: &str = "Transfer-Encoding: chunked";

/// A node with these routes: `/` and `/unbuffered`; `/locked`, which needs a key; and `/early`, whose service refuses a
/// request without reading its body.
struct Uploads {
    node: Node,
}

impl Uploads {
    fn start(settings: &[(&str, &str)]) -> Self {
        let node = Node::started(settings.iter().copied());
        node.admin_ok("POST", "/services", &json!({"name": "s", "url": Backend::with_handler(serve).url()}));
        for name in ["", "unbuffered", "locked", "early"] {
            let route = json!({
                "name": format!("r{name}"), "paths": [format!("/{name}")], "strip_path": false,
                "request_buffering": name != "unbuffered",
            });
            node.admin_ok("POST", "/services/s/routes", &route);
        }
        node.admin_ok("POST", "/routes/rlocked/plugins", &json!({"name": "key-auth"}));
        Self { node }
    }

    /// Returns the URLs of a path without and with TLS.
    fn urls(&self, path: &str) -> [String; 2] {
        [format!("http://{}{path}", self.node.proxy), format!("https://{}{path}", self.node.proxytls)]
    }

    /// Returns a file with the first `length` bytes of `content`.
    fn file(&self, length: usize) -> PathBuf {
        let path = self.node.prefix().join(format!("upload-{length}"));
        if !path.exists() {
            std::fs::write(&path, content(length)).unwrap();
        }
        path
    }

    /// Returns the status and the body of the response to an upload by Python.
    fn by_python(&self, url: &str, length: usize, framing: &str) -> (u64, String) {
        let output = python::json_output(python::script("uploads.py").arg(url).arg(self.file(length)).arg(framing));
        (output["status"].as_u64().unwrap(), output["body"].as_str().unwrap().to_owned())
    }

    /// Returns the status and the body of the response to an upload by curl, and the number of bytes that curl sent.
    fn by_curl(&self, url: &str, length: usize, arguments: &[&str]) -> (u16, String, usize) {
        let file = format!("@{}", self.file(length).display());
        let own = ["--data-binary", &file, "--write-out", "|%{size_upload}", "--expect100-timeout", "100"];
        let response = curl::fetch(url, &[&own, arguments].concat());
        let text = response.text();
        let (body, sent) = text.rsplit_once('|').unwrap();
        (response.status, body.to_owned(), sent.parse().unwrap())
    }

    /// Waits until a body is on the disk or none is: the open files under the prefix that have no name occupy space for it.
    fn wait_for_stored_body(&mut self, is_stored: bool) {
        self.node.wait_for(&format!("whether a body is stored is not {is_stored}"), START_LIMIT, |node| {
            let descriptors = std::fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap();
            let is_temporary =
                |file: PathBuf| file.starts_with(node.prefix()) && file.to_string_lossy().ends_with("(deleted)");
            let paths = descriptors.filter_map(|entry| Some(entry.ok()?.path()));
            let temporary = paths.filter(|path| std::fs::read_link(path).is_ok_and(is_temporary));
            let bytes: u64 = temporary.filter_map(|path| Some(std::fs::metadata(path).ok()?.blocks() * 512)).sum();
            // A file system may keep a block for its own records.
            (bytes >= 64 * 1024) == is_stored
        });
    }
}

/// Returns bytes whose period is a prime, so that a misplaced piece is noticed.
fn content(length: usize) -> Vec<u8> {
    let mut bytes = (0..=250).collect::<Vec<u8>>().repeat(length / 251 + 1);
    bytes.truncate(length);
    bytes
}

/// Responds with the framing of a request and the length of its body, or with 400 if the body is not `content`.
fn serve(mut stream: TcpStream) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    while let Some(head) = read_head(&mut reader) {
        if head.text.starts_with("POST /early") {
            let _ = stream.write_all(b"HTTP/1.1 409 Conflict\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            return;
        }
        let length = head.text.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse::<u64>().ok());
        let mut body = Vec::new();
        let read = match length {
            Some(length) => reader.by_ref().take(length).read_to_end(&mut body).ok(),
            None => read_chunks(&mut reader, &mut body),
        };
        let Some(received) = read else { return };
        let text = format!("{} {received}", if length.is_some() { "length" } else { "chunked" });
        let status = if body == content(received) { 200 } else { 400 };
        let _ = write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{text}", text.len());
    }
}

fn read_chunks(reader: &mut BufReader<TcpStream>, body: &mut Vec<u8>) -> Option<usize> {
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let size = u64::from_str_radix(line.trim(), 16).ok()?;
        reader.by_ref().take(size).read_to_end(body).ok()?;
        reader.read_line(&mut line).ok()?;
        if size == 0 {
            return Some(body.len());
        }
    }
}

#[test]
fn uploads_by_python_reach_the_service_with_their_length() {
    let uploads = Uploads::start(&[]);
    for url in uploads.urls("/") {
        for (length, framing) in [(LARGE_BYTES, "length"), (LARGE_BYTES, "chunked"), (500_000, "chunked")] {
            let response = uploads.by_python(&url, length, framing);
            assert_eq!(response, (200, format!("length {length}")), "{url} {framing}");
        }
    }
    let response = uploads.by_python(&uploads.urls("/unbuffered")[0], 500_000, "chunked");
    assert_eq!(response, (200, "chunked 500000".to_owned()));
}

#[test]
fn uploads_by_curl_without_a_length_reach_the_service_with_one() {
    let uploads = Uploads::start(&[]);
    for version in ["--http1.1", "--http2"] {
        let upload = |path, length, more: &[&str]| {
            let (status, body, _) =
                uploads.by_curl(&uploads.urls(path)[1], length, &[&[version, "-H", CHUNKED], more].concat());
            assert_eq!(status, 200, "{version} {length}: {body}");
            body
        };
        for length in [1, 65_536, 65_537, 500_000, LARGE_BYTES] {
            assert_eq!(upload("/", length, &[]), format!("length {length}"), "{version}");
        }
        assert_eq!(upload("/unbuffered", 500_000, &[]), "chunked 500000", "{version}");
    }
    let grpc = ["--http2", "-H", CHUNKED, "-H", "Content-Type: application/grpc"];
    assert_eq!(uploads.by_curl(&uploads.urls("/")[1], 500_000, &grpc).1, "chunked 500000");
}

#[test]
fn python_gets_the_status_of_a_refused_upload() {
    let (uploads, limited) = (Uploads::start(&[]), Uploads::start(&[("client_max_body_size", "1m")]));
    for (uploads, path, framing, status) in [
        (&uploads, "/locked", "length", 401),
        (&uploads, "/locked", "chunked", 401),
        (&uploads, "/early", "length", 409),
        (&uploads, "/early", "chunked", 409),
        (&limited, "/", "length", 413),
        (&limited, "/", "chunked", 413),
        (&limited, "/unbuffered", "chunked", 413),
    ] {
        for url in uploads.urls(path) {
            let response = uploads.by_python(&url, LARGE_BYTES, framing);
            assert_eq!(response.0, status, "{url} {framing}");
        }
    }
}

#[test]
#[cfg(feature = "lua")]
fn python_gets_a_refusal_that_the_socket_buffers_cannot_hold() {
    let uploads = Uploads::start(&[]);
    let config = json!({"access": ["kong.response.exit(403, string.rep('x', 8000000))"]});
    uploads.node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": config}));
    let (status, body) = uploads.by_python(&uploads.urls("/")[0], LARGE_BYTES, "length");
    assert_eq!((status, body.len()), (403, 8_000_000));
}

#[test]
fn curl_sends_its_body_only_after_100_continue() {
    let uploads = Uploads::start(&[("client_max_body_size", "1m")]);
    let upload = |path, length, more: &[&str]| {
        uploads.by_curl(&uploads.urls(path)[0], length, &[&["-H", "Expect: 100-continue"], more].concat())
    };
    assert_eq!(upload("/", 500_000, &[]), (200, "length 500000".to_owned(), 500_000));
    assert_eq!(upload("/", 500_000, &["-H", CHUNKED]).1, "length 500000");
    for (path, length, expected) in [("/locked", 500_000, 401), ("/", 2_000_000, 413)] {
        let (status, _, sent) = upload(path, length, &[]);
        assert_eq!((status, sent), (expected, 0), "{path}");
    }
}

#[test]
fn curl_gets_the_status_of_a_refused_upload() {
    let uploads = Uploads::start(&[("client_max_body_size", "1m")]);
    for version in ["--http1.1", "--http2"] {
        for (path, status) in [("/locked", 401), ("/", 413)] {
            let arguments = [version, "-H", "Expect:", "-H", CHUNKED];
            assert_eq!(uploads.by_curl(&uploads.urls(path)[1], 3_000_000, &arguments).0, status, "{version} {path}");
        }
    }
}

#[test]
fn the_temporary_file_has_no_name_and_frees_the_space_of_an_ended_request() {
    let mut uploads = Uploads::start(&[]);
    for is_completed in [false, true] {
        let mut stream = requests::begin(
            uploads.node.proxy,
            format!("POST / HTTP/1.1\r\nHost: a\r\n{CHUNKED}\r\n\r\n{:x}\r\n", 3_000_000),
        );
        stream.write_all(&content(3_000_000)).unwrap();
        uploads.wait_for_stored_body(true);
        if is_completed {
            stream.write_all(b"\r\n0\r\nX-Sum: 1\r\n\r\n").unwrap();
            assert!(
                read_head(&mut BufReader::new(stream.try_clone().unwrap())).unwrap().text.starts_with("HTTP/1.1 200")
            );
        } else {
            stream.shutdown(std::net::Shutdown::Both).unwrap();
        }
        uploads.wait_for_stored_body(false);
    }
    assert_eq!(uploads.node.stop(START_LIMIT), Some(0));
}

#[test]
fn proxy_buffer_size_raises_the_limit_of_response_heads() {
    let backend = Backend::answering(|request| {
        let kilobytes: usize = request.head.split([' ', '/']).nth(2).unwrap().parse().unwrap();
        let lines = format!("Set-Cookie: {}\r\n", "a".repeat(9_986)).repeat(kilobytes / 10);
        response(200, &format!("{lines}Connection: close\r\n"), "")
    });
    for (size, statuses) in [("4k", [200, 502, 502]), ("160k", [200, 200, 502])] {
        let node = Node::started([("nginx_proxy_proxy_buffer_size", size)]);
        node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
        node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
        let status = |kilobytes| curl::fetch(&format!("http://{}/{kilobytes}", node.proxy), &[]).status;
        assert_eq!([60, 100, 170].map(status), statuses, "{size}");
    }
}
