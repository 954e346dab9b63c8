//! A team looks after its customers on the plans of an operator, and learns nothing about those of another team.

use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;

/// The teams `own` and `alien`. Each has a service and a route of its name, and the customer `TEAM-ann` with that key.
/// The groups `free` and `pro` are those of `own`, and `alien-gold` is that of `alien`. All plugins are the operator's.
struct TwoTeams {
    node: Node,
    backend: Backend,
    root: TokenClient,
    own: TokenClient,
}

impl TwoTeams {
    fn open() -> Self {
        let node = guarded_node();
        let root = TokenClient::of(&node, ROOT);
        let backend = Backend::responding_ok();
        let own = root.issue("own", "write", json!({"tags": ["own"]}));
        let teams = Self { node, backend, root, own };

        teams.post("/plugins", &json!({"name": "key-auth"}));
        for (team, group, limit) in [("own", "free", 2), ("own", "pro", 100), ("alien", "alien-gold", 777)] {
            teams.post("/consumer_groups", &json!({"name": group, "tags": [team]}));
            teams.post(&format!("/consumer_groups/{group}/plugins"), &quota("monthly", limit));
        }
        for (team, group) in [("own", "free"), ("alien", "alien-gold")] {
            let customer = format!("{team}-ann");
            teams.post("/services", &json!({"name": team, "url": teams.backend.url(), "tags": [team]}));
            teams.post(&format!("/services/{team}/routes"), &json!({"paths": [format!("/{team}")], "tags": [team]}));
            teams.post("/consumers", &json!({"username": customer, "custom_id": format!("{team}-1"), "tags": [team]}));
            teams.post(&format!("/consumers/{customer}/key-auth"), &json!({"key": customer}));
            teams.post(&format!("/consumers/{customer}/consumer_groups"), &json!({"group": group}));
        }
        teams
    }

    #[track_caller]
    fn post(&self, path: &str, body: &Value) -> Value {
        self.root.expect(201, &format!("POST {path}"), body)
    }

    fn status(&self, customer: &str, path: &str) -> u16 {
        requests::get(self.node.proxy, path, &[("apikey", customer)]).status
    }

    fn groups(&self) -> Value {
        columns(&self.own.read("/consumers/own-ann/consumer_groups"), &["name"])
    }

    /// Returns all that a command of the team prints.
    #[track_caller]
    fn run(&self, words: &str) -> String {
        let file = self.node.prefix().join("token");
        std::fs::write(&file, &self.own.token).unwrap();
        let output = self.node.command(words).arg("--token-file").arg(&file).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{words}: {text}");
        text
    }
}

fn quota(name: &str, limit: u32) -> Value {
    json!({"name": "quota", "config": {"limits": [{"name": name, "limit": limit, "period": "month"}]}})
}

fn rate_limit() -> Value {
    json!({"name": "rate-limiting", "instance_name": "alien-guard", "config": {"year": 500}})
}

fn columns(list: &Value, names: &[&str]) -> Value {
    let rows = list["data"].as_array().unwrap().iter();
    rows.map(|row| Value::from_iter(names.iter().map(|name| row[name].clone()))).collect()
}

const JOIN: &str = "POST /consumers/own-ann/consumer_groups";
const LEAVE_FREE: &str = "DELETE /consumers/own-ann/consumer_groups/free";

