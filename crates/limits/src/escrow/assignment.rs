//! Share assignments: which node has which share of every strict limit.
//!
//! An assignment is computed from *weights*. These are either an operator's `strict_weights`, or *automatic* weights,
//! which the nodes write themselves and which give them equal shares. A share is an interval on a cycle of
//! `SHARE_PLACES` *places*. The share of an absent node may be *frozen*: it stays as it is, and the other nodes divide
//! the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::counter::strict::share::{SHARE_PLACES, Share};
use crate::escrow::weights::{AutomaticWeights, ClusterWeights, StrictWeights};

/// If the weights add up to at least this, they are scaled to a sum of 1. So three equal weights can be written as
/// 0.333.
const WHOLE_MIN: f64 = 0.999;
/// Number of low bits in the digest of automatic weights that hold a hash. The high bits hold the sequence number, so
/// that later weights have a greater version.
const HASH_BITS: u32 = 40;
/// The greatest sequence number of automatic weights. The next change after it begins a new epoch.
pub(super) const NUMBER_MAX: u64 = u64::MAX >> HASH_BITS;

/// Version of an assignment. The greatest one applies. Different assignments of the same epoch differ in the digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AssignmentVersion {
    pub epoch: u64,
    pub digest: u64,
}

/// The share of every node, computed from a `strict_weights` or an `automatic_weights` entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareAssignment {
    version: AssignmentVersion,
    /// Disjoint shares of all nodes, by node id. A share may be empty.
    pub(crate) shares: BTreeMap<String, Share>,
    /// Nodes that will never run again.
    pub(crate) gone: BTreeSet<String>,
    /// The automatic weights from which the shares were computed, or those that an operator's weights replace.
    automatic: ClusterWeights,
    is_automatic: bool,
    /// Unix time in seconds at which an operator's weights were written; 0 if that is unknown.
    written_s: u64,
}

/// Promise of a node: in windows that start at `from_s` or later, its share is within the one that this version of the
/// assignment gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    #[serde(rename = "mark")]
    pub version: AssignmentVersion,
    /// Unix time in seconds.
    pub from_s: u64,
}

impl AssignmentVersion {
    /// Returns the sequence number within the epoch. Meaningful only for a version of automatic weights.
    pub(super) fn number(self) -> u64 {
        self.digest >> HASH_BITS
    }
}

impl ShareAssignment {
    /// Computes the shares. The result is the same on every node, because shares are placed in the order of node ids.
    pub fn new(weights: &StrictWeights) -> ShareAssignment {
        let sum: f64 = weights.weights.values().sum();
        let whole = if sum >= WHOLE_MIN { sum } else { 1.0 };
        let mut before = 0.0;
        let mut from = 0;
        let mut shares = BTreeMap::new();
        for (name, weight) in &weights.weights {
            before += weight.max(0.0);
            let to = ((before / whole * f64::from(SHARE_PLACES)).round() as u32).clamp(from, SHARE_PLACES);
            shares.insert(name.clone(), Share::new(from, to));
            from = to;
        }
        let gone: BTreeSet<String> = weights.gone.iter().flatten().cloned().collect();
        let digest = digest(weights.epoch, &shares, &gone);
        let version = AssignmentVersion { epoch: weights.epoch, digest };
        let automatic = ClusterWeights::default();
        ShareAssignment { version, shares, gone, automatic, is_automatic: false, written_s: 0 }
    }

    /// Computes equal shares for the nodes of automatic weights.
    pub fn automatic(weights: &AutomaticWeights) -> ShareAssignment {
        ShareAssignment::of_nodes(&weights.clone().into())
    }

    /// Computes the shares of automatic weights: frozen nodes keep their shares, and the other nodes divide the rest
    /// equally.
    pub fn of_nodes(whole: &ClusterWeights) -> ShareAssignment {
        let weights = &whole.listed;
        let mut hasher = SipHasher13::new();
        for (nodes, time_s) in [(&weights.nodes, weights.from_s), (&weights.gone, weights.floor_s)] {
            hasher.write(&time_s.to_le_bytes());
            hasher.write(&(nodes.len() as u64).to_le_bytes());
            nodes.iter().for_each(|(name, term)| hasher.write(format!("{} {name} {term} ", name.len()).as_bytes()));
        }
        for (name, (from, to)) in &whole.frozen {
            hasher.write(format!("{} {name} {from} {to} ", name.len()).as_bytes());
        }
        let digest = (weights.number.min(NUMBER_MAX) << HASH_BITS) | (hasher.finish() >> (u64::BITS - HASH_BITS));
        ShareAssignment {
            version: AssignmentVersion { epoch: weights.epoch, digest },
            shares: equal_shares(whole),
            gone: BTreeSet::new(),
            automatic: whole.clone(),
            is_automatic: true,
            written_s: 0,
        }
    }

