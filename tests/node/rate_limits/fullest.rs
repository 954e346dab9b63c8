//! The fullest counters, `tidegate limits` and the limits page of the console show the limits that apply now.

use regex::Regex;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::credits::{embedded, fleet_with};
use crate::rate_limits::usage::{admitted, configuration, lines, usage};

fn fullest(node: &Node, size: usize, members: &[&str]) -> Vec<String> {
    lines(&node.read(&format!("/cluster/limits/fullest?size={size}")), members)
}

fn limit(name: &str, service: &str, config: Value) -> Value {
    json!({"name": "rate-limiting", "instance_name": name, "service": service, "config": config})
}

fn by_tenant(year: u64) -> Value {
    limit("tenants", "b", json!({"year": year, "limit_by": "header", "header_name": "X-Tenant", "policy": "cluster"}))
}

fn started(configuration: &Value) -> Node {
    let mut node = Node::new(embedded());
    node.import(&configuration.to_string());
    node.start_ready();
    node
}

fn restart(node: &mut Node) {
    assert_eq!(node.stop(WAIT_MAX), Some(0));
    node.start_ready();
}

/// Sends a request of the tenant `green`, and returns the status.
fn of_green(node: &Node) -> u16 {
    requests::get(node.proxy, "/b?apikey=bob", &[("X-Tenant", "green")]).status
}

fn page(node: &Node, query: &str) -> String {
    node.get(node.admin, &format!("/console/limits?{query}")).unwrap().text()
}

