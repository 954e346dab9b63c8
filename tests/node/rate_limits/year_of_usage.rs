//! The cost of 400 days of generated usage in 35 regions: its size on the disk and in PostgreSQL, a report, and statements.
//!
//! Each consumer is active every day in four hours of its region, and every fifth also in the next region.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde_json::Value;
use tidegate_base::random::Random;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use tidegate_counters::usage::entry::{DAY_S, UsageCounts, UsageKey, UsageNames};
use tidegate_counters::usage::line::UsageLine;
use tidegate_limits::counter::{AnyPeriod, Period, Window};
use tidegate_limits::usage::head::PartDetails;
use tidegate_limits::usage::part::{PartHead, PartWriter};
use uuid::Uuid;

use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::tools;

const REGIONS: usize = 35;
const DAYS: u32 = 400;
const MONTH_DAYS: u32 = 30;

/// Writes the parts of the last `days` days. Returns their bytes, and the requests of the last month.
fn generate(prefix: &Path, consumers: usize, today: u32, days: u32) -> (usize, u64) {
    let (mut random, mut len, mut requests) = (Random(7), 0, 0);
    let mut regions = vec![Vec::new(); REGIONS];
    for number in 0..consumers {
        let key = UsageKey { consumer: Uuid::new_v4(), credential: Uuid::new_v4(), service: Uuid::max() };
        let username = Some(format!("customer-{number}"));
        let names = UsageNames {
            username,
            custom_id: Some(format!("cus_{:08x}", random.next_u64() as u32)),
            service: Some("api".into()),
        };
        for region in number..=number + usize::from(number % 25 < 5) {
            regions[region % REGIONS].push(UsageLine::new(key, None, names.clone(), 0));
        }
    }
    regions.iter_mut().for_each(|entries| entries.sort_by_key(|entry| entry.key));
    std::fs::create_dir(prefix.join("usage")).unwrap();
    for (day, (region, entries)) in
        (today - days..today).flat_map(|day| regions.iter().enumerate().map(move |it| (day, it)))
    {
        let (mut writer, is_folded) = (PartWriter::default(), day + 35 < today);
        let month = LimitPeriod::new("monthly", Window::at(Period::Month.into(), u64::from(day) * DAY_S));
        let terms = LimitTerms::new(month, Some("pro"), 50_000);
        let context = Arc::new(UsageContext::new(Some(Uuid::max()), Some("search".into()), vec![terms]));
        for mut entry in entries.iter().cloned() {
            entry.context = Some(context.clone());
            entry.as_of_ms = u64::from(day) * DAY_S * 1_000 + random.between(0, DAY_S * 999);
            for quarter in 0..4 {
                let (hour, count) = (6 * quarter + random.below(6) as u8, random.between(1, 500));
                entry.add(
                    if is_folded { 0 } else { hour },
                    &UsageCounts { requests: count, units: 2 * count, ..UsageCounts::default() }.into(),
                );
                requests += if day + MONTH_DAYS >= today { count } else { 0 };
            }
            writer.add_sorted([entry]);
        }
        let (name, closed_s) = (format!("r{region}"), u64::from(day + 1) * DAY_S);
        let head = PartHead {
            day,
            node_id: name.clone(),
            region: name,
            version: 1,
            closed_s,
            has_ended: true,
            is_folded,
            ..PartHead::default()
        };
        let mut details = PartDetails::default();
        details.are_complete = true;
        let (path, bytes) = (prefix.join("usage").join(head.id().file_name()), writer.into_bytes(head, details));
        std::fs::write(path, &bytes).unwrap();
        len += bytes.len();
    }
    (len, requests)
}

/// Returns the time of a CSV of the last month, and the sum of its requests.
fn export(node: &Node, today: u32, by: &str) -> (Duration, u64) {
    let [from, to] = [today - MONTH_DAYS, today].map(|day| u64::from(day) * DAY_S);
    download(node, &format!("report?format=csv&from={from}&to={to}&by={by}"), "requests")
}

