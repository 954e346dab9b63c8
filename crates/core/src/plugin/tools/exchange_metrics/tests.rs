//! The series that result from counted exchanges.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::json;
use tidegate_entity::{Entity, Kind};

use super::*;
use crate::plugin::entry::{LogEntry, LoggedTraffic};
use crate::plugin::testing::log::{log_entry, logged_entity, proxied_entry, summary};
use crate::plugin::tools::exchange_metrics::budget::{TextBudget, VALUE_LEN_MAX};
use crate::plugin::tools::exchange_metrics::families::MetricSample;
use crate::plugin::tools::exchange_metrics::labels::CONSUMERS_MAX;
use crate::plugin::tools::exchange_metrics::series::{KONG_BUCKETS, TOTAL_BUCKETS};
use crate::traffic::models::TokenCounts;

const ALL: MetricSelection = MetricSelection {
    per_consumer: true,
    status_codes: true,
    latencies: true,
    bandwidth: true,
    upstream_health: false,
};

/// Returns the samples of a metric as lines of the text format.
fn samples(metrics: &ExchangeMetrics, name: &str) -> Vec<String> {
    let family = metrics.families().into_iter().find(|family| family.name == name);
    let line = |sample: MetricSample| format!("{name}{}{{{}}} {}", sample.suffix, sample.labels, sample.value);
    family.map(|family| family.samples.map(line).collect()).unwrap_or_default()
}

fn with_status(status: u16) -> LogEntry {
    let mut entry = proxied_entry();
    if let LoggedTraffic::Http(http) = &mut entry.traffic {
        http.response.status = status;
    }
    entry
}

fn consumer(id: u32, username: Option<&str>) -> Option<Arc<Entity>> {
    let id = format!("0123abcd-0000-4000-8000-{id:012}");
    Some(logged_entity(Kind::CONSUMERS, json!({"id": id, "username": username, "custom_id": "c"})))
}

#[test]
fn requests_are_counted_by_route_status_source_and_consumer() {
    let metrics = ExchangeMetrics::default();
    let only = MetricSelection { status_codes: true, ..MetricSelection::default() };
    metrics.count(&summary(&proxied_entry()), only);
    metrics.count(&summary(&LogEntry { consumer: consumer(1, Some("bob")), ..proxied_entry() }), only);
    metrics.count(&summary(&LogEntry { consumer: consumer(1, Some("bob")), ..proxied_entry() }), ALL);
    metrics.count(&summary(&with_status(404)), only);
    metrics.count(&summary(&LogEntry { service: None, ..proxied_entry() }), only);
    metrics.count(&summary(&log_entry(|_| ())), ALL);
    let series = |service: &str, status: u16, consumer: &str, count: u64| {
        format!(
            "kong_http_requests_total{{service=\"{service}\",route=\"r\",code=\"{status}\",source=\"service\",\
             workspace=\"default\",consumer=\"{consumer}\"}} {count}"
        )
    };
    let expected = [
        series("s.test", 200, "", 2),
        series("s.test", 404, "", 1),
        series("s.test", 200, "bob", 1),
        series("", 200, "", 1),
    ];
    assert_eq!(samples(&metrics, "kong_http_requests_total"), expected);
}

#[test]
fn latencies_are_counted_in_histograms() {
    let metrics = ExchangeMetrics::default();
    metrics.count(&summary(&proxied_entry()), ALL);
    let lines = samples(&metrics, "kong_upstream_latency_ms");
    let labels = "service=\"s.test\",route=\"r\",workspace=\"default\"";
    assert_eq!(lines[0], format!("kong_upstream_latency_ms_bucket{{{labels},le=\"25\"}} 1"));
    assert_eq!(lines[TOTAL_BUCKETS.len()], format!("kong_upstream_latency_ms_bucket{{{labels},le=\"+Inf\"}} 1"));
    let last = ["count", "sum"].map(|suffix| format!("kong_upstream_latency_ms_{suffix}{{{labels}}}"));
    assert_eq!(lines[lines.len() - 2..], [format!("{} 1", last[0]), format!("{} 20", last[1])]);
    assert_eq!(samples(&metrics, "kong_kong_latency_ms").len(), KONG_BUCKETS.len() + 3);
}

