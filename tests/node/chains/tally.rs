//! Counts how often each law applied, and describes the violations.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::ops::RangeInclusive;

use crate::chains::bills;
use crate::chains::chain::{Chain, Route};
use crate::chains::conditions;
use crate::chains::crowd::{self, Crowd};
use crate::chains::laws::{Case, LAWS, Violation};
use crate::chains::plugins::TABLE;
use crate::chains::requests::Protocol;
use crate::chains::uploads::{self, UploadPlan};

/// Minimum number of requests to which each law applies, for each protocol.
const APPLICATIONS_MIN: usize = 20;

#[derive(Default)]
pub struct Tally {
    /// Number of requests to which a law applied.
    applications: BTreeMap<(&'static str, Protocol), usize>,
    /// Number of requests that got no error status from a chain with this plugin.
    successes: BTreeMap<&'static str, usize>,
    /// Number of crowds, by the plugin of their limit.
    crowds: BTreeMap<String, usize>,
    /// Number of uploads to which their law applied.
    uploads: usize,
    /// The violations by their law, summary and protocol.
    findings: BTreeMap<String, Finding>,
}

struct Finding {
    count: usize,
    /// The number of plugins and the seed of the example, which is the least such pair.
    rank: (usize, u64),
    example: String,
}

impl Tally {
    /// Adds the verdicts of the laws on the request of a chain that has this number.
    pub fn add<const N: usize>(
        &mut self,
        case: &Case<'_>,
        number: usize,
        verdicts: [(&'static str, Result<bool, Violation>); N],
    ) {
        let chain = case.chain;
        let is_success = case.exchange.response.as_ref().is_ok_and(|response| response.status < 400);
        for (name, _) in &chain.plugins {
            *self.successes.entry(name).or_default() += usize::from(is_success);
        }
        for (law, verdict) in verdicts {
            let violation = match verdict {
                Ok(applies) => {
                    *self.applications.entry((law, chain.protocol)).or_default() += usize::from(applies);
                    continue;
                }
                Err(violation) => violation,
            };
            let kind = format!("{law}: {} ({:?})", violation.summary, chain.protocol);
            self.add_finding(kind, chain, || describe(case, number, &violation));
        }
    }

    /// Adds the verdict on the crowd of a chain. `record` describes its responses.
    pub fn add_crowd(&mut self, chain: &Chain, crowd: &Crowd, verdict: Result<(), &str>, record: &str) {
        *self.crowds.entry(crowd.plugin.clone()).or_default() += 1;
        if let Err(summary) = verdict {
            let kind = format!("{}: {summary} ({})", crowd::LAW, crowd.plugin);
            self.add_finding(kind, chain, || format!("  {}\n{record}", serde_json::to_string(crowd).unwrap()));
        }
    }

    pub fn add_upload(&mut self, chain: &Chain, plan: UploadPlan, verdict: Result<bool, &str>) {
        match verdict {
            Ok(applies) => self.uploads += usize::from(applies),
            Err(summary) => {
                self.add_finding(format!("{}: {summary}", uploads::LAW), chain, || format!("{chain}\n  {plan:?}\n"));
            }
        }
    }

    /// Adds the verdict on the bill of a chain whose requests have these prices.
    pub fn add_bill(
        &mut self,
        chain: &Chain,
        prices: &[RangeInclusive<u64>],
        verdict: Result<(), &str>,
        describe: impl FnOnce() -> String,
    ) {
        let charged = prices.iter().filter(|price| !price.contains(&0)).count();
        *self.applications.entry((bills::LAW, chain.protocol)).or_default() += charged;
        if let Err(summary) = verdict {
            self.add_finding(format!("{}: {summary} ({:?})", bills::LAW, chain.protocol), chain, describe);
        }
    }

    fn add_finding(&mut self, kind: String, chain: &Chain, describe: impl FnOnce() -> String) {
        let first = Finding { count: 0, rank: (usize::MAX, 0), example: String::new() };
        let finding = self.findings.entry(kind).or_insert(first);
        finding.count += 1;

        let rank = (chain.plugins.len(), chain.seed);
        if rank < finding.rank {
            let case = serde_json::to_string(chain).unwrap();
            finding.rank = rank;
            finding.example = format!(
                "SEED={} (or that line)\n{}to keep the case, add this line to tests/node/chains/cases.jsonl:\n{case}\n",
                chain.seed,
                describe()
            );
        }
    }

    pub fn assert_no_violations(&self) {
        let describe =
            |(kind, finding): (_, &Finding)| format!("\nBROKEN {} times: {kind}\n{}", finding.count, finding.example);
        assert!(self.findings.is_empty(), "{}", self.findings.iter().map(describe).collect::<String>());
    }

    /// Asserts that there were refusals, hits and removals on each protocol, that there were crowds, and that
    /// no plugin always failed.
    pub fn assert_not_vacuous(&self) {
        let laws = LAWS.iter().map(|(law, _)| *law).chain([bills::LAW, conditions::LAW]);
        for key in laws.flat_map(|law| Protocol::ALL.map(|protocol| (law, protocol))) {
            assert!(self.applications.get(&key) >= Some(&APPLICATIONS_MIN), "too few cases for {key:?}");
        }
        assert!(self.crowds.values().sum::<usize>() >= APPLICATIONS_MIN, "too few crowds");
        assert!(self.uploads >= APPLICATIONS_MIN, "too few uploads");
        for (name, ..) in TABLE {
            assert!(self.successes.get(name) > Some(&0), "no request succeeded in a chain with {name}");
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ((law, protocol), count) in &self.applications {
            writeln!(out, "{count:>7} cases with {protocol:?}: {law}")?;
        }
        writeln!(out, "{:>7} cases: {}", self.uploads, uploads::LAW)?;
        writeln!(out, "crowds by plugin: {:?}", self.crowds)?;
        write!(out, "successful requests by plugin: {:?}", self.successes)
    }
}

fn describe(case: &Case<'_>, number: usize, violation: &Violation) -> String {
    let mut text = format!("{}\n", case.chain);
    let is_about_cache = matches!(violation.witness, Some((Route::Uncached, _)));
    for earlier in case.chain.requests[..number].iter().filter(|_| is_about_cache) {
        writeln!(text, "  earlier request: {earlier}").unwrap();
    }
    writeln!(text, "  request: {}{}", case.request, case.exchange).unwrap();
    if let Some((route, exchange)) = &violation.witness {
        writeln!(text, "  on the route {route:?}:{exchange}").unwrap();
    }
    text
}
