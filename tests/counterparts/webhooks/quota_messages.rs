//! Which messages `quota` sends about whom, and what a broken receiver does to them.

use std::collections::HashSet;
use std::io::{BufReader, Read, Write};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use serde_json::{Value, json};

use crate::counterparts::python;
use crate::harness::backend::{Backend, read_head, response};
use crate::harness::clock::HOUR;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::usage::{admitted, lines, usage};
use crate::scenario::client::Response;

const SECRET: &str = "whsec_dGhlIHNlY3JldCBvZiBhIHRlc3QsIDMyIGJ5dGVzID8=";

/// A node with the consumer `ann`, routes that cost 1, 35 and 100 units, and a receiver.
struct Shop {
    node: Node,
    _service: Backend,
    receiver: Backend,
    /// The status line of the receiver, with further headers.
    answer: Arc<Mutex<&'static str>>,
    /// The headers and the body of each.
    attempts: mpsc::Receiver<(Value, String)>,
    ids: HashSet<String>,
}

impl Shop {
    fn new(authentication: &Value) -> Self {
        let answer = Arc::new(Mutex::new("200 OK"));
        let (sender, attempts) = mpsc::channel();
        let shared = Arc::clone(&answer);
        let receiver = Backend::with_handler(move |mut stream| {
            let mut reader = BufReader::new(stream.try_clone().unwrap());
            while let Some(head) = read_head(&mut reader) {
                let mut body = String::new();
                (&mut reader).take(head.length).read_to_string(&mut body).unwrap();
                let _ = write!(stream, "HTTP/1.1 {}\r\nContent-Length: 0\r\n\r\n", shared.lock().unwrap());
                let lines = head.text.lines().filter_map(|line| line.split_once(": "));
                let _ = sender.send((lines.map(|(name, value)| (name.to_lowercase(), value)).collect(), body));
            }
        });

        let node = Node::started([("database", "embedded")]);
        node.clock.reserve(HOUR / 30, 24 * HOUR);
        let service = Backend::responding_ok();
        node.admin_ok("POST", "/services", &json!({"name": "s", "url": service.url()}));
        for cost in [1, 35, 100] {
            let route = json!({"paths": [format!("/{cost}")], "tags": [format!("cost:{cost}")]});
            node.admin_ok("POST", "/services/s/routes", &route);
        }
        node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
        node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "ann"}));
        node.admin_ok("POST", "/plugins", authentication);
        Self { node, _service: service, receiver, answer, attempts, ids: HashSet::new() }
    }

    fn with_keys() -> Self {
        Self::new(&json!({"name": "key-auth"}))
    }

    fn plan(&self, limit: u64) -> Value {
        let notify = json!({"url": self.receiver.url(), "secret": SECRET, "at": [100]});
        json!({"name": "quota", "config": {"limits": [{"limit": limit, "period": "month"}], "notify": notify}})
    }

    fn write(&self, plan: &Value) -> Response {
        let response = self.node.admin("PUT", "/plugins/00000000-0000-4000-8000-000000000001", plan).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        response
    }

    fn attempt(&self) -> (Value, String) {
        self.attempts.recv_timeout(WAIT_MAX).unwrap()
    }

    /// Returns `data` of the next message, which must have a new id.
    fn data(&mut self) -> Value {
        let (headers, body) = self.attempt();
        assert!(self.ids.insert(headers["webhook-id"].to_string()), "{body}");
        serde_json::from_str::<Value>(&body).unwrap()["data"].take()
    }

    /// Returns the name, the limit, the credit, the usage and `refused` of the next message.
    fn message(&mut self) -> Value {
        let data = self.data();
        json!([data["consumer"]["username"], data["limit"], data["credit"], data["used"], data["refused"]])
    }

    /// Waits until `cluster status --check` fails with this text, or with `None` until it passes.
    fn wait_for_status(&mut self, problem: Option<&str>) {
        self.node.wait_for(&format!("the status is not {problem:?}"), WAIT_MAX, |node| {
            let output = node.command("cluster status --check").output().unwrap();
            output.status.success() == problem.is_none() && format!("{output:?}").contains(problem.unwrap_or_default())
        });
    }
}

#[test]
fn a_refusal_another_limit_and_a_credit_each_have_one_message() {
    let mut shop = Shop::with_keys();
    shop.write(&shop.plan(100));
    assert_eq!(admitted(&shop.node, "/35", "ann", 5), 2);
    assert_eq!(shop.message(), json!(["ann", 100, 0, 70, true]));
    assert_eq!(admitted(&shop.node, "/1", "ann", 33), 30);
    assert_eq!(shop.message(), json!(["ann", 100, 0, 100, false]));

    shop.write(&shop.plan(1_000));
    assert_eq!(admitted(&shop.node, "/100", "ann", 11), 9);
    assert_eq!(shop.message(), json!(["ann", 1_000, 0, 1_000, false]));

    shop.node.admin_ok("POST", "/consumers/ann/usage/credit", &json!({"amount": 200}));
    assert_eq!(admitted(&shop.node, "/100", "ann", 4), 2);
    assert_eq!(shop.message(), json!(["ann", 1_000, 200, 1_000, false]));
}

