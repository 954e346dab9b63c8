//! Who may use the console, and what its pages show of a cluster. `tests/counterparts/console` uses it in a browser.

use bytes::Bytes;
use futures_util::StreamExt;
use http::request::Builder;
use serde_json::{Value, json};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_admin_http::server::service::{self, AdminService};
use tidegate_cluster::core::view::{Member, MemberState};

use crate::console::listeners::ConsoleListener;
use crate::tests::cluster::member;
use crate::tests::{AdminTestNode, AdminTestResponse, request, send_to};

const PAGES: [&str; 5] = ["/console", "/console/models", "/console/limits", "/console/traffic", "/console/upstreams"];

fn guarded() -> AdminTestNode {
    AdminTestNode::with(false, |options| {
        (options.token, options.token_readonly) = (Some("secret".to_owned()), Some("look".to_owned()));
        options.gui_origins = vec!["http://gui.test".to_owned()];
    })
}

async fn send(node: &AdminTestNode, request: Builder, form: &str) -> AdminTestResponse {
    let request = request.header("host", "localhost").header("content-length", form.len());
    node.send(request.body(Bytes::from(form.to_owned())).unwrap()).await
}

fn text(answer: &AdminTestResponse) -> &str {
    str::from_utf8(&answer.body).unwrap()
}

