//! Warns of the plain paths of a route that are written as patterns, such as `/private/*` or `/users/:id`, and of
//! paths and headers in which a `+` has become a space.
//!
//! The router compares a plain path as text. So the route never gets the requests that its author means, and another
//! route may serve them without this route's plugins.

use serde_json::Value;

use crate::declare::rules::value_at;
use crate::doc::Doc;
use crate::syntax::lost_plus::{self, PatternSubject};

/// Maximum number of patterns of one route that are reported. Each is compared with all of the route's paths.
const PATTERNS_MAX: usize = 10;
/// Parts of regular expressions that no real path contains.
const REGEX_MARKERS: [&str; 6] = ["/.*", "/.+", "(.*", "(.+", "(?", "[^"];
/// What an example request has in place of a wildcard or a parameter.
const EXAMPLE_VALUE: &str = "42";

/// A part of a path that is read as a pattern.
#[derive(Clone, Copy, PartialEq)]
enum PatternPart<'a> {
    Text(&'a str),
    /// `*`, `:id` or `{id}`: any text within a segment.
    Parameter(&'a str),
    /// `**`: any text.
    Segments,
}

pub(super) fn warnings(route: &Doc) -> Vec<String> {
    let paths = value_at(route, "paths").as_array().into_iter().flatten().filter_map(Value::as_str);
    let plain = paths.clone().filter(|path| !path.starts_with('~'));
    let strips_path = value_at(route, "strip_path") == true;
    // In `[/api, /api/*]`, the first path matches all requests that the second one stands for.
    let is_covered = |start: &str| plain.clone().any(|other| start.starts_with(other));
    let mistakes = plain.clone().filter_map(|path| mistake(path, strips_path)).take(PATTERNS_MAX);
    let patterns = mistakes.filter(|(start, _)| !is_covered(start)).map(|(_, warning)| warning);
    let spaces = paths.filter_map(space_in_path).chain(spaces_in_headers(route));
    patterns.chain(spaces.take(PATTERNS_MAX)).collect()
}

fn space_in_path(path: &str) -> Option<String> {
    if let Some(pattern) = path.strip_prefix('~') {
        return Some(format!("the path '{path}' {}", lost_plus::of_regex(pattern, PatternSubject::WithoutSpaces)?));
    }
    path.contains(' ').then(|| {
        format!(
            "the path '{path}' matches only where there is a space: {}; for a real space, write a regular expression \
             with [ ]",
            lost_plus::TEXT_ADVICE
        )
    })
}

fn spaces_in_headers(route: &Doc) -> impl Iterator<Item = String> {
    let headers = value_at(route, "headers").as_object().into_iter().flatten();
    headers.flat_map(|(name, values)| {
        let values = values.as_array().into_iter().flatten().filter_map(Value::as_str);
        values.filter_map(move |value| Some(format!("the value '{value}' of the header {name} {}", space_in(value)?)))
    })
}

/// Returns the rest of the warning about a header value.
fn space_in(value: &str) -> Option<String> {
    if let Some(pattern) = value.strip_prefix("~*") {
        return lost_plus::of_regex(pattern, PatternSubject::FreeText).map(str::to_owned);
    }
    // A media type such as `application/ld+json` has no space before its suffix.
    let (subtype, suffix) = value.strip_prefix("application/")?.split_once(' ')?;
    let is_suffix = !subtype.ends_with([';', ',']) && suffix.starts_with(|first: char| first.is_ascii_alphabetic());
    is_suffix.then(|| format!("is no media type: {}", lost_plus::TEXT_ADVICE))
}

/// Returns the text before the first pattern of a plain path, and the warning.
fn mistake(path: &str, strips_path: bool) -> Option<(&str, String)> {
    let stripping = if strips_path { ", with strip_path false if the service needs the matched part" } else { "" };
    if let Some(at) = REGEX_MARKERS.iter().filter_map(|marker| path.find(marker)).min() {
        let sending = lost_plus::sending_advice(path);
        let text = format!(
            "the path '{path}' is compared as text, because a regular expression must begin with ~: write \
             '~{path}'{sending}{stripping}"
        );
        return Some((&path[..=at], text));
    }

    let parts = split(path);
    let [PatternPart::Text(start), first, rest @ ..] = parts.as_slice() else { return None };
    let literal = first.written();
    let example: String = parts.iter().copied().map(PatternPart::example).collect();
    let sending = lost_plus::sending_advice(path);
    let fix = if rest.is_empty() && literal.starts_with('*') {
        format!("'{start}'{sending}, which matches all paths that begin with it")
    } else {
        let regex: String = parts.iter().copied().map(PatternPart::regex).collect();
        format!("the regular expression '~{regex}'{sending}{stripping}")
    };
    let text =
        format!("the path '{path}' does not match {example}, because '{literal}' is compared as text: write {fix}");
    Some((*start, text))
}

/// Splits a path at its wildcards and parameters.
fn split(path: &str) -> Vec<PatternPart<'_>> {
    let mut parts = Vec::new();
    let mut text_start = 0;
    for (at, _) in path.match_indices(['*', ':', '{']) {
        let Some(part) = pattern_at(path, at).filter(|_| at >= text_start) else { continue };
        parts.extend([PatternPart::Text(&path[text_start..at]), part]);
        text_start = at + part.written().len();
    }
    if text_start < path.len() {
        parts.push(PatternPart::Text(&path[text_start..]));
    }
    parts
}