/// Sends the hidden fields of the first form with this action in `page`, and `more`. Returns the response's text.
fn submit(node: &Node, page: &str, action: &str, more: &[(&str, &str)]) -> String {
    let form =
        Regex::new(&format!(r#"(?s)<form[^>]* action="({action})"(.*?)</form>"#)).unwrap().captures(page).expect(page);
    let input = Regex::new(r#"<input type="hidden" name="([^"]*)" value="([^"]*)""#).unwrap();
    let fields = input.captures_iter(&form[2]).map(|it| (it[1].to_owned(), it[2].replace("&amp;", "&")));
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).extend_pairs(more).finish();
    let response = requests::send(node.admin, "POST", &form[1], &[], body);
    assert!(response.status < 400, "{}", response.text());
    response.text()
}

#[test]
fn counters_have_their_current_limit_and_their_name_also_after_a_restart() {
    let backend = Backend::responding_ok();
    let quota = limit("quota", "a", json!({"year": 2, "policy": "cluster"}));
    let mut node = started(&configuration(&backend, json!([quota, by_tenant(3)])));
    let check = |node: &Node, expected: &[&str]| {
        assert_eq!(fullest(node, 9, &["identifier", "used", "limit"]), expected);
        let of_node = node.read("/cluster/limits");
        let of_node = of_node["data"].as_array().unwrap().iter().map(|row| {
            let used = row["limit"].as_u64().unwrap() - row["remaining"].as_u64().unwrap();
            json!({"identifier": row["identifier"], "used": used, "limit": row["limit"]})
        });
        assert_eq!(lines(&json!({"data": Vec::from_iter(of_node)}), &["identifier", "used", "limit"]), expected);
    };
    let set =
        |node: &Node, name: &str, body: Value| node.admin_ok("PATCH", &format!("/plugins/{name}?wait=all"), &body);
    assert_eq!((admitted(&node, "/a", "ann", 3), admitted(&node, "/a", "bob", 3)), (2, 2));
    assert_eq!([(); 4].map(|()| of_green(&node)), [200, 200, 200, 429]);
    restart(&mut node);
    check(&node, &["ann 2 2", "bob 2 2", "null 3 3"]);
    let shown = page(&node, "");
    assert!(shown.contains(">Unknown<") && !shown.contains("All routes"), "{shown}");
    assert!(node.run("limits").contains("\nunknown "));
    assert_eq!(of_green(&node), 429);
    check(&node, &["ann 2 2", "bob 2 2", "g\u{2026} 3 3"]);

    set(&node, "quota", json!({"config": {"year": 1_000}}));
    set(&node, "tenants", json!({"config": {"year": 30}}));
    node.admin_ok("PATCH", "/consumers/bob?wait=all", &json!({"username": "rob"}));
    check(&node, &["ann 2 1000", "g\u{2026} 3 30", "rob 2 1000"]);
    assert_eq!(fullest(&node, 1, &["identifier"]), ["g\u{2026}"]);
    node.admin_ok("DELETE", "/consumers/ann?wait=all", &Value::Null);
    set(&node, "tenants", json!({"enabled": false}));
    check(&node, &["rob 2 1000"]);
    node.admin_ok("DELETE", "/plugins/quota?wait=all", &Value::Null);
    check(&node, &[]);
    restart(&mut node);
    check(&node, &[]);
}

#[test]
fn limits_per_node_and_in_shadow_mode_are_marked_on_every_node() {
    let backend = Backend::responding_ok();
    let trial = json!({"limit": [1], "window_size": [31_536_000], "window_type": "fixed", "shadow": true});
    let trial = json!({"name": "rate-limiting-advanced", "service": "b", "config": trial});
    let fleet =
        fleet_with(&configuration(&backend, json!([limit("quota", "a", json!({"year": 5})), trial])), &embedded());
    let (first, second) = (&fleet.nodes[0], &fleet.nodes[1]);
    assert_eq!((admitted(second, "/a", "ann", 6), admitted(first, "/a", "ann", 2)), (5, 2));
    assert_eq!(admitted(second, "/b", "bob", 3), 3);
    let shown = ["identifier", "policy", "shadow", "used", "limit"];
    assert_eq!(fullest(first, 9, &shown), ["ann local false 5 5", "bob local true 1 1"]);
    assert_eq!(usage(first, "consumer=bob&service=b", &["shadow"]), ["true"]);
    let table = first.run("limits");
    assert!(table.contains(" local (per node)  ") && table.contains(" local (per node), shadow "), "{table}");
    let shown = page(first, "");
    assert!(shown.contains("per year, per node") && shown.contains("Not enforced"), "{shown}");
    assert_eq!(shown.matches(">Full<").count(), 1, "{shown}");

    let form = first.get(first.admin, "/console/config/plugins/new?plugin=rate-limiting").unwrap().text();
    for (policy, is_warned) in [("local", true), ("cluster", false)] {
        let fields = [("config.hour", "5"), ("config.policy", policy), ("_step", "review")];
        let fields = [&fields[..], &[("config.sync_rate", "-1"), ("protocols", "http")]].concat();
        let review = submit(first, &form, r#"/console/config/plugins/new[^"]*"#, &fields);
        assert_eq!(review.contains("counts per node"), is_warned, "{review}");
    }
}

#[test]
fn the_console_finds_a_client_by_its_header_and_gives_and_revokes_a_credit() {
    let backend = Backend::responding_ok();
    let node = started(&configuration(&backend, json!([by_tenant(1), limit("quota", "a", json!({"year": 9}))])));
    assert_eq!([(); 2].map(|()| of_green(&node)), [200, 429]);
    let key = node.read("/key-auths/ann")["id"].as_str().unwrap().to_owned();
    for (query, used) in [
        ("q=green", "<strong>1</strong> of 1<"),
        ("q=X-Tenant:green", "<strong>1</strong> of 1<"),
        ("header=X-Tenant:green&service=b&period=year&consumer=", "<strong>1</strong> of 1<"),
        (&format!("q={key}"), "<strong>0</strong> of 9<"),
    ] {
        let shown = page(&node, query);
        let card = shown.split(r#"id="usage""#).nth(1).and_then(|rest| rest.split("</section>").next());
        assert!(card.is_some_and(|card| card.contains(used)), "{query}: {shown}");
    }

    let credit = || usage(&node, "header=X-Tenant:green", &["credit"]);
    let shown = page(&node, "q=green");
    (0..2).for_each(|_| _ = submit(&node, &shown, "/console/limits/credit", &[("amount", "2")]));
    assert_eq!(credit(), ["2"]);
    submit(&node, &page(&node, "q=green"), "/console/limits/credit", &[("amount", "2")]);
    assert_eq!((credit(), of_green(&node)), (vec!["4".to_owned()], 200));
    assert_eq!(fullest(&node, 9, &["used", "counted", "limit"]), ["0 2 1"]);
    for left in ["2", "0"] {
        submit(&node, &page(&node, ""), "/console/limits/credits/[^/]*/revoke", &[]);
        assert_eq!(credit(), [left]);
    }
    assert_eq!(of_green(&node), 429);
}
