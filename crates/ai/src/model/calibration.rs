//! Fits the estimate of a prompt to the tokenizer and the chat template of a model, by the counts that it has reported.
//!
//! A call that breaks off is counted with this estimate, so a constant error would add up in a budget.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::client::prompt::PromptSize;

/// The ratio 1 in fixed point.
const ONE: u64 = 1 << 12;
/// Bounds of a ratio, so that clients with unusual prompts cannot change much what others are charged.
const RATIO_MIN: u64 = ONE * 3 / 4;
const RATIO_MAX: u64 = ONE * 4;
/// Number of calls over which the mean is taken, roughly.
const MEAN_CALLS: u64 = 8;

/// Running means of the ratio of reported to estimated prompt tokens; 0 before the first call. There is one mean for each
/// size of prompt, in powers of two: the fixed text that a model adds can triple a short prompt, but not a long one.
#[derive(Default)]
pub(crate) struct PromptCalibration([AtomicU64; 24]);

impl PromptCalibration {
    pub(crate) fn record(&self, prompt: PromptSize, reported: u64) {
        let Some(ratio) = (reported * ONE).checked_div(prompt.estimate) else { return };
        let mean = self.mean(prompt);
        let ratio = ratio.clamp(RATIO_MIN, RATIO_MAX);
        let before = Some(mean.load(Relaxed)).filter(|mean| *mean > 0).unwrap_or(ratio);
        mean.store((before * (MEAN_CALLS - 1) + ratio) / MEAN_CALLS, Relaxed);
    }

    /// Returns the expected tokens of a prompt. They never exceed what a strict budget has reserved for it.
    pub(crate) fn tokens(&self, prompt: PromptSize) -> u64 {
        let ratio = Some(self.mean(prompt).load(Relaxed)).filter(|mean| *mean > 0).unwrap_or(ONE);
        (prompt.estimate * ratio).div_ceil(ONE).min(prompt.bound)
    }

    fn mean(&self, prompt: PromptSize) -> &AtomicU64 {
        &self.0[(prompt.estimate.max(1).ilog2() as usize).min(self.0.len() - 1)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimates_follow_the_reports_for_prompts_of_their_size_within_bounds() {
        let (calibration, size) = (PromptCalibration::default(), |estimate| PromptSize { estimate, bound: 3_000 });
        for (estimate, reported) in [(0, 5), (10, 31), (24, 20), (100, 1), (200, 9_000), (1_000, 4_000)] {
            calibration.record(size(estimate), reported);
        }
        let expected = [0, 10, 24, 100, 200, 1_000, 2_000].map(|estimate| calibration.tokens(size(estimate)));
        assert_eq!(expected, [0, 31, 20, 75, 800, 3_000, 2_000]);
    }
}
