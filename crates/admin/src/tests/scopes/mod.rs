//! Two teams and an operator make random writes. No accepted write of a team may break the laws of `oracle`.

mod oracle;
mod size;
mod writes;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_core::testing::search::Seeds;
use tidegate_proto::Revision;

use crate::tests::scopes::oracle::Observer;
use crate::tests::scopes::writes::{OPERATOR, Party, RandomWrites, SECOND_TEAMS, SHOP};
use crate::tests::{AdminTestNode, AdminTestResponse, request, traditional};

/// Number of the writes of teams for each seed.
const WRITES: usize = 100;

#[derive(Default)]
struct Findings {
    /// Number of the writes of teams by status.
    statuses: BTreeMap<u16, usize>,
    /// The first violation of each law, and the number of all.
    broken: BTreeMap<&'static str, (String, usize)>,
}

#[tokio::test]
async fn random_writes_of_teams_affect_nobody_else() {
    search(AdminTestNode::new).await;
}

#[tokio::test]
async fn random_writes_of_teams_affect_nobody_else_in_the_flavor_traditional() {
    search(traditional::node).await;
}

#[allow(clippy::print_stdout)]
async fn search(new_node: fn() -> AdminTestNode) {
    let mut seeds = Seeds::search(0..4);
    let mut findings = Findings::default();
    for seed in &mut seeds {
        play(new_node(), seed, &mut findings).await;
    }

    let Findings { statuses, broken } = findings;
    println!("writes by status: {statuses:?}");
    let broken = Vec::from_iter(broken.iter().map(|(law, (first, count))| format!("{law} ({count} times): {first}")));
    assert!(broken.is_empty(), "{}", broken.join("\n"));

    let all: usize = statuses.values().sum();
    let accepted: usize = statuses.range(..300).map(|(_, count)| count).sum();
    if seeds.is_representative() {
        assert!(accepted * 2 >= all && statuses[&403] * 20 >= all, "{statuses:?}");
    }
}

async fn play(node: AdminTestNode, seed: u64, findings: &mut Findings) {
    let teams = [SHOP, SECOND_TEAMS[seed as usize % SECOND_TEAMS.len()]];
    let tokens = [issue(&node, teams[0]).await, issue(&node, teams[1]).await];
    let mut writes = RandomWrites { random: Random(seed), ledger: &node.handles.ledger };

    // The operator also writes entities of the teams, and so makes states that their tokens could not reach.
    let parties = [teams[0], teams[1], OPERATOR];
    for party in parties {
        let response = node.call("POST /batch", writes.foundation(party)).await;
        assert_eq!(response.status, 200, "{response:?}");
    }
    for party in parties.repeat(6) {
        let (line, body) = writes.next(party);
        node.call(&line, body).await;
    }

    let mut observer = Observer::new().in_order(RouteOrder::of(&node.handles.plugins));
    let mut before = observer.observe(writes.ledger);
    for step in 0..WRITES {
        if writes.random.chance(0.15) {
            let (line, body) = writes.next(OPERATOR);
            node.call(&line, body).await;
            before = observer.observe(writes.ledger);
        }

        let at = writes.random.below(teams.len());
        let (line, body) = writes.next(teams[at]);
        let status = call_with(&node, &tokens[at], &line, &body).await.status;
        assert_ne!(status, 500, "{line} {body}");
        *findings.statuses.entry(status).or_default() += 1;
        if status >= 300 {
            assert_eq!(writes.ledger.read(|catalog| catalog.revision()), before.snapshot.revision, "{line} {body}");
            continue;
        }

        let after = observer.observe(writes.ledger);
        for (law, detail) in oracle::violations(teams[at], &before, &after) {
            let case = format!("SEED={seed}, write {step} by {}: {detail}, after {line} {body}", teams[at].tag);
            findings.broken.entry(law).or_insert((case, 0)).1 += 1;
        }
        before = after;
    }
}

/// Returns a token that may write the entities with the tag `shop`.
pub(super) async fn shop_token(node: &AdminTestNode) -> String {
    issue(node, SHOP).await
}

async fn issue(node: &AdminTestNode, team: Party) -> String {
    // Named tokens need a snapshot. No task publishes further ones, so this one has to satisfy all writes.
    let mut empty = Observer::new().observe(&AdminTestNode::new().handles.ledger).snapshot;
    empty.revision = Revision::new(u64::MAX, 0);
    node.handles.live.publish(empty.into(), Duration::ZERO);

    let scope = json!({"tags": [team.tag], "hosts": team.host.as_slice(), "paths": team.path.as_slice()});
    let issued = node.call("POST /admin_tokens", json!({"name": team.tag, "role": "write", "scope": scope})).await;
    issued.check(201, json!({}));
    issued.json()["token"].as_str().unwrap().to_owned()
}

pub(super) async fn call_with(node: &AdminTestNode, token: &str, line: &str, body: &Value) -> AdminTestResponse {
    let request = request(line).header("kong-admin-token", token).header("content-type", "application/json");
    node.send(request.body(Bytes::from(body.to_string())).unwrap()).await
}
