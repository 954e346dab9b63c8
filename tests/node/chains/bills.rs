//! The law of prices. The requests of a chain also go to a route on which one customer pays for them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::chains::service::{Outcome, STATED_UNITS};
use crate::harness::process::Node;

pub const LAW: &str = "quota, report and statement charge the same, and nothing for what was not served";
/// Number of customers. Each pays for one chain of a configuration.
pub const CUSTOMERS: u64 = 100;

/// How a chain is priced.
#[derive(Debug)]
pub struct Tariff {
    pub customer: String,
    pub cost: u64,
    mode: &'static str,
    /// The plugins that have `cost_header` and `count_statuses`.
    header_on: Option<Charger>,
    statuses_on: Option<Charger>,
    /// The instances besides the plan.
    others: Vec<Charger>,
    /// Whether the `Stacked` instance has a label in place of `stack`.
    has_label: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Charger {
    Plan,
    /// Has the limit of the plan too.
    Stacked,
    Shadow,
    Metering,
}

/// The units of each customer in the quota, the report and the statement.
pub type Charges = BTreeMap<String, [u64; 3]>;

impl Tariff {
    pub fn generate(random: &mut Random, chain: u64) -> Self {
        let second = random.pick(&[None, Some(Charger::Stacked), Some(Charger::Shadow)]);
        let metering = random.chance(0.7).then_some(Charger::Metering);
        let places = [None, Some(Charger::Plan), second, metering];
        Self {
            customer: customer(chain % CUSTOMERS),
            cost: random.pick(&[0, 1, 1, 3, 3]),
            mode: random.pick(&["hard", "hard", "soft", "strict"]),
            header_on: random.pick(&places),
            statuses_on: random.pick(&places),
            others: second.into_iter().chain(metering).collect(),
            has_label: random.chance(0.5),
        }
    }

    /// Returns the plugins of the service, and those of the route.
    pub fn plugins(&self) -> [Vec<Value>; 2] {
        let login = json!({"name": "key-auth", "config": {"key_names": ["no-key"], "anonymous": self.customer}});
        [vec![login, self.plugin(Charger::Plan)], self.others.iter().map(|it| self.plugin(*it)).collect()]
    }

    /// Returns the prices that a request may have which the service or the cache has answered with this outcome.
    pub fn price(&self, outcome: Outcome, is_call: bool) -> RangeInclusive<u64> {
        let acts = |place: Option<Charger>| place.is_some_and(|charger| charger != Charger::Shadow);
        let full = if acts(self.header_on) { STATED_UNITS } else { self.cost };
        let has_failed = outcome == Outcome::Failure || (is_call && outcome != Outcome::Success);
        match outcome {
            _ if has_failed && acts(self.statuses_on) => 0..=0,
            // A plugin that waits for the whole body responds with an error of its own.
            Outcome::CutOff if acts(self.statuses_on) => 0..=full,
            Outcome::CutOff => self.cost..=full,
            _ => full..=full,
        }
    }

    fn plugin(&self, charger: Charger) -> Value {
        let mut config = json!({
            "cost_header": (self.header_on == Some(charger)).then_some("X-Units"),
            "count_statuses": (self.statuses_on == Some(charger)).then(|| json!([101, "2xx", "3xx"])),
        });
        if charger == Charger::Metering {
            return json!({"name": "metering", "config": config});
        }
        let limit = |name, period| json!({"name": name, "limit": 1_000_000_000, "period": period, "mode": self.mode});
        let other = if charger == Charger::Plan { limit("burst", "hour") } else { limit("extra", "day") };
        config["limits"] = json!([limit("billed", "year"), other]);
        let has_label = charger == Charger::Stacked && self.has_label;
        config["stack"] = (charger == Charger::Stacked && !has_label).into();
        config["shadow"] = (charger == Charger::Shadow).into();
        config["strict_wait_ms"] = 10_000.into();
        json!({"name": if has_label { "quota.second" } else { "quota" }, "config": config})
    }
}

pub fn customer(number: u64) -> String {
    format!("customer-{number}")
}

/// Reads what these customers have been charged so far. Each has the name of a service with its plan.
pub fn charges(node: &Node, customers: impl Iterator<Item = (String, String)>) -> Charges {
    let rows = |path: &str| node.read(path)["data"].as_array().unwrap().clone();
    let report = rows("/usage/report?size=1000");
    let statements = rows("/usage/statements?size=1000&limit=billed");

    let charged = |(customer, service): (String, String)| {
        let sum = |rows: &[Value], member: &str| {
            rows.iter().filter(|row| row["username"] == customer).map(|row| row[member].as_u64().unwrap()).sum()
        };
        let counters = rows(&format!("/consumers/{customer}/usage?service={service}&unit=billed"));
        let counted = counters.iter().find(|row| row["shadow"] == false).unwrap()["used"].as_u64().unwrap();
        let units = [counted, sum(&report, "units"), sum(&statements, "used")];
        (customer, units)
    };
    customers.map(charged).collect()
}

/// Judges what a customer was charged between two readings, for requests with these prices.
pub fn check(before: [u64; 3], after: [u64; 3], prices: &[RangeInclusive<u64>]) -> Result<(), &'static str> {
    let [quota, report, statement] = [0, 1, 2].map(|at| after[at] - before[at]);
    if quota != report || report != statement {
        Err("the numbers differ")
    } else if quota > prices.iter().map(RangeInclusive::end).sum() {
        Err("too much is charged")
    } else if quota < prices.iter().map(RangeInclusive::start).sum() {
        Err("too little is charged")
    } else {
        Ok(())
    }
}
