//! The operator's own bodies for error responses.

use std::fs;

use serde_json::json;

use crate::commands::command::check;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::scenario::client::Response;

/// Returns a node that is not started, with a template for each of these formats.
fn node_with(templates: &[(&str, &str)]) -> Node {
    let mut node = Node::new([("database", "embedded")]);
    for (format, text) in templates {
        let path = node.prefix().join(format!("error.{format}"));
        fs::write(&path, text).unwrap();
        node.change_setting(&format!("error_template_{format}"), &path.display().to_string());
    }
    node
}

fn get(node: &Node, path: &str, accepted: &str) -> Response {
    requests::get(node.proxy, path, &[("Accept", accepted)])
}

#[test]
fn errors_of_the_gateway_and_of_plugins_fill_the_template_of_their_format() {
    let templates = [("json", r#"{"error":{"text":"%s","id":"%s"}}"#), ("html", "<p>%s</p>"), ("xml", "<a>100%</a>")];
    let node = node_with(&templates);
    check(&node, "check", 0, "is valid", "error_template_xml: errors get the built-in body");
    let node = node.into_ready();
    node.wait_for_log("error_template_xml: errors get the built-in body");

    node.admin_ok("POST", "/services", &json!({"name": "down", "url": format!("http://{}", free_address())}));
    let route = |name: &str| {
        node.admin_ok("POST", "/services/down/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
        format!("/routes/{name}/plugins")
    };
    route("down");
    node.admin_ok("POST", &route("key"), &json!({"name": "key-auth"}));
    let denied = json!({"deny": ["127.0.0.0/8"], "message": "<b> \"Q&A\""});
    node.admin_ok("POST", &route("ip"), &json!({"name": "ip-restriction", "config": denied}));
    let mut cases = vec![
        ("/none", 404, "no Route matched with those values"),
        ("/key", 401, "No API key found in request"),
        ("/ip", 403, "<b> \"Q&A\""),
        ("/down", 502, "An invalid response was received from the upstream server"),
    ];
    if cfg!(feature = "lua") {
        let code = json!({"header_filter": ["return kong.response.error(503, 'later')"]});
        node.admin_ok("POST", &route("lua"), &json!({"name": "post-function", "config": code}));
        cases.push(("/lua", 503, "later"));
    }

    for (path, status, text) in cases {
        let response = get(&node, path, "*/*");
        let expected = json!({"error": {"text": text, "id": response.header("x-kong-request-id").unwrap()}});
        assert_eq!((response.status, response.json().unwrap()), (status, expected));
    }
    assert_eq!(get(&node, "/ip", "text/html").text(), "<p>&lt;b&gt; &quot;Q&amp;A&quot;</p>");
    assert!(get(&node, "/key", "application/xml").text().contains("<message>No API key found in request</message>"));
    assert!(get(&node, "/key", "text/plain").text().starts_with("No API key found in request\nrequest_id: "));
}

#[test]
fn a_reload_applies_a_changed_template() {
    let node = node_with(&[("plain", "old")]).into_ready();
    fs::write(node.prefix().join("error.plain"), "new").unwrap();
    assert_eq!(get(&node, "/", "text/plain").text(), "old");

    check(&node, "reload", 0, "error_template_plain (the content of its file)", "");
    assert_eq!(get(&node, "/", "text/plain").text(), "new");
}
