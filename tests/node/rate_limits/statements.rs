//! Statements have what the service received and what the plan allowed: in any time zone, long after, and in SQL.

use std::time::{Duration, UNIX_EPOCH};

use jiff::Timestamp;
use serde_json::{Value, json};
use tidegate_counters::usage::entry::{DAY_S, UsageCounts, UsageKey, UsageNames};
use tidegate_counters::usage::line::UsageLine;
use tidegate_limits::usage::head::PartDetails;
use tidegate_limits::usage::part::{PartHead, PartWriter};
use uuid::Uuid;

use crate::harness::backend::Backend;
use crate::harness::clock::{Clock, HOUR};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, released_program, settings_of, start_all};
use crate::harness::relay::Link;
use crate::rate_limits::lasting::{fleet, replace, stop_all};

const COLUMNS: [&str; 10] =
    ["username", "plan", "limit_name", "starts_at", "ends_at", "included", "credited", "used", "excess", "final"];
/// The start of the note about usage that was recorded without its limits.
const WITHOUT_STATEMENTS: &str = "a release without statements";

fn refusal(node: &Node, target: &str) -> String {
    let response = node.get(node.admin, target).unwrap();
    assert_eq!(response.status, 400, "{target}: {}", response.text());
    response.text().to_string()
}

/// Creates the routes `/1` and `/10`, which cost that many units.
fn publish(node: &Node, backend: &Backend) {
    node.write_everywhere("POST", "/services", json!({"name": "api", "url": backend.url()}));
    for cost in [1, 10] {
        let route =
            json!({"name": format!("r{cost}"), "paths": [format!("/{cost}")], "tags": [format!("cost:{cost}")]});
        node.write_everywhere("POST", "/services/api/routes", route);
    }
    for name in ["key-auth", "metering"] {
        node.write_everywhere("POST", "/plugins", json!({"name": name}));
    }
}

fn add_plan(node: &Node, name: &str, limit: u64, time_zone: &str, anchor: &str) {
    let limits =
        json!([{"name": "calls", "limit": limit, "period": "month", "mode": "soft"}, {"limit": 999, "period": "hour"}]);
    let config = json!({"limits": limits, "time_zone": time_zone, "anchor": anchor});
    node.write_everywhere("POST", "/consumer_groups", json!({"name": name}));
    node.write_everywhere(
        "POST",
        &format!("/consumer_groups/{name}/plugins"),
        json!({"name": "quota", "config": config}),
    );
}

fn add_customer(node: &Node, name: &str, plan: &str) {
    node.write_everywhere("POST", "/consumers", json!({"username": name, "tags": ["billing-day:31"]}));
    node.write_everywhere("POST", &format!("/consumers/{name}/key-auth"), json!({"key": name}));
    node.write_everywhere("POST", &format!("/consumers/{name}/consumer_groups"), json!({"group": plan}));
}

fn credit(node: &Node, name: &str, amount: u64) {
    node.admin_ok("POST", &format!("/consumers/{name}/usage/credit"), &json!({"unit": "calls", "amount": amount}));
}

fn call(nodes: &[Node], name: &str, cost: u64, count: usize) {
    for node in nodes.iter().cycle().take(count) {
        assert_eq!(node.status_of(&format!("/{cost}?apikey={name}")), 200);
    }
}

/// Returns the sorted rows of all pages as lines, and `final`.
fn statements(node: &Node, query: &str) -> (Vec<String>, bool) {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut page = node.read(&format!("/usage/statements?size=2&{query}"));
    let mut lines = Vec::new();
    loop {
        lines.extend(page["data"].as_array().unwrap().iter().map(|row| COLUMNS.map(|it| text(&row[it])).join(" ")));
        let Some(next) = page["next"].as_str() else { break };
        page = node.read(next);
    }
    lines.sort();
    (lines, page["final"] == true)
}

