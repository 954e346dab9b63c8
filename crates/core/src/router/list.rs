//! The matchers of one host and path prefix, if there are several, in descending order of priority.
//!
//! A long list is indexed by header value or server name, so that many routes with the same host and path are not tried
//! one by one. Each rule is found by its rarest condition. Every change sorts and indexes the whole list again.

use hashbrown::HashMap;
use hashbrown::HashTable;
use hashbrown::hash_map::Entry;
use tidegate_base::pace;

use crate::router::compiled::CompiledRule;
use crate::router::header;
use crate::router::host::NamePattern;
use crate::router::inline_bytes::InlineBytes;
use crate::router::matcher::Matcher;
use crate::router::matcher::PendingChecks;
use crate::router::order::CompiledRules;
use crate::router::order::compare;
use crate::router::prefix_hash::hash;
use crate::router::rule::RouteQuery;

/// Maximum number of matchers in a list without an index.
const UNINDEXED_LEN_MAX: usize = 16;

type Table<K, V> = HashMap<K, V, foldhash::fast::RandomState>;

/// Matchers in descending order of priority.
#[derive(Debug)]
enum MatcherRun {
    /// The most frequent case.
    One(Matcher),
    Several(Vec<Matcher>),
}

/// A header value and the matchers that accept it, in one cache line.
#[derive(Debug)]
#[repr(align(64))]
struct HeaderValueEntry {
    value: InlineBytes,
    run: MatcherRun,
}

/// Several matchers with the same host and path prefix.
#[derive(Debug)]
pub(crate) struct MatcherList {
    /// In descending order of priority if `is_sorted`.
    matchers: Vec<Matcher>,
    /// `None` if the list is short.
    index: Option<Box<MatcherIndex>>,
    is_sorted: bool,
}

/// The matchers of a long list by one of their conditions, each run in descending order of priority.
#[derive(Debug, Default)]
struct MatcherIndex {
    /// Matchers without a condition that can be looked up.
    unindexed: Vec<Matcher>,
    /// By header name (lower case, with `-` for `_`), then by value.
    headers: Table<Box<str>, HashTable<HeaderValueEntry>>,
    /// By server name without wildcard.
    snis: Table<Box<str>, MatcherRun>,
    /// All matchers of `snis`. They are tried for connections without TLS, where server names are not checked.
    no_tls: Vec<Matcher>,
}

/// The condition by which a matcher is looked up.
#[derive(Clone, PartialEq, Eq, Hash)]
enum LookupKey<'c> {
    Header(&'c str, &'c [u8]),
    Sni(&'c str),
}

/// Does not clone the index: a clone is made to be changed, and then it is indexed again.
impl Clone for MatcherList {
    fn clone(&self) -> Self {
        MatcherList { matchers: self.matchers.clone(), index: None, is_sorted: self.is_sorted }
    }
}

impl MatcherList {
    pub(crate) fn of(matchers: [Matcher; 2]) -> MatcherList {
        MatcherList { matchers: matchers.into(), index: None, is_sorted: false }
    }

    /// Adds a matcher. Returns whether the list was sorted before.
    pub(crate) fn add(&mut self, matcher: Matcher) -> bool {
        self.matchers.push(matcher);
        std::mem::replace(&mut self.is_sorted, false)
    }

    /// Removes the matchers of a rule. Returns whether the list was sorted before.
    pub(crate) fn remove(&mut self, rule: u32) -> bool {
        self.matchers.retain(|matcher| matcher.rule != rule);
        std::mem::replace(&mut self.is_sorted, false)
    }

    /// Returns the matcher if there is exactly one, else the number of matchers as the error.
    pub(crate) fn only(&self) -> Result<Matcher, usize> {
        match self.matchers[..] {
            [only] => Ok(only),
            _ => Err(self.matchers.len()),
        }
    }

    /// Returns the highest sort key.
    pub(crate) fn sort_key(&self) -> u64 {
        self.matchers.iter().map(|matcher| matcher.sort_key).max().unwrap_or_default()
    }

    /// Sorts the list, removes duplicates, and indexes the list if it is long.
    pub(crate) fn finish(&mut self, rules: &CompiledRules) {
        self.matchers.sort_unstable_by(|a, b| {
            pace::yield_point();
            compare(rules, b, a)
        });
        self.matchers.dedup_by(|a, b| a.is_same_group(b));
        let is_long = self.matchers.len() > UNINDEXED_LEN_MAX;
        self.index = is_long.then(|| Box::new(MatcherIndex::of(&self.matchers, rules)));
        self.is_sorted = true;
    }