/// Returns the wildcard or parameter that begins at the byte `at`. A colon within a segment, as in `/v1/jobs:batch`, is text.
fn pattern_at(path: &str, at: usize) -> Option<PatternPart<'_>> {
    let (before, rest) = path.split_at(at);
    let name = &rest[1..];
    let after_name = name.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || it == '_' || it == '-');
    let name_end = rest.len() - after_name.len();
    let has_name = name.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_');
    match rest.as_bytes()[0] {
        b'*' if name.starts_with('*') => Some(PatternPart::Segments),
        b'*' => Some(PatternPart::Parameter("*")),
        b':' if has_name && before.ends_with('/') => Some(PatternPart::Parameter(&rest[..name_end])),
        b'{' if has_name && after_name.starts_with('}') => Some(PatternPart::Parameter(&rest[..=name_end])),
        _ => None,
    }
}

impl<'a> PatternPart<'a> {
    fn written(self) -> &'a str {
        match self {
            Self::Text(text) | Self::Parameter(text) => text,
            Self::Segments => "**",
        }
    }

    fn example(self) -> &'a str {
        match self {
            Self::Text(text) => text,
            Self::Parameter(_) | Self::Segments => EXAMPLE_VALUE,
        }
    }

    /// Escapes with `[.]`, because the header `Warning` doubles a backslash. Repeats with `{1,}`, because `curl -d` turns
    /// `+` into a space.
    fn regex(self) -> String {
        let escaped = |it: char| if ".+?()$|{} ".contains(it) { format!("[{it}]") } else { it.to_string() };
        match self {
            Self::Text(text) => text.chars().map(escaped).collect(),
            Self::Parameter(_) => "[^/]{1,}".to_owned(),
            Self::Segments => ".*".to_owned(),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of_paths(paths: &[&str]) -> Vec<String> {
        warnings(json!({ "paths": paths, "strip_path": false }).as_object().unwrap())
    }

    #[test]
    fn a_pattern_gets_an_example_and_the_path_to_write() {
        for (path, example, fix) in [
            ("/private/*", "/private/42", "'/private/', which matches all paths that begin with it"),
            ("/**", "/42", "'/', which matches all paths that begin with it"),
            ("/api*", "/api42", "'/api', which matches all paths that begin with it"),
            ("/users/:id", "/users/42", "'~/users/[^/]{1,}'"),
            ("/users/{user-id}/é/:n", "/users/42/é/42", "'~/users/[^/]{1,}/é/[^/]{1,}'"),
            ("/v1/{name}:cancel", "/v1/42:cancel", "'~/v1/[^/]{1,}:cancel'"),
            ("/files/**/*.json", "/files/42/42.json", "'~/files/.*/[^/]{1,}[.]json'"),
        ] {
            let warning = of_paths(&[path]).concat();
            assert!(warning.contains(&format!("does not match {example},")) && warning.ends_with(fix), "{warning}");
        }
        assert!(of_paths(&["/api/(.*)"]).concat().ends_with("write '~/api/(.*)'"));
    }

    #[test]
    fn a_plus_that_has_become_a_space_is_named() {
        for path in ["~/orgs/[^/] /billing", "/c  ", "~/a/. "] {
            assert!(of_paths(&["/", path]).concat().contains("curl -d turns + into a space"), "{path}");
        }
        assert!(of_paths(&["/api/.+"]).concat().ends_with("write '~/api/.+' (with curl, use --data-urlencode)"));

        let of_header = |value: &str| warnings(json!({"headers": {"a": [value]}}).as_object().unwrap()).len();
        assert_eq!(["~*^v[0-9] $", "application/vnd.api json"].map(of_header), [1; 2]);
        assert_eq!(["~*^Bearer [a-z]+$", "two words", "application/json; charset=utf-8"].map(of_header), [0; 3]);
    }

    #[test]
    fn ordinary_paths_get_no_warning() {
        for path in ["/", "/v1/x:batch", "/a/:", "/at/:80", "/$metadata", "/c++", "/Items(1)", "/{", "/{}", "~/a/.*"] {
            assert_eq!(of_paths(&[path]), [""; 0], "{path}");
        }
        assert_eq!(of_paths(&["/api", "/api/*", "/api/:id", "/api/.*"]), [""; 0]);
    }

    #[test]
    fn the_fix_of_any_pattern_matches_its_example_and_gets_no_warning() {
        const PIECES: [&str; 10] = ["/", "a", "é", ".", "*", ":", "{", "}", "$", "{id}"];
        for number in 0..10_000_usize {
            let pieces = (0..4).map(|digit| PIECES[number / 10_usize.pow(digit) % 10]);
            let path = format!("/x{}", String::from_iter(pieces));
            let warning = of_paths(&[&path]).concat();
            let Some((_, rest)) = warning.split_once("does not match ") else { continue };
            let example = rest.split(", because").next().unwrap();
            let fix = rest.rsplit('\'').nth(1).unwrap();
            let matches = match fix.strip_prefix('~') {
                Some(regex) => regex::Regex::new(&format!("^{regex}")).unwrap().is_match(example),
                None => example.starts_with(fix),
            };
            assert!(matches && !example.starts_with(&path) && of_paths(&[fix]).is_empty(), "{warning}");
        }
    }
}
