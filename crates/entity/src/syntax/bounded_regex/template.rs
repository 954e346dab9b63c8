//! Matches the simplest regex paths, such as `/pets/(?<id>[^/]+)$`, without a regex engine.
//!
//! An OpenAPI document becomes thousands of such paths, and compiling one costs several times as much as the rest of its
//! route. A *template* consists of literal text and at most one *parameter* per segment. The end of the segment decides
//! where the parameter ends, so a match reads the path once and never backtracks.

use std::iter;
use std::ops::Range;

use regex_syntax::is_escapeable_character;
use smallvec::SmallVec;

use crate::syntax::bounded_regex::{OVERLAP_MAX, SearchBudget};

/// Maximum length of a template in bytes. A pattern has fewer positions than bytes, so the regex engine accepts every
/// template too.
const PATTERN_BYTES_MAX: usize = OVERLAP_MAX as usize;
/// The characters that have a meaning outside of a class.
const OPERATORS: &str = r"\.+*?()|[]{}^$";
/// The forms of a parameter, each with the bytes that end it: that of `config from-openapi`, and that of decK.
const PARAMETER_FORMS: [(&str, [u8; 3]); 2] = [("[^/]+", *b"///"), ("[^#?/]+", *b"#?/")];

/// A pattern that matches at the start of a path, with the same results as the regex engine.
#[derive(Debug)]
pub struct RegexTemplate {
    /// The text before the first parameter.
    literal: Box<[u8]>,
    parameters: Box<[Parameter]>,
    /// Whether the pattern ends with `$`.
    is_whole_path: bool,
    /// Whether parameters match any bytes, and not only UTF-8.
    is_for_bytes: bool,
}

#[derive(Debug)]
struct Parameter {
    is_group: bool,
    name: Option<Box<str>>,
    delimiters: [u8; 3],
    /// The text up to the next parameter.
    literal: Box<[u8]>,
    /// Number of bytes of `literal` that are in the parameter's segment, as `.json` in `{id}.json/x`.
    suffix_len: usize,
}

impl RegexTemplate {
    /// Parses the regex of a route's path, without the prefix `~`. Returns `None` if it is not a template; the regex
    /// engine then has to compile or reject it.
    pub fn parse(pattern: &str) -> Option<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return None;
        }
        let mut rest = pattern;
        let literal = take_literal(&mut rest);

        let mut parameters = Vec::<Parameter>::new();
        while !matches!(rest, "" | "$") {
            let next = Parameter::take(&mut rest)?;
            let shares_segment = parameters.last().is_some_and(|last| !last.ends_segment());
            let repeats_name = next.name.is_some() && parameters.iter().any(|other| other.name == next.name);
            if shares_segment || repeats_name {
                return None;
            }
            parameters.push(next);
        }

        // Without `$`, the suffix of the last parameter can be anywhere in its segment.
        let is_whole_path = rest == "$";
        if !is_whole_path && parameters.last().is_some_and(|last| last.suffix_len > 0 && !last.ends_segment()) {
            return None;
        }
        Some(Self { literal, parameters: parameters.into(), is_whole_path, is_for_bytes: false })
    }

    /// Returns the template for the flag `(?-u)`, with which parameters also match bytes that are not UTF-8.
    pub fn for_bytes(self) -> Self {
        Self { is_for_bytes: true, ..self }
    }

    /// Returns the literal with which every match begins; may be empty.
    pub fn literal(&self) -> &[u8] {
        &self.literal
    }

    /// Returns the length of the match. Like any search with few overlapping positions, it adds nothing to the budget,
    /// and finds nothing once the budget is exceeded.
    pub fn matched_len(&self, path: &[u8], budget: &SearchBudget) -> Option<usize> {
        if budget.is_exceeded() { None } else { self.scan(path, |_| ()) }
    }

    /// Returns the positions of all groups, from the whole match on.
    pub fn groups<T: FromIterator<Option<Range<usize>>>>(&self, path: &[u8]) -> Option<T> {
        let mut groups = SmallVec::<[Range<usize>; 8]>::new();
        let len = self.scan(path, |group| groups.push(group))?;
        Some(iter::once(0..len).chain(groups).map(Some).collect())
    }

    /// Returns the names of all groups, from the whole match on.
    pub fn group_names(&self) -> impl Iterator<Item = Option<&str>> {
        let groups = self.parameters.iter().filter(|parameter| parameter.is_group);
        iter::once(None).chain(groups.map(|group| group.name.as_deref()))
    }

    /// Returns the length of the match, and passes the position of each group to `on_group`.
    fn scan(&self, path: &[u8], mut on_group: impl FnMut(Range<usize>)) -> Option<usize> {
        let mut rest = path.strip_prefix(&*self.literal)?;
        for parameter in &self.parameters {
            let start = path.len() - rest.len();
            let with_suffix = self.longest_value(parameter, rest);
            let len = with_suffix.checked_sub(parameter.suffix_len).filter(|len| *len > 0)?;
            rest = rest[len..].strip_prefix(&*parameter.literal)?;
            if parameter.is_group {
                on_group(start..start + len);
            }
        }
        (rest.is_empty() || !self.is_whole_path).then_some(path.len() - rest.len())
    }

    /// Returns the number of bytes at the start of `text` that the parameter can match.
    fn longest_value(&self, parameter: &Parameter, text: &[u8]) -> usize {
        let [first, second, third] = parameter.delimiters;
        let value = &text[..memchr::memchr3(first, second, third, text).unwrap_or(text.len())];
        if self.is_for_bytes || value.is_ascii() {
            return value.len();
        }
        str::from_utf8(value).map_or_else(|error| error.valid_up_to(), str::len)
    }
}

