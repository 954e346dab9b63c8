//! Retired origins: writers of the embedded store that are removed from version vectors.
//!
//! Each process that writes adds an origin to the version vectors, which are part of many frames and have at most
//! `ORIGINS_MAX` entries. When there are many, a node retires those that no process uses any more. The vector then
//! contains the sum of their transactions under the name `SUM`, so revisions never decrease.
//!
//! The final number of transactions of each retired origin is stored as an entity of the kind `KIND`, and replicated
//! like all others. Invariant: a node that has this entity has all transactions of the retired origin.
//!
//! - A node that lacks some of them does not apply the transaction with the entity. It fetches the complete
//!   configuration, which contains both.
//! - An origin that continues after all, because its process was unreachable, appears in the vector again.
//!
//! The entities remain forever, 200 bytes each. If only one of two nodes has an old entity, the number of transactions
//! of its retired origin shows whether the other node has deleted it.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_base::order::Order;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::Span;
use uuid::Uuid;

/// Name of the kind of the entities.
pub const KIND: &str = "retired_origins";

/// Entry of a version vector with the transactions of all retired origins. Origins of nodes never begin with a dot.
pub const SUM: &str = ".retired";

/// Number of origins that a version vector keeps, in addition to one for each member. Only surplus ones are retired.
pub const ORIGINS_KEPT: usize = 64;

/// The number of transactions of each retired origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetiredOrigins(BTreeMap<String, u64>);

impl RetiredOrigins {
    /// Adds an origin and its number of transactions.
    pub fn insert(&mut self, (origin, count): (String, u64)) {
        self.0.insert(origin, count);
    }

    pub fn contains(&self, origin: &str) -> bool {
        self.0.contains_key(origin)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of transactions of `origin` that a node with this vector has.
    pub fn count(&self, vector: &VersionVector, origin: &str) -> u64 {
        vector.count(origin).max(self.0.get(origin).copied().unwrap_or(0))
    }

    /// Returns the vector with all retired origins, and without their sum.
    pub fn expand(&self, vector: &VersionVector) -> VersionVector {
        let mut expanded = vector.clone();
        expanded.counts.remove(SUM);
        self.0.iter().for_each(|(origin, count)| expanded.advance(origin, *count));
        expanded
    }

    /// Returns the vector with the sum of the retired origins in place of these. An origin that has continued since
    /// remains.
    pub fn reduce(&self, mut vector: VersionVector) -> VersionVector {
        if !self.is_empty() {
            vector.counts.retain(|origin, count| self.0.get(origin).is_none_or(|retired| *count > *retired));
            let sum = self.0.values().fold(0, |sum: u64, count| sum.saturating_add(*count));
            vector.counts.insert(SUM.to_owned(), sum);
        }
        vector
    }
}

/// Returns the id and the document of the entity that retires an origin.
pub fn document(origin: &str, count: u64) -> (Uuid, String) {
    let id = Uuid::new_v5(&Uuid::NAMESPACE_OID, origin.as_bytes());
    (id, json!({ "id": id, "origin": origin, "count": count }).to_string())
}

/// Returns the origin and its number of transactions from the document of an entity of the kind `KIND`.
pub fn parse(text: &str) -> Option<(String, u64)> {
    let document: Value = serde_json::from_str(text).ok()?;
    Some((document.get("origin")?.as_str()?.to_owned(), document.get("count")?.as_u64()?))
}

/// Whether a node with the vector `from` can apply this transaction: it has all transactions of the origins that the
/// transaction retires.
pub fn can_apply(span: &Span, from: &VersionVector) -> bool {
    let retired = span.changes.iter().filter(|change| change.kind == KIND);
    let mut retired = retired.filter_map(|change| parse(change.text.as_deref()?));
    retired.all(|(origin, count)| from.count(&origin) >= count)
}

/// Returns the origins to retire, each with its number of transactions: those that were idle for the longest time, so
/// that `ORIGINS_KEPT` remain in addition to one for each member. `used` is the time of the last write of each origin
/// that still has entities; `own` is this process's origin; `members` is the number of members.
pub fn choose(vector: &VersionVector, used: &BTreeMap<&str, u64>, own: &str, members: usize) -> Vec<(String, u64)> {
    let surplus = vector.counts.len().saturating_sub(ORIGINS_KEPT + members);
    let candidates = vector.counts.iter().filter(|(origin, _)| *origin != SUM && *origin != own);
    let mut candidates: Vec<_> = candidates.collect();
    candidates.order_by_key(|(origin, _)| used.get(origin.as_str()).copied().unwrap_or(0));
    candidates.into_iter().take(surplus).map(|(origin, count)| (origin.clone(), *count)).collect()
}

#[cfg(test)]
mod tests {
    use tidegate_proto::frame::EntityChange;

    use super::*;

    fn vector(counts: &[(&str, u64)]) -> VersionVector {
        let counts = counts.iter().map(|(origin, count)| ((*origin).to_owned(), *count)).collect();
        VersionVector { epoch: 1, counts }
    }

    fn retired(counts: &[(&str, u64)]) -> RetiredOrigins {
        let mut retired = RetiredOrigins::default();
        counts.iter().for_each(|(origin, count)| retired.insert(((*origin).to_owned(), *count)));
        retired
    }

    #[test]
    fn retiring_an_origin_keeps_the_revision_and_its_count() {
        let (full, retired) = (vector(&[("a.1", 5), ("a.2", 3), ("b.1", 2)]), retired(&[("a.1", 5), ("b.1", 2)]));
        let reduced = retired.reduce(full.clone());
        assert_eq!(reduced, vector(&[("a.2", 3), (SUM, 7)]));
        assert_eq!((reduced.revision(), retired.count(&reduced, "a.1")), (full.revision(), 5));
        assert_eq!(retired.expand(&reduced), full);
        assert_eq!(retired.reduce(retired.expand(&reduced)), reduced);
    }

    #[test]
    fn a_retired_origin_that_continues_appears_again() {
        let retired = retired(&[("a.1", 5)]);
        assert_eq!(retired.reduce(vector(&[("a.1", 6)])), vector(&[("a.1", 6), (SUM, 5)]));
    }

    #[test]
    fn only_a_node_with_all_transactions_of_an_origin_can_apply_its_retirement() {
        let (id, text) = document("a.1", 5);
        assert_eq!(parse(&text), Some(("a.1".to_owned(), 5)));
        let change = EntityChange { kind: KIND.to_owned(), id: *id.as_bytes(), time: 1, text: Some(text) };
        let span = Span { epoch: 1, origin: "b.1".to_owned(), after: 0, upto: 1, changes: vec![change] };
        assert!(can_apply(&span, &vector(&[("a.1", 5)])));
        assert!(!can_apply(&span, &vector(&[("a.1", 4)])) && !can_apply(&span, &vector(&[])));
    }

    #[test]
    fn origins_that_are_idle_for_the_longest_time_are_retired_first() {
        let names: Vec<String> = (0..ORIGINS_KEPT + 4).map(|number| format!("n.{number:08x}")).collect();
        let full = VersionVector { epoch: 1, counts: names.iter().map(|name| (name.clone(), 1)).collect() };
        let used = names.iter().enumerate().skip(2).map(|(at, name)| (name.as_str(), 100 - at as u64)).collect();
        let chosen = |members| choose(&full, &used, &names[0], members);
        let (newest, idle) = (&names[ORIGINS_KEPT + 3], &names[1]);
        assert_eq!(chosen(2), [(idle.clone(), 1), (newest.clone(), 1)]);
        assert_eq!(chosen(4), []);
    }
}
