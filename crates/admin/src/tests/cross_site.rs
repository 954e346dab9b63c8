//! Tests that web pages of other sites cannot use the Admin API. The requests have the headers that browsers send.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::tests::{AdminTestNode, AdminTestResponse, request, send_to};

const FORM: &str = "application/x-www-form-urlencoded";
const MULTIPART: &str = "multipart/form-data; boundary=b";
const MULTIPART_BODY: &str = "--b\r\nContent-Disposition: form-data; name=\"username\"\r\n\r\nmallory\r\n--b--\r\n";

/// Pages that must get no access: a description, and the headers that the browser adds to the page's requests.
const PAGES: &[(&str, &[(&str, &str)])] = &[
    ("another site", &[("origin", "https://evil.test"), ("sec-fetch-site", "cross-site")]),
    ("another site, old browser", &[("origin", "http://evil.test")]),
    ("a site that hides its origin", &[("origin", "null"), ("sec-fetch-site", "cross-site")]),
    ("another port of this machine", &[("origin", "http://localhost:3000"), ("sec-fetch-site", "same-site")]),
    ("another site, no origin", &[("sec-fetch-site", "cross-site")]),
    (
        "a rebound name",
        &[("origin", "http://evil.test:8001"), ("host", "evil.test:8001"), ("sec-fetch-site", "same-origin")],
    ),
];

