//! With `proxy-cache` and `cache_control`, users read their own writes.

use serde_json::json;

use crate::harness::requests;
use crate::plugins::cached_service::{CachedService, FRESH, summary};

/// Starts a node on which writes take the route with the cache, or else one without.
fn start(has_cache_for_writes: bool) -> CachedService {
    let service = CachedService::start(&[]);
    if !has_cache_for_writes {
        service.node.admin_ok(
            "POST",
            "/services/s/routes",
            &json!({"paths": ["/"], "methods": ["GET"], "name": "reads"}),
        );
        let reads = service.node.read("/routes/reads");
        service.node.admin_ok("PATCH", "/plugins/cache", &json!({"route": {"id": reads["id"]}}));
    }
    service
}

fn store(service: &CachedService, line: &str, body: &str) {
    assert_eq!(service.fetch(line, &[], (200, FRESH, body)), format!("200 Miss {body}"));
    assert_eq!(service.send(line, &[]), format!("200 Hit {body}"));
}

#[test]
fn a_write_outdates_the_urls_that_its_response_names_on_its_own_host() {
    for has_cache_for_writes in [true, false] {
        let service = start(has_cache_for_writes);
        store(&service, "GET /7", "old");
        for (status, lines) in [
            (303, "Location: /7\r\n"),
            (201, "Location: http://a.test:8000/7?new\r\n"),
            (200, "Content-Location: ../7\r\n"),
        ] {
            service.fetch("POST /7/edit", &[], (status, lines, ""));
            store(&service, "GET /7", "new");
        }

        service.fetch("POST /7/edit", &[], (422, "Location: /7\r\n", ""));
        service.fetch("POST /7/edit", &[], (303, "Location: http://b.test/7\r\n", ""));
        let _of_other_host =
            requests::begin(service.node.proxy, "POST /edit HTTP/1.1\r\nHost: b.test\r\nContent-Length: 0\r\n\r\n");
        service.next().answer(303, "Location: http://a.test/7\r\nContent-Location: /7\r\n", "");
        service.node.wait_for_log("POST /edit HTTP/1.1\" 303");
        assert_eq!(service.send("GET /7", &[]), "200 Hit new");
    }
}

#[test]
fn a_write_whose_client_leaves_outdates_its_url_also_if_it_commits_later() {
    for has_cache_for_writes in [true, false] {
        let service = start(has_cache_for_writes);
        store(&service, "GET /7", "old");
        let client =
            requests::begin(service.node.proxy, "PUT /7 HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0\r\n\r\n");
        let _running = service.next();
        drop(client);
        service.node.wait_for_log("PUT /7 HTTP/1.1\" 499");
        assert_eq!(service.fetch("GET /7", &[], (200, FRESH, "uncommitted")), "200 Miss uncommitted");

        service.wait_until_missing("GET /7");
        assert_eq!(service.fetch("GET /7", &[], (200, FRESH, "new")), "200 Miss new");
    }
}

#[test]
fn a_write_without_a_response_outdates_its_url_only_if_it_was_sent() {
    let service = start(true);
    let refusal = json!({"name": "request-termination", "config": {"status_code": 503, "trigger": "x-refuse"}});
    service.node.admin_ok("POST", "/plugins", &refusal);
    store(&service, "GET /7", "old");
    assert!(service.send("POST /7", &[("X-Refuse", "1")]).starts_with("503"));
    assert_eq!(service.send("GET /7", &[]), "200 Hit old");

    let client = service.begin("POST /7", &[]);
    drop(service.next());
    assert!(summary(client).starts_with("502"));
    service.node.wait_for_log("POST /7 HTTP/1.1\" 502");
    assert_eq!(service.fetch("GET /7", &[], (200, FRESH, "new")), "200 Miss new");
}
