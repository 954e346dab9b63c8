//! Learns which models stream all the output that they bill. Only for those is the text so far a fair estimate of a call
//! whose client leaves before the usage.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tidegate_core::balancer::xxhash32::xxhash32;
use tidegate_core::traffic::models::TokenCounts;

/// Number of streams without unseen output after which a model counts as `Shown`.
const PROOFS: u64 = 8;
/// The state of a model that has billed unseen output. Later streams do not change it.
const HIDDEN: u64 = 0xff;
/// Tokens by which a report may exceed three times the estimate of the text, for the marks around tool calls.
const MARGIN_TOKENS: u64 = 128;

/// Whether the stream of a call shows what the provider bills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visibility {
    Shown,
    Unknown,
    /// The model reasons, or the provider runs tools or further models.
    Hidden,
}

/// The models of one target. Each entry has the hash of a name, and in its lowest byte the number of proofs or `HIDDEN`.
/// A model that another has displaced is `Unknown` again.
#[derive(Default)]
pub(crate) struct VisibilityTable([AtomicU64; 32]);

impl VisibilityTable {
    pub(crate) fn of(&self, model: &str) -> Visibility {
        match self.entry(model).2 {
            HIDDEN => Visibility::Hidden,
            PROOFS => Visibility::Shown,
            _ => Visibility::Unknown,
        }
    }

    /// Records a complete stream. `seen`: the estimated tokens of its text.
    pub(crate) fn record(&self, model: &str, billed: TokenCounts, seen: u64) {
        let (entry, key, state) = self.entry(model);
        let hides = state == HIDDEN || billed.reasoning > 0 || billed.completion > 3 * seen + MARGIN_TOKENS;
        entry.store(key | if hides { HIDDEN } else { PROOFS.min(state + 1) }, Relaxed);
    }

    /// Returns the entry for a model, the model's key, and its state.
    fn entry(&self, model: &str) -> (&AtomicU64, u64, u64) {
        let hash = xxhash32(model.as_bytes());
        let entry = &self.0[hash as usize % self.0.len()];
        let key = u64::from(hash) << 8;
        (entry, key, Some(entry.load(Relaxed) ^ key).filter(|state| *state <= HIDDEN).unwrap_or(0))
    }
}
