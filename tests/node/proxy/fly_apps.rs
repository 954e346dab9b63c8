//! Services that are apps on Fly.io: regions from DNS, Machines that start, stop or never listen, and Flycast.

use std::sync::atomic::Ordering::SeqCst;

use serde_json::json;

use crate::harness::fly_app::FlyApp;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

/// Returns the region that answers, or else the status.
fn region(node: &Node, path: &str) -> String {
    let response = node.get(node.proxy, path).unwrap_or_else(|error| panic!("{path}: {}", error.text));
    let region = response.json().and_then(|body| Some(body["region"].as_str()?.to_owned()));
    region.unwrap_or_else(|| response.status.to_string())
}

/// Waits until this number of upstreams have the address of a Machine with this availability.
fn wait_for_address(node: &mut Node, app: &FlyApp, machine: usize, (upstreams, available): (usize, char)) {
    let address = app.address(machine).to_string();
    node.wait_for("the address has another state", WAIT_MAX, |node| {
        let metrics = node.metrics();
        let states = metrics.lines().filter(|line| line.starts_with("tidegate_upstream_address_available"));
        states.filter(|line| line.contains(&address) && line.ends_with(available)).count() == upstreams
    });
}

/// Returns how many of 20 requests are not answered by the Machine `m-fra`.
fn strays(node: &Node, path: &str) -> usize {
    (0..20).filter(|_| region(node, path) != "fra").count()
}

#[test]
fn a_machine_is_lost_capacity_only_if_it_has_listened() {
    let app = FlyApp::start();
    app.place([Some("fra"), Some("fra"), Some("syd")]);
    app.machines[1].refuse();
    let mut node = app.node().into_ready();
    app.add_service(&node, "shop", "shop.internal", &["locality:nearest"]);
    wait_for_address(&mut node, &app, 1, (1, '0'));
    assert_eq!(strays(&node, "/shop"), 0);

    app.machines[1].set_silent(false);
    node.wait_for("the Machine is not used", WAIT_MAX, |node| region(node, "/shop") == "iad");
    app.machines[1].refuse();
    node.wait_for("no other region helps", WAIT_MAX, |node| region(node, "/shop") == "syd");
}

#[test]
fn a_new_machine_gets_no_request_while_it_answers_503() {
    let app = FlyApp::start();
    app.publish(&["fra"]);
    let mut node = app.node().into_ready();
    app.add_service(&node, "service", "shop.internal", &["locality:nearest"]);
    let checks = json!({"active": {"healthy": {"interval": 1}, "timeout": 60}});
    node.admin_ok("POST", "/upstreams", &json!({"name": "shop", "tags": ["locality:nearest"], "healthchecks": checks}));
    node.admin_ok("POST", "/upstreams/shop/targets", &json!({"target": format!("shop.internal:{}", app.port)}));
    app.add_service(&node, "target", "shop", &[]);
    wait_for_address(&mut node, &app, 0, (2, '1'));

    let paths = ["/service", "/target"];
    app.machines[1].is_loading.store(true, SeqCst);
    app.place([Some("fra"), Some("fra"), None]);
    wait_for_address(&mut node, &app, 1, (2, '1'));
    assert_eq!(paths.map(|path| strays(&node, path)), [0, 0]);

    app.place([None, Some("fra"), None]);
    node.wait_for("the last Machine is not used", WAIT_MAX, |node| {
        region(node, "/service") == "503" && app.machines[1].connections.load(SeqCst) > 0
    });

    app.machines[1].is_loading.store(false, SeqCst);
    app.place([Some("fra"), Some("fra"), None]);
    for path in paths {
        node.wait_for("the Machines do not share", WAIT_MAX, |node| (5..=15).contains(&strays(node, path)));
    }
}

#[test]
fn without_a_tag_requests_pass_over_a_stopped_machine() {
    let app = FlyApp::start();
    app.publish(&["fra", "iad"]);
    app.machines[1].stop();
    let mut node = app.node();
    node.change_setting("nginx_worker_processes", "1");
    let node = node.into_ready();
    app.add_service(&node, "shop", "shop.internal", &[]);
    // Longer than the test waits.
    node.admin_ok("PATCH", "/services/shop", &json!({"connect_timeout": 600_000}));
    for _ in 0..2 {
        let response = requests::send(node.proxy, "POST", "/shop", &[], "row");
        assert_eq!(response.status, 200);
    }
    node.wait_for_log("connect timeout");
}

