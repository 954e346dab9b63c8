//! One browser logs in at one node and returns to another. The two nodes have equal configs and nothing else in common.

use std::io::{BufReader, Write};
use std::sync::mpsc;

use serde_json::json;

use crate::counterparts::chromium::Chromium;
use crate::counterparts::openid::provider::{RealProvider, config, secret_of};
use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, free_address};
use crate::harness::time_limits::{WAIT_MAX, scaled};
use crate::lua::plugin_folder::add_route;

/// Starts a service that reports each request, and answers it with a page that opens the next of `steps` after a pause in
/// milliseconds.
fn guide(steps: Vec<(u64, String)>) -> (Backend, mpsc::Receiver<String>) {
    let (heads, received) = mpsc::channel();
    let steps = std::sync::Mutex::new(steps.into_iter());
    let backend = Backend::with_handler(move |mut stream| {
        let Some(head) = read_head(&mut BufReader::new(stream.try_clone().unwrap())) else { return };
        let next = steps.lock().unwrap().next();
        let page =
            next.map(|(pause_ms, url)| format!("<script>setTimeout(() => location = '{url}', {pause_ms})</script>"));
        let _ = write!(
            stream,
            "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close\r\n\r\n{}",
            page.unwrap_or_default()
        );
        let _ = heads.send(head.text.to_ascii_lowercase());
    });
    (backend, received)
}

#[test]
fn a_browser_logs_in_across_two_nodes_refreshes_and_logs_out() {
    let chromium = Chromium::installed();
    let (address, nodes) =
        (free_address(), [(); 2].map(|()| Node::started([("database", "embedded"), ("log_level", "info")])));
    let plain = |node: usize, path: &str| format!("http://app.test:{}{path}", nodes[node].proxy.port());
    let secure = |node: usize, path: &str| format!("https://secure.test:{}{path}", nodes[node].proxytls.port());
    let returns = [plain(1, "/app/back"), secure(1, "/posted/back"), plain(1, "/old/back"), plain(0, "/bye")];
    let provider = RealProvider::start(address, &returns);
    let (backend, heads) = guide(vec![
        (0, plain(0, "/app/second")),
        // The access tokens of this route expire after 2 s.
        (2_100, plain(0, "/app/later")),
        (0, secure(0, "/posted/first")),
        (0, plain(0, "/old/page?a=1")),
        (0, plain(1, "/app/logout")),
    ]);
    let app = json!({
        "redirect_uri": [returns[0]], "preserve_query_args": true, "logout_uri_suffix": "/logout", "logout_methods": ["GET"],
        "logout_revoke": true, "logout_redirect_uri": [returns[3]], "session_cookie_name": "app",
    });
    let posted = json!({
        "redirect_uri": [returns[1]], "response_mode": "form_post", "scopes": ["openid", "email"], "search_user_info": true,
        "upstream_headers": [{"header": "x-email", "path": ["email"]}],
    });
    let old = json!({
        "discovery": format!("http://{address}/.well-known/openid-configuration"), "client_id": "old",
        "client_secret": secret_of("old"), "redirect_uri": returns[2], "scope": "openid email",
        "header_names": ["x-email"], "header_claims": ["email"],
    });
    for node in &nodes {
        add_route(node, "app", &backend.url(), &[("openid-connect", config(address, &app))]);
        add_route(node, "posted", &backend.url(), &[("openid-connect", config(address, &posted))]);
        add_route(node, "old", &backend.url(), &[("oidc", old.clone())]);
        add_route(node, "bye", &backend.url(), &[]);
    }

    let _page = chromium.open(&plain(0, "/app/first?page=7"));
    let next = |line: &str, port: u16| {
        let logs = || format!("{line} is missing:\n{}\n{}\n{}", provider.log(), nodes[0].log(), nodes[1].log());
        let head = heads.recv_timeout(scaled(WAIT_MAX)).unwrap_or_else(|_| panic!("{}", logs()));
        assert!(
            head.starts_with(&format!("get {line} ")) && head.contains(&format!("x-forwarded-port: {port}\r\n")),
            "{line}: {head}"
        );
        head
    };
    let header = |head: &str, name: &str| {
        head.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(": ")?.to_owned()))
    };
    let (first, second) = (nodes[0].proxy.port(), nodes[1].proxy.port());
    let visits = [next("/back?page=7", second), next("/second", first), next("/later", first)];
    for head in &visits {
        assert_eq!(
            (header(head, "x-credential-identifier").as_deref(), header(head, "cookie")),
            (Some("ann"), None),
            "{head}"
        );
    }
    assert_ne!(header(&visits[0], "authorization"), header(&visits[2], "authorization"));
    assert_eq!(header(&next("/back", nodes[1].proxytls.port()), "x-email").as_deref(), Some("ann@mail.test"));
    let head = next("/page?a=1", second);
    assert_eq!(header(&head, "x-email").as_deref(), Some("ann@mail.test"));
    assert!(["x-userinfo", "x-id-token", "x-access-token"].iter().all(|name| header(&head, name).is_some()), "{head}");

    let cookies = header(&next("/", first), "cookie").unwrap();
    assert!(
        cookies.starts_with("session=") && !cookies.contains("app="),
        "only the session of oidc remains: {cookies}"
    );
    assert_eq!(provider.count("granted authorization_code"), 3, "{}", provider.log());
    assert!(provider.count("granted refresh_token") > 0 && provider.count("revoked") > 0, "{}", provider.log());
}
