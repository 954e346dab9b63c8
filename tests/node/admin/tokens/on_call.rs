//! A token with a scope is on call for its own routes, and learns nothing about others.

use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded, guarded_node, open_stream};
use crate::harness::backend::{Backend, response};
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, released_program};

/// Two nodes with the routes `/own` and `/own/alien`. The tokens ask the first node.
struct Teams {
    fleet: Fleet,
    root: TokenClient,
    own: TokenClient,
    _backend: Backend,
}

#[test]
fn a_team_sees_and_purges_only_its_own_traffic() {
    let teams = Teams::on(Fleet::start(2, |_| guarded()));
    teams.check_failures_and_traffic();
    teams.check_usage();
    teams.check_explanations();
    teams.check_commands_and_pages();
    teams.check_purges(1);
    teams.check_broken_body();
    teams.check_tail();
}

#[test]
fn a_team_restores_its_own_entities() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let own = root.issue("ci", "write", json!({"tags": ["own"]}));
    root.expect(200, "PUT /services/alien", &json!({"host": "a.test"}));
    for name in ["own", "guarded", "deleted"] {
        own.expect(200, &format!("PUT /services/{name}"), &json!({"host": "a.test", "tags": ["own"]}));
    }
    root.expect(200, "PUT /services/guarded/plugins/alien", &json!({"name": "key-auth"}));
    own.expect(200, "PUT /services/deleted/plugins/own", &json!({"name": "cors", "tags": ["own"]}));
    let restore = format!("POST /history/{}/restore", own.read("/history")["data"][0]["id"].as_str().unwrap());

    own.expect(200, "PATCH /services/own", &json!({"port": 81}));
    root.expect(200, "PATCH /services/own", &json!({"retries": 1}));
    root.expect(200, "PATCH /services/alien", &json!({"port": 81}));
    own.expect(204, "DELETE /services/deleted", &Value::Null);
    root.expect(204, "DELETE /services/guarded", &Value::Null);
    for (body, entries, retries, reason) in
        [(json!({"actor": "ci"}), 2, 1, "not_selected"), (json!({}), 3, 5, "dependent")]
    {
        let answer = without_aliens(own.expect(200, &restore, &body));
        // Without the operator's login, the service does not come back.
        assert_eq!([&answer["left_out"][0]["name"], &answer["left_out"][0]["reason"]], ["guarded", reason]);
        assert_eq!([&answer["entries"], &answer["left_out_count"]], [entries, 1], "{answer}");
        let service = own.read("/services/own");
        assert_eq!([&service["port"], &service["retries"], &root.read("/services/alien")["port"]], [80, retries, 81]);
        own.read("/services/deleted/plugins/own");
    }
    root.issue("reader", "read", json!({"tags": ["own"]})).expect(403, &restore, &json!({}));
}

#[track_caller]
fn without_aliens<T: ToString>(answer: T) -> T {
    assert!(!answer.to_string().contains("alien"), "{}", answer.to_string());
    answer
}

impl Teams {
    fn on(fleet: Fleet) -> Self {
        let backend = Backend::always(response(200, "Content-Type: text/plain\r\n", "ok"));
        let root = TokenClient::of(&fleet.nodes[0], ROOT);
        let own = root.issue("ci", "write", json!({"tags": ["own"]}));
        for (team, path) in [("own", "/own"), ("alien", "/own/alien")] {
            let put = |place: &str, mut body: Value| {
                body["tags"] = json!([team]);
                root.expect(200, &format!("PUT /services/{team}{place}"), &body);
            };
            put("", json!({"url": backend.url()}));
            put(&format!("/routes/{team}"), json!({"paths": [path]}));
            for (name, config) in [
                ("request-termination", json!({"trigger": "fail", "message": team})),
                ("rate-limiting", json!({"year": 1_000_000, "limit_by": "service"})),
                ("proxy-cache", json!({"strategy": "memory"})),
            ] {
                put(&format!("/plugins/{team}-{name}"), json!({"name": name, "config": config}));
            }
        }
        let code = "if kong.request.get_query_arg('stop') then kong.response.exit(403, {message = 'alien'}) end";
        root.expect(201, "POST /plugins", &json!({"name": "pre-function", "config": {"access": [code]}}));
        root.expect(201, "POST /plugins?wait=all", &json!({"name": "metering"}));
        Self { fleet, root, own, _backend: backend }
    }

