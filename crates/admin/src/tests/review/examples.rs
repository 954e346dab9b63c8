//! Random routes, some with a login, are changed. The router of the data plane judges the warnings.

use http::HeaderMap;
use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::router::RouteQuery;
use tidegate_core::testing::search::Seeds;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::compiled::Snapshot;

use crate::tests::AdminTestNode;
use crate::tests::review::warnings;

const ROUTES: usize = 6;
const WRITES: usize = 40;
const HOSTS: [&str; 4] = ["a.test", "b.test", "*.test", "a.*"];
const PATHS: [&str; 9] = ["/", "/a", "/a/", "/a/b", "/ab", "~/a$", "~/(a|b)/c", "~/a/\\d+", "~/[a-z]+/c"];
const PROBED_PATHS: [&str; 6] = ["/", "/a", "/a/b", "/ab", "/a/1", "/b/c"];

#[tokio::test]
async fn random_routes_have_true_examples_and_no_silent_opening() {
    let mut seeds = Seeds::search(0..6);
    let mut examples = 0;
    for seed in &mut seeds {
        examples += play(Random(seed)).await;
    }
    assert!(examples >= 20 || !seeds.is_representative(), "{examples} examples");
}

/// Returns the number of checked examples.
async fn play(mut random: Random) -> usize {
    let node = AdminTestNode::new();
    node.create("/services", json!({"name": "app", "host": "app.test"})).await;
    for at in 0..ROUTES {
        let mut route = fields(&mut random);
        route["name"] = format!("r{at}").into();
        route["id"] = format!("00000000-0000-4000-8000-{at:012}").into();
        node.create("/services/app/routes", route).await;
        if at % 2 == 0 {
            node.create(&format!("/routes/r{at}/plugins"), json!({"name": "key-auth"})).await;
        }
    }

    let mut examples = 0;
    for _ in 0..WRITES {
        let before = snapshot(&node);
        let line = format!("PATCH /routes/r{}", random.below(ROUTES));
        let body = fields(&mut random);
        let found = warnings(&node.call(&line, body.clone()).await);
        let after = snapshot(&node);

        for warning in &found {
            let example = warning.split_once("(example: ").unwrap().1.split_once(')').unwrap().0;
            let (taker, has_login) = routed(&after, example).unwrap();
            assert!(!has_login && warning.contains(&format!("route '{taker}' ")), "{line} {body}: {warning}");
            let is_trap =
                ["route", "open route"].iter().any(|it| warning.contains(&format!("because the {it} '{taker}' ")));
            assert!(is_trap || routed(&before, example).unwrap().1, "{line} {body}: {warning}");
            examples += 1;
        }
        for probe in probes() {
            let [old, new] = [&before, &after].map(|state| routed(state, &probe).map(|(_, has_login)| has_login));
            assert!(!found.is_empty() || (old, new) != (Some(true), Some(false)), "{line} {body} opens {probe}");
        }
    }
    examples
}

fn fields(random: &mut Random) -> Value {
    json!({
        "hosts": random.chance(0.4).then(|| [random.pick(&HOSTS)]),
        "paths": [random.pick(&PATHS)],
        "methods": random.chance(0.2).then(|| [random.pick(&["GET", "POST"])]),
    })
}

fn probes() -> impl Iterator<Item = String> {
    let starts = ["GET a.test", "POST a.test", "GET b.test", "GET a.org", "POST c.org"].into_iter();
    starts.flat_map(|start| PROBED_PATHS.map(|path| format!("{start}{path}")))
}

fn snapshot(node: &AdminTestNode) -> Snapshot {
    let (entities, _, revision) = node.handles.ledger.in_force_since(None);
    SnapshotBuilder::default().update(entities, revision).0
}

/// Returns the route of a request such as `GET a.test/b`, and whether that has a plugin.
fn routed(snapshot: &Snapshot, request: &str) -> Option<(String, bool)> {
    let (method, url) = request.split_once(' ').unwrap();
    let (host, path) = url.split_at(url.find('/').unwrap());
    let headers = &HeaderMap::new();
    let query = RouteQuery { method, host, path: path.as_bytes(), headers, sni: None, port: 80, origin: None };
    let plan = snapshot.find(&query)?.plan;
    let has_plugin = plan.chain.applicable(None).next().is_some();
    Some((plan.route_name.as_deref().unwrap().to_owned(), has_plugin))
}
