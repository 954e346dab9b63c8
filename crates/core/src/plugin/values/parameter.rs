//! Named parameters of a request: in headers, in the query string and in form bodies.
//!
//! Forms are parsed as Kong parses them: a name may occur several times, and an argument may lack a value. A lookup
//! scans the text and builds no map; the maximum sizes of request heads and searched bodies limit the cost.

use std::borrow::Cow;

use http::header::COOKIE;
use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode};

/// The characters that nginx encodes in arguments.
pub const ENCODED_ARGUMENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'!')
    .remove(b'*')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')');

/// The value of a named parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ParameterValue<'a> {
    /// The request does not have the parameter.
    Missing,
    /// The value is not text: an argument without `=`, or a number or boolean in JSON.
    NotText,
    Text(Cow<'a, [u8]>),
    /// The parameter occurs more than once, or is an array or object in JSON.
    Multiple,
}

impl<'a> ParameterValue<'a> {
    /// Combines the values of all occurrences of a parameter.
    pub fn from_occurrences(mut values: impl Iterator<Item = ParameterValue<'a>>) -> Self {
        let first = values.next().unwrap_or(ParameterValue::Missing);
        if values.next().is_some() { ParameterValue::Multiple } else { first }
    }

    /// Returns `self`, or the result of `other` if `self` is `Missing`.
    #[inline(always)]
    pub fn or_else(self, other: impl FnOnce() -> ParameterValue<'a>) -> Self {
        match self {
            ParameterValue::Missing => other(),
            ParameterValue::NotText | ParameterValue::Text(_) | ParameterValue::Multiple => self,
        }
    }
}

/// Returns the value of a header, given the values of all its lines.
pub fn header_value<'a>(values: impl Iterator<Item = &'a HeaderValue>) -> ParameterValue<'a> {
    text_value(values.map(HeaderValue::as_bytes))
}

/// As `header_value`, for the bytes of the values.
pub fn text_value<'a>(values: impl Iterator<Item = &'a [u8]>) -> ParameterValue<'a> {
    // One loop over a chain of iterators takes fewer instructions than two calls of `next`.
    match values.fold((0, &[][..]), |(count, _), value| (count + 1_usize, value)) {
        (0, _) => ParameterValue::Missing,
        (1, value) => ParameterValue::Text(Cow::Borrowed(value)),
        _ => ParameterValue::Multiple,
    }
}

/// Returns the value of the first cookie with this name. As in nginx, case does not matter in the name.
pub fn cookie_value<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h [u8]> {
    let cookies = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    cookies.map(<[u8]>::trim_ascii).find_map(|cookie| {
        let (found, value) = cookie.split_at_checked(name.len())?;
        if found.eq_ignore_ascii_case(name.as_bytes()) { value.strip_prefix(b"=") } else { None }
    })
}

/// Returns the value of the argument `name` in a query string or form body.
pub fn form_value<'a>(form: &'a [u8], name: &str) -> ParameterValue<'a> {
    let mut found = ParameterValue::Missing;
    for argument in form.split(|byte| *byte == b'&') {
        // A matching argument begins with the first byte of the name, or with an escape. Skip the others undecoded.
        if !matches!(argument.first(), Some(b'%' | b'+')) && argument.first() != name.as_bytes().first() {
            continue;
        }
        for (_, value) in raw_arguments(argument).filter(|(other, _)| *decode(other) == *name.as_bytes()) {
            if found != ParameterValue::Missing {
                return ParameterValue::Multiple;
            }
            found = value.map_or(ParameterValue::NotText, |value| ParameterValue::Text(decode(value)));
        }
    }
    found
}

/// Returns the form without the argument `name`. The other arguments keep their order and are re-encoded: `a=%20b&c`
/// becomes `a=+b&c=`.
pub fn form_without(form: &[u8], name: &str) -> String {
    let mut rest = String::with_capacity(form.len());
    for (found, value) in raw_arguments(form) {
        let found = decode(found);
        if found.as_ref() == name.as_bytes() {
            continue;
        }
        if !rest.is_empty() {
            rest.push('&');
        }
        rest.extend(form_urlencoded::byte_serialize(&found));
        rest.push('=');
        rest.extend(form_urlencoded::byte_serialize(&decode(value.unwrap_or_default())));
    }
    rest
}

/// Returns the decoded arguments of a query string or form body, in order; the value of an argument without `=` is
/// `None`. Arguments with an empty name are skipped.
pub fn arguments(form: &[u8]) -> impl Iterator<Item = (Cow<'_, [u8]>, Option<Cow<'_, [u8]>>)> {
    raw_arguments(form).map(|(name, value)| (decode(name), value.map(decode)))
}

