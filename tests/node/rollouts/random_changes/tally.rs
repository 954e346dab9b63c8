//! The results of all cases: violations of the law, and the figures that show that the test is not vacuous.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::chains::plugins::TABLE;
use crate::rollouts::random_changes::configuration::{KINDS, Subject};
use crate::rollouts::random_changes::stage::{End, Fate};
use crate::rollouts::random_changes::traffic::{Effect, Harm};

pub struct Record {
    pub seed: u64,
    /// The name of the changed kind or plugin.
    pub subject: &'static str,
    pub description: String,
    pub effect: Effect,
    pub end: End,
}

pub struct Tally(Vec<Record>);

impl Record {
    fn is_violation(&self) -> bool {
        matches!((self.effect.harm(), self.end.fate), (Harm::Fails | Harm::Opens, Fate::Committed) | (_, Fate::Silent))
    }
}

impl fmt::Display for Record {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, subject, description, effect, end } = self;
        writeln!(out, "SEED={seed} {:?} {:?}: {subject}: {description}", effect.harm(), end.fate)?;
        writeln!(out, "    an ordinary write gives {effect}")?;
        writeln!(out, "    the reason after {:.1?}: {}", end.duration, end.reason)
    }
}

impl Tally {
    pub fn new(mut records: Vec<Record>) -> Self {
        records.sort_by_key(|record| record.seed);
        Self(records)
    }

    pub fn assert_no_violations(&self) {
        let violations = Vec::from_iter(self.0.iter().filter(|record| record.is_violation()).map(Record::to_string));
        assert!(violations.is_empty(), "{} changes break the law:\n\n{}", violations.len(), violations.join("\n"));
    }

    /// A guard that never commits would obey the law, and so would any guard if no change did harm. A range of seeds that
    /// lacks some subjects is not judged.
    pub fn assert_not_vacuous(&self) {
        if self.0.len() >= Subject::cycle_len() {
            assert_eq!(self.subjects().len(), KINDS.len() + TABLE.len());
            assert!(self.count(Harm::Fails, Fate::Aborted) > 0, "no failing change aborts");
            assert!(self.count(Harm::Harmless, Fate::Committed) > 0, "no harmless change commits");
        }
    }

    fn with(&self, harm: Harm) -> impl Iterator<Item = &Record> {
        self.0.iter().filter(move |record| record.effect.harm() == harm)
    }

    fn count(&self, harm: Harm, fate: Fate) -> usize {
        self.with(harm).filter(|record| record.end.fate == fate).count()
    }

    fn subjects(&self) -> BTreeSet<&'static str> {
        self.0.iter().map(|record| record.subject).collect()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "Harmless changes that have not committed:")?;
        for Record { seed, subject, end, .. } in self.with(Harm::Harmless).filter(|it| it.end.fate != Fate::Committed) {
            writeln!(out, "  {seed} ({subject}) {:?}: {}", end.fate, end.reason)?;
        }

        writeln!(out, "{} changes of {:?}", self.0.len(), self.subjects())?;
        let mut counts: BTreeMap<Harm, BTreeMap<Fate, usize>> = BTreeMap::new();
        for record in &self.0 {
            *counts.entry(record.effect.harm()).or_default().entry(record.end.fate).or_default() += 1;
        }
        counts.iter().try_for_each(|(harm, fates)| writeln!(out, "  {harm:?}: {fates:?}"))
    }
}
