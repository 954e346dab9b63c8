//! Commands and pages name a running rollout, and the history has its abort.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, free_address, released_program};
use crate::rollouts::on_call::{aborts_of, assert_has, lasting, output_of};
use crate::rollouts::{fill, publish, start};

const WAY_OUT: &str = "tidegate rollout abort wrong-port";
const MARK: &str = "with the changes of the rollout wrong-port";
const COMMANDS: [&str; 5] =
    ["cluster status --check", "history", "history restore --to 0s --dry-run", "tail --failures", "explain /orders"];
const PAGES: [&str; 5] = ["", "/history", "/requests", "/requests/failures", "/explain?url=/orders"];

fn page(node: &Node, path: &str) -> String {
    node.get(node.admin, &format!("/console{path}")).unwrap().text().to_string()
}

fn all_views(node: &Node) -> Vec<String> {
    [COMMANDS.map(|words| output_of(node, words)), PAGES.map(|path| page(node, path))].concat()
}

/// Returns the warning of `tail`, and its line for one request.
fn tailed(node: &Node) -> [String; 2] {
    let mut tail = node.command("tail").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let warning = BufReader::new(tail.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    node.get(node.proxy, "/orders").unwrap();
    let line = BufReader::new(tail.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    tail.kill().unwrap();
    tail.wait().unwrap();
    [warning, line]
}

#[test]
fn a_node_outside_the_stage_names_the_rollout_until_its_guard_aborts_it() {
    let (backend, fleet) = (Backend::responding_ok(), Fleet::start(2, |_| Vec::new()));
    let (asked, staged, closed) = (&fleet.nodes[0], &fleet.nodes[1], free_address().port());
    publish(asked, &backend);
    fill(asked, "wrong-port", &[("PATCH /services/orders", json!({"port": closed}))]);
    assert_eq!(fleet.cluster_view(0)["rollout"], Value::Null);
    start(asked, "wrong-port", json!([{"regions": ["region-1"], "seconds": 3_600}]));

    for view in all_views(asked) {
        assert_has(&view, WAY_OUT);
        assert_has(&view, "100% of the clients in region-1");
        assert!(!view.contains("In sync"));
    }
    for (text, heading) in
        [(output_of(asked, "explain /orders"), "Its clients get:"), (page(asked, PAGES[4]), "For the clients")]
    {
        let (old, new) = text.split_once(heading).unwrap();
        assert_has(old, &backend.address.to_string());
        assert_has(new, &format!(":{closed}"));
    }

    let [warning, line] = tailed(staged);
    assert!(warning.contains(WAY_OUT) && line.contains(" 502 ") && line.ends_with(MARK), "{warning} {line}");
    let [_, line] = tailed(asked);
    assert!(line.contains(" 200 ") && !line.contains("rollout"), "{line}");
    assert_has(&output_of(asked, "tail --failures"), MARK);
    assert_has(&page(asked, "/requests/failures"), "rollout wrong-port");

    fleet.until("the history lacks the abort", |_| {
        (0..20).for_each(|_| drop(staged.get(staged.proxy, "/orders")));
        !aborts_of(asked, "wrong-port").is_empty()
    });
    output_of(asked, "rollout abort wrong-port");
    let [entry] = aborts_of(asked, "wrong-port").try_into().unwrap();
    assert_eq!(
        [&entry["actor"], &entry["count"], &entry["drafted_by"]],
        [&Value::Null, &json!(0), &json!("anonymous")]
    );
    assert_has(&output_of(asked, "history"), "abort wrong-port: on the node");
    assert!(all_views(asked).iter().all(|view| !view.contains(WAY_OUT)));
}

#[test]
fn an_abort_that_two_nodes_store_has_one_entry_which_a_restore_passes() {
    let (backend, fleet) = (Backend::responding_ok(), Fleet::start(2, |_| Vec::new()));
    let node = &fleet.nodes[0];
    publish(node, &backend);
    let before = node.read("/history")["data"][0]["id"].take();
    fill(node, "next", &[("PATCH /services/orders", json!({"retries": 1}))]);
    start(node, "next", lasting());

    fleet.relay.cut(0, 1);
    for node in &fleet.nodes {
        node.admin_ok("PATCH", "/services/orders", &json!({"retries": 2}));
    }
    assert_ne!(aborts_of(node, "next"), aborts_of(&fleet.nodes[1], "next"));
    fleet.relay.heal();
    let changes = |node: &Node| node.read("/history?kind=services")["data"].take();
    fleet.until("the histories differ", |fleet| changes(node) == changes(&fleet.nodes[1]));

    assert_eq!(aborts_of(node, "next"), aborts_of(&fleet.nodes[1], "next"));
    let [entry] = aborts_of(node, "next").try_into().unwrap();
    assert_has(entry["reason"].as_str().unwrap(), "services 'orders' was written outside of the rollout");
    node.admin_ok("POST", &format!("/history/{}/restore", before.as_str().unwrap()), &json!({}));
    assert_eq!(node.read("/services/orders")["retries"], 0);
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn a_node_of_the_previous_release_reads_an_abort() {
        let released = released_program();
        let (backend, mut fleet) = (Backend::responding_ok(), Fleet::new(2, |_| Vec::new()));
        fleet.nodes[1].program = Some(released);
        let fleet = fleet.started();
        let (new, old) = (&fleet.nodes[0], &fleet.nodes[1]);
        let created = output_of(new, "rollout create first");
        assert!(!created.contains("too old"), "{created}");

        publish(new, &backend);
        fill(new, "next", &[("PATCH /services/orders", json!({"port": free_address().port()}))]);
        start(new, "next", lasting());
        assert_has(&tailed(new)[1], " 502 ");
        assert_has(&output_of(old, "tail --failures"), " 502 ");
        new.admin_ok("POST", "/rollouts/next/abort?wait=all", &json!({}));
        assert_has(&output_of(old, "history"), "abort next");
        assert_has(&output_of(old, "history restore --to 1h --yes"), "4 entities were changed");
    }
}
