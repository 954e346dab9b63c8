//! Tests of one persister with its files. `tests/sim/invariants` tests persisters together.

mod database;
mod month_sums;
mod reviews;
mod statements;

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use proptest::prelude::*;
use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::checkpoint::persister::{PeerPresence, PersisterPeer};
use crate::counter::{CounterOptions, Counters};
use crate::process::Now;
use crate::usage::files::{PartSource, UsageFiles};
use crate::usage::part::PartId;
use crate::usage::persister::{UsageOptions, UsagePersister};
use crate::usage::report::{ReportQuery, UsagePeriod};
use tidegate_counters::usage::MeteredRequest;
use tidegate_counters::usage::entry::{DAY_S, HOUR_S, UsageCounts, UsageKey};

/// 2027-01-01.
const START_S: u64 = 20_819 * DAY_S;
/// Time in which a persister collects once.
const TICK_S: u64 = 4;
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
struct Files {
    parts: Mutex<BTreeMap<PartId, Vec<u8>>>,
    damaged: Mutex<Vec<PartId>>,
    is_unlistable: Mutex<bool>,
}

struct LoneNode {
    files: Arc<Files>,
    counters: Arc<Counters>,
    persister: UsagePersister,
    now: Now,
}

impl Files {
    fn of_sample(name: &str) -> Arc<Self> {
        let files = Arc::new(Self::default());
        let folder = format!("{}/../../tests/releases/{name}", env!("CARGO_MANIFEST_DIR"));
        for file in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
            let id = PartId::from_file_name(file.file_name().to_str().unwrap()).unwrap();
            files.replace(id, &std::fs::read(file.path()).unwrap()).unwrap();
        }
        files
    }
}

impl UsageFiles for Files {
    fn list(&self) -> io::Result<Vec<PartId>> {
        if *self.is_unlistable.locked() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(self.parts.locked().keys().copied().collect())
    }

    fn open(&self, id: PartId) -> io::Result<Box<dyn PartSource>> {
        Ok(Box::new(Cursor::new(self.parts.locked().get(&id).ok_or(io::ErrorKind::NotFound)?.clone())))
    }

    fn append(&self, id: PartId, bytes: &[u8], _: bool) -> io::Result<()> {
        self.parts.locked().get_mut(&id).map(|file| file.extend(bytes)).ok_or(io::ErrorKind::NotFound.into())
    }

    fn replace(&self, id: PartId, bytes: &[u8]) -> io::Result<()> {
        self.parts.locked().insert(id, bytes.to_vec());
        Ok(())
    }

    fn remove(&self, id: PartId) -> io::Result<()> {
        self.parts.locked().remove(&id);
        Ok(())
    }

    fn keep_damaged(&self, id: PartId) -> io::Result<()> {
        self.damaged.locked().push(id);
        Ok(())
    }

    fn list_damaged(&self) -> io::Result<Vec<PartId>> {
        Ok(self.damaged.locked().clone())
    }
}

impl LoneNode {
    fn start(files: Arc<Files>, unix_s: u64) -> Self {
        Self::named("a", files, unix_s)
    }

    /// Returns a node whose first day has ended with 2 units, and the part of that day.
    fn after_one_day() -> (Self, PartId) {
        let mut node = Self::start(Arc::default(), START_S);
        node.request(1, "ann");
        node.pass(TICK_S);
        node.pass(2 * DAY_S);
        let id = node.files.list().unwrap()[0];
        (node, id)
    }

    fn named(node_id: &str, files: Arc<Files>, unix_s: u64) -> Self {
        let counters = Arc::new(Counters::new(CounterOptions { capacity: 16, key: [0; 16] }));
        let now = Now { mono_ms: 0, cluster_ms: unix_s * 1_000 };
        let node_id = node_id.to_owned();
        let region = "fra".to_owned();
        let options =
            UsageOptions { node_id, incarnation: now.cluster_ms, region, retention_days: 400, has_database: false };
        let mut persister = UsagePersister::new(options, counters.clone(), files.clone(), now);
        persister.start_metering();
        Self { files, counters, persister, now }
    }

