//! Names of response headers that depend on the config of a limit. They are static, because the proxy writes static
//! names without a hash table; so each is created once.

use std::collections::BTreeMap;
use std::sync::Mutex;

use http::HeaderName;
use tidegate_base::lock::Lock;
use tidegate_core::http1::header_name::{StaticHeaderName, bloom_bit, capitalise};

/// Maximum number of pairs of names in one process. The names are never freed.
const PAIRS_MAX: usize = 2_048;

/// Returns the names `PREFIX-limit-SUFFIX` and `PREFIX-remaining-SUFFIX`; `None` beyond `PAIRS_MAX`. Both parts consist
/// of lower-case letters, digits, `-`, `_` and `.`.
pub fn limit_and_remaining(prefix: &'static str, suffix: &str) -> Option<&'static [StaticHeaderName; 2]> {
    static NAMES: Mutex<BTreeMap<(&str, String), &[StaticHeaderName; 2]>> = Mutex::new(BTreeMap::new());
    let mut names = NAMES.locked();
    let key = (prefix, suffix.to_owned());
    if names.len() < PAIRS_MAX && !names.contains_key(&key) {
        let pair = ["limit", "remaining"].map(|word| static_name(format!("{prefix}-{word}-{suffix}")));
        names.insert(key.clone(), Box::leak(Box::new(pair)));
    }
    names.get(&key).copied()
}

fn static_name(lower: String) -> StaticHeaderName {
    let mut capitalised = lower.clone().into_bytes();
    capitalise(&mut capitalised);
    let lower: &'static str = lower.leak();
    StaticHeaderName {
        header: HeaderName::from_static(lower),
        lower,
        capitalised: str::from_utf8(capitalised.leak()).unwrap_or(lower),
        bloom_bit: bloom_bit(lower.as_bytes()),
    }
}