/// Returns the time of a CSV, and the sum of a column.
fn download(node: &Node, target: &str, column: &str) -> (Duration, u64) {
    let (url, started) = (format!("http://{}/usage/{target}", node.admin), Instant::now());
    let output = Command::new(tools::program("curl")).args(["-sSf", &url]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let (elapsed, text) = (started.elapsed(), String::from_utf8(output.stdout).unwrap());
    let mut lines = text.lines();
    let index = lines.next().unwrap().split(',').position(|name| name == column).unwrap();
    (elapsed, lines.map(|line| line.split(',').nth(index).unwrap().parse::<u64>().unwrap()).sum())
}

#[test]
#[ignore = "takes minutes"]
fn postgres_gets_the_days_of_10_000_consumers_from_a_disk() {
    const STORED_DAYS: u32 = 70;
    let (database, today) =
        (Server::shared().create_database(), (UNIX_EPOCH.elapsed().unwrap().as_secs() / DAY_S) as u32);
    let node = Node::new(settings_of(&database));
    let ((_, requests), mut node) = (generate(node.prefix(), 10_000, today, STORED_DAYS), node.into_ready());
    node.wait_for("the parts are not stored", Duration::from_secs(600), |_| {
        std::thread::sleep(Duration::from_secs(1));
        database.sql("SELECT count(*) FROM usage_parts").trim() == (REGIONS * STORED_DAYS as usize).to_string()
    });
    let month = format!("SELECT sum(requests) FROM usage WHERE day >= DATE '1970-01-01' + {}", today - MONTH_DAYS);
    assert_eq!(database.sql(&month).trim(), requests.to_string());
    let len = database.sql("SELECT pg_total_relation_size('usage_pieces') + pg_total_relation_size('usage_parts')");
    println!("{} bytes per consumer and day in PostgreSQL", len.trim().parse::<u32>().unwrap() / 10_000 / STORED_DAYS);

    let mut other = Node::started(settings_of(&database));
    other.wait_for("the parts are not fetched", Duration::from_secs(600), |node| {
        node.admin_ok("GET", &format!("/usage/report?from=0&consumer={}", Uuid::nil()), &Value::Null)["pending"]
            == serde_json::json!([])
    });
    assert_eq!(export(&other, today, "consumer").1, requests);
}

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures memory for minutes"]
    fn a_month_of_100_000_consumers_streams_in_little_memory() {
        let today = (UNIX_EPOCH.elapsed().unwrap().as_secs() / DAY_S) as u32;
        // All days of 100,000 consumers would take 3 GB, of which the report reads only the month.
        for (consumers, days) in [(10_000, DAYS), (100_000, MONTH_DAYS)] {
            let node = Node::new([("database", "embedded")]);
            let ((len, requests), node) = (generate(node.prefix(), consumers, today, days), node.into_ready());
            let before_mb = node.memory_mb("VmHWM:");
            let [by_consumer, by_day] = ["consumer", "consumer,day"].map(|by| export(&node, today, by));
            let growth_mb = node.memory_mb("VmHWM:") - before_mb;
            println!(
                "{consumers} consumers: {} MB on the disk, {} bytes per consumer and day; a month by consumer in \
                 {:.1?}, by consumer and day in {:.1?}, with {growth_mb:.0} MB more memory",
                len / 1_000_000,
                len / consumers / days as usize,
                by_consumer.0,
                by_day.0
            );
            assert_eq!((by_consumer.1, by_day.1), (requests, requests));
            assert!(growth_mb <= 64.0);
        }
    }

    #[test]
    #[ignore = "measures memory for minutes"]
    fn the_statements_of_100_000_customers_stream_in_little_memory() {
        let month_of = |unix_s| Window::<AnyPeriod>::at(Period::Month.into(), unix_s).start_s();
        let to = month_of(UNIX_EPOCH.elapsed().unwrap().as_secs());
        let from = month_of(to - 1);
        for customers in [10_000, 100_000] {
            let node = Node::new([("database", "embedded")]);
            generate(node.prefix(), customers, (to / DAY_S) as u32, 31);
            let node = node.into_ready();
            let before_mb = node.memory_mb("VmHWM:");
            let (time, used) = download(&node, &format!("statements?format=csv&at={from}"), "used");
            let growth_mb = node.memory_mb("VmHWM:") - before_mb;
            println!("the statements of {customers} customers in {time:.1?}, with {growth_mb:.0} MB more memory");
            assert_eq!(used, download(&node, &format!("report?format=csv&from={from}&to={to}&by="), "units").1);
            assert!(used > 0 && growth_mb <= 64.0);
        }
    }
}