fn view(database: &Database, at: &str) -> Vec<String> {
    let column = |name: &str| match name.ends_with("_at") {
        true => format!(r#"to_char({name} AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')"#),
        false => format!("{name}::text"),
    };
    let columns = COLUMNS.map(column).join(", ");
    let filter = format!("starts_at <= '{at}' AND '{at}' < ends_at");
    let rows =
        database.sql(&format!("SELECT concat_ws(' ', {columns}) FROM usage_statements WHERE {filter} ORDER BY 1"));
    rows.lines().map(str::to_owned).collect()
}

/// The clock of nodes only moves forward.
fn next_year() -> i16 {
    Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).year() + 1
}

fn set_time(clock: &Clock, time: &str) {
    let unix_s = time.parse::<Timestamp>().unwrap().as_second().unsigned_abs();
    clock.set_offset(Duration::from_secs(unix_s) - UNIX_EPOCH.elapsed().unwrap());
}

/// Lets time pass while the nodes are stopped, so that none takes the jump for a wrong clock.
fn resume_at(fleet: &mut Fleet, time: &str) {
    stop_all(&mut fleet.nodes);
    start_at(fleet, time);
}

fn start_at(fleet: &mut Fleet, time: &str) {
    set_time(&fleet.clock, time);
    start_all(&mut fleet.nodes);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
}

/// Serves the first and the last minutes of May and of June, in Berlin and in Kolkata. Returns the statements of June.
fn serve_june(fleet: &mut Fleet, backend: &Backend, year: i16) -> Vec<String> {
    fleet.relay.set_all(Link::delayed(1));
    start_at(fleet, &format!("{year}-05-31T23:40:00+05:30"));
    let node = &fleet.nodes[0];
    publish(node, backend);
    add_plan(node, "free", 10, "Europe/Berlin", "calendar");
    add_plan(node, "pro", 20, "Europe/Berlin", "calendar");
    add_plan(node, "india", 5, "Asia/Kolkata", "calendar");
    add_plan(node, "own-day", 5, "UTC", "consumer");
    for (name, plan) in [("ann", "free"), ("idle", "free"), ("raj", "india"), ("uma", "own-day")] {
        add_customer(node, name, plan);
    }
    let everyone = |fleet: &Fleet, count| ["ann", "raj", "uma"].map(|name| call(&fleet.nodes, name, 1, count));
    everyone(fleet, 1);

    resume_at(fleet, &format!("{year}-06-01T00:30:00+02:00"));
    everyone(fleet, 2);
    call(&fleet.nodes, "ann", 10, 3);
    credit(&fleet.nodes[1], "ann", 7);

    resume_at(fleet, &format!("{year}-06-30T23:45:00+05:30"));
    everyone(fleet, 4);

    resume_at(fleet, &format!("{year}-07-01T00:05:00+05:30"));
    everyone(fleet, 8);
    fleet.nodes[0].write_everywhere("POST", "/consumers/ann/consumer_groups", json!({"group": "pro"}));
    fleet.nodes[0].write_everywhere("DELETE", "/consumers/ann/consumer_groups/free", Value::Null);
    fleet.until("June is not final in India", |it| statements(&it.nodes[1], &format!("at={year}-06-15&plan=india")).1);
    assert!(!statements(&fleet.nodes[1], &format!("at={year}-06-15")).1);

    resume_at(fleet, &format!("{year}-07-01T00:05:00+02:00"));
    everyone(fleet, 1);
    fleet.nodes[0].write_everywhere("DELETE", "/consumer_groups/pro", Value::Null);
    fleet.nodes[0].write_everywhere("DELETE", "/consumers/uma", Value::Null);
    vec![
        format!("ann pro calls {year}-05-31T22:00:00Z {year}-06-30T22:00:00Z 20 7 44 17 true"),
        format!("idle free calls {year}-05-31T22:00:00Z {year}-06-30T22:00:00Z 10 0 0 0 true"),
        format!("raj india calls {year}-05-31T18:30:00Z {year}-06-30T18:30:00Z 5 0 6 1 true"),
        format!("uma own-day calls {year}-05-31T00:00:00Z {year}-06-30T00:00:00Z 5 0 3 0 true"),
    ]
}

