//! Pairs each public item of a release with the item that has taken its place, and lists the broken promises.
//!
//! Two items are a pair if one public path leads to both, or if both stand at the same place in a signature. So an item
//! may move and change its name, and a type without a public path is compared if a program can get hold of it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::promises::{PromiseReader, Promises};
use crate::signature::Signature;
use crate::workspace::{Target, Workspace};

pub struct Outcome {
    /// Number of pairs of items.
    pub compared: usize,
    pub breaks: Vec<String>,
}

struct Comparison<'a> {
    released: &'a Workspace,
    current: &'a Workspace,
    /// The current definition for each released one.
    pairs: BTreeMap<usize, usize>,
    /// The pairs that are not compared yet, with their names in messages.
    waiting: VecDeque<(String, usize, usize)>,
    breaks: Vec<String>,
}

/// Compares all that a program can reach through `crates`.
pub fn compare(released: &Workspace, current: &Workspace, crates: &[&str]) -> Outcome {
    let mut comparison =
        Comparison { released, current, pairs: BTreeMap::new(), waiting: VecDeque::new(), breaks: Vec::new() };
    for name in crates {
        let root = [(*name).to_owned()];
        comparison.pair_exports(name, &root, &root);
    }

    let named = BTreeSet::from_iter(comparison.pairs.keys().copied());
    let released_reader = PromiseReader::new(released);
    let current_reader = PromiseReader::new(current);
    while let Some((name, old, new)) = comparison.waiting.pop_front() {
        let old = released_reader.read(old, |index| named.contains(&index));
        let new = current_reader.read(new, |_| true);
        comparison.compare_signatures(&name, &old, &new);
        comparison.compare_closed_lists(&name, &old, &new);
    }
    Outcome { compared: comparison.pairs.len(), breaks: comparison.breaks }
}

impl Comparison<'_> {
    /// Pairs all that is public in and below two modules, which have the public path `parent`.
    fn pair_exports(&mut self, parent: &str, released: &[String], current: &[String]) {
        let exports = self.current.exports(current);
        for (key, old) in self.released.exports(released) {
            let path = format!("{parent}::{}", key.0);
            let is_kept = match (&old, exports.get(&key)) {
                (_, None) => {
                    self.breaks.push(format!("{path} is gone"));
                    continue;
                }
                (Target::Module(old), Some(Target::Module(new))) => {
                    self.pair_exports(&path, old, new);
                    true
                }
                (Target::Defined(old), Some(Target::Defined(new))) => self.pair(path.clone(), *old, *new),
                (old, Some(new)) => old == new,
            };
            if !is_kept {
                self.breaks.push(format!("{path} names another item"));
            }
        }
    }

    /// Returns false if another item has taken the place of `old` elsewhere.
    fn pair(&mut self, name: String, old: usize, new: usize) -> bool {
        if let Some(paired) = self.pairs.get(&old) {
            return *paired == new;
        }
        self.pairs.insert(old, new);
        self.waiting.push_back((name, old, new));
        true
    }

    fn compare_signatures(&mut self, name: &str, old: &Promises, new: &Promises) {
        for (label, released) in old.signatures.iter().filter(|(label, _)| !old.unstable.contains(*label)) {
            let Some(current) = new.signatures.get(label) else {
                self.breaks.push(format!("{name}{label} is gone"));
                continue;
            };
            if !self.is_same(released, current) {
                let was = released.text(self.released);
                let is = current.text(self.current);
                self.breaks.push(format!("{name}{label} was `{was}`, and is `{is}`"));
            }
        }
    }

    fn is_same(&mut self, released: &Signature, current: &Signature) -> bool {
        if released.shape != current.shape {
            return false;
        }
        for (old, new) in released.items.iter().zip(&current.items) {
            let definition = &self.released.definitions[*old];
            if !self.pair(format!("{}::{}", definition.module.join("::"), definition.name), *old, *new) {
                return false;
            }
        }
        true
    }

    fn compare_closed_lists(&mut self, name: &str, old: &Promises, new: &Promises) {
        for (label, released) in &old.closed {
            let Some(current) = new.closed.get(label) else {
                self.breaks.push(format!("{name}{label} can no longer all be named"));
                continue;
            };
            for added in current.difference(released) {
                self.breaks.push(format!("{name}{label} cannot grow by `{added}`"));
            }
        }
    }
}
