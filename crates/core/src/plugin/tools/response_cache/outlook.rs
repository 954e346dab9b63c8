//! Predicts whether a missing response can be reused, from the responses to similar requests.
//!
//! The plugin decides which requests are similar, and gives them the same *class*.

use crate::plugin::tools::response_cache::key::CacheKey;
use crate::plugin::tools::response_cache::recent_keys::RecentKeys;

/// Number of seconds for which a class must have had only one sort of response, so that the other no longer counts.
const SETTLING_S: u64 = 600;

/// Whether the response to a fill will serve other requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FillOutlook {
    Reusable,
    /// The class has had no response, or both sorts.
    Uncertain,
    NotReusable,
}

/// When each class has last had a response of each sort. The sets are separate, so that the many URLs of a cached site
/// do not displace the class of a long poll.
#[derive(Default)]
pub struct ClassHistory {
    reusable: RecentKeys,
    not_reusable: RecentKeys,
}

impl ClassHistory {
    pub fn note(&self, class: CacheKey, is_reusable: bool, now_s: u64) {
        let classes = if is_reusable { &self.reusable } else { &self.not_reusable };
        classes.add(class, now_s);
    }

    pub fn outlook(&self, class: CacheKey, now_s: u64) -> FillOutlook {
        let since_reusable_s = self.reusable.age_s(class, now_s).unwrap_or(u64::MAX);
        let since_other_s = self.not_reusable.age_s(class, now_s).unwrap_or(u64::MAX);
        if since_reusable_s.abs_diff(since_other_s) < SETTLING_S {
            FillOutlook::Uncertain
        } else if since_reusable_s < since_other_s {
            FillOutlook::Reusable
        } else {
            FillOutlook::NotReusable
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_with_both_sorts_of_responses_is_uncertain_until_one_prevails() {
        let history = ClassHistory::default();
        let class = CacheKey::from([7; 32]);
        assert_eq!(history.outlook(class, 0), FillOutlook::Uncertain);
        for (at_s, is_reusable, expected) in [
            (1, false, FillOutlook::NotReusable),
            (2, true, FillOutlook::Uncertain),
            (600, true, FillOutlook::Uncertain),
            (601, true, FillOutlook::Reusable),
            (602, false, FillOutlook::Uncertain),
            (1_201, false, FillOutlook::NotReusable),
        ] {
            history.note(class, is_reusable, at_s);
            assert_eq!([at_s, at_s + 86_400].map(|now_s| history.outlook(class, now_s)), [expected; 2], "{at_s}");
        }
    }
}