    fn node(&self, number: usize) -> &Node {
        &self.fleet.nodes[number]
    }

    fn send(&self, node: usize, path: &str) -> u16 {
        self.node(node).get(self.node(node).proxy, path).unwrap().status
    }

    fn is_cached(&self, node: usize, path: &str) -> bool {
        self.node(node).get(self.node(node).proxy, path).unwrap().header("x-cache-status") == Some("Hit")
    }

    #[track_caller]
    fn rows(&self, path: &str) -> Vec<Value> {
        without_aliens(self.own.read(path))["data"].as_array().unwrap().clone()
    }

    fn check_failures_and_traffic(&self) {
        let paths = ["/own", "/own?stop=1", "/own?fail=1", "/own/alien", "/own/alien?fail=1", "/alien"];
        for node in 0..2 {
            assert_eq!(paths.map(|path| self.send(node, path)), [200, 403, 503, 200, 503, 404]);
        }
        let requests =
            |client: &TokenClient| client.read("/cluster/traffic/timeline?window=900")["total"]["requests"].take();
        self.fleet.until("the second does not end", |_| requests(&self.root) == 12);
        assert_eq!(requests(&self.own), 6);
        let routes = self.rows("/cluster/traffic?window=900");
        assert!(routes.len() == 1 && routes[0]["requests"] == 6, "{routes:?}");
        let alien = self.root.read("/routes/alien")["id"].as_str().unwrap().to_owned();
        for path in ["traffic?route=alien", &format!("traffic/timeline?route={alien}")] {
            self.own.expect(404, &format!("GET /cluster/{path}"), &Value::Null);
        }

        // Failures stay with their route when its name passes to another team.
        self.root.expect(200, "PATCH /routes/alien", &json!({"name": "alien-2"}));
        self.root.expect(200, "PATCH /routes/own?wait=all", &json!({"name": "alien"}));
        for (query, count) in [("", 4), ("size=1", 1), ("route=alien", 4), ("route=alien-2", 0), ("service=alien", 0)] {
            assert_eq!(self.rows(&format!("/cluster/failures?{query}")).len(), count, "{query}");
        }
        self.root.expect(200, "PATCH /routes/alien?wait=all", &json!({"name": "own"}));
        let plugin = |status: u16| self.rows(&format!("/cluster/failures?status={status}"))[0]["plugin"].take();
        assert_eq!([503, 403].map(plugin), [json!("request-termination"), Value::Null]);
        let nobody = self.root.issue("nobody", "read", json!({"tags": ["none"]}));
        assert_eq!((nobody.read("/cluster/failures")["data"].take(), requests(&nobody)), (json!([]), json!(0)));
    }

    fn check_usage(&self) {
        let of_service = self.root.read("/usage/report?from=0&by=route&service=own")["data"].take();
        assert!(of_service[0]["requests"].as_u64() >= Some(2), "{of_service}");
        assert_eq!(json!(self.rows("/usage/report?from=0&by=route")), of_service);
        for (path, count) in [("/report?service=alien", 0), ("?service=own", 1), ("?service=alien", 0)] {
            assert_eq!(self.rows(&format!("/usage{path}")).len(), count, "{path}");
        }
        for line in ["GET /usage/credits", "POST /usage/reset?service=own"] {
            self.own.expect(403, line, &json!({}));
        }
    }

    fn check_explanations(&self) {
        let explained = without_aliens(self.own.read("/debug/match?url=/own"));
        assert_eq!(explained["plugins"].as_array().unwrap().len(), 3, "{explained}");
        assert_eq!(explained["note"], "not visible to this token: further plugins that run");
        let refusal = without_aliens(self.own.expect(403, "GET /debug/match?url=/own/alien", &Value::Null));
        assert!(refusal.to_string().contains("'own' has a lower priority"), "{refusal}");
    }