/// Returns the cookie of a new session, and the value of `csrf` in its forms.
async fn sign_in(node: &AdminTestNode, token: &str) -> (String, String) {
    let answer = send(node, request("POST /console/sign-in"), &format!("token={token}")).await;
    let cookie = answer.header("set-cookie").unwrap().split(';').next().unwrap().to_owned();
    let page = send(node, request("GET /console").header("cookie", &cookie), "").await;
    let (_, rest) = text(&page).split_once(r#"name="csrf" value=""#).unwrap();
    (cookie, rest.split('"').next().unwrap().to_owned())
}

#[tokio::test]
async fn only_an_own_form_with_the_full_token_writes() {
    let node = guarded();
    *node.cluster.peers.lock().unwrap() = vec![member("gone", MemberState::Dead)];
    let ((full, csrf), (other, _)) = (sign_in(&node, "secret").await, sign_in(&node, "secret").await);
    let (reader, reader_csrf) = sign_in(&node, "look").await;
    for (headers, csrf, status) in [
        (&[][..], &*csrf, 401),
        (&[("kong-admin-token", "wrong")], &csrf, 401),
        (&[("cookie", &full[..full.len() - 1])], &csrf, 401),
        (&[("cookie", &reader)], &reader_csrf, 403),
        (&[("cookie", &full)], "", 403),
        (&[("cookie", &other)], &csrf, 403),
        (&[("cookie", &full), ("origin", "http://localhost:8000")], &csrf, 403),
        (&[("cookie", &full), ("sec-fetch-site", "cross-site")], &csrf, 403),
        (&[("cookie", &full), ("origin", "http://localhost")], &csrf, 303),
    ] {
        let post = request("POST /console/nodes/gone/remove");
        let post = headers.iter().fold(post, |post, (name, value)| post.header(*name, *value));
        assert_eq!(send(&node, post, &format!("csrf={csrf}")).await.status, status, "{headers:?}");
        assert_eq!(node.handles.queries.audit.all().len(), usize::from(status == 303), "{headers:?}");
    }
}

#[tokio::test]
async fn pages_need_a_session_which_the_admin_api_does_not_accept() {
    let node = guarded();
    let (cookie, _) = sign_in(&node, "secret").await;
    for page in PAGES {
        let get = || request(&format!("GET {page}"));
        assert_eq!(send(&node, get(), "").await.status, 401);
        assert_eq!(send(&node, get().header("accept", "text/event-stream"), "").await.status, 401);
        assert_eq!(send(&node, get().header("authorization", "Bearer look"), "").await.status, 200);
        let shown = send(&node, get().header("cookie", &cookie).header("origin", "http://gui.test"), "").await;
        assert_eq!((shown.status, shown.header("access-control-allow-origin")), (200, None));
        assert!(!shown.header("content-security-policy").unwrap().contains("unsafe"));
    }
    assert_eq!(send(&node, request("GET /services").header("cookie", &cookie), "").await.status, 401);
}

#[tokio::test]
async fn sign_in_leads_only_to_the_console() {
    let node = guarded();
    let wrong = send(&node, request("POST /console/sign-in"), "token=wrong").await;
    assert_eq!((wrong.status, wrong.header("set-cookie")), (401, None));
    for (next, location) in [("/console/limits?q=a", "/console/limits?q=a"), ("//other.test/console", "/console")] {
        let post = request("POST /console/sign-in").header("origin", "https://localhost");
        let answer = send(&node, post, &format!("token=secret&next={next}")).await;
        assert_eq!(answer.header("location"), Some(location));
        assert!(answer.header("set-cookie").unwrap().ends_with("; HttpOnly; SameSite=Strict; Secure"));
    }
}

#[tokio::test]
async fn without_a_token_only_this_machine_sees_the_console() {
    let node = AdminTestNode::new();
    let own = |is_api_guarded| ConsoleListener { console: node.api.0.clone(), is_api_guarded };
    for line in ["GET /console", "GET /console/sign-in", "POST /console/limits/reset"] {
        let head = request(line).body(()).unwrap().into_parts().0;
        assert!(node.api.rejection(&head, true).is_none() && own(false).rejection(&head, true).is_none());
        for closed in
            [node.api.rejection(&head, false), own(false).rejection(&head, false), own(true).rejection(&head, true)]
        {
            let closed = closed.unwrap();
            assert!(closed.status() == 403 && str::from_utf8(closed.body()).unwrap().contains("admin_token"));
        }
    }
    let api_path = send_to(&own(false), request("GET /services").body(Bytes::new()).unwrap()).await;
    assert_eq!(api_path.header("location"), Some("/console"));
    assert_eq!(send(&node, request("POST /console/limits/reset"), "consumer=ann").await.status, 403);
}

#[tokio::test]
async fn assets_are_compressed_and_cached_by_their_checksum() {
    let node = guarded();
    let page = send(&node, request("GET /console/sign-in"), "").await;
    let style = text(&page).split('"').find(|value| value.contains(".css")).unwrap();
    let plain = send(&node, request(&format!("GET {style}")).header("accept-encoding", "gzip;q=0"), "").await;
    assert!(plain.header("cache-control").unwrap().contains("immutable") && text(&plain).contains("--accent"));
    let other = send(&node, request(&format!("GET {style}0")).header("accept-encoding", "br, gzip"), "").await;
    assert_eq!((other.header("cache-control"), other.header("content-encoding")), (Some("no-store"), Some("gzip")));
}

#[tokio::test]
async fn status_listener_shows_names_as_text_and_no_addresses() {
    let node = guarded();
    let odd = Member {
        region: "\u{202e}<b>".to_owned(),
        address: "10.0.0.3:8005".to_owned(),
        ..member("<script>", MemberState::Dead)
    };
    *node.cluster.peers.lock().unwrap() = vec![odd];
    let get = |line, accept| send_to(&node.status, request(line).header("accept", accept).body(Bytes::new()).unwrap());
    let page = get("GET /cluster", "text/html,*/*;q=0.8").await;
    assert!(text(&page).contains("The node &lt;script&gt; is dead") && text(&page).contains("&lt;U+202E&gt;&lt;b&gt;"));
    for unwanted in ["<script>", "<b>", "\u{202e}", "10.0.0.3", "<form", "<button", "<a "] {
        assert!(!text(&page).contains(unwanted), "{unwanted}");
    }
    assert_eq!(get("GET /cluster", "*/*").await.json()["self"], "node-1");
    assert_eq!(get("GET /console", "text/html").await.status, 404);
}

#[tokio::test(start_paused = true)]
async fn live_page_is_sent_when_it_changes_and_streams_are_limited() {
    let node = AdminTestNode::new();
    let open = || {
        service::answer(
            &node.api,
            request("GET /console").header("accept", "text/event-stream").body(Bytes::new()).unwrap(),
        )
    };
    let parts = open().await.extensions().get::<ReplyStream>().unwrap().take().unwrap();
    let mut pages = parts.filter(|part| std::future::ready(part.starts_with(b"data:")));
    assert!(str::from_utf8(&pages.next().await.unwrap()).unwrap().contains("1 of 1"));
    *node.cluster.peers.lock().unwrap() = vec![member("node-2", MemberState::Suspect)];
    assert!(str::from_utf8(&pages.next().await.unwrap()).unwrap().contains("1 of 2"));
    assert_eq!(pages.next().await, None, "an unchanged page is not sent until the stream ends");
    let mut replies = Vec::new();
    for _ in 0..100 {
        replies.push(open().await);
    }
    assert_eq!([replies[0].status(), replies[99].status()], [200, 503]);
    replies.clear();
    assert_eq!(open().await.status(), 200);
}

#[tokio::test]
async fn overview_names_the_nodes_that_do_not_answer() {
    let node = AdminTestNode::new();
    *node.cluster.peers.lock().unwrap() = vec![member("old", MemberState::Alive), member("gone", MemberState::Dead)];
    for path in ["/cluster/traffic/timeline", "/cluster/limits/fullest", "/cluster/upstreams", "/cluster/models"] {
        node.call(&format!("GET {path}"), Value::Null).await.check(200, json!({ "missing": ["old"] }));
    }
    for (path, status) in [
        ("traffic/timeline?window=901", 400),
        ("traffic?sort=name", 400),
        ("models?hours=25", 400),
        ("upstreams?upstream=x", 404),
    ] {
        assert_eq!(node.call(&format!("GET /cluster/{path}"), Value::Null).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn pages_read_the_answers_of_their_endpoints() {
    let node = AdminTestNode::new();
    node.call("POST /services", json!({ "name": "s", "url": "http://up.test" })).await.check(201, json!({}));
    node.call("POST /services/s/routes", json!({ "name": "r", "paths": ["/r"] })).await.check(201, json!({}));
    node.publish();
    for (page, status, shown) in [
        ("audit", 200, "/services/s/routes"),
        ("audit/conflicts", 200, "No conflicts"),
        ("config/certificates", 200, "No certificates yet"),
        ("traffic/r", 200, "live requests"),
        ("explain?url=/r", 200, "The request is "),
        ("explain?url=/other", 200, "The client gets "),
        (
            "explain?url=/r&client_ip=x",
            400,
            r#"placeholder="127.0.0.1" autocapitalize="off" spellcheck="false" aria-invalid"#,
        ),
        ("requests?status=x", 400, r#"placeholder="404 or 5xx" aria-invalid"#),
    ] {
        let answer = send(&node, request(&format!("GET /console/{page}")), "").await;
        assert_eq!(answer.status, status, "{page}");
        assert!(text(&answer).contains(shown) && !text(&answer).contains("cannot read the answer"), "{page}");
    }
}
