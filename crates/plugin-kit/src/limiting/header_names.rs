//! Names of response headers that depend on the config of a limit. They are static, because the proxy writes static
//! names without a hash table; so each is created once.

use std::collections::BTreeMap;
use std::sync::Mutex;

use http::HeaderName;
use tidegate_base::lock::Lock;
use tidegate_core::http1::header_name::{StaticHeaderName, bloom_bit, capitalise, header_name};
use tidegate_counters::counter::Period;

/// Maximum number of pairs of names in one process. The names are never freed.
const PAIRS_MAX: usize = 2_048;

/// Returns the names of a period's headers, such as `X-RateLimit-Limit-Minute` and `X-RateLimit-Remaining-Minute`.
pub fn of_period(period: Period) -> &'static [StaticHeaderName; 2] {
    macro_rules! pair {
        ($period:literal) => {{
            static PAIR: [StaticHeaderName; 2] = [
        header_name!(exactly concat!("X-RateLimit-Limit-", $period)),
        header_name!(exactly concat!("X-RateLimit-Remaining-", $period)),
            ];
            &PAIR
        }};
    }
    match period {
        Period::Second => pair!("Second"),
        Period::Minute => pair!("Minute"),
        Period::Hour => pair!("Hour"),
        Period::Day => pair!("Day"),
        Period::Month => pair!("Month"),
        Period::Year => pair!("Year"),
    }
}

/// Returns the names `PREFIX-Limit-SUFFIX` and `PREFIX-Remaining-SUFFIX`; `None` beyond `PAIRS_MAX`. Both parts must
/// be valid in a header name, and keep their letter case.
pub fn spelled_limit_and_remaining(prefix: &str, suffix: &str) -> Option<&'static [StaticHeaderName; 2]> {
    static NAMES: Mutex<BTreeMap<(String, String), &[StaticHeaderName; 2]>> = Mutex::new(BTreeMap::new());
    let mut names = NAMES.locked();
    let key = (prefix.to_owned(), suffix.to_owned());
    if names.len() < PAIRS_MAX && !names.contains_key(&key) {
        let pair = ["Limit", "Remaining"].map(|word| static_name(format!("{prefix}-{word}-{suffix}")));
        names.insert(key.clone(), Box::leak(Box::new(pair)));
    }
    names.get(&key).copied()
}

/// As `spelled_limit_and_remaining`, with each word capitalised.
#[doc(hidden)]
pub fn limit_and_remaining(prefix: &'static str, suffix: &str) -> Option<&'static [StaticHeaderName; 2]> {
    let [prefix, suffix] = [prefix, suffix].map(|lower| {
        let mut text = lower.as_bytes().to_vec();
        capitalise(&mut text);
        String::from_utf8_lossy(&text).into_owned()
    });
    spelled_limit_and_remaining(&prefix, &suffix)
}

fn static_name(spelled: String) -> StaticHeaderName {
    let lower: &'static str = spelled.to_ascii_lowercase().leak();
    StaticHeaderName {
        header: HeaderName::from_static(lower),
        lower,
        capitalised: spelled.leak(),
        bloom_bit: bloom_bit(lower.as_bytes()),
    }
}