    fn pass(&mut self, seconds: u64) {
        self.now =
            Now { mono_ms: self.now.mono_ms + seconds * 1_000, cluster_ms: self.now.cluster_ms + seconds * 1_000 };
        assert!(self.persister.poll(true, self.now).is_empty());
    }

    fn request(&self, consumer: u128, name: &str) -> MeteredRequest {
        let key = UsageKey { consumer: Uuid::from_u128(consumer), ..UsageKey::default() };
        self.counters.meter().begin(key, [Some(name), None], || None, 2, self.now.cluster_ms)
    }

    /// `hours` count from `START_S`.
    fn period(&mut self, hours: Range<u64>) -> UsagePeriod {
        let refresh = self.persister.refresh(START_S + hours.start * HOUR_S..START_S + hours.end * HOUR_S, self.now);
        self.persister.period(&refresh, self.now)
    }

    /// Returns the first day, after all calls to a peer with this name.
    fn first_day_with(&mut self, name: &str, peer: &mut Self) -> UsagePeriod {
        let incarnation = peer.now.cluster_ms;
        let member = PersisterPeer { node_id: name.to_owned(), incarnation, presence: PeerPresence::Connected };
        self.persister.set_peers(vec![member]);

        let refresh = self.persister.refresh(START_S..START_S + DAY_S, self.now);
        while let calls = self.persister.poll(true, self.now)
            && !calls.is_empty()
        {
            for call in calls {
                let answer = peer.persister.answer(&call.errand.sender, call.question, peer.now);
                self.persister.on_answer(call.errand, Ok(answer), self.now);
            }
        }
        self.persister.period(&refresh, self.now)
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
    let mut slow = node.request(1, "ann");
    let mut endless = node.request(1, "ann");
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
        node.pass(TICK_S);
    }
    node.files.parts.locked().values_mut().for_each(|file| file.truncate(file.len() - 1));
    let mut node = LoneNode::start(node.files, START_S + 3 * HOUR_S);
    node.pass(TICK_S);
    assert_eq!((node.units(0..1), node.period(0..1).standing.missing.len()), ((4, true), 1));
    assert_eq!(node.period(2..3).standing.missing, []);
}

#[test]
fn a_damaged_file_fails_a_report_and_keeps_its_day_open_also_after_its_deletion() {
    let (mut node, id) = LoneNode::after_one_day();
    *node.files.parts.locked().get_mut(&id).unwrap().last_mut().unwrap() ^= 1;
    assert!(node.period(0..24).page(&BY_CONSUMER, None, 9).unwrap_err().contains(&id.file_name()));
    node.pass(TICK_S);
    assert_eq!(node.units(0..24), (0, false));

    let mut node = LoneNode::start(node.files, START_S + 3 * DAY_S);
    assert!(node.persister.damage_problem().unwrap().contains(&id.file_name()));
    node.files.parts.locked().remove(&id);
    node.pass(TICK_S);
    assert_eq!(node.units(0..24), (0, false));

    let mut node = LoneNode::start(node.files, START_S + 4 * DAY_S);
    assert_eq!(node.units(0..24), (0, false));
    assert_eq!(node.units(24..48), (0, true));
}

#[test]
fn a_damaged_day_is_open_at_the_peers_too_until_one_supplies_it() {
    let (node, id) = LoneNode::after_one_day();
    let later_s = START_S + 3 * DAY_S;
    let intact = Files { parts: Mutex::new(node.files.parts.locked().clone()), ..Files::default() };
    node.files.replace(id, b"damaged").unwrap();
    let mut node = LoneNode::start(node.files, later_s);

    let standing = LoneNode::named("new", Arc::default(), later_s).first_day_with("a", &mut node).standing;
    assert!(!standing.is_final);
    assert_eq!(standing.pending, [node.persister.damage_problem().unwrap()]);

    let period = node.first_day_with("b", &mut LoneNode::named("b", Arc::new(intact), later_s));
    assert!(period.standing.is_final && node.persister.damage_problem().is_none());
    assert_eq!(LoneNode::start(node.files, later_s + 1).units(0..24), (2, true));
}

