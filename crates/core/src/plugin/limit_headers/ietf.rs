//! The fields `RateLimit-Policy` and `RateLimit` of the IETF draft `draft-ietf-httpapi-ratelimit-headers`.

use smallvec::SmallVec;
use tidegate_counters::counter::Period;

use crate::plugin::limit_headers::room::{PolicyRoom, RequestPolicy};

/// The limits that ask for the IETF fields.
#[derive(Default)]
pub(super) struct IetfLimits(SmallVec<[PolicyRoom; 2]>);

impl IetfLimits {
    #[inline(never)]
    pub(super) fn add(&mut self, limit: Option<PolicyRoom>) {
        let Some(limit) = limit else { return };
        // A name stands for one policy, so the tighter of two limits with the same name is listed.
        let name = |it: &PolicyRoom| (it.policy.prefix, it.policy.length_s);
        match self.0.iter_mut().find(|earlier| name(earlier) == name(&limit)) {
            Some(earlier) if limit.room.is_as_tight_as(&earlier.room) => *earlier = limit,
            Some(_) => {}
            None => self.0.push(limit),
        }
    }

    pub(super) fn tightest(&self) -> Option<PolicyRoom> {
        self.0.iter().copied().reduce(|one, other| if other.room.is_as_tight_as(&one.room) { other } else { one })
    }

    /// Returns the items of `RateLimit-Policy`.
    pub(super) fn policy_items(&self) -> impl Iterator<Item = String> {
        let item = |policy: &RequestPolicy| {
            format!("\"{}\";q={};w={}", policy_name(policy), policy.limit.ceil() as u64, policy.length_s)
        };
        self.0.iter().map(move |limit| item(&limit.policy))
    }
}

/// Returns a name such as `minute` or `service-10s`.
pub(super) fn policy_name(&RequestPolicy { prefix, length_s, .. }: &RequestPolicy) -> String {
    match Period::ALL.into_iter().find(|period| period.length_s() == length_s) {
        Some(period) => format!("{prefix}{}", period.name()),
        None => format!("{prefix}{length_s}s"),
    }
}

/// Returns an item of `RateLimit`. A fraction of a request admits a whole one.
pub(super) fn state_item(name: &str, remaining: f64, reset_s: Option<u64>) -> String {
    let remaining = remaining.ceil() as u64;
    match reset_s {
        Some(reset_s) => format!("\"{name}\";r={remaining};t={reset_s}"),
        None => format!("\"{name}\";r={remaining}"),
    }
}
