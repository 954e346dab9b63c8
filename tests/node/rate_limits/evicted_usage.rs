//! With PostgreSQL, a node keeps the recent days of usage that fit, and its reports of older days are whole or say why not.

use std::collections::BTreeMap;
use std::fs;
use std::io::Cursor;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use tidegate_counters::usage::entry::{DAY_S, UsageCounts, UsageKey, UsageNames};
use tidegate_counters::usage::line::UsageLine;
use tidegate_limits::counter::{Period, Window};
use tidegate_limits::usage::head::PartDetails;
use tidegate_limits::usage::message::PIECES_LEN;
use tidegate_limits::usage::part::{PartHead, PartReader, PartWriter};
use tidegate_limits::usage::segments::HOURLY_DAYS;
use uuid::Uuid;

use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, settings_of, start_all};
use crate::harness::tcp_relay::TcpRelay;
use crate::harness::tools;
use crate::rate_limits::lasting::fleet;

const REGIONS: usize = 3;
const FEW: Traffic = Traffic { customers: 300, daily_requests: 3_000, regions: REGIONS, routes: 10 };

/// Every day has the same requests, spread over the customers by Zipf's law.
#[derive(Clone, Copy)]
struct Traffic {
    customers: usize,
    daily_requests: u64,
    regions: usize,
    routes: u128,
}

/// The requests of one day.
#[derive(Default)]
struct DaySums {
    all: u64,
    of_first_customer: u64,
}

fn today() -> u32 {
    (UNIX_EPOCH.elapsed().unwrap().as_secs() / DAY_S) as u32
}

fn start_s(day: u32) -> u64 {
    u64::from(day) * DAY_S
}

fn month_of(day: u32) -> LimitPeriod {
    LimitPeriod::new("monthly", Window::at(Period::Month.into(), start_s(day)))
}