#[test]
fn damage_before_the_last_increment_is_not_taken_for_a_crash() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    let [(id, first), (_, second), (_, third)] = [(); 3].map(|()| {
        node.request(1, "ann");
        node.pass(TICK_S);
        node.files.parts.locked().clone().pop_first().unwrap()
    });

    for at in first.len()..second.len() {
        let mut bytes = third.clone();
        bytes[at] ^= 1;
        let files = Arc::new(Files::default());
        files.replace(id, &bytes).unwrap();

        let mut node = LoneNode::start(files, START_S + 2 * DAY_S);
        node.pass(TICK_S);
        assert!(!node.period(0..24).standing.is_final, "byte {at}");
        assert_eq!(node.files.parts.locked()[&id], bytes);
    }
}

#[test]
fn damage_at_the_end_of_a_file_is_not_taken_for_a_crash_after_a_regular_stop() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    for _ in 0..2 {
        node.request(1, "ann");
        node.pass(TICK_S);
    }
    node.request(1, "ann");
    node.persister.stop(node.now);
    let (id, mut bytes) = node.files.parts.locked().clone().pop_first().unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    node.files.replace(id, &bytes).unwrap();

    let mut node = LoneNode::start(node.files, START_S + 2 * DAY_S);
    assert!(node.period(0..24).page(&BY_CONSUMER, None, 9).is_err());
    node.pass(TICK_S);
    assert!(node.persister.damage_problem().is_some());
}

#[test]
fn no_period_is_final_until_the_files_can_be_listed() {
    let (node, _) = LoneNode::after_one_day();
    *node.files.is_unlistable.locked() = true;
    let mut node = LoneNode::start(node.files, START_S + 3 * DAY_S);
    node.pass(TICK_S);
    assert_eq!(node.units(0..24), (0, false));

    *node.files.is_unlistable.locked() = false;
    node.pass(TICK_S);
    assert_eq!(node.units(0..24), (2, true));
}

#[test]
fn a_node_whose_files_are_deleted_goes_on_counting() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    node.request(1, "ann");
    node.pass(TICK_S);
    node.files.parts.locked().clear();

    // The next write finds the loss, and the one after it begins another part.
    node.pass(HOUR_S);
    node.pass(TICK_S);
    for _ in 0..5 {
        node.request(1, "ann");
        node.pass(TICK_S);
    }
    node.pass(DAY_S);
    assert_eq!(node.units(0..24), (10, false));
}

#[test]
fn the_sample_of_the_first_format_opens() {
    let mut node = LoneNode::start(Files::of_sample("usage-1"), START_S);
    let refresh = node.persister.refresh(0..START_S, node.now);
    let query = ReportQuery { by_service: true, by_region: true, ..BY_CONSUMER };
    let rows = node.persister.period(&refresh, node.now).page(&query, None, 1_000).unwrap();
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
        let mut node = LoneNode::start(Arc::default(), START_S);
        let mut expected = BTreeMap::new();
        for (first, count, pause_s) in bursts {
            let start_s = step_s.map_or(0, |step_s| node.now.cluster_ms / 1_000 / step_s * step_s);
            for consumer in first..first + count {
                node.request(consumer, "any");
                *expected.entry((Uuid::from_u128(if by_consumer { consumer } else { 0 }), start_s)).or_default() += 1;
            }
            node.pass(pause_s);
        }
        let period = node.period(0..999);
        let query = ReportQuery { by_consumer, step_s, ..BY_CONSUMER };
        let size = if by_consumer { size } else { 1 };
        let mut rows = BTreeMap::new();
        while let page = period.page(&query, rows.keys().next_back(), size).unwrap() && !page.is_empty() {
            rows.extend(page);
        }
        let found = rows.iter().map(|(group, sum)| ((group.consumer, group.start_s), sum.counts.requests));
        prop_assert_eq!(found.collect::<BTreeMap<_, _>>(), expected);
    }
}