#[test]
fn the_message_of_an_aborted_rollout_does_not_replace_the_true_one() {
    let mut shop = Shop::with_keys();
    shop.write(&shop.plan(300));
    let write = ("PUT /plugins/00000000-0000-4000-8000-000000000001", shop.plan(100));
    crate::rollouts::fill(&shop.node, "lower", &[write]);
    crate::rollouts::start(&shop.node, "lower", json!([{"percent": 100, "seconds": 600}]));
    assert_eq!(admitted(&shop.node, "/100", "ann", 2), 1);
    assert_eq!(shop.message(), json!(["ann", 100, 0, 100, false]));

    shop.node.admin_ok("POST", "/rollouts/lower/abort?wait=all", &json!({}));
    assert_eq!(admitted(&shop.node, "/100", "ann", 3), 2);
    assert_eq!(shop.message(), json!(["ann", 300, 0, 300, false]));
}

#[test]
fn a_message_outlasts_its_window_and_its_process_and_the_next_period_follows_on() {
    let mut shop = Shop::with_keys();
    *shop.answer.lock().unwrap() = "503 X\r\nRetry-After: 3600";
    shop.node.admin_ok("PATCH", "/consumers/ann", &json!({"tags": ["billing-day:5"]}));
    let mut plan = shop.plan(100);
    plan["config"]["anchor"] = "consumer".into();
    shop.write(&plan);
    assert_eq!(admitted(&shop.node, "/100", "ann", 1), 1);
    let first = shop.data();
    shop.node.admin_ok("PATCH", "/consumers/ann", &json!({"tags": ["billing-day:20"]}));
    shop.node.wait_for("the message is not saved", WAIT_MAX, |node| node.prefix().join("quota-messages.json").exists());
    shop.node.kill();

    let end_s = first["window_end"].as_u64().unwrap();
    shop.node.clock.set_offset(Duration::from_secs(end_s + 86_400) - std::time::UNIX_EPOCH.elapsed().unwrap());
    *shop.answer.lock().unwrap() = "200 OK";
    shop.node.start_ready();
    let first_id = std::mem::take(&mut shop.ids);
    assert_eq!((shop.data(), &shop.ids), (first, &first_id));

    assert_eq!(admitted(&shop.node, "/100", "ann", 1), 1);
    let next = shop.data();
    assert_eq!(json!([next["window_start"], next["window_end"]]), json!([end_s, end_s + 15 * 86_400]));
}

#[test]
fn a_reference_without_a_valid_value_fails_no_request_and_a_short_secret_still_signs() {
    let mut verifier = python::script("webhooks/receiver.py");
    let mut shop = Shop::with_keys();
    for (limit, field, variable, problem) in
        [(1, "secret", "quota-secret", "QUOTA_SECRET is not set"), (2, "url", "tidegate-database", "notify.url refers")]
    {
        let mut plan = shop.plan(limit);
        plan["config"]["notify"][field] = format!("{{vault://env/{variable}}}").into();
        assert!(shop.write(&plan).header("warning").unwrap().contains(&format!("notify.{field} has no valid value")));
        assert_eq!(admitted(&shop.node, "/1", "ann", 3), 1);
        shop.wait_for_status(Some(problem));
    }

    let mut plan = shop.plan(2);
    plan["config"]["notify"]["secret"] = "changeme".into();
    assert!(shop.write(&plan).header("warning").unwrap().contains("fewer than 24 bytes"));
    let (headers, body) = shop.attempt();
    assert_eq!(python::json_output(verifier.args(["changeme", &headers.to_string(), &body]))["data"]["threshold"], 100);
    assert_ne!(shop.attempt().0["webhook-id"], headers["webhook-id"]);
    shop.wait_for_status(None);
    assert_eq!(shop.write(&shop.plan(2)).header("warning"), None);
}

