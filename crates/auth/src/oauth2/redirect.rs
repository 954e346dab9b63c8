//! The URI to which the user's browser returns after the login.

use std::collections::BTreeMap;
use std::fmt::Write;

use tidegate_core::plugin::values::parameter::arguments;

/// Adds parameters to the query string of a URI without a fragment. They replace parameters of the same name. All
/// parameters are sorted by name, as in Kong.
pub(super) fn with_query(uri: &str, parameters: &[(&str, &str)]) -> String {
    let (base, query) = uri.split_once('?').unwrap_or((uri, ""));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let existing = arguments(query.as_bytes()).map(|(name, value)| (text(&name), text(&value.unwrap_or_default())));
    let mut merged: BTreeMap<String, String> = existing.collect();
    merged.extend(parameters.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    format!("{base}?{}", encode(merged.iter().map(|(name, value)| (name.as_str(), value.as_str()))))
}

/// Adds parameters as the fragment of a URI. The caller sorts them by name.
pub(super) fn with_fragment(uri: &str, parameters: &[(&str, &str)]) -> String {
    format!("{uri}#{}", encode(parameters.iter().copied()))
}

fn encode<'a>(parameters: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut encoded = String::new();
    for (name, value) in parameters {
        if !encoded.is_empty() {
            encoded.push('&');
        }
        escape(name, &mut encoded);
        if !value.is_empty() {
            encoded.push('=');
            escape(value, &mut encoded);
        }
    }
    encoded
}

/// Appends `text` to `encoded`. All bytes except letters, digits and `_` are percent-encoded with lower-case digits, as
/// in Kong: `a/b` becomes `a%2fb`.
fn escape(text: &str, encoded: &mut String) {
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' => encoded.push(char::from(byte)),
            // Writing to a `String` cannot fail.
            _ => _ = write!(encoded, "%{byte:02x}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_merged_into_the_query_of_the_uri() {
        let check = |uri: &str, parameters: &[(&str, &str)], expected: &str| {
            assert_eq!(with_query(uri, parameters), expected, "{uri}");
        };
        check("http://a.test", &[("code", "c")], "http://a.test?code=c");
        check("http://a.test/b?x=1&e", &[("state", "s-1"), ("code", "c")], "http://a.test/b?code=c&e&state=s%2d1&x=1");
        check("http://a.test/?code=old", &[("code", "\"a, b\"")], "http://a.test/?code=%22a%2c%20b%22");
        assert_eq!(with_fragment("http://a.test/b?x=1", &[("a", "1"), ("b", "2")]), "http://a.test/b?x=1#a=1&b=2");
    }
}