impl Parameter {
    /// Removes a parameter and the text after it from the start of `rest`.
    fn take(rest: &mut &str) -> Option<Self> {
        let is_group = take(rest, "(");
        let name = if is_group && (take(rest, "?<") || take(rest, "?P<")) { Some(take_name(rest)?) } else { None };
        let (form, delimiters) = PARAMETER_FORMS.into_iter().find(|(form, _)| rest.starts_with(form))?;
        *rest = &rest[form.len()..];
        if is_group && !take(rest, ")") {
            return None;
        }

        let literal = take_literal(rest);
        let suffix_len = memchr::memchr(b'/', &literal).unwrap_or(literal.len());
        if literal[..suffix_len].iter().any(|byte| delimiters.contains(byte)) {
            return None;
        }
        Some(Self { is_group, name, delimiters, literal, suffix_len })
    }

    /// Whether a slash follows before the next parameter, which is then in a later segment of the path.
    fn ends_segment(&self) -> bool {
        self.suffix_len < self.literal.len()
    }
}

/// Removes `prefix` from the start of `rest`. Returns whether it was there.
fn take(rest: &mut &str, prefix: &str) -> bool {
    let Some(after) = rest.strip_prefix(prefix) else { return false };
    *rest = after;
    true
}

/// Removes the name of a group and its `>` from the start of `rest`.
fn take_name(rest: &mut &str) -> Option<Box<str>> {
    let (name, after) = rest.split_once('>')?;
    *rest = after;
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_valid.then(|| name.into())
}