#[test]
fn bytes_are_counted_by_direction() {
    let metrics = ExchangeMetrics::default();
    metrics.count(&summary(&proxied_entry()), ALL);
    metrics.count(&summary(&proxied_entry()), ALL);
    let series = |direction: &str, bytes: u64| {
        format!(
            "kong_bandwidth_bytes{{service=\"s.test\",route=\"r\",direction=\"{direction}\",workspace=\"default\",\
             consumer=\"\"}} {bytes}"
        )
    };
    assert_eq!(samples(&metrics, "kong_bandwidth_bytes"), [series("egress", 600), series("ingress", 440)]);
}

#[test]
fn a_renamed_route_has_a_new_series() {
    let metrics = ExchangeMetrics::default();
    let entry = proxied_entry();
    metrics.count(&summary(&entry), ALL);
    let renamed = json!({"id": entry.route.as_ref().unwrap().id(), "name": "new \"r\"\n"});
    metrics.count(&summary(&LogEntry { route: Some(logged_entity(Kind::ROUTES, renamed)), ..entry }), ALL);
    let lines = samples(&metrics, "kong_http_requests_total");
    assert!(lines[0].contains("route=\"r\"") && lines[1].contains(r#"route="new \"r\"\n""#), "{lines:?}");
}

#[test]
fn consumers_beyond_the_bound_share_one_series() {
    let metrics = ExchangeMetrics::default();
    let only = MetricSelection { per_consumer: true, status_codes: true, ..MetricSelection::default() };
    for id in 0..CONSUMERS_MAX as u32 + 5 {
        metrics.count(&summary(&LogEntry { consumer: consumer(id, Some(&id.to_string())), ..proxied_entry() }), only);
    }
    let lines = samples(&metrics, "kong_http_requests_total");
    assert_eq!(lines.len(), CONSUMERS_MAX + 1);
    assert!(lines.iter().any(|line| line.ends_with("consumer=\"other\"} 5")));
}

#[test]
fn only_the_series_of_the_last_deleted_entities_remain() {
    let metrics = ExchangeMetrics::default();
    let route = |id: u128, name: &str| logged_entity(Kind::ROUTES, json!({"id": Uuid::from_u128(id), "name": name}));
    let count = |route: &Arc<Entity>, consumer: &Option<Arc<Entity>>| {
        let entry = LogEntry { route: Some(route.clone()), consumer: consumer.clone(), ..proxied_entry() };
        metrics.count(&summary(&entry), ALL);
    };
    let series = || {
        let short = |line: &String| {
            let parts: Vec<&str> = line.split('"').collect();
            format!("{} {}{}", parts[3], parts[11], parts[12])
        };
        let mut lines: Vec<_> = samples(&metrics, "kong_http_requests_total").iter().map(short).collect();
        lines.sort();
        lines
    };
    let (ann, bob, stays) = (consumer(1, Some("ann")), consumer(2, Some("bob")), route(6, "stays"));
    for (id, name) in [(1, "gone"), (2, "same-name"), (3, "same-name"), (4, "same-id"), (5, "recent")] {
        count(&route(id, name), &bob);
    }
    count(&stays, &ann);
    count(&stays, &bob);
    let delete = |ids: &[Uuid]| metrics.record_deletions(ids, |id| id.as_u128() == 4);
    delete(&[1, 2, 4].map(Uuid::from_u128));
    delete(&[ann.unwrap().id()]);
    assert_eq!(series().len(), 6);
    let later: Vec<Uuid> = (100..).take(2 * DELETED_KEPT).chain([5]).map(Uuid::from_u128).collect();
    delete(&later);
    count(&stays, &bob);
    count(&route(7, "new"), &consumer(3, Some("eve")));
    assert_eq!(series(), ["new eve} 1", "recent bob} 1", "same-id bob} 1", "same-name bob} 2", "stays bob} 2"]);
}

#[test]
fn counts_of_all_threads_are_summed() {
    let metrics = ExchangeMetrics::default();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..100).for_each(|_| metrics.count(&summary(&proxied_entry()), ALL)));
        }
    });
    assert!(samples(&metrics, "kong_http_requests_total")[0].ends_with(" 400"));
}

