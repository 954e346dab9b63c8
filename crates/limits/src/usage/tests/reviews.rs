//! A review of the outdated customers writes the same notes as a review of all.

use std::collections::BTreeSet;

use super::*;
use crate::counter::{Period, Window};
use crate::usage::part::PartReader;
use crate::usage::terms::{PlanCustomer, PlanSource};
use tidegate_counters::usage::MeteredStart;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use tidegate_counters::usage::line::UsageLine;

/// One configuration, with the changes that have led to it.
#[derive(Clone, Default)]
struct Plans {
    limits: BTreeMap<Uuid, (Period, u64)>,
    changes: Vec<Uuid>,
    /// Without it, each change outdates all customers.
    has_journal: bool,
    /// The customers that reviews have visited.
    visited: Arc<Mutex<BTreeSet<Uuid>>>,
}

/// A persister with a peer, which may be behind or ahead of it.
struct Pair {
    node: LoneNode,
    plans: Plans,
    peer: LoneNode,
    peer_plans: Plans,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    SetLimit(Uuid, Option<(Period, u64)>),
    SetLimitOfPeer(Uuid, Option<(Period, u64)>),
    FetchNotesOfPeer,
    UnlistedRequest(Uuid),
    Erase(Uuid),
    Pass(u64),
}

impl PlanSource for Plans {
    fn identity(&self) -> usize {
        self.changes.len()
    }

    fn list(&self, counters: &Counters, unix_s: u64, visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms)) {
        self.list_some(&self.limits.keys().copied().collect(), counters, unix_s, visit);
    }

    fn list_some(
        &self,
        customers: &BTreeSet<Uuid>,
        _: &Counters,
        unix_s: u64,
        visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms),
    ) {
        self.visited.locked().extend(customers);
        for (&id, &(period, limit)) in self.limits.iter().filter(|(id, _)| customers.contains(*id)) {
            visit(PlanCustomer { id, username: Some("ann"), custom_id: None }, terms(period, limit, unix_s));
        }
    }

    fn position(&self) -> Option<u64> {
        self.has_journal.then_some(self.changes.len() as u64)
    }

    fn changed_since(&self, position: u64) -> Option<Vec<Uuid>> {
        Some(self.changes[position as usize..].to_vec())
    }

    fn subject(&self, _: &Counters, _: Uuid, _: &str) -> u64 {
        0
    }
}

impl Plans {
    fn set(&mut self, node: &mut LoneNode, customer: Uuid, limit: Option<(Period, u64)>) {
        self.limits.remove(&customer);
        self.limits.extend(limit.map(|limit| (customer, limit)));
        self.changes.push(customer);
        node.persister.set_plans(Arc::new(self.clone()), node.now);
    }
}

impl Pair {
    fn new(has_journal: bool) -> Self {
        let [node, peer] = ["a", "b"].map(|name| LoneNode::named(name, Arc::default(), START_S));
        Self { node, plans: Plans { has_journal, ..Plans::default() }, peer, peer_plans: Plans::default() }
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::SetLimit(customer, limit) => self.plans.set(&mut self.node, customer, limit),
            Step::SetLimitOfPeer(customer, limit) => self.peer_plans.set(&mut self.peer, customer, limit),
            Step::FetchNotesOfPeer => {
                self.node.first_day_with("b", &mut self.peer);
                self.node.persister.set_peers(Vec::new());
            }
            Step::UnlistedRequest(consumer) => {
                let key = UsageKey { consumer, ..UsageKey::default() };
                let now_ms = self.node.now.cluster_ms;
                let start = MeteredStart { key, username: None, custom_id: None, variant: 0, units: 1, now_ms };
                let context = UsageContext::new(None, None, vec![terms(Period::Month, 1, now_ms / 1_000).unlisted()]);
                drop(self.node.counters.meter().start(start, || (None, context)));
            }
            Step::Erase(customer) => _ = self.node.persister.erase(&[customer], self.node.now),
            Step::Pass(seconds) => {
                self.node.pass(seconds);
                self.peer.pass(seconds);
            }
        }
    }

    /// Returns the notes in the files of the persister, in a form that can be compared.
    fn notes(&self) -> BTreeSet<String> {
        let mut lines = Vec::new();
        for bytes in self.node.files.parts.locked().values() {
            let mut reader = PartReader::new(Cursor::new(bytes)).unwrap();
            lines.extend(reader.blocks_from(Uuid::nil()).flat_map(Result::unwrap));
            reader.increments(|more| lines.extend(more)).unwrap();
        }
        let shown = |it: &UsageLine| format!("{:?}", (it.key.consumer, it.as_of_ms, &it.names.username, it.limits()));
        lines.iter().filter(|line| line.is_note()).map(shown).collect()
    }
}

fn terms(period: Period, limit: u64, unix_s: u64) -> LimitTerms {
    LimitTerms::new(LimitPeriod::new("calls", Window::at(period.into(), unix_s)), Some("pro"), limit)
}

fn step() -> impl Strategy<Value = Step> {
    let customer = || (1..5_u128).prop_map(Uuid::from_u128);
    let limit = || prop::option::of((prop::sample::select(vec![Period::Day, Period::Month]), 1..4_u64));
    prop_oneof![
        8 => (customer(), limit()).prop_map(|(customer, limit)| Step::SetLimit(customer, limit)),
        3 => (customer(), limit()).prop_map(|(customer, limit)| Step::SetLimitOfPeer(customer, limit)),
        3 => Just(Step::FetchNotesOfPeer),
        1 => customer().prop_map(Step::UnlistedRequest),
        1 => customer().prop_map(Step::Erase),
        10 => (1..30_u64).prop_map(Step::Pass),
        1 => prop::sample::select(vec![HOUR_S, DAY_S, 31 * DAY_S]).prop_map(Step::Pass),
    ]
}

proptest! {
    #[test]
    fn reviews_of_the_outdated_customers_write_the_same_notes_as_reviews_of_all(
        steps in prop::collection::vec(step(), 1..40),
    ) {
        let mut pairs = [true, false].map(Pair::new);
        for step in steps.into_iter().chain([Step::Pass(120)]) {
            for pair in &mut pairs {
                pair.apply(step);
            }
            prop_assert_eq!(pairs[0].notes(), pairs[1].notes(), "after {:?}", step);
        }
    }
}

#[test]
fn the_review_after_a_sign_up_visits_only_the_new_customer() {
    let mut pair = Pair::new(true);
    for (count, customer) in (1..).zip([1, 2, 3].map(Uuid::from_u128)) {
        pair.apply(Step::SetLimit(customer, Some((Period::Month, 10))));
        pair.apply(Step::Pass(2));
        assert_eq!(std::mem::take(&mut *pair.plans.visited.locked()), BTreeSet::from([customer]));
        assert_eq!(pair.notes().len(), count);
    }
}
