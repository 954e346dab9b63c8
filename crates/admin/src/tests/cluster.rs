//! Tests of the endpoints for the cluster and its limits, with a fake cluster layer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use serde_json::{Value, json};
use tidegate_cluster::core::plugin_lists;
use tidegate_cluster::core::view::{Cluster, ClusterStats, ClusterView, LimitStats, Member, MemberState, Reachability};
use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_core::listen::bind::ListenAddress;
use tidegate_entity::{Change, Entity, Kind, StampedChange};
use tidegate_limits::counter::{CounterName, Period};
use tidegate_limits::report::CounterSummary;
use tidegate_proto::{Revision, Stamp, VersionVector};
use tidegate_store::{ReplicatedContents, StoreContents};
use uuid::Uuid;

use crate::endpoints::info::uuid_of_node;
use crate::tests::{AdminTestNode, request, send_to};

/// A cluster layer that returns the values set by the test.
#[derive(Default)]
pub(crate) struct FakeCluster {
    /// All members except this node.
    pub peers: Mutex<Vec<Member>>,
    pub stats: Mutex<ClusterStats>,
    pub counters: Mutex<Vec<CounterSummary>>,
    /// Address of this node in the mesh; empty if it has no mesh.
    pub address: Mutex<String>,
    pub vector: Mutex<VersionVector>,
    /// Node ids that `wait_until_applied` reports as missing the write.
    pub missing: Mutex<Vec<String>>,
    /// Arguments of all calls of `wait_until_applied`.
    pub waited: Mutex<Vec<(VersionVector, Duration)>>,
    /// Arguments of all calls of `send_health_change`.
    pub health_changes: Mutex<Vec<(Uuid, ManualHealth)>>,
    /// The peer that answers each call without a report, as it does if it lacks the topic.
    pub older_peer: Mutex<&'static str>,
    /// The published plugins of the peers, by node id.
    pub plugin_lists: Mutex<BTreeMap<String, String>>,
}

pub(super) fn member(node_id: &str, state: MemberState) -> Member {
    Member {
        node_id: node_id.to_owned(),
        region: "fra".to_owned(),
        address: String::new(),
        state,
        incarnation: 1_764_000_000_000,
        version: "0.1.0".to_owned(),
        revision: Revision::new(1, 0),
        digest: 0,
        rtt_ms: None,
        since_last_heard_ms: 0,
        reachable: Reachability::Direct,
        hostname: "host".to_owned(),
        draining: false,
    }
}

impl Cluster for FakeCluster {
    fn view(&self) -> ClusterView {
        let vector = self.vector.lock().unwrap().clone();
        let address = self.address.lock().unwrap().clone();
        let me = Member { address, revision: vector.revision(), ..member("node-1", MemberState::Alive) };
        let nodes = [me].into_iter().chain(self.peers.lock().unwrap().clone()).collect();
        let converged = self.missing.lock().unwrap().is_empty();
        ClusterView { cluster_id: "c1".to_owned(), me: "node-1".to_owned(), vector, converged, nodes }
    }

    fn stats(&self) -> ClusterStats {
        self.stats.lock().unwrap().clone()
    }

    fn top_counters(&self, max: usize) -> Vec<CounterSummary> {
        self.counters.lock().unwrap().iter().take(max).cloned().collect()
    }