/// Returns the arguments of a form without decoding them, under the same rules as `arguments`.
pub fn raw_arguments(form: &[u8]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    let parts = form.split(|byte| *byte == b'&');
    let pairs = parts.map(|part| match part.iter().position(|byte| *byte == b'=') {
        Some(at) => (&part[..at], Some(&part[at + 1..])),
        None => (part, None),
    });
    pairs.filter(|(name, _)| !name.is_empty())
}

/// Decodes a name or a value: `+` becomes a space and `%41` becomes `A`; invalid escapes are kept.
pub fn decode(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.iter().any(|byte| matches!(byte, b'+' | b'%')) {
        return Cow::Borrowed(text);
    }
    let spaced: Vec<u8> = text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    Cow::Owned(percent_decode(&spaced).collect())
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    fn text(value: &str) -> ParameterValue<'_> {
        ParameterValue::Text(Cow::Borrowed(value.as_bytes()))
    }

    #[test]
    fn queries_are_read_as_forms() {
        let check =
            |query: &str, expected: ParameterValue| assert_eq!(form_value(query.as_bytes(), "k"), expected, "{query}");
        check("", ParameterValue::Missing);
        check("kk=1&j=2", ParameterValue::Missing);
        check("K=1", ParameterValue::Missing);
        check("k=", text(""));
        check("k", ParameterValue::NotText);
        check("a=1&k=v&b", text("v"));
        check("%6b=a%20b+c%zz%4", text("a b c%zz%4"));
        assert_eq!(form_value(b"a&+k=v", " k"), text("v"));
        check("k=a=b", text("a=b"));
        check("k=1&k=1", ParameterValue::Multiple);
        check("k&k=1", ParameterValue::Multiple);
        check("&&=x&k=v", text("v"));
    }

    #[test]
    fn a_rewritten_form_keeps_its_order_in_the_standard_encoding() {
        let check = |query: &str, expected: &str| assert_eq!(form_without(query.as_bytes(), "k"), expected, "{query}");
        check("a=%20b&k=secret&c", "a=+b&c=");
        check("k=secret", "");
        check("b=1&a=2&b=3", "b=1&a=2&b=3");
        check("x=~&%6B=1&y=%7e%2F", "x=%7E&y=%7E%2F");
        check("x=%ff", "x=%FF");
        check("&&=1&x", "x=");
    }

    #[test]
    fn repeated_headers_have_multiple_values() {
        let mut headers = HeaderMap::new();
        let name = HeaderName::from_static("apikey");
        assert_eq!(header_value(headers.get_all(&name).iter()), ParameterValue::Missing);
        headers.append(&name, http::HeaderValue::from_static("v"));
        assert_eq!(header_value(headers.get_all(&name).iter()), text("v"));
        headers.append(&name, http::HeaderValue::from_static("v"));
        assert_eq!(header_value(headers.get_all(&name).iter()), ParameterValue::Multiple);
    }

    #[test]
    fn the_first_cookie_with_the_name_counts() {
        let mut headers = HeaderMap::new();
        headers.append(COOKIE, HeaderValue::from_static("a=1;  b=2=3; bb=4"));
        headers.append(COOKIE, HeaderValue::from_static("B=5; c=; d"));
        let check = |name: &str, expected: Option<&[u8]>| assert_eq!(cookie_value(&headers, name), expected, "{name}");
        check("b", Some(b"2=3"));
        check("BB", Some(b"4"));
        check("c", Some(b""));
        check("d", None);
        check("e", None);
    }

    proptest::proptest! {
        #[test]
        fn form_without_removes_only_the_named_argument(form in proptest::collection::vec("[k=&%+6bB ~\u{0}-\u{ff}]{0,12}", 0..6)) {
            let form = form.join("&");
            let rewritten = form_without(form.as_bytes(), "k");
            let rest = |form: &str| -> Vec<(Vec<u8>, Vec<u8>)> {
                let pairs = raw_arguments(form.as_bytes());
                let pairs = pairs.map(|(name, value)| (decode(name), decode(value.unwrap_or_default())));
                pairs.filter(|(name, _)| **name != *b"k").map(|(a, b)| (a.into_owned(), b.into_owned())).collect()
            };
            assert_eq!(form_value(rewritten.as_bytes(), "k"), ParameterValue::Missing);
            assert_eq!(rest(&rewritten), rest(&form));
        }
    }
}
