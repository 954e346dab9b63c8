//! The calls between nodes keep the bytes of their samples, and have the bounds of their specification. This is the lowest
//! crate that has the types of all their records.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tidegate_core::traffic::requests::{RequestFilter, WATCHERS_MAX};
use tidegate_limits::counter::consumption::anchors::AnchorSightings;
use tidegate_limits::counter::consumption::credits::CreditRecord;
use tidegate_limits::counter::strict::InheritedShare;
use tidegate_limits::escrow::reclaim::{Holdings, HoldingsQuery};
use tidegate_limits::escrow::writer_queue::WriterReport;
use tidegate_proto::call::{Call, Extent, topics};
use tidegate_store::ledger::near_peers::WRITE;

use crate::endpoints::overview::timeline::{ROUTE_TIMELINE, TIMELINE};
use crate::endpoints::usage::reading::USAGE;
use crate::handles::node_queries::{AUDIT, FAILURES, MODELS, REQUESTS, ROUTE_FAILURES, ROUTE_REQUESTS, TRAFFIC};
use crate::tests::AdminTestNode;

const SAMPLES: &str = include_str!("../../../../proto/samples/calls.txt");
const SPECIFICATION: &str = include_str!("../../../../proto/README.md");
const DECLARATIONS: &str = include_str!("../../../../proto/src/call/topics.rs");

/// Reads the sample of a call and writes it again. Returns the name of the topic.
fn check<Request, Response>(call: Call<Request, Response>) -> &'static str {
    let name = call.topic.name;
    let sample = SAMPLES.split("\n\n").find(|sample| sample.lines().next() == Some(name)).expect(name);
    let mut reports: Vec<Vec<u8>> =
        sample.lines().skip(1).map(|it| percent_decode_str(it[1..].trim()).collect()).collect();
    let arguments = reports.remove(0);
    assert_eq!(call.write_request(&call.read_request(arguments.clone()).expect(name)), Ok(arguments), "{name}");
    let (answers, bounds) = match call.topic.extent {
        Extent::Finite { len_max, timeout } => {
            let len =
                if len_max < 1 << 20 { format!("{} KiB", len_max >> 10) } else { format!("{} MiB", len_max >> 20) };
            (vec![reports], format!("{len} in {timeout:?}"))
        }
        Extent::Endless { .. } => (reports.into_iter().map(|report| vec![report]).collect(), "endless".to_owned()),
    };
    for reports in answers {
        assert_eq!(call.write_response(&call.read_response(reports.clone()).expect(name)), reports, "{name}");
    }
    let priority = format!("{:?}", call.topic.priority).to_lowercase();
    let row = format!("| `{name}` | {bounds} | {} | {priority} |", call.topic.concurrent_max);
    assert!(SPECIFICATION.contains(&row), "proto/README.md lacks the row {row}");
    name
}

#[test]
fn every_call_has_a_sample_and_a_specification() {
    let checked = BTreeSet::from([
        check(WRITE),
        check(topics::COUNT_BOOK),
        check(topics::COUNT_PARTS),
        check(topics::SHORT_COUNTS),
        check(topics::STORE_COUNTS),
        check(topics::METERING),
        check(topics::STRICT_BEQUEST),
        check(topics::strict_shares::<InheritedShare>()),
        check(topics::strict_turn::<WriterReport>()),
        check(topics::strict_holdings::<HoldingsQuery, Holdings>()),
        check(topics::STRICT_BEGIN),
        check(topics::IN_FLIGHT),
        check(topics::IN_PROGRESS),
        check(topics::credits::<CreditRecord>()),
        check(topics::CREDIT),
        check(topics::PROGRESS),
        check(topics::billing_anchors::<AnchorSightings>()),
        check(USAGE),
        check(topics::ACME),
        check(topics::LUA_EVENTS),
        check(topics::SESSIONS),
        check(topics::LOGOUTS),
        check(topics::PURGE),
        check(topics::MISSED_PURGES),
        check(topics::ROLLOUT),
        check(topics::ROLLOUT_EVIDENCE),
        check(topics::KEY_USES),
        check(REQUESTS),
        check(FAILURES),
        check(TRAFFIC),
        check(TIMELINE),
        check(ROUTE_REQUESTS),
        check(ROUTE_FAILURES),
        check(ROUTE_TIMELINE),
        check(AUDIT),
        check(MODELS),
        check(topics::SHADOW),
        check(topics::FULLEST_COUNTERS),
        check(topics::USERS),
        check(topics::UPSTREAM_STATES),
    ]);
    // Two declarations have this topic.
    assert!(checked.contains(check(topics::DETAILED_SHADOW)));
    assert_eq!(checked.len() + 1, DECLARATIONS.matches("\npub const ").count());
}

#[test]
fn an_older_node_reads_the_shadow_rows_of_a_validation() {
    let sample = br#"[{"plugin":"00000000-0000-0000-0000-000000000001","subject":18446744073709551615,"limit_by":"consumer","identifier":"ann","requests":3,"first_ms":1,"last_ms":2,"operation":"GET /a","reason":"r"}]"#;
    let rows = topics::DETAILED_SHADOW.read_response(vec![sample.to_vec()]).unwrap();
    assert_eq!(topics::DETAILED_SHADOW.write_response(&rows), [sample]);
    assert_eq!(topics::SHADOW.read_response(vec![sample.to_vec()]).unwrap()[0].requests, 3);
}

#[tokio::test]
async fn a_tail_beyond_the_maximum_is_refused_until_another_ends() {
    let node = AdminTestNode::new();
    let mut others: Vec<_> =
        (0..WATCHERS_MAX).map(|_| node.handles.queries.traffic.feed.follow(RequestFilter::default())).collect();
    let refusal = json!({ "message": "16 clients follow the requests already, which is the maximum: end one of them" });
    node.call("GET /cluster/tail", Value::Null).await.check(503, refusal);
    others.pop();
    assert_eq!(node.call("GET /cluster/tail", Value::Null).await.status, 200);
}
