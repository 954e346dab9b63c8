//! Groups the requests whose responses are probably all reusable, or all not: those for one endpoint of the service.
//!
//! A long poll or a report has a new key in each round, so what the cache has seen for one key predicts too little.

use http::header::ACCEPT;
use memchr::memmem;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::tools::response_cache::key::{CacheKey, KeyHasher};
use tidegate_core::plugin::values::parameter::raw_arguments;

/// Minimum length in bytes of an id that begins with a letter, such as a UUID or a hash.
const LONG_ID_BYTES: usize = 16;

/// Returns the class of a request: its route, its method, its path without ids, the names of its query arguments, and
/// whether it asks for a stream of events.
pub(super) fn class_of(exchange: &Exchange<'_>) -> CacheKey {
    let mut class = KeyHasher::default();
    class.add(exchange.route_id.unwrap_or_default().as_bytes());
    class.add(exchange.request.method.as_str().as_bytes());
    let wants_events = exchange.header_bytes(&ACCEPT).any(|types| memmem::find(types, b"text/event-stream").is_some());
    class.add(&[u8::from(wants_events)]);

    for segment in exchange.request.target.path().split(|byte| *byte == b'/') {
        class.add(without_id(segment));
    }
    class.add(b"?");
    let mut names: Vec<_> = raw_arguments(exchange.query()).map(|(name, _)| without_id(name)).collect();
    names.sort_unstable();
    names.dedup();
    for name in names {
        class.add(name);
    }
    class.finish()
}

/// Replaces any id by the same placeholder. Words such as `v1` and `oauth2` are no ids.
fn without_id(word: &[u8]) -> &[u8] {
    let is_id = word.first().is_some_and(u8::is_ascii_digit)
        || (word.len() >= LONG_ID_BYTES && word.iter().any(u8::is_ascii_digit));
    if is_id { b"0" } else { word }
}
