//! `quota` on a real node: plans, what operators and customers see of them, and the end of a billing period.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::clock::HOUR;
use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Response;

/// A node with the plans `small` and `large`, and a service whose responses cost 4 units where the plan reads that.
struct Shop(Node);

impl Shop {
    fn post(&self, path: &str, body: Value) -> Value {
        self.0.admin_ok("POST", path, &body)
    }

    fn read(&self, path: &str) -> Value {
        self.0.read(path)
    }

    fn add_customer(&self, name: &str, plan: &str) {
        self.post("/consumers", json!({"username": name, "tags": ["billing-day:31"]}));
        self.post(&format!("/consumers/{name}/key-auth"), json!({"key": name}));
        self.post(&format!("/consumers/{name}/consumer_groups"), json!({"group": plan}));
    }

    fn call(&self, path: &str) -> Response {
        self.0.get(self.0.proxy, &format!("{path}?apikey=ann")).unwrap()
    }

    fn statuses<const N: usize>(&self, paths: [&str; N]) -> [u16; N] {
        paths.map(|path| self.call(path).status)
    }

    /// Returns a member of each limit, which the customer and the operator must read alike.
    fn usage(&self, member: &str) -> Vec<u64> {
        let column =
            |rows: &Value| Vec::from_iter(rows.as_array().unwrap().iter().map(|it| it[member].as_u64().unwrap()));
        let own = column(&self.call("/usage").json().unwrap()["limits"]);
        assert_eq!(own, column(&self.read("/consumers/ann/usage?service=api")["data"]), "{member}");
        own
    }
}

#[test]
fn plans_are_counted_shown_and_corrected() {
    let backend = Backend::always(response(200, "X-Cost: 4\r\n", ""));
    let mut shop = Shop(Node::started([("database", "embedded")]));
    // Days in Kolkata end at half past an hour of UTC.
    shop.0.clock.reserve(HOUR / 12, HOUR / 2);
    shop.post("/services", json!({"name": "api", "url": backend.url()}));
    shop.post("/plugins", json!({"name": "key-auth"}));
    for (name, tags) in [("one", &[][..]), ("five", &["cost:5"]), ("closed", &[]), ("usage", &["cost:9"])] {
        shop.post("/services/api/routes", json!({"name": name, "paths": [format!("/{name}")], "tags": tags}));
    }
    shop.post("/routes/closed/plugins", json!({"name": "request-termination"}));
    for (plan, calls, mode, cost_header) in [("small", 7, "hard", None), ("large", 20, "strict", Some("X-Cost"))] {
        let limits = json!([
            {"name": "calls", "limit": calls, "period": "month", "mode": mode},
            {"name": "included", "limit": 2, "period": "week", "mode": "soft"},
        ]);
        let config = json!({
            "limits": limits, "time_zone": "Asia/Kolkata", "anchor": "consumer", "usage_path": "/usage",
            "cost_header": cost_header,
        });
        shop.post("/consumer_groups", json!({"name": plan}));
        shop.post(&format!("/consumer_groups/{plan}/plugins"), json!({"name": "quota", "config": config}));
    }
    shop.add_customer("ann", "small");

    assert_eq!(shop.statuses(["/five", "/closed", "/five", "/one"]), [200, 503, 429, 200]);
    assert_eq!((shop.usage("used"), shop.usage("remaining")), (vec![6, 6], vec![1, 0]));
    operators_see_and_correct_a_limit_by_its_name(&shop);

    shop.0.admin_ok("DELETE", "/consumers/ann/consumer_groups/small", &Value::Null);
    shop.post("/consumers/ann/consumer_groups", json!({"group": "large"}));
    let settled = shop.call("/one");
    assert_eq!((settled.header("x-cost"), settled.header("x-ratelimit-remaining-calls")), (None, Some("9")));
    assert_eq!(shop.statuses(["/closed"]), [503]);
    assert_eq!(shop.0.stop(WAIT_MAX), Some(0));
    shop.0.start_ready();
    assert_eq!(shop.usage("used"), [11, 4]);
    assert_eq!(shop.statuses(["/five", "/five", "/five"]), [200, 200, 429]);

    let end_s = shop.usage("window_end")[0];
    shop.0.clock.set_offset(Duration::from_secs(end_s + 1) - std::time::UNIX_EPOCH.elapsed().unwrap());
    shop.0.wait_for("the next period admits nothing", WAIT_MAX, |node| {
        node.get(node.proxy, "/five?apikey=ann").is_ok_and(|response| response.status == 200)
    });
    assert_eq!((shop.usage("window_start")[0], shop.usage("used")[0]), (end_s, 4));

    shop.0.admin_ok("DELETE", "/consumers/ann", &Value::Null);
    assert_eq!(shop.statuses(["/usage"]), [401]);
    shop.add_customer("ann", "small");
    assert_eq!(shop.usage("used"), [0, 0], "a new consumer with the same name has counters of its own");
    a_shadow_counts_apart(&shop);
}

fn operators_see_and_correct_a_limit_by_its_name(shop: &Shop) {
    let (ends, fullest) = (shop.usage("window_end"), shop.read("/cluster/limits/fullest"));
    let rows = fullest["data"].as_array().unwrap().iter();
    let rows =
        Vec::from_iter(rows.map(|row| json!([row["identifier"], row["period"], row["limit"], row["window_end"]])));
    assert_eq!(json!(rows), json!([["ann (included)", "week", 2, ends[1]], ["ann (calls)", "month", 7, ends[0]]]));
    assert_eq!(ends[0] % 86_400, 18 * 3_600 + 1_800);
    for path in ["/console/limits", "/console/limits?consumer=ann"] {
        assert!(shop.0.get(shop.0.admin, path).unwrap().text().contains("included"), "{path}");
    }
    assert!(shop.read("/debug/match?url=/one&consumer=ann").to_string().contains("quota"));
    let mut command = shop.0.command("limits --consumer ann --unit calls");
    let table = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert!(table.contains("ann (calls)") && !table.contains("included"), "{table}");

    shop.post("/consumers/ann/usage/credit", json!({"unit": "calls", "amount": 4}));
    assert_eq!(shop.statuses(["/five", "/one"]), [200, 429]);
    shop.post("/consumers/ann/usage/reset", json!({"period": "week"}));
    assert_eq!(shop.usage("used"), [7, 0]);
}

fn a_shadow_counts_apart(shop: &Shop) {
    let config = json!({"limits": [{"name": "calls", "limit": 1, "period": "month"}], "shadow": true});
    shop.post("/routes/one/plugins", json!({"name": "quota", "config": config}));
    assert_eq!(shop.statuses(["/one"; 2]), [200; 2]);
    assert_eq!(shop.call("/one").header("ratelimit-remaining"), Some("4"));
    let listed = shop.read("/cluster/limits/shadow")["data"][0].clone();
    assert_eq!((&listed["identifier"], &listed["requests"]), (&json!("ann (calls)"), &json!(2)));
}
