//! Tests of one keeper with its files. `tests/sim/laws` tests keepers together.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use proptest::prelude::*;
use uuid::Uuid;

use crate::counter::{CounterOptions, Counters};
use crate::meter::MeteredRequest;
use crate::meter::entry::{DAY_S, HOUR_S, UsageCounts, UsageKey};
use crate::metering::files::{PartSource, UsageFiles};
use crate::metering::keeper::{UsageKeeper, UsageOptions};
use crate::metering::part::PartId;
use crate::metering::report::{ReportQuery, UsagePeriod};
use crate::rights::Now;

/// 2027-01-01.
const START_S: u64 = 20_819 * DAY_S;
const BY_CONSUMER: ReportQuery = ReportQuery {
    by_consumer: true,
    by_credential: false,
    by_service: false,
    by_region: false,
    step_s: None,
    consumer: None,
    service: None,
};

#[derive(Default)]
struct Files(Mutex<BTreeMap<PartId, Vec<u8>>>);

struct LoneNode {
    files: Arc<Files>,
    counters: Arc<Counters>,
    keeper: UsageKeeper,
    now: Now,
}

impl UsageFiles for Files {
    fn list(&self) -> io::Result<Vec<PartId>> {
        Ok(self.0.lock().unwrap().keys().copied().collect())
    }

    fn open(&self, id: PartId) -> io::Result<Box<dyn PartSource>> {
        Ok(Box::new(Cursor::new(self.0.lock().unwrap().get(&id).ok_or(io::ErrorKind::NotFound)?.clone())))
    }

    fn append(&self, id: PartId, bytes: &[u8], _: bool) -> io::Result<()> {
        self.0.lock().unwrap().get_mut(&id).map(|file| file.extend(bytes)).ok_or(io::ErrorKind::NotFound.into())
    }

    fn replace(&self, id: PartId, bytes: &[u8]) -> io::Result<()> {
        self.0.lock().unwrap().insert(id, bytes.to_vec());
        Ok(())
    }

    fn remove(&self, id: PartId) -> io::Result<()> {
        self.0.lock().unwrap().remove(&id);
        Ok(())
    }
}

impl LoneNode {
    fn start(files: Arc<Files>, unix_s: u64) -> Self {
        let counters = Arc::new(Counters::new(CounterOptions { capacity: 16, key: [0; 16] }));
        let now = Now { mono_ms: 0, cluster_ms: unix_s * 1_000 };
        let (node_id, region) = ("a".to_owned(), "fra".to_owned());
        let options =
            UsageOptions { node_id, incarnation: now.cluster_ms, region, retention_days: 400, has_database: false };
        let mut keeper = UsageKeeper::new(options, counters.clone(), files.clone(), now);
        keeper.start_metering();
        Self { files, counters, keeper, now }
    }

    fn pass(&mut self, seconds: u64) {
        self.now =
            Now { mono_ms: self.now.mono_ms + seconds * 1_000, cluster_ms: self.now.cluster_ms + seconds * 1_000 };
        assert!(self.keeper.poll(true, self.now).is_empty());
    }

    fn request(&self, consumer: u128, name: &str) -> MeteredRequest {
        let key = UsageKey { consumer: Uuid::from_u128(consumer), ..UsageKey::default() };
        self.counters.meter().begin(key, [Some(name), None], || None, 2, self.now.cluster_ms)
    }

    /// `hours` count from `START_S`.
    fn period(&mut self, hours: Range<u64>) -> UsagePeriod {
        let refresh = self.keeper.refresh(START_S + hours.start * HOUR_S..START_S + hours.end * HOUR_S, self.now);
        self.keeper.period(&refresh, self.now)
    }

    fn units(&mut self, hours: Range<u64>) -> (u64, bool) {
        let period = self.period(hours);
        (
            period.page(&BY_CONSUMER, None, 1_000).unwrap().values().map(|sum| sum.counts.units).sum(),
            period.standing.is_final,
        )
    }
}

#[test]
fn an_hour_waits_for_its_responses_but_not_for_ever() {
    let mut node = LoneNode::start(Arc::default(), START_S + HOUR_S - 1);
    let (mut slow, mut endless) = (node.request(1, "ann"), node.request(1, "ann"));
    node.pass(60);
    slow.admit(Some(30));
    assert_eq!(node.units(0..1), (30, false));
    node.pass(70);
    assert_eq!(node.units(0..1), (30, true));
    endless.admit(None);
    assert_eq!((node.units(0..1), node.units(1..2)), ((30, true), (2, false)));
}

#[test]
fn a_row_has_the_name_of_its_last_request() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    for name in ["ann", "anne"] {
        node.request(1, name);
        node.pass(DAY_S);
    }
    let mut name =
        |hours| node.period(hours).page(&BY_CONSUMER, None, 9).unwrap().pop_first().unwrap().1.names.username;
    assert_eq!([name(0..24), name(0..48)], [Some("ann".into()), Some("anne".into())]);
}

