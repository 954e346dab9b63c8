//! Web pages of other sites cannot use the Admin API. Tested with raw requests, and with Chromium.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::counterparts::chromium::Chromium;
use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::harness::time_limits::scaled;
use crate::scenario::client::{Client, Response};

const TOKEN: &str = "a-token-of-the-operator";
/// Maximum time for each response.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Requests as browsers send them for pages of other sites, with a name for each. `ADMIN` stands for the address of the
/// Admin API. A "rebound name" is a domain of the attacker whose DNS record was changed to that address (DNS
/// rebinding).
const ATTACKS: &[(&str, &str)] = &[
    (
        "a form",
        "POST /consumers HTTP/1.1\r\nHost: ADMIN\r\nOrigin: https://evil.test\r\nSec-Fetch-Site: cross-site\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 16\r\n\r\nusername=mallory",
    ),
    (
        "a multipart form",
        "POST /consumers HTTP/1.1\r\nHost: ADMIN\r\nOrigin: https://evil.test\r\n\
         Content-Type: multipart/form-data; boundary=b\r\nContent-Length: 72\r\n\r\n\
         --b\r\nContent-Disposition: form-data; name=\"username\"\r\n\r\nmallory\r\n--b--\r\n",
    ),
    (
        "fetch with a preflight",
        "DELETE /consumers/ann HTTP/1.1\r\nHost: ADMIN\r\nOrigin: https://evil.test\r\nSec-Fetch-Mode: cors\r\n\r\n",
    ),
    (
        "a POST without a body",
        "POST /cluster/leave HTTP/1.1\r\nHost: ADMIN\r\nOrigin: https://evil.test\r\nContent-Length: 0\r\n\r\n",
    ),
    ("an origin that is null", "DELETE /consumers/ann HTTP/1.1\r\nHost: ADMIN\r\nOrigin: null\r\n\r\n"),
    (
        "a rebound name",
        "DELETE /consumers/ann HTTP/1.1\r\nHost: evil.test:8001\r\nOrigin: http://evil.test:8001\r\n\
         Sec-Fetch-Site: same-origin\r\n\r\n",
    ),
    ("a read through a rebound name", "GET /consumers HTTP/1.1\r\nHost: evil.test:8001\r\n\r\n"),
];