#[test]
fn a_team_changes_the_plan_of_its_customer_but_frees_it_from_nothing() {
    let teams = TwoTeams::open();
    let TwoTeams { root, own, .. } = &teams;
    teams.post("/consumer_groups/free/plugins", &rate_limit());
    assert_eq!([(); 3].map(|()| teams.status("own-ann", "/own")), [200, 200, 429]);

    // None of these groups takes the place of a plan.
    let mut shadow = quota("monthly", 9);
    shadow["config"]["shadow"] = true.into();
    let mut of_one_service = quota("monthly", 9);
    of_one_service["service"] = json!({"name": "alien"});
    let mut disabled = quota("monthly", 9);
    disabled["enabled"] = false.into();
    for (group, plugin) in [("shadow", shadow), ("narrow", of_one_service), ("off", disabled)] {
        own.expect(201, "POST /consumer_groups", &json!({"name": group, "tags": ["own"]}));
        teams.post(&format!("/consumer_groups/{group}/plugins"), &plugin);
        own.expect(201, JOIN, &json!({"group": group}));
        own.is_refused(LEAVE_FREE, &Value::Null, "first add it to another group");
        root.expect(204, &format!("DELETE /consumer_groups/{group}"), &Value::Null);
    }
    own.expect(404, JOIN, &json!({"group": "alien-gold"}));

    // A restriction of the old plan stops the change at its first step, until the new plan has one as strict.
    let restriction = |allow: &str| json!({"name": "ip-restriction", "config": {"allow": [allow]}});
    teams.post("/consumer_groups/free/plugins", &restriction("127.0.0.0/24"));
    own.is_refused(JOIN, &json!({"group": "pro"}), "does not take over a plugin ip-restriction");
    let of_pro = teams.post("/consumer_groups/pro/plugins", &restriction("127.0.0.0/8"));
    own.is_refused(JOIN, &json!({"group": "pro"}), "would keep the quota of the group 'free'");
    assert_eq!(teams.groups(), json!([["free"]]));
    root.expect(200, &format!("PATCH /plugins/{}", of_pro["id"].as_str().unwrap()), &restriction("127.0.0.0/24"));

    own.expect(201, JOIN, &json!({"group": "pro"}));
    own.is_refused("DELETE /consumers/own-ann/consumer_groups", &Value::Null, "outside the scope");
    own.expect(204, LEAVE_FREE, &Value::Null);
    assert_eq!(teams.status("own-ann", "/own"), 200);
    own.is_refused("DELETE /consumer_groups/pro/consumers", &Value::Null, "outside the scope");

    let downgrade = json!([
        {"method": "DELETE", "path": "/consumers/own-ann/consumer_groups/pro"},
        {"method": "POST", "path": "/consumers/own-ann/consumer_groups", "body": {"group": "free"}},
    ]);
    root.issue("support", "consumers", json!({"tags": ["own"]})).expect(200, "POST /batch", &downgrade);
    assert_eq!((teams.groups(), teams.status("own-ann", "/own")), (json!([["free"]]), 429));
    own.expect(204, "DELETE /consumers/own-ann", &Value::Null);
}

#[test]
fn a_team_gives_no_credit_on_a_limit_that_replaces_that_of_an_operator() {
    let teams = TwoTeams::open();
    teams.post("/plugins", &rate_limit());
    let stricter = json!({"name": "rate-limiting", "config": {"year": 5}, "tags": ["own"]});
    teams.own.expect(201, "POST /services/own/plugins", &stricter);

    let credit = "POST /usage/credit?amount=1000&consumer=own-ann&period=year";
    teams.own.is_refused(credit, &json!({}), "replace no operator's limit");
}

#[test]
fn a_team_reads_the_limits_of_its_customer_and_gives_credit_only_on_its_plan() {
    let teams = TwoTeams::open();
    let TwoTeams { root, own, .. } = &teams;
    teams.post("/plugins", &rate_limit());
    teams.post("/services/alien/plugins", &json!({"name": "rate-limiting", "config": {"day": 777}}));
    assert_eq!(["/own", "/alien", "/own"].map(|path| teams.status("own-ann", path)), [200, 200, 429]);
    assert_eq!(teams.status("alien-ann", "/own"), 200);

    let usage = own.read("/consumers/own-ann/usage");
    assert_eq!(columns(&usage, &["period", "limit"]), json!([["month", 2], ["year", 500]]));
    assert!(!usage.to_string().contains("alien"), "{usage}");
    assert_eq!(own.read("/usage?consumer=alien-ann")["data"], json!([]));

    let credit = |arguments: &str| format!("POST /usage/credit?amount=1&{arguments}");
    own.is_refused(&credit("consumer=own-ann&period=year"), &json!({}), "own plugins and groups");
    own.is_refused(&credit("service=own"), &json!({}), "add the argument consumer");
    let hidden =
        [credit("consumer=alien-ann"), credit("consumer=nobody")].map(|line| own.expect(404, &line, &json!({})));
    assert_eq!(hidden[0], hidden[1]);
    own.expect(404, &credit("consumer=own-ann&period=day"), &json!({}));
    root.issue("look", "read", json!({"tags": ["own"]})).expect(403, &credit("consumer=own-ann"), &json!({}));
    assert_eq!(root.read("/usage/credits")["data"], json!([]));

    // The operator has used the same key.
    let of_operator = "limits credit 5 --consumer alien-ann --period month --idempotency-key k";
    assert!(teams.node.command(of_operator).output().unwrap().status.success());
    for _ in 0..2 {
        teams.run("limits credit 1 --consumer own-ann --period month --idempotency-key k");
    }
    assert_eq!([(); 2].map(|()| teams.status("own-ann", "/own")), [200, 429]);
    assert!(teams.run("limits --consumer own-ann").contains("own-ann (monthly)"));
    let page = own.visit(&own.sign_in(), "/console/limits?q=own-ann").text();
    assert!(page.contains(">Credit<") && !page.contains(">Reset<") && !page.contains("alien"), "{page}");

    // A quota that outranks the plan on the other team's service has the same counter, so a credit would raise it too.
    let mut shared = quota("monthly", 777);
    shared["consumer"] = json!({"username": "own-ann"});
    teams.post("/services/alien/plugins", &shared);
    own.is_refused(&credit("consumer=own-ann&period=month&service=own"), &json!({}), "share no counter");
}

