//! The listeners of `admin_gui_listen`. `tests/counterparts/console` uses the pages in a browser.

use crate::harness::curl;
use crate::harness::process::{Node, free_address};

const TOKEN: &str = "3f1c9a7e5b2d4086a1c3e5f7092b4d6f";

#[test]
fn a_listener_for_other_machines_opens_only_with_a_token() {
    let (open, tls) = (free_address(), free_address());
    let mut node = Node::started([("admin_gui_listen", format!("0.0.0.0:{}, {tls} ssl http2", open.port()))]);
    let closed = curl::fetch(&format!("http://{open}/"), &[]);
    assert!(closed.status == 403 && String::from_utf8_lossy(&closed.body).contains("TIDEGATE_ADMIN_TOKEN"));
    assert_eq!(curl::fetch(&format!("https://{tls}/console"), &["--http2", "--compressed"]).status, 200);

    node.restart_with("admin_token", TOKEN);
    let jar = node.prefix().join("cookies").display().to_string();
    let fetch = |path: &str, arguments: &[&str]| {
        curl::fetch(&format!("http://{open}{path}"), &[&["-b", &jar, "-c", &jar], arguments].concat()).status
    };
    assert_eq!(fetch("/console", &[]), 401);
    assert_eq!(fetch("/console/sign-in", &["-d", &format!("token={TOKEN}")]), 303);
    assert_eq!(fetch("/console", &[]), 200);
    assert_eq!(fetch("/", &["-H", "Accept: text/html"]), 303);
    assert_eq!(fetch("/", &["-H", &format!("Kong-Admin-Token: {TOKEN}")]), 200);
    assert_eq!(fetch("/services", &["-H", &format!("Kong-Admin-Token: {TOKEN}")]), 303, "it serves no Admin API");
}
