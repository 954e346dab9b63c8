//! Responses with which a service leaves a request to a proxy in front of it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use serde_json::json;

use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::scenario::client::Client;

#[test]
fn a_response_that_passes_the_request_on_is_an_error_that_is_neither_repeated_nor_cached() {
    let mut node = Node::new([("database", "embedded")]);
    let http2 = free_address();
    node.change_setting("proxy_listen", &format!("{}, {http2} http2", node.proxy));
    node.start_ready();
    let cache = json!({"strategy": "memory", "content_type": ["text/plain", "application/vnd.fly.replay+json"]});
    node.admin_ok("POST", "/plugins", &json!({"name": "proxy-cache", "config": cache}));
    for (name, headers, logged) in [
        ("header", "Content-Type: text/plain\r\nFly-Replay: region=iad", "allow_fly_replay"),
        ("body", "Content-Type: application/vnd.fly.replay+json", "allow_fly_replay"),
        ("nginx", "Content-Type: text/plain\r\nX-Accel-Redirect: /file", "X-Accel-Redirect"),
    ] {
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);
        let backend = Backend::answering(move |_| {
            counted.fetch_add(1, SeqCst);
            response(200, &format!("{headers}\r\n"), "{}")
        });
        let path = format!("/{name}");
        node.admin_ok("POST", "/services", &json!({"name": name, "url": backend.url()}));
        node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"paths": [path]}));
        for mut client in [Client::new(node.proxy, false), Client::http2(http2, node.proxy)] {
            for method in ["GET", "GET", "POST"] {
                let response = client.call(method, &path, &[], "");
                assert_eq!((response.status, response.header("fly-replay")), (502, None), "{name} {method}");
            }
        }
        assert_eq!(requests.load(SeqCst), 6, "{name}");
        node.wait_for_log(logged);
    }
}