/// Expects the statements of June at each node, and the same units in the report for the bounds of each.
fn expect_june(fleet: &Fleet, year: i16, expected: &[String]) {
    let query = format!("at={year}-06-15");
    for node in &fleet.nodes {
        fleet.until("June is not final", |_| statements(node, &query).1);
        assert_eq!(statements(node, &query).0, expected);
        let ended = format!("ended_after={year}-05-31T22:00&at={year}-06-30T22:00");
        assert_eq!(statements(node, &ended), (expected.to_vec(), true));
        assert_eq!(statements(node, &format!("{query}&plan=pro")).0, expected[..1]);
        assert_eq!(
            node.read(&format!("/usage/statements?{query}&plan=pro"))["data"][0]["earlier_plans"],
            json!(["free"])
        );
        for row in node.read(&format!("/usage/statements?{query}"))["data"].as_array().unwrap() {
            let [id, from, to] = ["consumer_id", "starts_at", "ends_at"].map(|it| row[it].as_str().unwrap());
            let report = node.read(&format!("/usage/report?consumer={id}&from={from}&to={to}"));
            assert_eq!(report["data"][0]["units"].as_u64().unwrap_or(0), row["used"], "{report}");
        }
    }
}

fn expect_folded(fleet: &Fleet, year: i16) {
    for day in ["05-31", "06-30"] {
        let hours = format!("/usage/report?by=hour&from={year}-{day}&to={year}-{day}T23:00");
        fleet.until("the hours stay", |it| {
            it.nodes.iter().all(|node| node.get(node.admin, &hours).unwrap().status == 400)
        });
    }
}

#[test]
fn new_nodes_read_a_month_from_postgres_13_months_later() {
    let (database, backend, year) = (Server::shared().create_database(), Backend::responding_ok(), next_year());
    let mut fleet = fleet(2, &settings_of(&database));
    let expected = serve_june(&mut fleet, &backend, year);
    expect_june(&fleet, year, &expected);
    let at = format!("{year}-06-15");
    fleet.until("the view is not final", |_| view(&database, &at).iter().all(|row| row.ends_with("true")));
    assert_eq!(view(&database, &at), expected);

    stop_all(&mut fleet.nodes);
    fleet.nodes.iter_mut().for_each(replace);
    start_at(&mut fleet, &format!("{}-07-31T12:00:00Z", year + 1));
    expect_folded(&fleet, year);
    expect_june(&fleet, year, &expected);
    assert_eq!(view(&database, &at), expected);
    let by_route = format!(
        "SELECT route_name, sum(units) FROM usage_by_route WHERE username = 'ann' \
         AND starts_at >= '{year}-06-01 Europe/Berlin' AND ends_at <= '{year}-07-01 Europe/Berlin' GROUP BY 1 ORDER BY 1"
    );
    assert_eq!(database.sql(&by_route).trim(), "r1|14\nr10|30");
}

#[test]
fn new_nodes_read_a_month_from_their_peers_13_months_later() {
    let (mut fleet, backend, year) = (fleet(2, &[]), Backend::responding_ok(), next_year());
    let expected = serve_june(&mut fleet, &backend, year);
    resume_at(&mut fleet, &format!("{}-07-31T12:00:00Z", year + 1));
    expect_folded(&fleet, year);
    for number in 0..2 {
        fleet.nodes[number].stop(START_LIMIT);
        replace(&mut fleet.nodes[number]);
        start_all(&mut fleet.nodes[number..=number]);
        expect_june(&fleet, year, &expected);
    }
}