    fn check_commands_and_pages(&self) {
        let file = self.node(0).prefix().join("token");
        std::fs::write(&file, &self.own.token).unwrap();
        for words in
            ["tail --failures --region region-1", "top", "explain /own", "usage --by route", "limits --service own"]
        {
            let output = self.node(0).command(words).arg("--token-file").arg(&file).output().unwrap();
            let text = without_aliens(String::from_utf8([output.stdout, output.stderr].concat()).unwrap());
            assert!(output.status.success() && text.contains("own"), "{words}: {text}");
        }
        for page in ["traffic", "traffic/own", "requests/failures", "explain?url=/own", "usage", "config/routes/own"] {
            // The console keeps the operator's answer for some seconds.
            let [_, response] =
                [&self.root, &self.own].map(|it| it.call(&format!("GET /console/{page}"), &Value::Null));
            assert_eq!(response.status, 200, "{page}");
            without_aliens(response.text());
        }
    }

    fn check_purges(&self, node: usize) {
        let hits = || ["/own/a", "/own/ab", "/own/b", "/own/alien"].map(|path| self.is_cached(node, path));
        hits();
        for (query, expected) in [
            ("url=/own/alien", [true; 4]),
            ("url=/own/a", [false, true, true, true]),
            ("prefix=/own/a", [false, false, true, true]),
            ("", [false, false, false, true]),
        ] {
            self.own.expect(204, &format!("DELETE /proxy-cache?wait=all&{query}"), &Value::Null);
            assert_eq!(hits(), expected, "{query}");
        }
        self.own.expect(403, &format!("GET /proxy-cache/{}", "0".repeat(64)), &Value::Null);
    }

    /// A failed `body_filter` is the fault of its plugin, not of the team's service.
    fn check_broken_body(&self) {
        let plugin = json!({"name": "post-function", "config": {"body_filter": ["error('broken')"]}});
        self.root.expect(200, "PUT /routes/own/plugins/broken", &plugin);
        assert!(self.node(0).get(self.node(0).proxy, "/own/broken").is_err());
        let failure = |client: &TokenClient| client.read("/cluster/failures?status=200")["data"][0].take();
        self.fleet.until("the failure is not kept", |_| failure(&self.root).is_object());
        assert_eq!(failure(&self.root)["plugin"], "post-function");
        assert_eq!(failure(&self.own)["answered_by"], "plugin");
        self.root.expect(204, "DELETE /plugins/broken?wait=all", &Value::Null);
    }

    /// An open stream follows the routes that join and leave the scope.
    fn check_tail(&self) {
        let lines = open_stream(self.node(0), "/cluster/tail", ("Kong-Admin-Token", &self.own.token));
        let (sender, events) = std::sync::mpsc::channel();
        let reader =
            std::thread::spawn(move || lines.take_while(|line| line != "0").try_for_each(|it| sender.send(it)));
        let follows = |own: &str, alien: &str| {
            for node in 0..2 {
                let region = format!("region-{node}");
                self.fleet.until("the stream has no request of a node", |_| {
                    assert_eq!([alien, "/alien", own].map(|path| self.send(node, path)), [200, 404, 200]);
                    events.try_iter().map(without_aliens).any(|event| event.contains(own) && event.contains(&region))
                });
            }
        };
        follows("/own", "/own/alien");
        self.root.expect(200, "PATCH /routes/own", &json!({"tags": ["alien"]}));
        self.root.expect(201, "POST /services/alien/routes?wait=all", &json!({"paths": ["/new"], "tags": ["own"]}));
        follows("/new", "/own/now-alien");
        self.root.expect(204, "DELETE /admin_tokens/ci", &Value::Null);
        reader.join().unwrap().unwrap();
    }
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn a_peer_of_the_last_release_shows_a_team_only_its_own_traffic() {
        let mut fleet = Fleet::new(2, |_| guarded());
        fleet.nodes[1].program = Some(released_program());
        let teams = Teams::on(fleet.started());
        teams.check_failures_and_traffic();
        teams.check_purges(0);
        teams.check_purges(1);
        teams.check_tail();
    }
}
