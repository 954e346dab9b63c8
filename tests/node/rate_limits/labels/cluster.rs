//! Labelled limits in a cluster, and beside nodes that know no labels.

use serde_json::{Value, json};

use crate::commands::hand_over::shop::restart;
use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::rate_limits::strict_automatic::until_settled;
use crate::rate_limits::usage::usage;

const TOO_OLD: &str = "the earlier version on node-1 knows no labels";

fn add_route(node: &Node, backend: &Backend) {
    node.write_everywhere("PUT", "/services/api", json!({"url": backend.url()}));
    node.write_everywhere("PUT", "/services/api/routes/all", json!({"paths": ["/"]}));
}

fn guard() -> Value {
    json!({"name": "request-termination.closed", "config": {"status_code": 403}})
}

#[track_caller]
fn assert_refused(node: &Node, method: &str, path: &str, body: &Value, reason: &str) {
    let response = node.admin(method, path, body).unwrap();
    assert!(response.status == 400 && response.text().contains(reason), "{}", response.text());
}

#[test]
fn three_labelled_limits_each_admit_their_number_through_a_reload() {
    let limits = [("a", 9, "forecast"), ("b", 14, "strict"), ("c", 20, "forecast")];
    let mut successors = Vec::new();
    let backend = Backend::responding_ok();
    let database = Server::shared().create_database();
    let fleet = Fleet::new(3, |_| settings_of(&database));
    fleet.clock.reserve(HOUR / 4, 24 * HOUR);
    let mut fleet = fleet.started();
    add_route(&fleet.nodes[0], &backend);
    for (label, limit, guarantee) in limits {
        let config = json!({
            "day": limit, "limit_by": "ip", "policy": "cluster", "guarantee": guarantee, "strict_wait_ms": 10_000,
        });
        let condition = format!("http.path.contains('{label}')");
        let plugin = json!({"name": format!("rate-limiting.{label}"), "config": config, "condition": condition});
        fleet.create("/services/api/plugins", plugin);
    }
    until_settled(&fleet, &[0, 1, 2]);

    // Each request goes to the next node.
    let send = |fleet: &Fleet, path: &str, count: usize, expected: u16| {
        for node in fleet.nodes.iter().cycle().take(count) {
            assert_eq!(node.status_of(path), expected, "{path} after {} requests", backend.request_count());
        }
    };
    let until_used = |fleet: &Fleet, used: [u64; 3]| {
        let mut expected = Vec::from_iter(limits.iter().zip(used).map(|(it, used)| format!("{} {used}", it.1)));
        expected.sort();
        fleet.until(&format!("the counts are not {expected:?}"), |fleet| {
            fleet.nodes.iter().all(|node| usage(node, "ip=127.0.0.1&service=api", &["limit", "used"]) == expected)
        });
    };
    send(&fleet, "/abc", 6, 200);
    successors.push(restart(&mut fleet.nodes[1]));
    until_settled(&fleet, &[0, 1, 2]);
    for (path, count, used) in [("/abc", 3, [9, 9, 9]), ("/bc", 5, [9, 14, 14]), ("/c", 6, [9, 14, 20])] {
        send(&fleet, path, count, 200);
        until_used(&fleet, used);
        send(&fleet, path, 3, 429);
    }
    until_used(&fleet, [9, 14, 20]);
    assert_eq!(backend.request_count(), 20);
    drop(successors);
}

#[test]
fn labels_wait_for_a_member_that_does_not_know_them() {
    let database = Server::shared().create_database();
    let mut fleet = Fleet::start(2, |_| settings_of(&database));
    fleet.nodes[0].admin_ok("PUT", "/plugins/earlier", &guard());
    fleet.nodes[0].admin_ok("PUT", "/plugins/plain", &json!({"name": "request-termination"}));

    // The record says that the second node has started again with 0.5.0, and is out of reach.
    fleet.until("a record is missing", |_| database.sql("SELECT count(*) FROM cluster_members") == "2");
    fleet.nodes[1].kill();
    database
        .sql("UPDATE cluster_members SET version = '0.5.0', incarnation = incarnation + 1 WHERE node_id = 'node-1'");
    let renamed = json!({"name": "request-termination.other"});
    fleet.until("the label is accepted", |fleet| {
        let response = fleet.nodes[0].admin("PATCH", "/plugins/plain?dry_run=true", &renamed).unwrap();
        response.text().contains(TOO_OLD)
    });

    let node = &fleet.nodes[0];
    assert_refused(node, "POST", "/plugins", &renamed, TOO_OLD);
    node.admin_ok("PATCH", "/plugins/earlier", &json!({"enabled": false}));
    assert_refused(node, "PATCH", "/plugins/earlier", &json!({"enabled": true}), TOO_OLD);
    node.admin_ok("DELETE", "/plugins/plain", &Value::Null);
    node.admin_ok("PATCH", "/plugins/earlier", &json!({"name": "request-termination", "enabled": true}));
}

mod upgrade {
    use super::*;
    use crate::commands::import_kong::shop::await_problem;
    use crate::harness::process::released_program;
    use crate::harness::time_limits::WAIT_MAX;

    fn refuses_labels_and_never_opens_a_route(settings: &[(String, String)]) {
        let backend = Backend::responding_ok();
        let mut fleet = Fleet::new(2, |_| settings.to_vec());
        fleet.nodes[1].program = Some(released_program());
        // The schema of the database is that of this release.
        fleet.nodes[0].import(r#"{"_format_version": "3.0"}"#);
        let mut fleet = fleet.started();
        add_route(&fleet.nodes[0], &backend);
        assert_refused(&fleet.nodes[0], "POST", "/plugins", &guard(), TOO_OLD);
        assert_refused(&fleet.nodes[1], "POST", "/plugins", &guard(), "not enabled");

        let run = |fleet: &mut Fleet, program| {
            assert_eq!(fleet.nodes[1].stop(WAIT_MAX), Some(0));
            fleet.nodes[1].program = program;
            fleet.nodes[1].start_ready();
            fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
        };
        run(&mut fleet, None);
        fleet.nodes[1].write_everywhere("PUT", "/plugins/guard", guard());
        assert_eq!([0, 1].map(|node| fleet.nodes[node].status_of("/")), [403, 403]);

        run(&mut fleet, Some(released_program()));
        assert_eq!([0, 1].map(|node| fleet.nodes[node].status_of("/")), [403, 500]);
        await_problem(&mut fleet.nodes[0], "'request-termination.closed' is missing on node-1", true);
        assert_eq!(backend.request_count(), 0);

        // The way out that the upgrade notes name.
        fleet.nodes[0].write_everywhere("PATCH", "/plugins/guard", json!({"name": "request-termination"}));
        assert_eq!([0, 1].map(|node| fleet.nodes[node].status_of("/")), [403, 403]);
    }

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn the_last_release_prevents_labels_and_fails_their_requests_after_a_rollback() {
        refuses_labels_and_never_opens_a_route(&[]);
        refuses_labels_and_never_opens_a_route(&settings_of(&Server::shared().create_database()));
    }
}
