//! Counts how often each law applied, and describes the violations.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use crate::chains::chain::Route;
use crate::chains::laws::{Case, LAWS, Violation};
use crate::chains::plugins::TABLE;
use crate::chains::requests::Protocol;

/// Minimum number of requests to which each law applies, for each protocol.
const APPLICATIONS_MIN: usize = 20;

#[derive(Default)]
pub struct Tally {
    /// Number of requests to which a law applied.
    applications: BTreeMap<(&'static str, Protocol), usize>,
    /// Number of requests that got no error status from a chain with this plugin.
    successes: BTreeMap<&'static str, usize>,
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
    pub fn add(&mut self, case: &Case<'_>, number: usize, verdicts: [(&'static str, Result<bool, Violation>); 4]) {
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
            let first = Finding { count: 0, rank: (usize::MAX, 0), example: String::new() };
            let (finding, rank) = (self.findings.entry(kind).or_insert(first), (chain.plugins.len(), chain.seed));
            finding.count += 1;
            if rank < finding.rank {
                (finding.rank, finding.example) = (rank, describe(case, number, &violation));
            }
        }
    }

    pub fn assert_no_violations(&self) {
        let describe =
            |(kind, finding): (_, &Finding)| format!("\nBROKEN {} times: {kind}\n{}", finding.count, finding.example);
        assert!(self.findings.is_empty(), "{}", self.findings.iter().map(describe).collect::<String>());
    }

    /// Asserts that there were refusals, hits and removals on each protocol, and that no plugin always failed.
    pub fn assert_not_vacuous(&self) {
        for key in LAWS.iter().flat_map(|(law, _)| Protocol::ALL.map(|protocol| (*law, protocol))) {
            assert!(self.applications.get(&key) >= Some(&APPLICATIONS_MIN), "too few cases for {key:?}");
        }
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
        write!(out, "successful requests by plugin: {:?}", self.successes)
    }
}

fn describe(case: &Case<'_>, number: usize, violation: &Violation) -> String {
    let mut text = format!("repeat with SEED={}\n{}\n", case.chain.seed, case.chain);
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
