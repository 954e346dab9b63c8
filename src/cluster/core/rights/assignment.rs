//! Share assignments: which node has which share of every strict limit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::counter::strict::share::{SHARE_PLACES, Share};
use crate::entity::kinds::strict_weights::StrictWeights;

/// If the weights add up to at least this, they are scaled to a sum of 1. So three equal weights can be written as
/// 0.333.
const WHOLE_MIN: f64 = 0.999;

/// Version of an assignment. The greatest one applies. Different assignments of the same epoch differ in the digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AssignmentVersion {
    pub epoch: u64,
    pub digest: u64,
}

/// The share of every node, computed from a `strict_weights` entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareAssignment {
    version: AssignmentVersion,
    /// Disjoint shares of all nodes, by node id. A share may be empty.
    shares: BTreeMap<String, Share>,
    /// Nodes that will never run again.
    gone: BTreeSet<String>,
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
        ShareAssignment { version: AssignmentVersion { epoch: weights.epoch, digest }, shares, gone }
    }

    /// Returns the assignment with the greatest version; `None` if there is none.
    pub fn latest(all: impl IntoIterator<Item = StrictWeights>) -> Option<ShareAssignment> {
        all.into_iter().map(|weights| ShareAssignment::new(&weights)).max_by_key(ShareAssignment::version)
    }

    pub fn version(&self) -> AssignmentVersion {
        self.version
    }

    /// Returns the share of a node; empty if the node is not listed.
    pub fn share(&self, node: &str) -> Share {
        self.shares.get(node).copied().unwrap_or(Share::EMPTY)
    }

    /// Returns all nodes with a share, also an empty one. Their promises are required before a share can grow.
    pub fn nodes(&self) -> impl Iterator<Item = &String> {
        self.shares.keys()
    }

    /// Returns the nodes that will never run again.
    pub fn gone(&self) -> &BTreeSet<String> {
        &self.gone
    }

    /// Whether the assignment lists a node, with a share or as gone.
    pub fn lists(&self, node: &str) -> bool {
        self.shares.contains_key(node) || self.gone.contains(node)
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
            let rights: u64 = weights.iter().map(|(name, _)| assignment.share(name).rights(300)).sum();
            assert_eq!(rights, 300, "{weights:?}");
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
