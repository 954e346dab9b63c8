//! Header conditions of a route.
//!
//! Header names are compared without regard to case, and `-` equals `_`. Values are compared in lower case; each line
//! of a repeated header is compared on its own.

use http::HeaderMap;
use http::HeaderName;
use smallvec::SmallVec;
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::route::{RouteRegex, RouteRegexError};

/// A header name of a route and the values that it accepts.
#[derive(Debug)]
pub(crate) struct HeaderCondition {
    /// In lower case, with `-` for `_`.
    pub name: HeaderName,
    pub values: Box<[HeaderPattern]>,
}

/// A value, or a pattern for values, that a route accepts.
#[derive(Debug)]
pub(crate) enum HeaderPattern {
    /// In lower case.
    Text(Box<[u8]>),
    /// Searched in the value after its conversion to lower case.
    Regex(RouteRegex),
}

impl HeaderCondition {
    pub(crate) fn parse(name: &str, values: &[String]) -> Result<HeaderCondition, String> {
        let dashed = name.replace('_', "-");
        let name = HeaderName::from_bytes(dashed.as_bytes()).map_err(|_| format!("invalid header name: {name}"))?;
        let values = values.iter().map(|value| HeaderPattern::parse(value)).collect::<Result<_, _>>()?;
        Ok(HeaderCondition { name, values })
    }

    pub(crate) fn matches(&self, headers: &HeaderMap, budget: &SearchBudget) -> bool {
        any_line(headers, &self.name, |line| self.values.iter().any(|value| value.matches(line, budget)))
    }

    /// Returns the accepted values; `None` if one of them is a regex.
    pub(crate) fn literals(&self) -> Option<impl Iterator<Item = &[u8]>> {
        let plain = self.values.iter().all(|value| matches!(value, HeaderPattern::Text(_)));
        plain.then(|| {
            self.values.iter().filter_map(|value| match value {
                HeaderPattern::Text(text) => Some(&**text),
                HeaderPattern::Regex(_) => None,
            })
        })
    }
}

impl HeaderPattern {
    /// Converts the whole pattern to lower case, as Kong does; so `\D` becomes `\d`.
    fn parse(value: &str) -> Result<HeaderPattern, String> {
        let lower = value.to_ascii_lowercase();
        match lower.strip_prefix("~*") {
            Some(pattern) => {
                RouteRegex::header(pattern).map(HeaderPattern::Regex).map_err(RouteRegexError::into_reason)
            }
            None => Ok(HeaderPattern::Text(lower.into_bytes().into())),
        }
    }

    fn matches(&self, line: &[u8], budget: &SearchBudget) -> bool {
        match self {
            HeaderPattern::Text(text) => text.eq_ignore_ascii_case(line),
            HeaderPattern::Regex(regex) => in_lower_case(line, |line| regex.is_match(line, budget)),
        }
    }
}

/// Whether `accept` returns `true` for the value of at least one line of the header `name`, which is written with `-`
/// for `_`.
pub(crate) fn any_line(headers: &HeaderMap, name: &HeaderName, mut accept: impl FnMut(&[u8]) -> bool) -> bool {
    if headers.get_all(name).iter().any(|line| accept(line.as_bytes())) {
        return true;
    }
    if !name.as_str().contains('-') {
        return false;
    }
    let mut variants =
        headers.keys().filter(|other| other.as_str().contains('_') && equals_with_underscores(other, name));
    variants.any(|variant| headers.get_all(variant).iter().any(|line| accept(line.as_bytes())))
}

/// Calls `visit` with the name (with `-` for `_`) and the value of each header line.
pub(crate) fn each_line(headers: &HeaderMap, mut visit: impl FnMut(&str, &[u8])) {
    for (name, line) in headers {
        let name = name.as_str();
        if !name.contains('_') {
            visit(name, line.as_bytes());
            continue;
        }
        let dashed: SmallVec<[u8; 128]> = name.bytes().map(|byte| if byte == b'_' { b'-' } else { byte }).collect();
        visit(std::str::from_utf8(&dashed).unwrap_or(name), line.as_bytes());
    }
}

/// Calls `then` with `line` in lower case. Allocates only for lines of more than 512 bytes with capital letters.
pub(crate) fn in_lower_case<T>(line: &[u8], then: impl FnOnce(&[u8]) -> T) -> T {
    if !line.iter().any(u8::is_ascii_uppercase) {
        return then(line);
    }
    let mut lower = SmallVec::<[u8; 512]>::from_slice(line);
    lower.make_ascii_lowercase();
    then(&lower)
}

/// Whether `other` equals `name` if its `_` are replaced by `-`.
fn equals_with_underscores(other: &HeaderName, name: &HeaderName) -> bool {
    let other = other.as_str().as_bytes();
    let name = name.as_str().as_bytes();
    other.len() == name.len() && other.iter().zip(name).all(|(&a, &b)| a == b || (a == b'_' && b == b'-'))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(lines: &[(&str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(HeaderName::from_bytes(name.as_bytes()).unwrap(), HeaderValue::from_str(value).unwrap());
        }
        headers
    }

    #[test]
    fn a_condition_matches_if_one_line_has_an_accepted_value() {
        for (name, values, lines, expected) in [
            ("X-Version", &["2", "Two"][..], &[("x-version", "tWO")][..], true),
            ("X-Version", &["2"], &[("x-version", "1"), ("x-version", "2")], true),
            ("X-Version", &["2"], &[("x-version", "1,2")], false),
            ("X-Version", &["2"], &[("x_version", "2")], true),
            ("X_Version", &["2"], &[("x-version", "2")], true),
            ("X-A-B", &["2"], &[("x_a-b", "2")], true),
            ("X-Version", &["2"], &[], false),
            ("X-Client", &["~*^ios/1[0-9]"], &[("x-client", "iOS/17.2")], true),
            ("X-Client", &["~*^ios/1[0-9]"], &[("x-client", "my ios/12")], false),
            ("X-Client", &["~*^IOS"], &[("x-client", "ios")], true),
            ("X-Client", &["~*^\\D$"], &[("x-client", "7")], true),
        ] {
            let values: Vec<String> = values.iter().map(|value| (*value).to_owned()).collect();
            let condition = HeaderCondition::parse(name, &values).unwrap();
            assert_eq!(
                condition.matches(&headers(lines), &SearchBudget::default()),
                expected,
                "{name} {values:?} {lines:?}"
            );
        }
    }

    #[test]
    fn a_line_after_many_others_matches() {
        let condition = HeaderCondition::parse("x-late", &["1".to_owned()]).unwrap();
        let names = (0..900).map(|number| format!("x-{number}")).chain(["x_late".to_owned()]);
        let headers = names.map(|name| (name.parse().unwrap(), HeaderValue::from_static("1"))).collect();
        assert!(condition.matches(&headers, &SearchBudget::default()));
    }

    #[test]
    fn invalid_names_and_regexes_are_errors() {
        assert!(HeaderCondition::parse("a b", &[]).is_err());
        assert!(HeaderCondition::parse("a", &["~*(".to_owned()]).is_err());
    }
}