#[test]
fn operators_read_a_customer_by_its_present_custom_id_in_every_form() {
    let (node, backend) = (Node::started([("database", "embedded")]), Backend::responding_ok());
    node.clock.reserve(HOUR / 20, HOUR);
    publish(&node, &backend);
    let empty = node.read("/usage/statements");
    assert!(empty["final"] == false && empty["notes"].to_string().contains("no statements"), "{empty}");
    add_plan(&node, "free", 5, "UTC", "calendar");
    let nodes = std::slice::from_ref(&node);
    let set_custom_id = || node.write_everywhere("PATCH", "/consumers/ann", json!({"custom_id": "000123"}));

    add_customer(&node, "ann", "free");
    set_custom_id();
    call(nodes, "ann", 10, 1);
    node.write_everywhere("DELETE", "/consumers/ann", Value::Null);
    add_customer(&node, "ann", "free");
    call(nodes, "ann", 1, 2);
    set_custom_id();
    credit(&node, "ann", 3);

    let printed = |words: &str| String::from_utf8(node.command(words).output().unwrap().stdout).unwrap();
    let report = printed("usage --consumer 000123 --by consumer,route --csv --columns all");
    assert!(report.contains(",r10,1,0,10,0,0,0,0,0,0,0\r\n") && report.contains(",r1,2,0,2,"), "{report}");
    assert_eq!(report.matches(",ann,000123,").count(), 2, "{report}");
    assert_eq!(node.read("/usage/report?route=r10&by=")["data"][0]["units"], 10);

    let csv = printed("usage statements --consumer 000123 --csv --text spreadsheet");
    assert!(
        csv.starts_with(&format!(
            "\u{feff}consumer_id,username,custom_id,{},earlier_plans\r\n",
            COLUMNS[1..].join(",")
        )),
        "{csv}"
    );
    assert!([r#""=""000123""""#, ",5,0,10,5,false", ",5,3,2,0,false"].iter().all(|it| csv.contains(it)), "{csv}");
    let table = printed("usage statements --consumer ann");
    assert!(table.contains("EXCESS") && table.matches("free").count() == 1 && table.contains("not final"), "{table}");
    assert_eq!(node.command("usage statements --require-final").output().unwrap().status.code(), Some(1));
    let page = node.get(node.admin, "/console/config/consumers/ann").unwrap();
    assert!(page.text().contains("Statements") && page.text().contains("Excess"), "{}", page.text());

    for (query, way_out) in [
        ("at=soon", "2027-01-31"),
        ("at=2020-01-01", "usage_retention_days"),
        ("from=2027-01-01", "use at, consumer"),
        ("plan=fre", "consumer group"),
        ("ended_after=9000-01-01", "must be before"),
        ("limit=hour", "use calls"),
        ("consumer=nobody", "deleted consumer"),
        ("text=raw", "format=csv"),
    ] {
        assert!(refusal(&node, &format!("/usage/statements?{query}")).contains(way_out), "{query}");
    }

    add_plan(&node, "pro", 50, "UTC", "calendar");
    node.write_everywhere("POST", "/consumers/ann/consumer_groups", json!({"group": "pro"}));
    node.write_everywhere("DELETE", "/consumers/ann/consumer_groups/free", Value::Null);
    let csv = printed("usage statements --plan pro --csv");
    assert!(csv.ends_with(",50,3,2,0,false,free\r\n"), "{csv}");
    let table = printed("usage statements --plan pro");
    assert!(table.contains("EARLIER_PLANS") && table.contains("free"), "{table}");
    assert!(node.get(node.admin, "/console/config/consumers/ann").unwrap().text().contains("Earlier: "));

    let plan = format!("/plugins/{}", node.read("/consumer_groups/free/plugins")["data"][0]["id"].as_str().unwrap());
    let moved = node.admin("PATCH", &plan, &json!({"config": {"time_zone": "Europe/Berlin"}})).unwrap();
    assert!(moved.header("warning").unwrap().contains("another time_zone"));

    let day = (Timestamp::now() - 48 * HOUR).strftime("%F").to_string();
    assert!(refusal(&node, &format!("/usage/report?from={day}T10:10&to={day}T10:50")).contains("a later hour"));
    let rounded = node.read(&format!("/usage/report?from={day}T10:10&to={day}T11:30"));
    assert_eq!(
        json!([rounded["from"], rounded["to"]]),
        json!([format!("{day}T10:00:00Z"), format!("{day}T11:00:00Z")])
    );
}

#[test]
fn a_month_that_has_partly_expired_is_not_exported() {
    let (backend, year) = (Backend::responding_ok(), next_year());
    let node = Node::new([("database", "embedded"), ("usage_retention_days", "7")]);
    set_time(&node.clock, &format!("{year}-01-10T12:00:00Z"));
    let mut node = node.into_ready();
    publish(&node, &backend);
    add_plan(&node, "free", 5, "UTC", "calendar");
    add_customer(&node, "ann", "free");
    call(std::slice::from_ref(&node), "ann", 1, 3);
    node.stop(START_LIMIT);
    set_time(&node.clock, &format!("{year}-02-01T09:00:00Z"));
    let node = node.into_ready();

    for words in [format!("usage --from {year}-01 --to {year}-02"), format!("usage statements --at {year}-01-31")] {
        let output = node.command(&format!("{words} --csv --require-final")).output().unwrap();
        assert_eq!((output.status.code(), &*output.stdout), (Some(1), &b""[..]), "{words}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("usage_retention_days"), "{output:?}");
    }
    assert_eq!(node.read(&format!("/usage/report?from={year}-01&to={year}-02"))["final"], false);
    assert_eq!(node.read(&format!("/usage/report?from={year}-01-26&to={year}-02"))["final"], true);
}

#[test]
fn a_quota_that_is_older_than_all_usage_has_a_note() {
    let backend = Backend::responding_ok();
    let node = Node::new([("database", "embedded")]);
    set_time(&node.clock, &format!("{}-01-10T12:00:00Z", next_year()));
    let mut node = node.into_ready();
    publish(&node, &backend);
    add_plan(&node, "free", 5, "UTC", "calendar");
    add_customer(&node, "ann", "free");
    call(std::slice::from_ref(&node), "ann", 1, 2);
    assert_eq!(node.read("/usage/statements")["notes"], json!([]));

    // A quota without `metering` left no usage before version 0.3.
    node.stop(START_LIMIT);
    std::fs::remove_dir_all(node.prefix().join("usage")).unwrap();
    set_time(&node.clock, &format!("{}-01-10T13:00:00Z", next_year()));
    let node = node.into_ready();
    call(std::slice::from_ref(&node), "ann", 1, 1);
    let list = node.read("/usage/statements");
    assert!(list["notes"].to_string().contains("`used` lacks what a quota has counted"), "{list}");
}

#[test]
fn all_views_find_a_customer_by_the_same_names() {
    const LIKE_AN_ID: &str = "5ec2e75e-c2e7-45ec-a2e7-5ec2e75ec2e7";
    let (backend, node) = (Backend::responding_ok(), Node::started([("database", "embedded")]));
    publish(&node, &backend);
    add_plan(&node, "free", 5, "UTC", "calendar");
    add_customer(&node, "ann", "free");
    call(std::slice::from_ref(&node), "ann", 1, 3);
    node.write_everywhere("PATCH", "/consumers/ann", json!({"username": LIKE_AN_ID, "custom_id": "1042"}));
    node.write_everywhere("POST", "/consumers", json!({"username": "1042"}));

    for path in ["/usage/report", "/usage/statements", "/usage"] {
        assert_ne!(node.read(&format!("{path}?consumer={LIKE_AN_ID}"))["data"], json!([]), "{path}");
    }
    let credit = |name: &str| {
        node.admin("POST", "/usage/credit", &json!({"consumer": name, "unit": "calls", "amount": 1})).unwrap().status
    };
    assert_eq!([credit(LIKE_AN_ID), credit("1042")], [200, 409]);
    for path in [
        "/usage/report?",
        "/usage/statements?",
        "/usage?",
        "/usage/credits?",
        "/cluster/failures?",
        "/debug/match?url=/&",
    ] {
        assert_eq!(node.get(node.admin, &format!("{path}consumer=1042")).unwrap().status, 409, "{path}");
    }
    node.read("/consumers/1042/usage");
}

#[test]
fn usage_of_a_release_without_statements_counts_in_the_running_period() {
    let backend = Backend::responding_ok();
    let node = Node::new([("database", "embedded")]);
    set_time(&node.clock, &format!("{}-01-10T12:00:00Z", next_year()));
    let mut node = node.into_ready();
    publish(&node, &backend);
    add_plan(&node, "free", 5, "UTC", "calendar");
    add_customer(&node, "ann", "free");
    call(std::slice::from_ref(&node), "ann", 1, 2);
    credit(&node, "ann", 7);
    let consumer = node.read("/consumers/ann")["id"].as_str().unwrap().parse().unwrap();

    node.stop(START_LIMIT);
    write_part_without_details(&node, consumer, 20);
    let list = node.into_ready().read("/usage/statements");
    assert_eq!(json!([list["data"][0]["used"], list["data"][0]["credited"]]), json!([22, 7]), "{list}");
    assert!(list["notes"].to_string().contains(WITHOUT_STATEMENTS), "{list}");
}

/// Adds usage of yesterday to the disk of a stopped node, as a release without statements records it.
fn write_part_without_details(node: &Node, consumer: Uuid, units: u64) {
    let key = UsageKey { consumer, credential: Uuid::nil(), service: Uuid::max() };
    let mut line = UsageLine::new(key, None, UsageNames::default(), 0);
    line.add(12, &UsageCounts { requests: 1, units, ..UsageCounts::default() }.into());
    let mut writer = PartWriter::default();
    writer.add_sorted([line]);

    let today = node.clock.now().as_secs() / DAY_S;
    let head = PartHead {
        day: today as u32 - 1,
        node_id: "older".to_owned(),
        region: "fra".to_owned(),
        version: 1,
        closed_s: today * DAY_S,
        has_ended: true,
        ..PartHead::default()
    };
    let path = node.prefix().join("usage").join(head.id().file_name());
    std::fs::write(path, writer.into_bytes(head, PartDetails::default())).unwrap();
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn usage_and_credits_of_the_previous_release_count_in_the_running_period() {
        let released = released_program();
        let (database, backend) = (Server::shared().create_database(), Backend::responding_ok());
        for settings in [Vec::new(), settings_of(&database)] {
            let mut fleet = fleet(2, &settings);
            fleet.clock.reserve(HOUR / 20, HOUR);
            fleet.nodes.iter_mut().for_each(|node| node.program = Some(released.clone()));
            start_all(&mut fleet.nodes);
            fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
            publish(&fleet.nodes[0], &backend);
            add_plan(&fleet.nodes[0], "free", 5, "UTC", "calendar");
            add_customer(&fleet.nodes[0], "ann", "free");
            call(&fleet.nodes, "ann", 10, 2);
            credit(&fleet.nodes[0], "ann", 7);

            for (upgraded, units) in [(0, 22), (1, 24)] {
                fleet.nodes[upgraded].stop(START_LIMIT);
                fleet.nodes[upgraded].program = None;
                start_all(&mut fleet.nodes[upgraded..=upgraded]);
                fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
                call(&fleet.nodes, "ann", 1, 2);
                for node in &fleet.nodes {
                    assert_eq!(node.read("/usage/report")["data"][0]["units"], units);
                }
                let list = fleet.nodes[upgraded].read("/usage/statements");
                assert_eq!(json!([list["data"][0]["used"], list["data"][0]["credited"]]), json!([units, 7]), "{list}");
                assert!(!list["notes"].to_string().contains(WITHOUT_STATEMENTS), "{list}");
            }
            if !settings.is_empty() {
                fleet.until("the view differs", |fleet| view(&database, "now") == statements(&fleet.nodes[0], "").0);
            }
        }
    }
}