#[test]
fn hours_fold_into_days_and_days_expire() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    for _ in 0..3 {
        node.pass(HOUR_S);
        node.request(1, "ann");
    }
    node.pass(35 * DAY_S);
    assert_eq!((node.period(1..2).folded_day(&BY_CONSUMER), node.units(1..2)), (None, (2, true)));
    node.pass(DAY_S);
    assert_eq!((node.period(1..2).folded_day(&BY_CONSUMER), node.units(0..24)), (Some(START_S), (6, true)));
    node.pass(364 * DAY_S);
    assert_eq!(node.units(0..24), (6, true));
    node.pass(DAY_S);
    assert_eq!((node.units(0..24).0, node.files.list().unwrap()[0].day > 20_819), (0, true));
}

#[test]
fn a_crash_within_a_write_loses_only_that_write_and_is_named() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    for _ in 0..3 {
        node.request(1, "ann");
        node.pass(2);
    }
    node.files.0.lock().unwrap().values_mut().for_each(|file| file.truncate(file.len() - 1));
    let mut node = LoneNode::start(node.files, START_S + 3 * HOUR_S);
    node.pass(2);
    assert_eq!((node.units(0..1), node.period(0..1).standing.missing.len()), ((4, true), 1));
    assert_eq!(node.period(2..3).standing.missing, []);
}

#[test]
fn a_damaged_file_fails_a_report_and_keeps_its_day_open_until_it_is_deleted() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    node.request(1, "ann");
    node.pass(2);
    node.pass(2 * DAY_S);
    let id = node.files.list().unwrap()[0];
    *node.files.0.lock().unwrap().get_mut(&id).unwrap().last_mut().unwrap() ^= 1;
    assert!(node.period(0..24).page(&BY_CONSUMER, None, 9).unwrap_err().contains(&id.file_name()));
    node.pass(2);
    assert_eq!(node.units(0..24), (0, false));
    node.files.remove(id).unwrap();
    node.pass(2);
    assert_eq!(node.units(0..24), (0, true));
}

#[test]
fn a_node_whose_files_are_deleted_goes_on_counting() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    node.pass(2);
    node.files.0.lock().unwrap().clear();
    for _ in 0..5 {
        node.request(1, "ann");
        node.pass(2);
    }
    assert_eq!(node.units(0..1), (10, false));
}

#[test]
fn the_sample_of_the_first_format_opens() {
    let (files, folder) =
        (Arc::new(Files::default()), concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/usage-1"));
    for file in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let id = PartId::from_file_name(file.file_name().to_str().unwrap()).unwrap();
        files.replace(id, &std::fs::read(file.path()).unwrap()).unwrap();
    }
    let mut node = LoneNode::start(files, START_S);
    let refresh = node.keeper.refresh(0..START_S, node.now);
    let query = ReportQuery { by_service: true, by_region: true, ..BY_CONSUMER };
    let rows = node.keeper.period(&refresh, node.now).page(&query, None, 1_000).unwrap();
    let (group, sum) = rows.iter().find(|(_, sum)| sum.names.username.as_deref() == Some("ann")).unwrap();
    assert_eq!((rows.len(), &*group.region, sum.names.service.as_deref()), (201, "fra", Some("shop")));
    assert_eq!(sum.counts, UsageCounts { requests: 3, refused: 1, units: 15, ..UsageCounts::default() });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn pages_of_any_size_have_each_request_once(
        bursts in prop::collection::vec((0..400_u128, 0..300_u128, 0..DAY_S), 1..8),
        size in 20..400_usize,
        by_consumer: bool,
        step_s in prop::sample::select(vec![None, Some(HOUR_S), Some(DAY_S)]),
    ) {
        let (mut node, mut expected) = (LoneNode::start(Arc::default(), START_S), BTreeMap::new());
        for (first, count, pause_s) in bursts {
            let start_s = step_s.map_or(0, |step_s| node.now.cluster_ms / 1_000 / step_s * step_s);
            for consumer in first..first + count {
                node.request(consumer, "any");
                *expected.entry((Uuid::from_u128(if by_consumer { consumer } else { 0 }), start_s)).or_default() += 1;
            }
            node.pass(pause_s);
        }
        let (period, query) = (node.period(0..999), ReportQuery { by_consumer, step_s, ..BY_CONSUMER });
        let (size, mut rows) = (if by_consumer { size } else { 1 }, BTreeMap::new());
        while let page = period.page(&query, rows.keys().next_back(), size).unwrap() && !page.is_empty() {
            rows.extend(page);
        }
        let found = rows.iter().map(|(group, sum)| ((group.consumer, group.start_s), sum.counts.requests));
        prop_assert_eq!(found.collect::<BTreeMap<_, _>>(), expected);
    }
}
