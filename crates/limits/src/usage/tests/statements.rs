//! Tests of the notes of one persister: the terms of statements, and erasures.

use super::*;
use crate::counter::{Period, Window};
use crate::usage::part::PartReader;
use crate::usage::report::ReportSelection;
use crate::usage::terms::{PlanCustomer, PlanSource};
use tidegate_counters::usage::MeteredStart;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};

const ANN: Uuid = Uuid::from_u128(1);
const FEBRUARY_S: u64 = START_S + 31 * DAY_S;

/// The monthly limit of `ANN`; 0 for none.
struct MonthlyPlan(u64);

impl PlanSource for MonthlyPlan {
    fn identity(&self) -> usize {
        self.0 as usize
    }

    fn list(&self, _: &Counters, unix_s: u64, visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms)) {
        if self.0 > 0 {
            visit(PlanCustomer { id: ANN, username: Some("ann"), custom_id: None }, terms(self.0, unix_s));
        }
    }

    fn subject(&self, _: &Counters, _: Uuid, _: &str) -> u64 {
        0
    }
}

fn terms(limit: u64, unix_s: u64) -> LimitTerms {
    let period = LimitPeriod::new("calls", Window::at(Period::Month.into(), unix_s));
    LimitTerms::new(period, Some(&format!("plan{limit}")), limit)
}

impl LoneNode {
    fn set_limit(&mut self, limit: u64) {
        self.persister.set_plans(Arc::new(MonthlyPlan(limit)), self.now);
    }

    fn request_of_ann(&self, limit: u64) -> MeteredRequest {
        let key = UsageKey { consumer: ANN, ..UsageKey::default() };
        let now_ms = self.now.cluster_ms;
        let start = MeteredStart { key, username: Some("ann"), custom_id: None, variant: limit, units: 2, now_ms };
        self.counters.meter().start(start, || (None, UsageContext::new(None, None, vec![terms(limit, now_ms / 1_000)])))
    }

    /// Returns the included and the used units of each row, and whether it is final.
    fn statements(&mut self, at_s: u64) -> Vec<(u64, u64, bool)> {
        let refresh = self.persister.refresh_statements(at_s, self.now);
        let sheet = self.persister.statements(&refresh, at_s..=at_s, self.now);
        let (rows, _) = sheet.page(None, None, 9).unwrap();
        rows.iter().map(|row| (row.included, row.used, sheet.periods[&row.period].is_final)).collect()
    }

    /// Returns the plan and the earlier plans of the only row.
    fn plans(&mut self, at_s: u64) -> (Option<String>, String) {
        let refresh = self.persister.refresh_statements(at_s, self.now);
        let (rows, _) = self.persister.statements(&refresh, at_s..=at_s, self.now).page(None, None, 9).unwrap();
        assert_eq!(rows.len(), 1, "{rows:?}");
        (rows[0].plan.clone(), rows[0].earlier_plans.join(" "))
    }

    fn has_a_name_on_disk(&self) -> bool {
        self.files.parts.locked().values().any(|bytes| {
            let mut reader = PartReader::new(Cursor::new(bytes)).unwrap();
            let mut lines = Vec::from_iter(reader.blocks_from(Uuid::nil()).flat_map(Result::unwrap));
            reader.increments(|more| lines.extend(more)).unwrap();
            lines.iter().any(|line| line.names.username.is_some())
        })
    }
}

#[test]
fn a_period_has_the_plan_of_its_last_second_and_a_late_response_counts_in_the_next() {
    let mut node = LoneNode::start(Arc::default(), FEBRUARY_S - 3);
    node.set_limit(10);
    let mut slow = node.request_of_ann(10);
    let mut endless = node.request_of_ann(10);
    node.pass(2);
    node.set_limit(20);
    node.pass(1);
    node.set_limit(30);
    node.pass(30);
    slow.admit(Some(5));
    assert_eq!(node.statements(START_S), [(20, 5, false)]);

    node.pass(100);
    endless.admit(None);
    assert_eq!([START_S, FEBRUARY_S].map(|at_s| node.statements(at_s)), [[(20, 5, true)], [(30, 2, false)]]);
}