#[test]
fn pages_of_other_sites_cannot_use_the_admin_api() {
    for token in [None, Some(TOKEN)] {
        for gui in [None, Some("http://gui.test/manager")] {
            let settings = [("admin_token", token), ("admin_gui_url", gui)];
            let node = Node::started(settings.into_iter().filter_map(|(name, value)| Some((name, value?))));
            let case = format!("token {token:?}, admin_gui_url {gui:?}");
            let operator = |method: &str, path: &str, headers: &[(&str, &str)], body: &str| {
                let headers = [&[("Kong-Admin-Token", TOKEN), ("Content-Type", "application/json")], headers].concat();
                requests::send(node.admin, method, path, &headers, body)
            };
            assert_eq!(operator("POST", "/consumers", &[], r#"{"username":"ann"}"#).status, 201);
            for (name, request) in ATTACKS {
                let response = raw(node.admin, &request.replace("ADMIN", &node.admin.to_string()));
                assert!(matches!(response.status, 401 | 403), "{case}: {name}: {}", response.text());
            }
            let read = format!("GET /consumers HTTP/1.1\r\nHost: {}\r\nOrigin: https://evil.test\r\n\r\n", node.admin);
            assert_eq!(raw(node.admin, &read).header("access-control-allow-origin"), None, "{case}");
            let listed = operator("GET", "/consumers", &[], "").json().unwrap();
            assert_eq!(names(&listed), ["ann"], "{case}");

            let own = format!("http://{}", node.admin);
            let by_page = |origin: &str, name: &str| {
                let headers = [("Origin", origin), ("Sec-Fetch-Site", "same-origin")];
                operator("POST", "/consumers", &headers, &json!({ "username": name }).to_string()).status
            };
            assert_eq!(by_page(&own, "by-own-page"), 201, "{case}");
            assert_eq!(by_page("http://gui.test", "by-gui"), if gui.is_some() { 201 } else { 403 }, "{case}");
        }
    }
}

fn raw(admin: SocketAddr, request: &str) -> Response {
    Client::new(admin, false).raw(request, WAIT_MAX).unwrap()
}

fn node_id(node: &Node) -> String {
    let cluster = node.read("/cluster");
    cluster["self"].as_str().unwrap().to_owned()
}

/// Returns the user names in a list of consumers.
fn names(consumers: &Value) -> Vec<String> {
    let name = |consumer: &Value| consumer["username"].as_str().unwrap().to_owned();
    consumers["data"].as_array().unwrap().iter().map(name).collect()
}

/// A web site whose pages attack an Admin API, and report what they could read.
struct AttackingSite {
    pages: Backend,
    /// For each visit, the names of the requests whose responses a page could read.
    reports: mpsc::Receiver<Value>,
}

impl AttackingSite {
    fn start(admin: SocketAddr, node_id: &str) -> Self {
        let (report, reports) = mpsc::channel();
        let rebound = rebound_name(admin, node_id);
        let attack = |page: &str| format!("attack(\"http://{admin}\", \"{page}\", \"{node_id}\")");
        let page = page(&format!(
            "const results = [];
            const add = (shown) => {{
                if (results.push(shown) < 3) return;
                fetch('/report', {{ method: 'POST', body: JSON.stringify(results.flat()) }});
            }};
            onmessage = (event) => add(event.data);
            const sandboxed = document.createElement('iframe');
            sandboxed.sandbox = 'allow-scripts allow-forms';
            sandboxed.srcdoc = '<body><script src=\"' + location.origin + '/attack.js\"><\\/script><script>'
                + '{null}.then((shown) => parent.postMessage(shown, \"*\"))<\\/script>';
            const rebound = document.createElement('iframe');
            rebound.src = 'http://rebound.test:{port}/page?' + location.port;
            document.body.append(sandboxed, rebound);
            {evil}.then(add);",
            null = attack("null"),
            evil = attack("evil"),
            port = rebound.address.port(),
        ));
        let pages = Backend::with_handler(move |stream| {
            let mut reader = BufReader::new(stream);
            let Some(head) = read_head(&mut reader) else { return };
            let (media, text) = match head.text.split(' ').nth(1) {
                Some("/attack.js") => ("text/javascript", include_str!("other_sites/attack.js")),
                Some("/") => ("text/html", page.as_str()),
                _ => ("text/plain", ""),
            };
            if head.text.starts_with("POST /report ") {
                let mut values = serde_json::Deserializer::from_reader(&mut reader).into_iter();
                let _ = report.send(values.next().unwrap().unwrap());
            }
            respond(reader.get_mut(), media, text);
        });
        Self { pages, reports }
    }

    fn origin(&self) -> String {
        format!("http://evil.test:{}", self.pages.address.port())
    }

    /// Opens the site in a new browser. Returns the names of the requests whose responses a page could read.
    fn visit(&self, chromium: &Chromium) -> Value {
        let _page = chromium.open(&self.origin());
        self.reports.recv_timeout(scaled(6 * WAIT_MAX)).expect("the page reports within the time limit")
    }
}

/// Starts a server that behaves like a domain during DNS rebinding: the first response is a page of the attacking site,
/// and all further connections are forwarded to the Admin API.
fn rebound_name(admin: SocketAddr, node_id: &str) -> Backend {
    let script = format!("attack('', 'rebound', '{node_id}').then((shown) => parent.postMessage(shown, '*'))");
    Backend::with_handler(move |stream| {
        let mut reader = BufReader::new(stream);
        let first = reader.fill_buf().map(|bytes| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default();
        if let Some(rest) = first.strip_prefix("GET /page?") {
            let port = rest.split(' ').next().unwrap_or_default();
            let page = page(&script).replace("/attack.js", &format!("http://evil.test:{port}/attack.js"));
            return respond(reader.get_mut(), "text/html", &page);
        }
        let Ok(mut node) = TcpStream::connect(admin) else { return };
        let (mut from_node, mut to_browser) = (node.try_clone().unwrap(), reader.get_ref().try_clone().unwrap());
        thread::spawn(move || {
            let _ = std::io::copy(&mut from_node, &mut to_browser);
            let _ = to_browser.shutdown(Shutdown::Both);
        });
        let _ = std::io::copy(&mut reader, &mut node);
        let _ = node.shutdown(Shutdown::Write);
    })
}

/// Returns a page that loads `attack.js` and runs `script`.
fn page(script: &str) -> String {
    format!("<!doctype html><body><script src=\"/attack.js\"></script><script>{script}</script>")
}

fn respond(stream: &mut TcpStream, media: &str, text: &str) {
    let length = text.len();
    let head =
        format!("HTTP/1.1 200 OK\r\nContent-Type: {media}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n");
    let _ = stream.write_all(format!("{head}{text}").as_bytes());
    // Read to the end, because closing a socket with unread bytes can discard the response.
    let _ = stream.shutdown(Shutdown::Write);
    let _ = stream.read_to_end(&mut Vec::new());
}

mod browser {
    use super::*;

    /// Runs `attack.js` from three pages: of another site, of a sandboxed frame, and of a domain whose DNS record was
    /// changed to the address of the Admin API. To show that the attack works at all, it must succeed on a node whose
    /// `admin_gui_url` names the site.
    #[test]
    fn pages_in_chromium_cannot_use_the_admin_api() {
        let chromium = Chromium::installed();
        let node = Node::started([("database", "embedded")]);
        node.admin_ok("POST", "/consumers", &json!({ "username": "ann" }));
        let site = AttackingSite::start(node.admin, &node_id(&node));
        assert_eq!(site.visit(&chromium), json!([]), "reads that showed a page something");
        assert_eq!(names(&node.read("/consumers")), ["ann"]);

        let admin = free_address();
        let site = AttackingSite::start(admin, "another-node");
        let mut open = Node::new([("admin_gui_url", site.origin())]);
        open.admin = admin;
        open.start();
        open.wait_ready(scaled(WAIT_MAX));
        open.admin_ok("POST", "/consumers", &json!({ "username": "ann" }));
        let shown = site.visit(&chromium);
        assert_eq!(shown, json!(["evil reads", "evil reads with credentials", "evil reads the browser's cache"]));
        let mut written = names(&open.read("/consumers"));
        written.sort();
        assert_eq!(written, ["evil-fetch", "evil-form", "evil-json", "evil-multipart", "evil-put"]);
    }
}