#[test]
fn requests_try_machines_whose_checks_time_out_if_there_are_no_others() {
    let app = FlyApp::start();
    app.publish(&["iad"]);
    app.machines[1].stop();
    let mut node = app.node().into_ready();
    app.add_service(&node, "shop", "shop.internal", &["locality:nearest"]);
    node.admin_ok("PATCH", "/services/shop", &json!({"connect_timeout": 100, "retries": 0}));
    wait_for_address(&mut node, &app, 1, (1, '0'));
    assert_eq!(region(&node, "/shop"), "504", "the time limit of the service decides");
}

#[test]
fn a_request_leaves_a_silent_machine_that_dns_drops_before_its_checks_fail() {
    let app = FlyApp::start();
    app.publish(&["fra", "iad"]);
    let node = app.node().into_ready();
    app.add_service(&node, "shop", "shop.internal", &["locality:nearest"]);
    // Longer than the test waits.
    node.admin_ok("PATCH", "/services/shop", &json!({"connect_timeout": 600_000, "read_timeout": 600_000}));
    assert_eq!(strays(&node, "/shop"), 0);

    app.machines[0].set_silent(true);
    app.publish(&["iad"]);
    let response = requests::get(node.proxy, "/shop", &[]);
    assert_eq!(response.json().unwrap()["region"], "iad");
}

#[test]
fn the_cause_tells_an_app_that_refuses_where_to_listen() {
    let app = FlyApp::start();
    app.publish(&["iad"]);
    app.machines[1].refuse();
    let mut node = app.node().into_ready();
    app.add_service(&node, "shop", "shop.internal", &["locality:nearest"]);
    wait_for_address(&mut node, &app, 1, (1, '0'));
    assert_eq!(region(&node, "/shop"), "503");

    let reason = |node: &Node| node.read("/cluster/failures")["data"][0]["reason"].clone();
    node.wait_for("the failure is not kept", WAIT_MAX, |node| reason(node).is_string());
    assert!(reason(&node).to_string().contains("must listen on [::]"), "{}", reason(&node));
}

#[test]
fn the_global_name_of_an_app_keeps_requests_in_their_region() {
    let app = FlyApp::start();
    let node = app.node().into_ready();
    app.add_service(&node, "service", "global.shop.internal", &["locality:region"]);
    node.admin_ok("POST", "/upstreams", &json!({"name": "shop", "tags": ["locality:region"]}));
    node.admin_ok("POST", "/upstreams/shop/targets", &json!({"target": format!("global.shop.internal:{}", app.port)}));
    app.add_service(&node, "target", "shop", &[]);
    assert_eq!([strays(&node, "/service"), strays(&node, "/target")], [0, 0]);
}

#[test]
fn an_app_is_used_in_the_nearest_region_that_runs_and_answers() {
    let app = FlyApp::start();
    let mut node = app.node().into_ready();
    app.add_service(&node, "service", "shop.internal", &["locality:nearest"]);
    app.add_service(&node, "strict", "shop.internal", &["locality:region"]);
    let checks = json!({
        "healthy": {"interval": 1, "successes": 1}, "unhealthy": {"interval": 1, "timeouts": 2, "tcp_failures": 2},
    });
    let upstream = json!({"name": "shop", "tags": ["locality:nearest"], "healthchecks": {"active": checks}});
    node.admin_ok("POST", "/upstreams", &upstream);
    node.admin_ok("POST", "/upstreams/shop/targets", &json!({"target": format!("shop.internal:{}", app.port)}));
    app.add_service(&node, "target", "shop", &[]);
    // Longer than the test waits, so that only leaving the silent region lets a request succeed.
    for service in ["service", "target"] {
        let timeouts = json!({"connect_timeout": 600_000, "read_timeout": 600_000});
        node.admin_ok("PATCH", &format!("/services/{service}"), &timeouts);
    }
    let regions = |node: &Node| ["/service", "/target", "/strict"].map(|path| region(node, path));
    (0..6).for_each(|_| assert_eq!(regions(&node), ["fra"; 3]));
    let health = node.read("/upstreams/shop/health");
    let shown = &health["data"][0]["data"]["addresses"][1]["tidegate"];
    assert_eq!([&shown["region"], &shown["machine"]], ["iad", "m-iad"]);

    app.machines[0].set_silent(true);
    for path in ["/service", "/target"] {
        let response = requests::get(node.proxy, path, &[]);
        assert!(response.status == 200 && response.json().unwrap()["region"] != "fra", "{}", response.text());
    }
    app.machines[0].set_silent(false);
    node.wait_for("the own region does not return", WAIT_MAX, |node| regions(node) == ["fra"; 3]);

    app.publish(&["syd"]);
    node.wait_for("stopped Machines are used", WAIT_MAX, |node| regions(node) == ["syd", "syd", "503"]);
    app.names.fail("vms.shop.internal");
    app.names.fail("regions.shop.internal");
    node.admin_ok("PATCH", "/services/strict", &json!({"port": app.port + 1}));
    assert_eq!(region(&node, "/strict"), "503", "a Machine of an unknown region is not local");
}