    /// Returns whichever has the greater version: `written`, the assignment of an operator's latest weights, or the
    /// assignment of the `automatic` weights.
    pub fn in_force(written: Option<ShareAssignment>, automatic: Option<&AutomaticWeights>) -> Option<ShareAssignment> {
        ShareAssignment::in_force_with(written, automatic.cloned().map(ClusterWeights::from).as_ref())
    }

    /// Like `in_force`, with all fields of the automatic weights.
    pub fn in_force_with(
        written: Option<ShareAssignment>,
        automatic: Option<&ClusterWeights>,
    ) -> Option<ShareAssignment> {
        let Some(automatic) = automatic.filter(|weights| weights.listed.number > 0) else { return written };
        let written = written.map(|written| ShareAssignment { automatic: automatic.clone(), ..written });
        written.into_iter().chain([ShareAssignment::of_nodes(automatic)]).max_by_key(ShareAssignment::version)
    }

    /// Records the Unix time in seconds at which an operator has written the weights.
    #[must_use]
    pub fn written_at(self, written_s: u64) -> ShareAssignment {
        ShareAssignment { written_s, ..self }
    }

    pub(super) fn written_s(&self) -> u64 {
        self.written_s
    }

    /// Whether the nodes have written the weights themselves.
    pub fn is_automatic(&self) -> bool {
        self.is_automatic
    }

    /// Returns the automatic weights of this assignment, or those that it replaces. They are empty if there are none.
    pub(super) fn automatic_weights(&self) -> &AutomaticWeights {
        &self.automatic.listed
    }

    /// Returns the Unix time of the latest reclaim of lost permits that the weights record; 0 if there was none.
    pub(super) fn reclaimed_s(&self) -> u64 {
        self.automatic.reclaimed_s
    }

    /// Whether `node` was absent when the weights were written, and keeps its previous share. No node waits for its
    /// promise, and its share does not grow.
    pub(super) fn is_frozen(&self, node: &str) -> bool {
        self.is_automatic && self.automatic.frozen.contains_key(node)
    }

    /// Whether a node has a share in the assignment, which may be empty.
    pub(super) fn has_share(&self, node: &str) -> bool {
        self.shares.contains_key(node)
    }

    /// Whether a node is gone for good: an operator has removed it, or it has left in this term or a later one and has
    /// not got a share again.
    pub(super) fn retires(&self, node: &str, term: u64) -> bool {
        let has_left = self.automatic.listed.gone.get(node).is_some_and(|gone| term <= *gone);
        self.gone.contains(node) || has_left && !self.has_share(node)
    }

    /// Returns the end of the last share, in places. For an operator's weights, whose shares are contiguous from 0,
    /// that is the sum of all shares.
    pub(super) fn places(&self) -> u32 {
        self.shares.values().map(|share| share.bounds().1).max().unwrap_or(0)
    }

    pub fn version(&self) -> AssignmentVersion {
        self.version
    }

    /// Returns the share of a node; empty if the node is not listed.
    pub fn share(&self, node: &str) -> Share {
        self.shares.get(node).copied().unwrap_or(Share::EMPTY)
    }

    /// Returns all nodes with a share, also an empty one.
    pub fn nodes(&self) -> impl Iterator<Item = &String> {
        self.shares.keys()
    }
}

impl Promise {
    /// Encodes the promise in 24 bytes: epoch, digest and `from_s`, each little-endian.
    pub fn to_bytes(self) -> Vec<u8> {
        let numbers = [self.version.epoch, self.version.digest, self.from_s];
        numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
    }

    /// Decodes a promise; `None` if there are not exactly 24 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Promise> {
        let (numbers, rest) = bytes.as_chunks::<8>();
        let [epoch, digest, from_s] = *numbers else { return None };
        let number = u64::from_le_bytes;
        let version = AssignmentVersion { epoch: number(epoch), digest: number(digest) };
        rest.is_empty().then_some(Promise { version, from_s: number(from_s) })
    }
}