/// Requests that change something, as method and path, media type and body.
const WRITES: &[(&str, &str, &str)] = &[
    ("POST /consumers", FORM, "username=mallory"),
    ("POST /consumers", MULTIPART, MULTIPART_BODY),
    ("POST /consumers", "application/json", r#"{"username":"mallory"}"#),
    ("PUT /consumers/mallory", "application/json", "{}"),
    ("PATCH /consumers/ann", "application/json", r#"{"username":"mallory"}"#),
    ("DELETE /consumers/ann", "", ""),
    ("POST /cluster/leave", "", ""),
    ("POST /cluster/leave", FORM, "node_id=node-1"),
    ("PUT /debug/node/log-level/debug", "", ""),
];

fn browser_request(line: &str, media: &str, body: &'static str, headers: &[(&str, &str)]) -> http::Request<Bytes> {
    let mut request = request(line);
    if !media.is_empty() {
        request = request.header("content-type", media);
    }
    if !headers.iter().any(|(name, _)| *name == "host") {
        request = request.header("host", "localhost:8001");
    }
    headers.iter().fold(request, |request, header| request.header(header.0, header.1)).body(Bytes::from(body)).unwrap()
}

/// Whether a browser shows the response to the page that sent the request.
fn is_readable(answer: &AdminTestResponse, headers: &[(&str, &str)]) -> bool {
    let header = |wanted: &str| headers.iter().find(|(name, _)| *name == wanted).map(|(_, value)| *value);
    let is_same_origin = header("sec-fetch-site") == Some("same-origin");
    let allowed = answer.header("access-control-allow-origin");
    let is_secret = answer.status == 200 && answer.json().to_string().contains("ann");
    is_secret && (is_same_origin || allowed.is_some_and(|allowed| allowed == "*" || Some(allowed) == header("origin")))
}

/// Returns a node for each combination of the settings for the token and `admin_gui_url`, with a description.
async fn nodes() -> Vec<(String, AdminTestNode)> {
    let mut nodes = Vec::new();
    for token in [None, Some("secret")] {
        for gui in [None, Some("http://gui.test")] {
            let node = AdminTestNode::with(false, |options| {
                options.token = token.map(str::to_owned);
                options.gui_origins = gui.into_iter().map(str::to_owned).collect();
            });
            let create = browser_request("POST /consumers", FORM, "username=ann", &[("kong-admin-token", "secret")]);
            assert_eq!(node.send(create).await.status, 201);
            nodes.push((format!("token {token:?}, admin_gui_url {gui:?}"), node));
        }
    }
    nodes
}

#[tokio::test]
async fn pages_of_other_sites_change_and_read_nothing() {
    for (settings, node) in nodes().await {
        let before = node.handles.ledger.read(|catalog| catalog.revision());
        for (page, headers) in PAGES {
            // Each request is also sent with the valid token, which a page could have obtained.
            for headers in [headers.to_vec(), [headers, &[("kong-admin-token", "secret")][..]].concat()] {
                for (line, media, body) in WRITES {
                    let answer = node.send(browser_request(line, media, body, &headers)).await;
                    assert!(matches!(answer.status, 401 | 403), "{settings}: {page}: {line} {media}: {answer:?}");
                    assert!(answer.json()["message"].is_string(), "{answer:?}");
                }
                let answer = node.send(browser_request("GET /consumers", "", "", &headers)).await;
                assert!(!is_readable(&answer, &headers), "{settings}: {page}: {answer:?}");
                assert_eq!(answer.header("vary"), (answer.status == 200).then_some("Origin"), "{answer:?}");
            }
            let preflight = [headers, &[("access-control-request-method", "DELETE")][..]].concat();
            let answer = node.send(browser_request("OPTIONS /consumers/ann", "", "", &preflight)).await;
            let is_cors = |name: &http::HeaderName| name.as_str().starts_with("access-control-");
            assert!(!answer.headers.keys().any(is_cors), "{settings}: {page}: {answer:?}");
        }
        assert_eq!(node.handles.ledger.read(|catalog| catalog.revision()), before, "{settings}");
        assert!(!node.handles.leave.is_cancelled(), "{settings}");
        assert_eq!(node.handles.log_level.current(), "notice", "{settings}");
    }
}

#[tokio::test]
async fn own_pages_pages_of_admin_gui_url_and_programs_may_write() {
    let own = [("origin", "http://localhost:8001"), ("sec-fetch-site", "same-origin")];
    let gui = [("origin", "http://gui.test"), ("sec-fetch-site", "cross-site")];
    for (settings, node) in nodes().await {
        let has_gui = settings.contains("gui.test");
        for (name, page, expected) in
            [("curl", &[][..], 201), ("own", &own, 201), ("gui", &gui, if has_gui { 201 } else { 403 })]
        {
            let headers = [page, &[("kong-admin-token", "secret")][..]].concat();
            let body = match name {
                "curl" => "username=by-curl",
                "own" => "username=by-own-page",
                _ => "username=by-gui",
            };
            let answer = node.send(browser_request("POST /consumers", FORM, body, &headers)).await;
            assert_eq!(answer.status, expected, "{settings}: {name}: {answer:?}");
        }
        let headers = [&gui[..], &[("kong-admin-token", "secret")]].concat();
        let answer = node.send(browser_request("GET /consumers", "", "", &headers)).await;
        assert_eq!(is_readable(&answer, &headers), has_gui, "{settings}: {answer:?}");
        assert_eq!(answer.header("access-control-allow-credentials").is_some(), has_gui);
        let answer = node.send(browser_request("GET /consumers", "", "", &[("kong-admin-token", "secret")])).await;
        let expected = if has_gui { "http://gui.test" } else { "*" };
        assert_eq!(answer.header("access-control-allow-origin"), Some(expected), "as in Kong");
    }
}

#[tokio::test]
async fn pages_of_other_sites_cannot_drain_a_node_through_the_status_listener() {
    let node = AdminTestNode::new();
    for (page, headers) in PAGES {
        let answer =
            send_to(&node.status, browser_request("POST /status/ready", FORM, "status=draining", headers)).await;
        assert_eq!(answer.status, 403, "{page}");
        let answer = send_to(&node.status, browser_request("GET /cluster", "", "", headers)).await;
        let is_shown = answer.status == 200 && answer.header("access-control-allow-origin").is_some();
        assert!(!is_shown, "{page}: {answer:?}");
    }
    assert!(!node.status.readiness.is_drain_requested.load(std::sync::atomic::Ordering::Relaxed));
}

#[tokio::test]
async fn refusals_say_which_setting_permits_the_request() {
    let node = AdminTestNode::with(false, |options| options.hosts = vec!["gateway.test".to_owned()]);
    let refused = |text: &str| json!({ "message": text });
    let headers = [("origin", "https://evil.test")];
    node.send(browser_request("DELETE /consumers/ann", "", "", &headers)).await.check(
        403,
        refused(
            "cross-site request rejected: Origin https://evil.test: add the origin to admin_gui_url if its pages \
             may write",
        ),
    );
    node.send(browser_request("GET /", "", "", &[("host", "evil.test:8001")])).await.check(
        403,
        refused(
            "request rejected: Host evil.test:8001: use an IP address or localhost, or add the name to admin_hosts",
        ),
    );
    for host in ["gateway.test", "GATEWAY.test:8001", "host"] {
        node.send(browser_request("GET /status", "", "", &[("host", host)]))
            .await
            .check(200, Value::Object(Default::default()));
    }
}