#[test]
fn a_locality_that_can_have_no_effect_gets_a_warning() {
    let app = FlyApp::start();
    let node = app.node().into_ready();
    let counted = json!({"passive": {"unhealthy": {"timeouts": 1}}});
    let near = ["locality:nearest"];
    for (path, entity, expected) in [
        ("/services", json!({"host": "shop.internal", "tags": near}), None),
        ("/services", json!({"host": "shop.flycast", "tags": near}), Some("put the tag on an upstream")),
        ("/services", json!({"host": "a.test", "tags": ["fly-replay:on"]}), Some("follow or pass")),
        ("/upstreams", json!({"name": "a", "tags": near}), Some("healthchecks.active.unhealthy.timeouts")),
        ("/upstreams", json!({"name": "b", "tags": near, "healthchecks": counted}), None),
        ("/upstreams/b/targets", json!({"target": "shop.internal:1"}), None),
        ("/upstreams/b/targets", json!({"target": "127.0.0.1:1", "tags": ["region:fra"]}), None),
        ("/upstreams/b/targets", json!({"target": "127.0.0.1:2"}), Some("a tag such as region:fra")),
    ] {
        let response = node.admin("POST", path, &entity).unwrap();
        let warning = response.header("warning");
        let is_expected = expected.map_or(warning.is_none(), |text| warning.is_some_and(|it| it.contains(text)));
        assert!(response.status == 201 && is_expected, "{entity}: {warning:?} {}", response.text());
    }
    app.names.set("other.internal", vec![app.machines[1].ip.into()]);
    app.add_service(&node, "other", "other.internal", &near);
    assert_eq!(region(&node, "/other"), "iad");
    node.wait_for_log("DNS has no TXT record regions.other.internal");
}

#[test]
fn clients_cannot_steer_the_proxy_of_a_flycast_service() {
    let app = FlyApp::start();
    let node = app.node().into_ready();
    app.names.set("shop.flycast", vec![app.machines[0].ip.into()]);
    node.admin_ok("POST", "/upstreams", &json!({"name": "group"}));
    node.admin_ok("POST", "/upstreams/group/targets", &json!({"target": format!("shop.flycast:{}", app.port)}));
    let config = json!({"append": {"headers": ["fly-prefer-region:syd"]}});
    node.admin_ok("POST", "/plugins", &json!({"name": "request-transformer", "config": config}));
    let names = ["fly-force-instance-id", "fly-force-region", "fly-prefer-instance-id", "fly-prefer-region"];
    let headers = names.map(|name| (name.to_owned(), "iad".to_owned()));
    let removed = json!([null, null, null, "syd"]);
    let kept = json!(["iad", "iad", "iad", "iad, syd"]);
    for (name, host, expected) in
        [("a", "shop.flycast", &removed), ("b", "group", &removed), ("c", "shop.internal", &kept)]
    {
        app.add_service(&node, name, host, &[]);
        let response =
            Client::new(node.proxy, false).request("GET", &format!("/{name}"), &headers, b"", WAIT_MAX).unwrap();
        let received = response.json().unwrap();
        assert_eq!(json!(names.map(|name| &received[name])), *expected, "{host}");
    }
}
