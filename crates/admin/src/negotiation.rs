//! Reads which media types and content codings a request accepts.

use http::HeaderMap;
use http::header::{ACCEPT_ENCODING, HeaderName};

/// Whether a header such as `Accept` lists `wanted` with a weight above 0.
pub(crate) fn lists(request: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    let lines = request.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|item| {
        let mut words = item.split(';').map(str::trim);
        words.next().is_some_and(|first| first.eq_ignore_ascii_case(wanted)) && !words.any(is_zero_weight)
    })
}

pub(crate) fn accepts_gzip(request: &HeaderMap) -> bool {
    lists(request, ACCEPT_ENCODING, "gzip")
}

fn is_zero_weight(parameter: &str) -> bool {
    parameter.split_once('=').is_some_and(|(name, weight)| name.eq_ignore_ascii_case("q") && weight.parse() == Ok(0.0))
}
