//! The response to a call that a budget does not cover.

use std::hash::{BuildHasher, RandomState};

use http::HeaderName;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::http1::spelling::GivenSpelling;
use tidegate_core::plugin::limit_headers::state::LimitRefusal;

use crate::budget::rules::{AppliedLimit, BudgetRules};
use crate::client::error::Refusal;

/// A limit that lacks room for a call.
pub(super) struct Exceeded<'a, 'r> {
    pub applied: &'a AppliedLimit<'r>,
    /// Seconds until it has room.
    pub wait_s: u64,
    /// Whether the call is larger than the whole limit.
    pub never_fits: bool,
}

/// Returns the refusal by the instance with `rules`. It names only its own limits, but the wait is that of all.
pub(super) fn refusal(rules: &BudgetRules, exceeded: &[Exceeded<'_, '_>]) -> Refusal {
    let own = || exceeded.iter().filter(|it| it.applied.rules.id == rules.id);
    let mut labels: Vec<&str> = own().map(|it| it.applied.policy.label.as_str()).collect();
    labels.dedup();
    let message = match rules.hides_providers {
        true => rules.error_message.trim_end_matches(" for provider(s): ").to_owned(),
        false => rules.error_message.clone() + &labels.join(", "),
    };
    let reset_s = exceeded.iter().map(|it| it.wait_s).max().unwrap_or(1);
    let jitter_s = RandomState::new().hash_one(reset_s) % rules.jitter_max_s.saturating_add(1);
    let mut limit = LimitRefusal::new(true);
    limit.wait_s = reset_s;
    limit.jitter_s = jitter_s;
    limit.never_fits = exceeded.iter().any(|it| it.never_fits);
    limit.invites_retry = true;

    let mut headers = Vec::new();
    let of_limits = own().map(|it| (format!("-{}", it.applied.limit.suffix), it.wait_s));
    for (suffix, wait_s) in of_limits.chain([(String::new(), reset_s)]).filter(|_| rules.has_client_headers) {
        for (word, seconds) in [("reset", wait_s), ("retry-after", wait_s.saturating_add(jitter_s))] {
            let name = HeaderName::try_from(format!("x-ai-ratelimit-{word}{suffix}"));
            headers.extend(name.ok().map(|name| (name, seconds.into())));
        }
    }
    Refusal { status: rules.error_code, message, headers, limit: Some(Box::new(limit)), budget: Some(rules.id) }
}

/// Records Kong's spelling of the headers of a refusal.
pub(crate) fn spell_headers(refusal: &Refusal, spelling: &mut GivenSpelling) {
    for (name, _) in &refusal.headers {
        for start in ["X-AI-RateLimit-Reset", "X-AI-RateLimit-Retry-After"] {
            if name.as_str().get(..start.len()).is_some_and(|found| found.eq_ignore_ascii_case(start)) {
                spelling.add(&SpelledName::new(name.clone(), start));
            }
        }
    }
}