#[test]
fn a_statement_names_the_earlier_plans_of_its_own_period() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    for limit in [20, 200, 50, 200, 20] {
        node.set_limit(limit);
        node.pass(TICK_S);
        node.pass(DAY_S);
    }
    let of_january = (Some("plan20".to_owned()), "plan50 plan200".to_owned());
    assert_eq!(node.plans(START_S), of_january);

    node.pass(30 * DAY_S);
    node.pass(TICK_S);
    node.set_limit(70);
    node.pass(TICK_S);
    assert_eq!(node.plans(START_S), of_january);
    assert_eq!(node.plans(FEBRUARY_S), (Some("plan70".to_owned()), "plan20".to_owned()));
}

#[test]
fn a_customer_who_has_left_keeps_a_statement_that_names_the_plan() {
    for is_used in [false, true] {
        let mut node = LoneNode::start(Arc::default(), START_S);
        node.set_limit(10);
        is_used.then(|| node.request_of_ann(10));
        node.pass(TICK_S);
        node.set_limit(0);
        node.pass(32 * DAY_S);
        assert_eq!(node.statements(START_S), [if is_used { (10, 2, true) } else { (0, 0, true) }]);
        let plan = "plan10".to_owned();
        assert_eq!(node.plans(START_S), if is_used { (Some(plan), String::new()) } else { (None, plan) });
        assert_eq!(node.statements(FEBRUARY_S), []);
    }
}

#[test]
fn a_period_is_kept_whole_for_400_days_after_its_end() {
    let mut node = LoneNode::start(Arc::default(), START_S);
    node.request_of_ann(10);
    for _ in 0..31 + 400 {
        node.pass(DAY_S);
    }
    assert_eq!(node.statements(START_S), [(10, 2, true)]);
    node.pass(DAY_S);
    assert!(node.period(0..31 * 24).has_expired);
}

#[test]
fn an_erasure_outlasts_a_restart_and_reaches_a_peer_that_was_away() {
    let [mut node, mut away] = ["a", "b"].map(|name| LoneNode::named(name, Arc::default(), START_S));
    for node in [&mut node, &mut away] {
        node.set_limit(10);
        node.request_of_ann(10);
        node.pass(TICK_S);
        assert!(node.has_a_name_on_disk());
    }
    assert!(node.persister.erase(&[ANN], node.now));

    let mut node = LoneNode::start(node.files, START_S + 4);
    node.first_day_with("b", &mut away);
    away.first_day_with("a", &mut node);
    for node in [&mut node, &mut away] {
        node.persister.set_peers(Vec::new());
        node.pass(TICK_S);
        assert!(!node.has_a_name_on_disk());
        assert_eq!(node.statements(START_S), [(10, 4, false)]);
    }
}

#[test]
fn the_sample_of_the_first_format_has_no_statements() {
    assert_eq!(LoneNode::start(Files::of_sample("usage-1"), START_S).statements(START_S - 3 * DAY_S), []);
}

#[test]
fn the_sample_with_notes_opens() {
    let mut node = LoneNode::start(Files::of_sample("usage-2"), START_S + HOUR_S);
    let refresh = node.persister.refresh_statements(START_S - DAY_S, node.now);
    let sheet = node.persister.statements(&refresh, START_S - DAY_S..=START_S - DAY_S, node.now);
    let (rows, _) = sheet.page(None, None, 9).unwrap();
    let shown = rows.iter().map(|it| (it.username.as_deref(), it.plan.as_deref(), it.included, it.credited, it.used));
    assert_eq!(Vec::from_iter(shown), [(Some("ann"), Some("pro"), 30, 7, 40), (None, Some("pro"), 30, 0, 40)]);
    assert_eq!((rows[0].period.end_s, node.persister.erased()), (START_S - 11 * HOUR_S / 2, vec![rows[1].customer]));

    let by_route =
        sheet.usage.rows(&ReportSelection { by_route: true, ..ReportSelection::default() }, None, 9).unwrap();
    let failed = by_route.values().map(|sum| (sum.route_name.as_deref().unwrap(), sum.doubts.failed));
    assert_eq!(BTreeMap::from_iter(failed), [("down", 1), ("export", 0)].into());
}