#[test]
fn status_410_stops_the_attempts_until_the_plugin_is_written() {
    let mut shop = Shop::with_keys();
    *shop.answer.lock().unwrap() = "410 Gone";
    shop.write(&shop.plan(100));
    assert_eq!(admitted(&shop.node, "/35", "ann", 3), 2);
    shop.attempt();
    shop.wait_for_status(Some("status 410"));
    assert_eq!(admitted(&shop.node, "/1", "ann", 31), 30);
    let saved = shop.node.prefix().join("quota-messages.json");
    let has_both = |_: &mut Node| std::fs::read_to_string(&saved).is_ok_and(|text| text.matches("msg_").count() == 2);
    shop.node.wait_for("the messages do not wait", WAIT_MAX, has_both);
    assert!(shop.attempts.try_recv().is_err());

    *shop.answer.lock().unwrap() = "200 OK";
    shop.write(&shop.plan(1_000));
    assert_ne!(shop.message(), shop.message());
    shop.wait_for_status(None);
}

#[test]
fn the_next_attempt_waits_for_retry_after() {
    let shop = Shop::with_keys();
    *shop.answer.lock().unwrap() = "429 X\r\nRetry-After: 3";
    shop.write(&shop.plan(100));
    assert_eq!(admitted(&shop.node, "/100", "ann", 1), 1);
    let [first_s, second_s] =
        [(); 2].map(|()| shop.attempt().0["webhook-timestamp"].as_str().unwrap().parse::<u64>().unwrap());
    assert!(second_s >= first_s + 3, "{first_s} {second_s}");
}

/// Returns a provider whose tokens are `USER-GROUP`. Its answer is both the discovery document and the user info.
fn provider() -> Backend {
    Backend::answering(|request| {
        let url = format!("http://{}", request.server);
        let token = request.head.lines().find_map(|line| line.split_once("Bearer ")?.1.split_once('-'));
        let (user, group) = token.unwrap_or_default();
        let body = json!({"issuer": url, "userinfo_endpoint": url, "sub": user, "plan": [group]}).to_string();
        response(200, "Content-Type: application/json\r\n", &body)
    })
}

#[test]
fn users_of_tokens_get_messages_usage_and_credits_with_and_without_a_consumer() {
    for mode in ["hard", "strict"] {
        let provider = provider();
        let config = json!({
            "issuer": provider.url(), "auth_methods": ["userinfo"], "consumer_groups_claim": ["plan"],
            "consumer_claim": ["sub"], "consumer_optional": true,
        });
        let mut shop = Shop::new(&json!({"name": "openid-connect", "config": config}));
        shop.write(&shop.plan(50));
        for (group, limit) in [("small", 100), ("large", 200)] {
            let mut plan = shop.plan(limit);
            plan["config"]["limits"][0]["mode"] = mode.into();
            shop.node.admin_ok("POST", "/consumer_groups", &json!({"name": group}));
            shop.node.admin_ok("POST", &format!("/consumer_groups/{group}/plugins"), &plan);
        }
        for (user, group, limit) in [("ann", "large", 200), ("zoe", "small", 100)] {
            a_user_is_a_customer(&mut shop, (user, group), limit);
        }
        let unknown = shop.node.admin("POST", "/consumers/zoey/usage/credit", &json!({"amount": 1})).unwrap();
        assert_eq!(unknown.status, 404);
        let fullest = shop.node.read("/cluster/limits/fullest");
        assert_eq!(fullest["data"].as_array().unwrap().len(), 2, "{mode}: {fullest}");
    }
}

fn a_user_is_a_customer(shop: &mut Shop, (user, group): (&str, &str), limit: usize) {
    let proxy = shop.node.proxy;
    let status = || requests::get(proxy, "/100", &[("Authorization", &format!("Bearer {user}-{group}"))]).status;
    let served = || 100 * (0..3).filter(|_| status() == 200).count();
    assert_eq!(served(), limit);
    let customer = shop.data()["consumer"].take();
    assert_eq!(json!([customer["username"], customer["custom_id"]]), json!([user, (user != "ann").then_some(user)]));
    for key in [user, customer["id"].as_str().unwrap()] {
        assert_eq!(usage(&shop.node, &format!("consumer={key}"), &["limit", "used"]), [format!("{limit} {limit}")]);
    }

    let credited = shop.node.admin_ok("POST", &format!("/consumers/{user}/usage/credit"), &json!({"amount": 100}));
    assert_eq!(lines(&credited, &["limit", "remaining"]), [format!("{limit} 100")]);
    assert_eq!(usage(&shop.node, &format!("consumer={user}"), &["limit", "remaining"]), [format!("{limit} 100")]);
    assert_eq!(served(), 100);
    assert_eq!(usage(&shop.node, &format!("consumer={user}"), &["limit", "remaining"]), [format!("{limit} 0")]);
    assert_eq!(shop.message(), json!([user, limit, 100, limit, false]));
    let credits = shop.node.read(&format!("/consumers/{user}/usage/credits"));
    assert_eq!(lines(&credits, &["amount", "state"]), ["100 active"]);
}