/// Returns the share of every listed node. Frozen nodes keep theirs. The gaps between the frozen shares are divided
/// among the other nodes, as equally as is possible if each gets one contiguous interval.
fn equal_shares(weights: &ClusterWeights) -> BTreeMap<String, Share> {
    let frozen = |node: &String| weights.frozen.get(node).copied().map(Share::from_bounds);
    let present = || weights.listed.nodes.keys().filter(|node| frozen(node).is_none());
    let gaps = Share::gaps(weights.listed.nodes.keys().filter_map(frozen));

    let mut gaps: Vec<(Share, u64)> = gaps.into_iter().map(|gap| (gap, 0)).collect();
    for _ in present() {
        let widest = gaps.iter_mut().max_by_key(|(gap, nodes)| (*nodes == 0, u64::from(gap.places()) / (nodes + 1)));
        if let Some((_, nodes)) = widest {
            *nodes += 1;
        }
    }

    let mut parts = gaps.into_iter().flat_map(|(gap, nodes)| {
        let bound = move |index: u64| gap.bounds().0 + (u64::from(gap.places()) * index / nodes) as u32;
        (0..nodes).map(move |index| Share::from_bounds((bound(index), bound(index + 1))))
    });
    let share = |node: &String| (node.clone(), frozen(node).or_else(|| parts.next()).unwrap_or(Share::EMPTY));
    weights.listed.nodes.keys().map(share).collect()
}

fn digest(epoch: u64, shares: &BTreeMap<String, Share>, gone: &BTreeSet<String>) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write_u64(epoch);
    let mut write_text = |text: &str| {
        hasher.write(&(text.len() as u64).to_le_bytes());
        hasher.write(text.as_bytes());
    };
    for (name, share) in shares {
        write_text(name);
        let (from, to) = share.bounds();
        write_text(&format!("{from} {to}"));
    }
    write_text("");
    gone.iter().for_each(|name| write_text(name));
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assignment(epoch: u64, weights: &[(&str, f64)], gone: &[&str]) -> ShareAssignment {
        ShareAssignment::new(&StrictWeights {
            epoch,
            weights: weights.iter().map(|(name, weight)| ((*name).to_owned(), *weight)).collect(),
            gone: Some(gone.iter().map(|name| (*name).to_owned()).collect()),
        })
    }

    #[test]
    fn shares_are_disjoint_and_add_up_to_the_limit() {
        for weights in [
            &[("a", 0.333), ("b", 0.333), ("c", 0.333)][..],
            &[("a", 0.1), ("b", 0.2), ("c", 0.7)],
            &[("a", 1.0), ("b", 0.0)],
            &[("a", 0.5), ("b", 0.5000000001)],
        ] {
            let assignment = assignment(1, weights, &[]);
            let permits: u64 = weights.iter().map(|(name, _)| assignment.share(name).rights(300)).sum();
            assert_eq!(permits, 300, "{weights:?}");
        }
        let quarters = assignment(1, &[("a", 0.25), ("b", 0.25)], &[]);
        assert_eq!(quarters.share("b"), Share::new(SHARE_PLACES / 4, SHARE_PLACES / 2));
        assert_eq!(assignment(1, &[("a", 1.0)], &[]).share("b"), Share::EMPTY);
    }

    #[test]
    fn versions_are_ordered_by_epoch_and_differ_with_the_content() {
        let one = assignment(1, &[("a", 0.5), ("b", 0.5)], &[]);
        let versions = [
            one.version(),
            assignment(1, &[("a", 0.5), ("b", 0.4)], &[]).version(),
            assignment(1, &[("a", 0.5), ("c", 0.5)], &[]).version(),
            assignment(1, &[("a", 0.5), ("b", 0.5)], &["c"]).version(),
        ];
        assert_eq!(versions.iter().collect::<BTreeSet<_>>().len(), 4);
        assert!(versions.iter().all(|version| *version < assignment(2, &[("a", 0.0)], &[]).version()));
        assert_eq!(one, assignment(1, &[("b", 0.5), ("a", 0.5)], &[]));
    }

    #[test]
    fn a_promise_takes_24_bytes() {
        let version = AssignmentVersion { epoch: 3, digest: u64::MAX - 1 };
        let promise = Promise { version, from_s: 1_795_519_380 };
        let bytes = promise.to_bytes();
        assert_eq!((bytes.len(), Promise::from_bytes(&bytes)), (24, Some(promise)));
        for invalid in [&bytes[..23], &[], &[&bytes[..], &[0]].concat()[..], &[0; 32]] {
            assert_eq!(Promise::from_bytes(invalid), None);
        }
    }
}
