//! The plugin `standard-webhooks` accepts the same messages as the reference library of the standard, and that library
//! accepts those of `quota`.

mod quota_messages;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use serde_json::{Value, json};

use crate::counterparts::python;
use crate::harness::backend::{Backend, response};
use crate::harness::fleet::Fleet;
use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

#[test]
fn messages_pass_if_the_reference_library_accepts_them() {
    // With and without the prefix, and with and without padding.
    let key = "dGhlIHNlY3JldCBvZiBhIHRlc3QsIDMyIGJ5dGVzID8";
    let secrets = [format!("whsec_{key}="), format!("whsec_{key}"), format!("{key}=")];
    let (node, backend) = (Node::started([("database", "embedded")]), Backend::responding_ok());
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    for (number, secret) in secrets.iter().enumerate() {
        let route = node.admin_ok("POST", "/services/s/routes", &json!({"paths": [format!("/{number}")]}));
        let plugin =
            json!({"name": "standard-webhooks", "route": {"id": route["id"]}, "config": {"secret_v1": secret}});
        node.admin_ok("POST", "/plugins", &plugin);
        let mut script = python::script("webhooks/sender.py");
        let results = python::json_output(script.arg(format!("http://{}/{number}", node.proxy)).arg(secret));
        for (name, result) in results.as_object().unwrap() {
            assert_eq!(result["status"], if result["is_valid"] == true { 200 } else { 400 }, "{secret}: {name}");
        }
        assert_eq!(backend.request_count(), 6 * (number + 1), "{results}");
    }
}

#[test]
fn a_threshold_that_three_regions_cross_is_delivered_after_its_sender_is_killed() {
    a_threshold_is_delivered(None);
}

#[test]
#[ignore = "suite compatibility: waits for more than a minute"]
fn a_threshold_is_delivered_after_a_minute_without_its_receiver() {
    a_threshold_is_delivered(Some(Duration::from_secs(60)));
}

/// The receiver fails until the first sender is killed, and then for the time of `outage`.
fn a_threshold_is_delivered(outage: Option<Duration>) {
    const SECRET: &str = "whsec_dGhlIHNlY3JldCBvZiBhIHRlc3QsIDMyIGJ5dGVzID8=";
    let mut verifier = python::script("webhooks/receiver.py");
    let (is_up, (sender, attempts)) = (Arc::new(AtomicBool::new(false)), mpsc::channel());
    let accepts = Arc::clone(&is_up);
    let receiver = Backend::answering(move |request| {
        let is_accepted = accepts.load(Ordering::SeqCst);
        let lines = request.head.lines().filter_map(|line| line.split_once(": "));
        let headers: Value = lines.map(|(name, value)| (name.to_lowercase(), value)).collect();
        let _ = sender.send((headers, request.text(), is_accepted));
        response(if is_accepted { 200 } else { 503 }, "", "")
    });
    let (mut fleet, backend) = (Fleet::start(3, |_| Vec::new()), Backend::responding_ok());
    let notify = json!({"url": receiver.url(), "secret": SECRET, "at": [80]});
    let limits = json!([{"name": "calls", "limit": 100, "period": "year"}]);
    for (path, body) in [
        ("/services", json!({"name": "s", "url": backend.url()})),
        ("/services/s/routes", json!({"paths": ["/"], "tags": ["cost:30"]})),
        ("/consumers", json!({"username": "ann"})),
        ("/consumers/ann/key-auth", json!({"key": "ann"})),
        ("/plugins", json!({"name": "key-auth"})),
        ("/plugins", json!({"name": "quota", "config": {"limits": limits, "anchor": "consumer", "notify": notify}})),
    ] {
        fleet.create(path, body);
    }
    std::thread::scope(|scope| {
        for proxy in fleet.nodes.iter().map(|node| node.proxy) {
            let call = move || Client::new(proxy, false).request("GET", "/?apikey=ann", &[], b"", WAIT_MAX);
            scope.spawn(move || assert_eq!(call().unwrap().status, 200));
        }
    });
    let (first, ..) = attempts.recv_timeout(WAIT_MAX).unwrap();
    let has_all =
        |node: &Node| node.get(node.status, "/cluster/limits").unwrap().json().unwrap()["data"][0]["remaining"] == 10;
    fleet.until("the nodes lack each other's counts", |fleet| fleet.nodes.iter().all(has_all));
    let sender = || fleet.nodes.iter().position(|node| node.log().contains("cannot deliver a quota webhook"));
    fleet.until("no node logs the failure", |_| sender().is_some());
    let sender = sender().unwrap();
    fleet.nodes[sender].kill();
    if let Some(outage) = outage {
        std::thread::sleep(outage);
        let logs = |fleet: &Fleet| fleet.nodes.iter().any(|node| node.log().contains("quota_messages"));
        fleet.until("the lasting failure is no problem", logs);
    }
    is_up.store(true, Ordering::SeqCst);
    let mut later = std::iter::repeat_with(|| attempts.recv_timeout(2 * WAIT_MAX).unwrap())
        .inspect(|(headers, ..)| assert_eq!(headers["webhook-id"], first["webhook-id"]));
    let (headers, body, _) = later.find(|(.., is_accepted)| *is_accepted).unwrap();
    let data = &python::json_output(verifier.args([SECRET, &headers.to_string(), &body]))["data"];
    assert_eq!(
        json!([data["consumer"]["username"], data["name"], data["threshold"], data["used"]]),
        json!(["ann", "calls", 80, 90])
    );
}