    /// Calls `visit` with runs of matchers that together include all that can match, each in descending order of
    /// priority.
    pub(crate) fn visit(&self, query: &RouteQuery<'_>, mut visit: impl FnMut(&[Matcher])) {
        let Some(index) = &self.index else { return visit(&self.matchers) };
        visit(&index.unindexed);
        if !index.headers.is_empty() {
            header::each_line(query.header_map(), |name, line| {
                let Some(values) = index.headers.get(name) else { return };
                let entry = |line: &[u8]| values.find(hash(line), |entry| *entry.value == *line);
                if let Some(entry) = header::in_lower_case(line, entry) {
                    visit(entry.run.matchers());
                }
            });
        }
        match query.sni {
            Some(sni) => index.snis.get(sni).into_iter().for_each(|run| visit(run.matchers())),
            None => visit(&index.no_tls),
        }
    }
}

impl MatcherIndex {
    /// Indexes sorted matchers.
    fn of(matchers: &[Matcher], rules: &CompiledRules) -> MatcherIndex {
        let with_rules = || {
            matchers
                .iter()
                .inspect(|_| pace::yield_point())
                .filter_map(|matcher| Some((*matcher, &**rules.get(matcher.rule as usize)?)))
        };
        let mut counts = Table::<LookupKey<'_>, usize>::default();
        for (_, compiled) in with_rules() {
            lookup_conditions(compiled).flatten().for_each(|key| *counts.entry(key).or_default() += 1);
        }
        let mut index = MatcherIndex::default();
        for (mut matcher, compiled) in with_rules() {
            let frequency = |keys: &Vec<LookupKey<'_>>| keys.iter().map(|key| counts[key]).sum::<usize>();
            let rarest = lookup_conditions(compiled).min_by_key(frequency);
            let Some(keys) = rarest else {
                index.unindexed.push(matcher);
                continue;
            };
            if is_only_condition(compiled) {
                matcher.checks = matcher.checks.without(PendingChecks::FIELDS);
            }
            if matches!(keys.first(), Some(LookupKey::Sni(_))) {
                index.no_tls.push(matcher);
            }
            keys.into_iter().for_each(|key| index.add(key, matcher));
        }
        index
    }

    fn add(&mut self, key: LookupKey<'_>, matcher: Matcher) {
        match key {
            LookupKey::Sni(sni) => match self.snis.entry(sni.into()) {
                Entry::Occupied(mut run) => run.get_mut().push(matcher),
                Entry::Vacant(place) => drop(place.insert(MatcherRun::One(matcher))),
            },
            LookupKey::Header(name, value) => {
                let values = self.headers.entry(name.into()).or_default();
                if let Some(entry) = values.find_mut(hash(value), |entry| *entry.value == *value) {
                    return entry.run.push(matcher);
                }
                let entry = HeaderValueEntry { value: InlineBytes::new(value), run: MatcherRun::One(matcher) };
                values.insert_unique(hash(value), entry, |entry| hash(&entry.value));
            }
        }
    }
}

impl MatcherRun {
    fn matchers(&self) -> &[Matcher] {
        match self {
            MatcherRun::One(matcher) => std::slice::from_ref(matcher),
            MatcherRun::Several(matchers) => matchers,
        }
    }

    fn push(&mut self, matcher: Matcher) {
        match self {
            MatcherRun::One(one) => *self = MatcherRun::Several(vec![*one, matcher]),
            MatcherRun::Several(matchers) => matchers.push(matcher),
        }
    }
}

/// Whether a rule has a single condition on headers, server names, unusual methods or an expression. A matcher that was
/// found by this condition then needs no further check of them.
fn is_only_condition(compiled: &CompiledRule) -> bool {
    let conditions = compiled.headers.len() + usize::from(!compiled.snis.is_empty());
    conditions == 1 && !compiled.methods.has_others() && compiled.condition.is_none()
}

/// Returns the conditions of a rule that can be looked up, each with its keys; a request must have one of them.
fn lookup_conditions(compiled: &CompiledRule) -> impl Iterator<Item = Vec<LookupKey<'_>>> {
    let headers = compiled.headers.iter().filter_map(|condition| {
        let literals = condition.literals()?;
        Some(literals.map(|text| LookupKey::Header(condition.name.as_str(), text)).collect::<Vec<_>>())
    });
    let snis = compiled.snis.iter().map(|sni| match sni {
        NamePattern::Plain(name) => Some(LookupKey::Sni(name)),
        NamePattern::Suffix(_) | NamePattern::Prefix(_) => None,
    });
    headers.chain(snis.collect::<Option<Vec<_>>>()).filter(|keys| !keys.is_empty()).map(distinct)
}

/// Removes repeated keys.
fn distinct(mut keys: Vec<LookupKey<'_>>) -> Vec<LookupKey<'_>> {
    let mut seen = Table::<LookupKey<'_>, ()>::default();
    keys.retain(|key| seen.insert(key.clone(), ()).is_none());
    keys
}