#[test]
fn the_plugin_is_active_while_an_instance_exists() {
    let metrics = ExchangeMetrics::default();
    let states = || (metrics.is_active(), metrics.shows_upstream_health());
    assert_eq!(states(), (false, false));
    let one = metrics.activate(ALL);
    let other = metrics.activate(MetricSelection { upstream_health: true, ..ALL });
    assert_eq!(states(), (true, true));
    drop(other);
    assert_eq!(states(), (true, false));
    drop(one);
    assert_eq!(states(), (false, false));
}

#[test]
fn a_name_cannot_add_labels_or_samples() {
    let metrics = ExchangeMetrics::default();
    let consumer = consumer(1, Some("a\\\",b=\"c\"} 1\nforged 9"));
    metrics.count(&summary(&LogEntry { consumer, ..proxied_entry() }), ALL);
    let [line] = &samples(&metrics, "kong_http_requests_total")[..] else { panic!("not one sample") };
    assert!(line.ends_with(r#",consumer="a\\\",b=\"c\"} 1\nforged 9"} 1"#), "{line}");
}

fn with_room(len_max: usize) -> ExchangeMetrics {
    let metrics = ExchangeMetrics::default();
    metrics.registry.locked().budget = TextBudget::new(len_max);
    metrics
}

fn route(id: u32, name: &str) -> Option<Arc<Entity>> {
    Some(logged_entity(Kind::ROUTES, json!({"id": Uuid::from_u128(id.into()), "name": name})))
}

fn model_call(model: &str) -> ModelCall {
    let tokens = TokenCounts { prompt: 3, completion: 2, cached: 1, cache_written: 1, reasoning: 1 };
    ModelCall { provider: "openai", model: model.into(), tokens, cost: 0.5, latency_ms: 7, has_statistics: true }
}

/// Returns the values of all samples by their names with labels, each of which must be unique.
fn page(metrics: &ExchangeMetrics) -> BTreeMap<String, u64> {
    let mut page = BTreeMap::new();
    for family in metrics.families() {
        for sample in family.samples {
            let series = format!("{}{}{{{}}}", family.name, sample.suffix, sample.labels);
            assert_eq!(page.insert(series, sample.value), None, "{} is repeated", sample.labels);
        }
    }
    page
}

/// Returns the sum of the samples whose name and labels contain all of `parts`.
fn sum(page: &BTreeMap<String, u64>, parts: &[&str]) -> u64 {
    page.iter().filter(|(series, _)| parts.iter().all(|part| series.contains(part))).map(|(_, value)| value).sum()
}

/// Counts a request, a stream or a call to a model in one of the shards. Greater ids have longer names.
fn count_in(metrics: &ExchangeMetrics, shard: usize, (kind, route_id, consumer_id, status): (u8, u32, u32, u16)) {
    let name = |id: u32| format!("n{}", "\"".repeat(id.pow(3) as usize));
    let username = (consumer_id > 0).then(|| name(consumer_id));
    let entry = LogEntry {
        route: route(route_id, &name(route_id)),
        consumer: consumer(consumer_id, username.as_deref()),
        ..with_status(status)
    };
    let (counted, selection) = match kind {
        0 => return metrics.count_model_call(&model_call(&name(route_id)), username.map(Arc::from)),
        1 => (Counted::Session, MetricSelection { per_consumer: false, ..ALL }),
        _ => (Counted::Request, ALL),
    };
    let route = entry.route.as_ref().unwrap();
    metrics.shards[shard].locked().count(counted, route, &summary(&entry), selection, &metrics.registry);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn series_fit_their_room_and_lose_no_count_with_any_number_of_workers(
        len_max in 0..150_000_usize,
        exchanges in prop::collection::vec((0..4_usize, (0..5_u8, 0..7_u32, 0..7_u32, 200..204_u16)), 1..60),
    ) {
        let bounded = with_room(len_max);
        let one_worker = with_room(len_max);
        let unbounded = with_room(usize::MAX);
        let mut last = BTreeMap::new();
        for between_scrapes in exchanges.chunks(10) {
            for (shard, exchange) in between_scrapes {
                count_in(&bounded, *shard, *exchange);
                count_in(&one_worker, 0, *exchange);
                count_in(&unbounded, 0, *exchange);
            }
            let next = page(&bounded);
            prop_assert!(last.iter().all(|(series, value)| next.get(series) >= Some(value)));
            last = next;
        }
        prop_assert_eq!(&last, &page(&one_worker));

        let charged = last.keys().filter(|it| !it.contains("route=\"other\"") && !it.contains("ai_model=\"other\""));
        let longest_len: usize = charged.map(|series| series.len() + VALUE_LEN_MAX).sum();
        let used = bounded.registry.locked().budget.used();
        prop_assert!(longest_len <= used && used <= len_max, "{} {}", longest_len, used);

        let all = page(&unbounded);
        for name in all.keys().filter_map(|series| series.split('{').next()).collect::<HashSet<_>>() {
            prop_assert_eq!(sum(&last, &[name]), sum(&all, &[name]), "{}", name);
        }
        let is_full = bounded.full_labels().iter().any(|(_, is_full)| *is_full) || bounded.full_model_label().1;
        prop_assert_eq!(is_full, last != all);
    }
}

#[test]
fn consumers_leave_room_for_routes_and_keep_their_sums_right() {
    let metrics = with_room(60_000);
    let count = |route_id: u32, id: u32| {
        let route = route(route_id, &format!("r{route_id}"));
        metrics.count(
            &summary(&LogEntry { route, consumer: consumer(id, Some(&id.to_string())), ..proxied_entry() }),
            ALL,
        );
    };
    (0..200).for_each(|id| count(1, id));
    count(2, 0);

    let page = page(&metrics);
    assert_eq!(metrics.full_labels(), [("route", false), ("consumer", true)]);
    assert_eq!(sum(&page, &["kong_http_requests_total", "route=\"r1\""]), 200);
    assert_eq!(sum(&page, &["kong_http_requests_total", "route=\"r2\"", "consumer=\"other\""]), 1);
    assert_eq!(sum(&page, &["kong_request_latency_ms_count", "route=\"r2\""]), 1);
}

#[test]
fn removed_consumers_return_their_room_and_leave_no_counts() {
    let metrics = with_room(40_000);
    let count = |id: u32| {
        let name = format!("c{id}");
        metrics.count_model_call(&model_call("m"), Some(name.as_str().into()));
        metrics.count(&summary(&LogEntry { consumer: consumer(id, Some(&name)), ..proxied_entry() }), ALL);
    };
    (0..100).for_each(count);
    let folded = sum(&page(&metrics), &["consumer=\"other\""]);
    assert_eq!(metrics.full_labels()[1], ("consumer", true));

    metrics.retain_consumers(&|_| false);
    count(99);
    let page = page(&metrics);
    assert_eq!(metrics.full_labels()[1], ("consumer", false));
    assert_eq!(sum(&page, &["consumer=\"other\""]), folded);
    assert_eq!(sum(&page, &["kong_http_requests_total", "consumer=\"c"]), 1);
    assert_eq!(sum(&page, &["kong_ai_llm_requests_total", "consumer=\"c"]), 1);
}