#[test]
fn a_team_reads_only_the_statements_of_its_present_customers() {
    let mut teams = TwoTeams::open();
    let mut stacked = quota("alien-exports", 777);
    stacked["config"]["stack"] = true.into();
    teams.post("/services/alien/plugins", &stacked);
    for name in ["own-bob", "own-cy", "own-gone"] {
        teams.post("/consumers", &json!({"username": name, "custom_id": format!("{name}-1"), "tags": ["own"]}));
        teams.post(&format!("/consumers/{name}/key-auth"), &json!({"key": name}));
        teams.post(&format!("/consumers/{name}/consumer_groups"), &json!({"group": "pro"}));
    }
    for customer in ["own-ann", "own-bob", "own-cy", "own-gone", "alien-ann"] {
        assert_eq!(teams.status(customer, "/alien"), 200);
    }
    let TwoTeams { node, root, .. } = &mut teams;
    let is_recorded = |_: &mut Node| columns(&root.read("/usage/statements"), &["used"]) == json!(vec![[1]; 10]);
    node.wait_for("the usage is not recorded", WAIT_MAX, is_recorded);

    // The team takes the `custom_id` and the id of a deleted customer of the other team.
    let TwoTeams { root, own, .. } = &teams;
    let alien_id = root.read("/consumers/alien-ann")["id"].as_str().unwrap().to_owned();
    for key in ["alien-ann", "alien-1", &alien_id] {
        own.expect(400, &format!("GET /usage/statements?consumer={key}"), &Value::Null);
    }
    root.expect(204, "DELETE /consumers/alien-ann", &Value::Null);
    root.expect(200, "POST /erasures", &json!({"consumer": "own-gone"}));
    own.expect(201, "POST /consumers", &json!({"custom_id": "alien-1", "tags": ["own"]}));
    own.expect(201, "POST /consumers", &json!({"id": alien_id, "username": "own-heir", "tags": ["own"]}));
    for key in ["alien-1", "own-heir"] {
        assert_eq!(own.read(&format!("/usage/statements?consumer={key}"))["data"], json!([]), "{key}");
    }

    let mut rows = Vec::new();
    let mut next = Some("/usage/statements?size=1".to_owned());
    while let Some(path) = next {
        let page = own.read(&path);
        rows.extend(columns(&page, &["username", "plan", "used"]).as_array().unwrap().iter().map(Value::to_string));
        next = page["next"].as_str().map(str::to_owned);
    }
    rows.sort();
    assert_eq!(rows, [r#"["own-ann","free",1]"#, r#"["own-bob","pro",1]"#, r#"["own-cy","pro",1]"#]);

    for (query, status) in [("plan=alien-gold", 400), ("limit=other", 400), ("plan=pro", 200)] {
        let answer = own.expect(status, &format!("GET /usage/statements?{query}"), &Value::Null);
        assert!(!answer.to_string().contains("exports"), "{query}: {answer}");
    }
    let page = own.visit(&own.sign_in(), "/console/config/consumers/own-ann").text();
    for text in [teams.run("usage statements"), teams.run("usage statements --csv"), page] {
        assert!(text.contains("monthly") && !text.contains("exports") && !text.contains("gold"), "{text}");
    }
}