/// Removes all literal characters from the start of `rest`, and returns them without their escapes.
fn take_literal(rest: &mut &str) -> Box<[u8]> {
    let mut literal = String::with_capacity(rest.len());
    loop {
        let mut characters = rest.chars();
        let character = match characters.next() {
            Some('\\') => characters.next().filter(|escaped| is_escapeable_character(*escaped)),
            Some('[') if rest.starts_with("[ ]") => characters.nth(1).and(Some(' ')),
            plain => plain.filter(|plain| !OPERATORS.contains(*plain)),
        };
        let Some(character) = character else { return literal.as_bytes().into() };
        literal.push(character);
        *rest = characters.as_str();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use crate::syntax::bounded_regex::BoundedRegex;
    use crate::syntax::bounded_regex::route::RouteRegex;

    /// Parts of templates, each with a text that it matches.
    const PARTS: &[(&str, &str)] = &[
        ("/", "/"),
        ("/a", "/a"),
        ("/b/", "/b/"),
        (r"\/", "/"),
        ("a", "a"),
        ("é", "é"),
        (r"\.a", ".a"),
        (r"\?", "?"),
        (r"\$", "$"),
        (r"\\", r"\"),
        ("#", "#"),
        ("-~& \n", "-~& \n"),
        ("[ ]", " "),
        ("/[^/]+", "/a"),
        ("/([^/]+)", "/é"),
        ("/(?<x>[^/]+)", "/a.a"),
        ("/(?P<y_1>[^/]+)", "/aa"),
        ("(?<z>[^/]+)", "b"),
        ("/(?<w>[^#?/]+)", "/ab"),
    ];
    /// Regex syntax that templates do not support, and syntax such as `?` that changes the meaning of a supported part.
    const OTHER_PARTS: &[&str] = &[
        "?",
        "+",
        "*",
        "{2}",
        "|",
        "$",
        "^",
        ".",
        "(",
        ")",
        "[",
        "]",
        r"\",
        r"\d",
        r"\<",
        r"\é",
        "(?i)",
        "(?<1>[^/]+)",
        "(?<>[^/]+)",
        "(?:[^/]+)",
        "([^/]+?)",
        "[^/]*",
    ];
    const INSERTIONS: &[&[u8]] =
        &[b"/", b"a", b".a", b"#", b"?", b"\n", b"\xc3\xa9", b"\xc3", b"\xff", b"\xed\xa0\x80", b"\xf0\x9f\x98\x80"];

    /// Compares a template with the regex engine, for characters and for bytes.
    fn check(pattern: &str, path: &[u8]) {
        let Some(template) = RegexTemplate::parse(pattern) else { return };
        let for_bytes = RegexTemplate::parse(pattern).unwrap().for_bytes();
        for (template, pattern) in [(template, pattern.to_owned()), (for_bytes, format!("(?-u:{pattern})"))] {
            let regex = RouteRegex::Linear(BoundedRegex::compile(&pattern).unwrap());
            let budget = SearchBudget::default();
            let case = format!("{pattern} on {}", path.escape_ascii());
            assert_eq!(template.matched_len(path, &budget), regex.matched_len(path, &budget), "{case}");
            assert_eq!(template.groups::<Vec<_>>(path), regex.groups(path), "{case}");
            assert!(template.group_names().eq(regex.group_names()), "{case}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn a_template_matches_like_the_regex_engine(
            parts in prop::collection::vec(select(PARTS), 0..6),
            other in prop::option::weighted(0.2, (0..6_usize, select(OTHER_PARTS))),
            end in select(&["", "$"][..]),
            edits in prop::collection::vec((0..24_usize, 0..2_usize, select(INSERTIONS)), 0..3),
        ) {
            let mut pattern = Vec::from_iter(parts.iter().map(|(part, _)| *part));
            if let Some((at, other)) = other {
                pattern.insert(at.min(pattern.len()), other);
            }
            let mut path = Vec::from_iter(parts.iter().flat_map(|(_, text)| text.bytes()));
            for (at, removed, inserted) in edits {
                path.splice(at.min(path.len())..(at + removed).min(path.len()), inserted.iter().copied());
            }
            check(&(pattern.concat() + end), &path);
        }
    }

    #[test]
    fn only_patterns_without_a_choice_are_templates() {
        for (pattern, is_template) in [
            ("/pets$", true),
            ("/pets/(?<id>[^/]+)$", true),
            ("/pets/(?<id>[^#?/]+)/toys", true),
            (r"/v(?<n>[^/]+)/a[ ]b/(?<id>[^/]+)\.json$", true),
            (r"/(?<id>[^/]+)\.json", false),
            (r"/(?<name>[^/]+)\.(?<type>[^/]+)$", false),
            (r"/([^#?/]+)\?$", false),
            ("/(?<id>[^/]+)/(?<id>[^/]+)$", false),
            ("/pets?", false),
            ("/a$|/b", false),
            (r"/a\", false),
        ] {
            assert_eq!(RegexTemplate::parse(pattern).is_some(), is_template, "{pattern}");
        }
    }

    #[test]
    fn the_regex_engine_accepts_the_longest_template() {
        let pattern = |len: usize| format!("[^/]+{}", "/".repeat(len - 5));
        assert!(RegexTemplate::parse(&pattern(PATTERN_BYTES_MAX)).is_some());
        check(&pattern(PATTERN_BYTES_MAX), b"a/");
        assert!(RegexTemplate::parse(&pattern(PATTERN_BYTES_MAX + 1)).is_none());
    }

    #[test]
    fn nothing_matches_after_the_budget_is_exceeded() {
        let budget = SearchBudget::default();
        budget.spent.set(i32::MAX);
        assert_eq!(RegexTemplate::parse("/a").unwrap().matched_len(b"/a", &budget), None);
    }
}