    fn wait_until_applied(&self, vector: VersionVector, limit: Duration) -> BoxFuture<'_, Result<(), Vec<String>>> {
        self.waited.lock().unwrap().push((vector, limit));
        let missing = self.missing.lock().unwrap().clone();
        Box::pin(async move { if missing.is_empty() { Ok(()) } else { Err(missing) } })
    }

    fn send_health_change(&self, upstream: Uuid, change: ManualHealth) {
        self.health_changes.lock().unwrap().push((upstream, change));
    }

    fn query_peer(&self, peer: &str, _: &str, _: Vec<u8>) -> Option<BoxStream<'static, Vec<u8>>> {
        (peer == *self.older_peer.lock().unwrap()).then(|| stream::empty().boxed())
    }

    fn published(&self, key: &str) -> BTreeMap<String, String> {
        if key == plugin_lists::KEY { self.plugin_lists.lock().unwrap().clone() } else { BTreeMap::new() }
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

fn add_three_peers(node: &AdminTestNode) {
    *node.cluster.address.lock().unwrap() = "[fdaa::1]:8005".to_owned();
    *node.cluster.vector.lock().unwrap() = VersionVector::of_database(Revision::new(1, 42));
    let remote = Member {
        address: "[fdaa::3]:8005".to_owned(),
        region: "syd".to_owned(),
        revision: Revision::new(1, 40),
        rtt_ms: Some(280.049),
        since_last_heard_ms: 80,
        ..member("node-2", MemberState::Alive)
    };
    let dead = Member {
        since_last_heard_ms: 9_000,
        address: "10.0.0.3:8005".to_owned(),
        ..member("node-3", MemberState::Dead)
    };
    let left = member("node-4", MemberState::Left);
    *node.cluster.peers.lock().unwrap() = vec![remote, dead, left];
}

#[tokio::test]
async fn node_without_a_mesh_is_a_cluster_of_one() {
    let node = AdminTestNode::new();
    node.call("GET /cluster", Value::Null).await.check(
        200,
        json!({
            "cluster_id": "c1", "self": "node-1", "converged": true, "revision": { "epoch": 0, "number": 0 },
            "nodes": [{ "node_id": "node-1", "state": "alive", "rtt_ms": 0.0, "last_heard_ms": 0 }],
        }),
    );
}

#[tokio::test]
async fn both_listeners_show_the_cluster_members() {
    let node = AdminTestNode::with(false, |options| options.token = Some("secret".to_owned()));
    add_three_peers(&node);
    let expected = json!({
        "self": "node-1",
        "revision": { "epoch": 1, "number": 42 },
        "nodes": [
            { "node_id": "node-1", "state": "alive", "address": "[fdaa::1]:8005" },
            { "node_id": "node-2", "region": "syd", "address": "[fdaa::3]:8005", "state": "alive",
              "incarnation": 1_764_000_000_000u64, "version": "0.1.0", "revision": { "epoch": 1, "number": 40 },
              "rtt_ms": 280.0, "last_heard_ms": 80, "reachable": "direct" },
            { "node_id": "node-3", "state": "dead", "rtt_ms": null },
            { "node_id": "node-4", "state": "left" },
        ],
    });
    node.call_status("GET /cluster", "").await.check(200, expected.clone());
    assert_eq!(node.call("GET /cluster", Value::Null).await.status, 401);
    let request = request("GET /cluster").header("kong-admin-token", "secret").body(Bytes::new()).unwrap();
    node.send(request).await.check(200, expected);
    assert_eq!(node.call_status("POST /cluster", "").await.status, 405);
}

#[tokio::test]
async fn a_new_rollout_warns_only_of_the_member_that_lacks_rollouts_whatever_its_version() {
    let node = AdminTestNode::new();
    add_three_peers(&node);
    *node.cluster.older_peer.lock().unwrap() = "node-2";
    let created = node.call("POST /rollouts", json!({ "name": "next" })).await;
    let warning = created.header("warning").unwrap();
    assert!(warning.contains("the node node-2 in syd is too old for the header"), "{warning}");
    assert_eq!(warning.matches("too old").count(), 1);
}

/// Returns a counter of a consumer.
fn usage_of(consumer: &str) -> CounterSummary {
    CounterSummary {
        key: 0xab,
        period: Period::Month,
        window_start_s: 1_793_491_200,
        limit: 600,
        own: 100,
        remote: 400,
        forecast: 12.345,
        remaining: 100,
        sources: 3,
        strict: false,
        name: Some(CounterName {
            limit_by: "consumer",
            identifier: consumer.to_owned(),
            route: None,
            service: Some(Uuid::from_u128(5)),
        }),
    }
}

#[tokio::test]
async fn both_listeners_show_the_most_used_counters() {
    let node = AdminTestNode::new();
    let one = usage_of("ann");
    let unnamed = CounterSummary { key: 0xac, name: None, ..one.clone() };
    *node.cluster.counters.lock().unwrap() = std::iter::once(one).chain(std::iter::repeat_n(unnamed, 1_100)).collect();
    node.cluster.stats.lock().unwrap().limits =
        LimitStats { counters: 7, tracked: 5, offset_ms: -3, ..LimitStats::default() };
    let first = json!({
        "limit": 600, "period": "month", "limit_by": "consumer", "identifier": "ann", "key": "00000000000000ab",
        "route": null, "service": { "id": Uuid::from_u128(5) }, "window_start": 1_793_491_200,
        "window_end": 1_796_083_200, "own": 100, "remote": 400, "forecast": 12.3, "remaining": 100, "sources": 3,
        "strict": false,
    });
    let solo = json!({ "mode": "solo", "counters": 7, "tracked": 5, "stale_peers": 0, "offset_ms": -3 });
    for answer in
        [node.call("GET /cluster/limits", Value::Null).await, node.call_status("GET /cluster/limits", "").await]
    {
        answer.check(200, json!({ "self": "node-1", "summary": solo }));
        let document = answer.json();
        let rows = document["data"].as_array().unwrap();
        assert_eq!((rows.len(), &rows[0]), (20, &first));
        assert_eq!((&rows[1]["identifier"], &rows[1]["limit_by"]), (&Value::Null, &Value::Null));
    }
    let count = async |query: &str| {
        let answer = node.call(&format!("GET /cluster/limits?size={query}"), Value::Null).await;
        answer.json()["data"].as_array().map(Vec::len)
    };
    assert_eq!((count("1").await, count("1000").await), (Some(1), Some(1000)));
    for size in ["0", "1001", "x"] {
        node.call(&format!("GET /cluster/limits?size={size}"), Value::Null).await.check(400, json!({}));
    }
    assert_eq!(node.call("POST /cluster/limits", json!({})).await.status, 405);
}

#[tokio::test]
async fn status_listener_shows_identifiers_to_other_machines_only_with_a_token() {
    for (listen, token, presented, expected) in [
        ("127.0.0.1:8007", None, "", true),
        ("[::1]:8007", Some("secret"), "", true),
        ("0.0.0.0:8007", None, "", false),
        ("10.0.0.1:8007", Some("secret"), "", false),
        ("10.0.0.1:8007", Some("secret"), "wrong", false),
        ("10.0.0.1:8007", Some("secret"), "secret", true),
        ("10.0.0.1:8007", Some("secret"), "look", true),
    ] {
        let node = AdminTestNode::with(false, |options| {
            options.status_listen = vec![ListenAddress::plain(listen.parse().unwrap())];
            options.token = token.map(str::to_owned);
            options.token_readonly = token.map(|_| "look".to_owned());
        });
        *node.cluster.counters.lock().unwrap() = vec![usage_of("ann")];
        let request = request("GET /cluster/limits").header("kong-admin-token", presented).body(Bytes::new()).unwrap();
        let answer = send_to(&node.status, request).await;
        let row = &answer.json()["data"][0];
        assert_eq!((answer.status, &row["limit_by"]), (200, &json!("consumer")));
        assert_eq!(row["identifier"] == "ann", expected, "{listen} {presented:?}: {row}");
    }
}

#[tokio::test]
async fn unreachable_peers_degrade_limits_in_all_reports() {
    let node = AdminTestNode::new();
    add_three_peers(&node);
    let degraded = json!({ "limits": { "mode": "degraded", "reason": "node-3 (fra) is dead" } });
    node.call("GET /status", Value::Null).await.check(200, degraded.clone());
    node.call("GET /cluster", Value::Null).await.check(200, degraded.clone());
    node.call("GET /cluster/limits", Value::Null).await.check(200, json!({ "summary": degraded["limits"] }));
    let page = String::from_utf8(node.call("GET /metrics", Value::Null).await.body.to_vec()).unwrap();
    assert!(page.contains("\ntidegate_limits_degraded 1\n"), "{page}");
    node.cluster.peers.lock().unwrap().retain(|peer| peer.state != MemberState::Dead);
    node.call("GET /status", Value::Null).await.check(200, json!({ "limits": { "mode": "whole" } }));
}

#[tokio::test]
async fn limit_metrics_have_their_values() {
    let node = AdminTestNode::new();
    node.cluster.stats.lock().unwrap().limits = LimitStats {
        admitted: 1,
        refused: 2,
        refused_by_forecast: 3,
        tracked: 4,
        counters: 5,
        evicted: 6,
        sketched: 7,
        withheld: 8,
        over_budget: 9,
        entries_sent: 10,
        entries_received: 11,
        foreign_windows: 12,
        overshoot: 13.5,
        overshoot_windows: 14,
        disconnected_peers: 15,
        offset_ms: -16,
        rights_given: 17,
        rights_received: 18,
        strict_refused: 19,
        strict_status: "settled",
        strict_share: 0.25,
    };
    let page = String::from_utf8(node.call("GET /metrics", Value::Null).await.body.to_vec()).unwrap();
    for line in [
        "decisions_total{result=\"admitted\"} 1",
        "decisions_total{result=\"refused\"} 2",
        "refused_by_forecast_total 3",
        "tracked 4",
        "counters 5",
        "evicted_total 6",
        "sketched_total 7",
        "withheld 8",
        "over_budget_total 9",
        "entries_total{direction=\"sent\"} 10",
        "entries_total{direction=\"received\"} 11",
        "foreign_windows_total 12",
        "overshoot_total 13.5",
        "overshoot_windows_total 14",
        "stale_peers 15",
        "clock_offset_seconds -0.016",
        "rights_total{direction=\"given\"} 17",
        "rights_total{direction=\"taken\"} 18",
        "refused_strict_total 19",
        "strict_share 0.25",
        "strict_standing{standing=\"skewed\"} 0",
        "strict_standing{standing=\"settled\"} 1",
    ] {
        assert!(
            page.lines().any(|line_on_page| line_on_page.strip_prefix("tidegate_limits_") == Some(line)),
            "{line}\n{page}"
        );
    }
}

#[tokio::test]
async fn kongs_clustering_endpoints_show_the_members_of_a_mesh() {
    let node = AdminTestNode::new();
    let off = json!({
        "message": "this endpoint is only available when Kong is configured to run as Control Plane for the cluster",
    });
    for path in ["/clustering/status", "/clustering/data-planes"] {
        node.call(&format!("GET {path}"), Value::Null).await.check(400, off.clone());
    }
    add_three_peers(&node);
    let status = node.call("GET /clustering/status", Value::Null).await;
    assert_eq!((status.status, status.header("deprecation")), (200, Some("true")));
    let far = &status.json()[uuid_of_node("node-2").to_string()];
    assert_eq!((&far["ip"], &far["hostname"]), (&json!("fdaa::3"), &json!("host")));
    assert_eq!(far["config_hash"].as_str().map(str::len), Some(32));
    let mut seen = Vec::new();
    let mut path = Some("/clustering/data-planes?size=1".to_owned());
    while let Some(next) = path {
        let page = node.call(&format!("GET {next}"), Value::Null).await.json();
        seen.extend(page["data"].as_array().unwrap().clone());
        path = page["next"].as_str().map(str::to_owned);
    }
    let statuses: Vec<_> = seen.iter().map(|plane| plane["sync_status"].as_str().unwrap()).collect();
    assert_eq!((seen.len(), statuses.iter().filter(|status| **status == "normal").count()), (3, 2));
    assert_eq!(node.call("GET /clustering/data-planes?size=0", Value::Null).await.status, 400);
}

#[tokio::test]
async fn leaving_requires_the_token_and_refuses_the_id_of_another_node() {
    let node = AdminTestNode::with(false, |options| options.token = Some("secret".to_owned()));
    let leave = async |token: &str, media: &str, body: &'static str| {
        let request = request("POST /cluster/leave").header("kong-admin-token", token).header("content-type", media);
        node.send(request.body(Bytes::from(body)).unwrap()).await.status
    };
    let (json, form) = ("application/json", "application/x-www-form-urlencoded");
    assert_eq!(leave("wrong", json, r#"{"node_id":"node-1"}"#).await, 401);
    for body in [r#"{"node":"node-2"}"#, r#"{"node_id":"node-2"}"#, r#"{"node_id":null}"#, r#"{"node_id":""}"#] {
        assert_eq!(leave("secret", json, body).await, 400, "{body}");
    }
    assert!(!node.handles.leave.is_cancelled());
    assert_eq!(leave("secret", json, r#"{"node_id":"node-1"}"#).await, 202);
    assert!(node.handles.leave.is_cancelled());
    assert_eq!(leave("secret", form, "node_id=node-1").await, 202);
    assert_eq!(node.call_status("POST /cluster/leave", "").await.status, 404);
}

#[tokio::test]
async fn only_browsers_need_a_body_to_leave() {
    for (headers, body, status) in [
        (&[][..], "", 202),
        (&[("content-type", "application/x-www-form-urlencoded")], "", 202),
        (&[("content-type", "application/json")], "{}", 202),
        // The function `fetch` of Node.js sends this header.
        (&[("sec-fetch-mode", "cors")], "", 202),
        (&[("host", "localhost:8001"), ("origin", "http://localhost:8001")], "", 400),
        (&[("sec-fetch-site", "same-origin")], "", 400),
    ] {
        let node = AdminTestNode::new();
        let head =
            headers.iter().fold(request("POST /cluster/leave"), |head, (name, value)| head.header(*name, *value));
        assert_eq!(node.send(head.body(Bytes::from(body)).unwrap()).await.status, status, "{headers:?}");
        assert_eq!(node.handles.leave.is_cancelled(), status == 202, "{headers:?}");
    }
}

#[tokio::test]
async fn write_with_wait_all_waits_for_all_nodes() {
    let node = AdminTestNode::new();
    let write = async |query: &str| node.call(&format!("POST /consumers{query}"), json!({ "username": null })).await;
    for query in ["?wait=some", "?wait=all&timeout_ms=60001", "?timeout_ms=x"] {
        assert_eq!(write(query).await.status, 400, "{query}");
    }
    assert_eq!(node.call("POST /consumers?wait=all", json!({ "username": 5 })).await.status, 400);
    assert_eq!(node.call("GET /consumers?wait=all&timeout_ms=x", Value::Null).await.status, 200);
    assert!(node.cluster.waited.lock().unwrap().is_empty());
    let bob = node.call("PUT /consumers/bob?wait=all&timeout_ms=250", json!({})).await;
    bob.check(200, json!({ "username": "bob" }));
    assert_eq!(bob.header("x-tidegate-revision"), Some("1.1"));
    let waited = node.cluster.waited.lock().unwrap().clone();
    assert_eq!(waited, [(VersionVector::of_database(Revision::new(1, 1)), Duration::from_millis(250))]);
}

#[tokio::test]
async fn write_stays_committed_when_the_wait_times_out() {
    let node = AdminTestNode::new();
    *node.cluster.missing.lock().unwrap() = vec!["node-2".to_owned()];
    let late = node.call("PUT /consumers/bob?wait=all", json!({})).await;
    late.check(504, json!({ "missing": ["node-2"] }));
    assert_eq!(late.header("x-tidegate-revision"), Some("1.1"));
    assert!(late.json()["message"].is_string());
    assert_eq!(node.call("GET /consumers/bob", Value::Null).await.status, 200);
    assert_eq!(node.call("PUT /consumers/bob", json!({})).await.status, 200);
    let late = node.call("DELETE /consumers/bob?wait=all", Value::Null).await;
    late.check(504, json!({ "missing": ["node-2"] }));
}

#[tokio::test(start_paused = true)]
async fn wait_all_includes_the_proxy_of_the_writing_node() {
    let node = AdminTestNode::new();
    let publish = || node.publish_as(node.handles.ledger.read(|catalog| catalog.revision()));
    publish();
    node.call("PUT /consumers/ann?wait=all", json!({})).await.check(504, json!({ "missing": ["node-1"] }));
    let slow_build = async {
        // A write without `wait=all` stops waiting for the snapshot after 30 s.
        tokio::time::sleep(Duration::from_secs(50)).await;
        publish();
    };
    let (bob, ()) = tokio::join!(node.call("PUT /consumers/bob?wait=all&timeout_ms=60000", json!({})), slow_build);
    assert_eq!((bob.status, bob.headers.get("warning")), (200, None));
}

#[tokio::test(start_paused = true)]
async fn a_write_that_is_not_in_effect_when_time_is_up_says_so() {
    let file = json!({"config": "{_format_version: '3.0', consumers: [{username: ann}]}"});
    let batch = json!([{"method": "PUT", "path": "/consumers/bob", "body": {}}]);
    let stored = [("PUT /consumers/ann", json!({}), 200), ("POST /batch", batch, 200)];
    let loaded = [("POST /config", file.clone(), 201), ("POST /config?check_hash=1", file, 304)];
    for (node, writes) in [(AdminTestNode::new(), stored), (AdminTestNode::declarative(), loaded)] {
        node.publish_as(node.handles.ledger.read(|catalog| catalog.revision()));
        for (line, body, status) in writes {
            let response = node.call(line, body).await;
            let warning = response.headers.get("warning").map_or("", |text| text.to_str().unwrap());
            assert!(response.status == status && warning.contains("not yet in effect"), "{line}: {response:?}");
        }
    }
}

#[tokio::test]
async fn loading_a_configuration_supports_wait_all() {
    let node = AdminTestNode::declarative();
    *node.cluster.missing.lock().unwrap() = vec!["node-2".to_owned()];
    let config = json!({ "_format_version": "3.0", "consumers": [{ "username": "bob" }] });
    node.call("POST /config?wait=all", config).await.check(504, json!({ "missing": ["node-2"] }));
}

#[tokio::test]
async fn conflicting_writes_are_listed() {
    let nothing = json!({ "conflicts": [], "dangling": [] });
    AdminTestNode::new().call("GET /cluster/conflicts", Value::Null).await.check(200, nothing);
    let (one, two) = (Uuid::from_u128(1), Uuid::from_u128(2));
    let change = |id: Uuid, time: u64| {
        let doc = json!({ "id": id, "username": "bob" });
        let entity = Entity::from_doc(Kind::CONSUMERS, doc.as_object().unwrap()).unwrap();
        let change = Change { kind: Kind::CONSUMERS, id, entity: Some(Arc::new(entity)) };
        StampedChange { change, stamp: Stamp { epoch: 1, time, origin: "x".to_owned() } }
    };
    let changes = vec![change(one, 9), change(two, 5)];
    let replicated = Some(ReplicatedContents {
        origin: "node-1".to_owned(),
        next_origin: "node-1.1".to_owned(),
        vector: VersionVector::default(),
        changes,
    });
    let node = AdminTestNode::new().containing(StoreContents { replicated, ..StoreContents::default() });
    node.call("GET /cluster/conflicts", Value::Null).await.check(
        200,
        json!({
            "conflicts": [{ "kind": "consumers", "key": { "username": "bob" }, "winner": one, "losers": [two] }],
            "dangling": [],
        }),
    );
    let page = node.call("GET /console/audit/conflicts", Value::Null).await.body;
    let links = [one, two].map(|id| String::from_utf8_lossy(&page).find(&format!("/console/config/consumers/{id}")));
    assert!(links[0].is_some() && links[0] < links[1], "{page:?}");
}

#[tokio::test]
async fn cluster_metrics_have_their_values() {
    let node = AdminTestNode::new();
    add_three_peers(&node);
    *node.cluster.stats.lock().unwrap() = ClusterStats {
        frames: vec![("beat", 3, 300, 4, 400)],
        refused_handshakes: vec![("no certificate", 2)],
        protocol_violations: vec![("oversized", 1)],
        connections: 1,
        pulls_sent: 5,
        bytes_sent: 1000,
        ..ClusterStats::default()
    };
    let text = String::from_utf8(node.call("GET /metrics", Value::Null).await.body.to_vec()).unwrap();
    for line in [
        "tidegate_cluster_members{state=\"alive\"} 2",
        "tidegate_cluster_members{state=\"dead\"} 1",
        "tidegate_cluster_rtt_seconds{peer=\"node-2\",region=\"syd\",peer_region=\"syd\"} 0.280049",
        "tidegate_cluster_lag_revisions{peer=\"node-2\",region=\"syd\",peer_region=\"syd\"} 2",
        "tidegate_cluster_last_heard_seconds{peer=\"node-3\",region=\"fra\",peer_region=\"fra\"} 9",
        "tidegate_cluster_revision_number 42",
        "tidegate_cluster_connections 1",
        "tidegate_cluster_bytes_total{direction=\"sent\"} 1000",
        "tidegate_cluster_frames_total{kind=\"beat\",direction=\"received\"} 4",
        "tidegate_cluster_frame_bytes_total{kind=\"beat\",direction=\"sent\"} 300",
        "tidegate_cluster_refused_handshakes_total{reason=\"no certificate\"} 2",
        "tidegate_cluster_misbehaved_total{reason=\"oversized\"} 1",
        "tidegate_cluster_repairs_total 5",
        "tidegate_cluster_epochs_adopted_total 0",
    ] {
        assert!(text.lines().any(|line_on_page| line_on_page == line), "{line}\n{text}");
    }
    *node.cluster.peers.lock().unwrap() = vec![member("stopped", MemberState::Left)];
    let text = String::from_utf8(node.call("GET /metrics", Value::Null).await.body.to_vec()).unwrap();
    assert!(!text.contains("tidegate_cluster_lag_revisions{"), "{text}");
}