fn customer_id(number: usize) -> Uuid {
    Uuid::from_u128((number as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

fn head_of(day: u32, region: usize) -> (PartHead, PartDetails) {
    let name = format!("r{region}");
    let head = PartHead {
        day,
        node_id: name.clone(),
        region: name,
        version: 1,
        closed_s: start_s(day + 1),
        has_ended: true,
        is_folded: day + HOURLY_DAYS < today(),
        ..PartHead::default()
    };
    let mut details = PartDetails::default();
    details.are_complete = true;
    (head, details)
}

/// Writes the parts of one day. Every hundredth customer also has a note.
fn generate(prefix: &Path, traffic: Traffic, day: u32) -> DaySums {
    let terms = LimitTerms::new(month_of(day), Some("pro"), 50_000);
    let context = |route: Option<u128>| {
        let name = route.map(|number| format!("route-{number}"));
        Some(Arc::new(UsageContext::new(route.map(Uuid::from_u128), name, vec![terms.clone()])))
    };
    let routes = Vec::from_iter((1..=traffic.routes).map(Some).map(context));
    let harmonic: f64 = (1..=traffic.customers).map(|rank| 1.0 / rank as f64).sum();
    let mut customers = Vec::from_iter(0..traffic.customers);
    customers.sort_by_cached_key(|number| customer_id(*number));

    let hours = if day + HOURLY_DAYS < today() { 1 } else { 24 };
    let mut random = Random(7);
    let mut sums = DaySums::default();
    let mut writers = Vec::from_iter((0..traffic.regions).map(|_| PartWriter::default()));
    for number in customers {
        let writer = &mut writers[number % traffic.regions];
        let consumer = customer_id(number);
        let [username, custom_id] = ["customer", "cus"].map(|word| Some(format!("{word}-{number}")));
        let names = UsageNames { username, custom_id, service: Some("api".into()) };
        if number % 100 == 0 {
            let key = UsageKey { consumer, ..UsageKey::default() };
            writer.add_sorted([UsageLine::new(key, context(None), names.clone(), start_s(day) * 1_000)]);
        }

        let key = UsageKey { consumer, credential: customer_id(traffic.customers + number), service: Uuid::max() };
        let mean = traffic.daily_requests as f64 / harmonic / (number + 1) as f64 / traffic.routes as f64;
        for route in &routes {
            let requests = (mean + random.between(0, 999) as f64 / 1_000.0) as u64;
            let drawn = random.between(0, DAY_S * 999);
            let mut line = UsageLine::new(key, route.clone(), names.clone(), start_s(day) * 1_000 + drawn);
            for hour in 0..hours.min(requests) {
                let share = (requests - hour).div_ceil(hours);
                let counts = UsageCounts { requests: share, units: share, ..UsageCounts::default() };
                line.add(((drawn + hour) % hours) as u8, &counts.into());
            }
            writer.add_sorted((requests > 0).then_some(line));
            sums.all += requests;
            sums.of_first_customer += if number == 0 { requests } else { 0 };
        }
    }

    fs::create_dir_all(prefix.join("usage")).unwrap();
    for (region, writer) in writers.into_iter().enumerate() {
        let (head, details) = head_of(day, region);
        fs::write(prefix.join("usage").join(head.id().file_name()), writer.into_bytes(head, details)).unwrap();
    }
    sums
}

/// Returns the SQL that copies a day to another. That is many times faster than generating and storing the day.
fn copy_statements(from: u32, to: u32) -> String {
    let [old, new] = [from, to].map(month_of);
    let [from_date, to_date] = [from, to].map(|day| format!("DATE '1970-01-01' + {day}"));
    let mut statements = String::new();
    for (head, details) in (0..REGIONS).map(|region| head_of(to, region)) {
        let hex = String::from_iter(details.to_bytes(&head).iter().map(|byte| format!("{byte:02x}")));
        statements += &format!(
            "INSERT INTO usage_parts SELECT {to_date}, process, region, '\\x{hex}', version, base, 0, is_folded, '\\x{hex}' \
             FROM usage_parts WHERE day = {from_date} AND region = '{}';",
            head.region
        );
    }
    statements
        + &format!(
            "INSERT INTO usage_pieces SELECT {to_date}, process, version, place, consumers, credentials, services, \
             usernames, custom_ids, service_names, hours, requests, refused, units, prompt_tokens, completion_tokens, costs, \
             replace(replace(contexts::text, 'start_s\": {}', 'start_s\": {}'), 'end_s\": {}', 'end_s\": {}')::jsonb, \
             context_numbers, as_of_ms FROM usage_pieces WHERE day = {from_date};",
            old.start_s, new.start_s, old.end_s, new.end_s
        )
}

/// Fills a database with the last days.
fn fill(database: &Database, traffic: Traffic, days: u32) -> DaySums {
    let hourly = today() - 1;
    let folded = hourly - HOURLY_DAYS;
    let mut node = Node::new(settings_of(database));
    generate(node.prefix(), traffic, folded);
    let sums = generate(node.prefix(), traffic, hourly);
    node.start();
    node.wait_for("the parts are not stored", 5 * START_LIMIT, |_| {
        database.sql("SELECT count(*) FROM usage_parts WHERE region <> 'local'") == (2 * REGIONS).to_string()
    });
    node.kill();
    database.sql("DELETE FROM usage_parts WHERE region = 'local'");

    for day in (today() - days..hourly).filter(|day| *day != folded) {
        database.sql(&copy_statements(if day < folded { folded } else { hourly }, day));
    }
    sums
}

/// Returns the length of each file in the folder `usage`, by name.
fn files(node: &Node) -> BTreeMap<String, u64> {
    let entries = fs::read_dir(node.prefix().join("usage")).into_iter().flatten().flatten();
    let file = |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()));
    entries.filter_map(file).filter(|(name, _)| !name.ends_with(".new")).collect()
}

fn stubs(node: &Node) -> Vec<String> {
    files(node).into_keys().filter(|name| name.ends_with(".stub")).collect()
}

fn csv(node: &Node, target: &str) -> String {
    let url = format!("http://{}/usage/{target}&format=csv", node.admin);
    let output = Command::new(tools::program("curl")).args(["-sS", "--fail-with-body", &url]).output().unwrap();
    assert!(output.status.success(), "{target}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn sum(csv: &str, column: &str) -> u64 {
    let mut lines = csv.lines();
    let place = lines.next().unwrap().split(',').position(|name| name == column).unwrap();
    lines.map(|line| line.split(',').nth(place).unwrap().parse::<u64>().unwrap()).sum()
}

fn problems(node: &Node) -> String {
    node.read("/cluster")["problems"].to_string()
}

/// Starts a node on an empty disk, which must end with at most `room` bytes of usage, and never have more than `peak_max`.
fn check_new_node(traffic: Traffic, days: u32, room: u64, peak_max: u64) {
    let database = Server::shared().create_database();
    let daily = fill(&database, traffic, days);

    let mut node = Node::new(settings_of(&database));
    node.change_setting("usage_max_size", &format!("{}k", room >> 10));
    let mut node = node.into_ready();
    node.admin_ok("POST", "/plugins", &json!({ "name": "metering" }));
    let mut peak = 0;
    // The node also has a part of its own, whose name begins with this date.
    let date = database.sql(&format!("SELECT DATE '1970-01-01' + {}", today()));
    node.wait_for("the node lacks days, or they do not fit", 10 * START_LIMIT, |node| {
        let files = files(node);
        let len = files.values().sum();
        peak = peak.max(len);
        files.range(..date.clone()).count() == REGIONS * days as usize && len <= room
    });
    let kept_days = days as usize - stubs(&node).len() / REGIONS;
    println!("the node keeps {kept_days} days, and had at most {peak} bytes");
    assert!(peak <= peak_max && files(&node).values().sum::<u64>() > room / 2);

    let first = customer_id(0);
    node.admin_ok("POST", "/consumers", &json!({ "id": first, "username": "customer-0" }));
    let all_days = csv(&node, &format!("report?from=0&by=day&consumer={first}"));
    assert_eq!(sum(&all_days, "requests"), u64::from(days) * daily.of_first_customer);

    let oldest = today() - days;
    let week = csv(&node, &format!("report?from={}&to={}", start_s(oldest), start_s(oldest + 7)));
    assert_eq!(sum(&week, "requests"), 7 * daily.all);

    let month = month_of(oldest + 31);
    let statements = csv(&node, &format!("statements?at={}&consumer={first}", month.start_s));
    assert_eq!(sum(&statements, "used"), (month.end_s - month.start_s) / DAY_S * daily.of_first_customer);
    assert!(statements.ends_with(",true,\r\n"), "{statements}");
}

#[test]
fn a_new_node_keeps_the_days_that_fit_and_reports_all() {
    check_new_node(FEW, 64, 400 << 10, 2 * PIECES_LEN as u64);
}

#[test]
fn evicted_days_have_the_same_reports_and_outlast_outages_erasures_and_restores() {
    let database = Server::shared().create_database();
    let mut settings = settings_of(&database);
    let port = &mut settings.iter_mut().find(|(name, _)| name == "pg_port").unwrap().1;
    let forwarder = TcpRelay::to(port.parse().unwrap());
    *port = forwarder.port.to_string();

    let mut fleet = fleet(2, &settings);
    fleet.nodes[0].change_setting("usage_max_size", "1k");
    fleet.nodes[0].change_setting("cluster_join_timeout", "1");
    let without_database = Node::new([("database", "embedded"), ("usage_max_size", "1k")]);
    let oldest = today() - 6;
    for (node, day) in
        fleet.nodes.iter().chain([&without_database]).flat_map(|it| (oldest..today()).map(move |day| (it, day)))
    {
        generate(node.prefix(), FEW, day);
    }
    let without_database = without_database.into_ready();

    // Nothing is evicted that the database lacks.
    database.sql("ALTER TABLE usage_parts ADD CONSTRAINT refuses CHECK (false)");
    start_all(&mut fleet.nodes[..1]);
    fleet.until("the writes do not fail", |fleet| problems(&fleet.nodes[0]).contains("usage_database"));
    assert_eq!(stubs(&fleet.nodes[0]), [""; 0]);
    database.sql("ALTER TABLE usage_parts DROP CONSTRAINT refuses");
    fleet.until("three days are not evicted", |fleet| stubs(&fleet.nodes[0]).len() == 3 * REGIONS);

    fleet.nodes[0].restart_with("usage_max_size", "1g");
    let node = &fleet.nodes[0];
    let all = format!("report?from={}&to={}", start_s(oldest), start_s(today()));
    for target in [
        format!("{all}&by=consumer,route,region,hour"),
        format!("{all}&by=day&consumer=cus-7"),
        format!("statements?at={}", start_s(oldest)),
    ] {
        assert_eq!(csv(node, &target), csv(&without_database, &target), "{target}");
    }
    let mut next = json!(format!("/usage/{all}&size=70"));
    while let Some(path) = next.as_str() {
        let [page, expected] = [node, &without_database].map(|node| node.read(path));
        assert_eq!(page["data"], expected["data"]);
        next = page["next"].clone();
    }
    assert_eq!([stubs(node).len(), stubs(&without_database).len()], [3 * REGIONS, 0]);

    forwarder.close();
    let refused = node.admin("GET", &format!("/usage/{all}"), &Value::Null).unwrap();
    assert!(refused.status == 503 && refused.text().contains("left to the database"), "{}", refused.text());
    node.read(&format!("/usage/report?from={}", start_s(oldest + 3)));
    forwarder.open();
    let report = |node: &Node| node.admin("GET", &format!("/usage/{all}&by="), &Value::Null).unwrap().json().unwrap();
    fleet.until("the days are not final", |fleet| report(&fleet.nodes[0])["final"] == true);
    let whole = report(node);

    node.admin_ok("POST", "/erasures", &json!({ "consumer": "customer-100" }));
    assert!(!csv(node, &all).contains("customer-100"));
    fleet.until("a stub has the erased name", |_| {
        stubs(node).iter().all(|name| {
            let bytes = fs::read(node.prefix().join("usage").join(name)).unwrap();
            let mut reader = PartReader::new(Cursor::new(bytes)).unwrap();
            let lines = Vec::from_iter(reader.blocks_from(Uuid::nil()).flat_map(Result::unwrap));
            lines.iter().all(|line| line.names.username.as_deref() != Some("customer-100"))
        })
    });

    // As after the restore of a backup that is older than these days. The peer still has them.
    database.sql(&format!("DELETE FROM usage_parts WHERE day > DATE '1970-01-01' + {oldest}"));
    let partial = report(node);
    assert!(partial["final"] == false && partial["pending"].to_string().contains("has lost usage"), "{partial}");
    fleet.until("the loss is no problem", |fleet| problems(&fleet.nodes[0]).contains("usage_damaged"));

    start_all(&mut fleet.nodes[1..]);
    fleet.until("the days do not return", |fleet| report(&fleet.nodes[0]) == whole);
    fleet.until("the problem stays", |fleet| !problems(&fleet.nodes[0]).contains("usage_damaged"));
}

mod capacity {
    use super::*;

    /// With `CUSTOMERS=100000`, the node has the default of `usage_max_size`, and the database takes 7 GB.
    #[test]
    #[ignore = "suite capacity: fills a database with 400 days"]
    fn the_400_days_of_many_customers_fit_into_the_room_for_usage() {
        let customers = std::env::var("CUSTOMERS").map_or(4_000, |count| count.parse().unwrap());
        let scaled = |of_100_000: u64| of_100_000 * customers as u64 / 100_000;
        let traffic = Traffic { customers, daily_requests: scaled(30 * DAY_S), ..FEW };
        let room = scaled(300 << 20);
        check_new_node(traffic, 400, room, scaled(360_000_000).max(room + 2 * PIECES_LEN as u64));
    }

    #[test]
    #[ignore = "suite capacity: generates a month of 100,000 customers in 35 regions"]
    fn reports_and_statements_of_a_month_stream_in_little_memory() {
        let traffic = Traffic { customers: 100_000, daily_requests: 200_000, regions: 35, routes: 1 };
        let day_of = |unix_s: u64| (unix_s / DAY_S) as u32;
        let LimitPeriod { start_s: from, end_s: to, .. } = month_of(day_of(month_of(today()).start_s) - 1);
        let node = Node::new([("database", "embedded")]);
        let daily = Vec::from_iter((day_of(from)..day_of(to)).map(|day| generate(node.prefix(), traffic, day).all));
        let node = node.into_ready();

        let before_mb = node.memory().peak_mb;
        for (target, column, days) in [
            (format!("report?from={from}&to={to}&by=consumer"), "requests", &daily[..]),
            (format!("report?from={from}&to={}&by=consumer,day", from + 7 * DAY_S), "requests", &daily[..7]),
            (format!("statements?at={from}"), "used", &daily[..]),
        ] {
            assert_eq!(sum(&csv(&node, &target), column), days.iter().sum::<u64>(), "{target}");
        }
        let growth_mb = node.memory().peak_mb - before_mb;
        println!("the peak has grown by {growth_mb:.0} MB");
        // The baseline of 28 MB, and as much again for what the allocator has not yet returned.
        assert!(growth_mb <= 56.0);
    }
}
