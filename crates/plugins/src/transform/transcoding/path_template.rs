//! The path templates of `google.api.http` rules, such as `/v1/{book.name=shelves/*/books/**}:move`.
//!
//! As in Kong, a template is translated to a regular expression, so a variable may also be a part of a segment.

use std::cmp::Reverse;

use percent_encoding::percent_decode;
use regex::bytes::{Regex, RegexBuilder};
use tidegate_entity::syntax::path;

/// A compiled template.
pub(super) struct PathTemplate {
    pub(super) text: String,
    regex: Regex,
    /// The template with each variable replaced by its segments.
    shape: String,
    /// The kinds of the segments, followed by `SegmentKind::End`.
    kinds: Vec<SegmentKind>,
    /// One for each capture group.
    variables: Vec<Variable>,
    /// Whether the template ends with a verb such as `:move`.
    has_verb: bool,
}

/// What a segment of a template matches, from the most to the least specific.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SegmentKind {
    Literal,
    /// `*`, with the length of the text beside it.
    One(Reverse<usize>),
    /// The end of the template. `/a` is more specific than `/a/**`, and `/**` is less specific than `/**/a`.
    End,
    /// `**`, with the length of the text beside it.
    Many(Reverse<usize>),
}

struct Variable {
    /// The dotted path of a field.
    field: String,
    has_many_segments: bool,
}

impl PathTemplate {
    pub(super) fn parse(template: &str) -> Result<Self, &'static str> {
        if !template.starts_with('/') {
            return Err("it does not begin with a slash");
        }
        let mut pattern = String::from("^");
        let mut variables = Vec::new();
        let mut rest = template;
        let mut shape = String::new();
        while let Some((before, opened)) = rest.split_once('{') {
            let (variable, after) = opened.split_once('}').ok_or("a brace is not closed")?;
            let (field, segments) = variable.split_once('=').unwrap_or((variable, "*"));
            pattern += &format!("{}({})", segments_pattern(before)?, segments_pattern(segments.trim())?);
            shape.extend([before, segments.trim()]);
            let has_many_segments = segments.contains('/') || segments.contains("**");
            variables.push(Variable { field: field.trim().to_owned(), has_many_segments });
            rest = after;
        }
        pattern += &format!("{}$", segments_pattern(rest)?);
        let regex = RegexBuilder::new(&pattern).unicode(false).dot_matches_new_line(true).build();
        let has_verb = rest.rsplit('/').next().is_some_and(|last| last.contains(':'));
        shape += rest;
        let kinds = shape.split('/').map(SegmentKind::of).chain([SegmentKind::End]).collect();
        let regex = regex.map_err(|_| "it is too long")?;
        Ok(Self { text: template.to_owned(), regex, shape, kinds, variables, has_verb })
    }

    /// Returns a key that is smaller for a more specific template. Those with a verb come first, because `/{name}`
    /// matches `/a:move`, too.
    pub(super) fn rank(&self) -> impl Ord {
        (!self.has_verb, &self.kinds)
    }

    /// Returns a text that is equal for templates that match the same paths.
    pub(super) fn shape(&self) -> &str {
        &self.shape
    }

    /// Returns the fields that the variables set.
    pub(super) fn fields(&self) -> impl Iterator<Item = &str> {
        self.variables.iter().map(|variable| &*variable.field)
    }

    /// Matches a normalised path. Returns the field and the decoded value of each variable.
    pub(super) fn capture(&self, path: &[u8]) -> Option<Vec<(&str, String)>> {
        // `captures` allocates, also for the many templates that do not match.
        let groups = self.regex.is_match(path).then(|| self.regex.captures(path))??;
        let values = groups.iter().skip(1).map(|group| group.map_or(&[][..], |group| group.as_bytes()));
        Some(
            self.variables
                .iter()
                .zip(values)
                .map(|(variable, value)| (&*variable.field, variable.decode(value)))
                .collect(),
        )
    }
}

impl SegmentKind {
    fn of(segment: &str) -> Self {
        let text_length = Reverse(segment.bytes().filter(|byte| *byte != b'*').count());
        match segment {
            _ if segment.contains("**") => Self::Many(text_length),
            _ if segment.contains('*') => Self::One(text_length),
            _ => Self::Literal,
        }
    }
}

impl Variable {
    /// Percent-decodes a value. In a value of several segments, `%2F` stays, so that it differs from a separator.
    fn decode(&self, value: &[u8]) -> String {
        let value = String::from_utf8_lossy(value);
        let value = if self.has_many_segments { value.replace("%2F", "%252F").into() } else { value };
        percent_decode(value.as_bytes()).decode_utf8_lossy().into_owned()
    }
}

/// Translates literals and wildcards. `**` also matches no segment at all.
fn segments_pattern(segments: &str) -> Result<String, &'static str> {
    let mut pattern = String::new();
    let segments = path::decode_unreserved(segments.as_bytes());
    let mut rest = &segments[..];
    loop {
        let (part, after) = match rest {
            [] => return Ok(pattern),
            [b'{' | b'}', ..] => return Err("its braces are nested or do not match"),
            [b'/', b'*', b'*', after @ ..] => ("(?:/.*)?".to_owned(), after),
            [b'*', b'*', after @ ..] => (".*".to_owned(), after),
            [b'*', after @ ..] => ("[^/]+".to_owned(), after),
            [byte, after @ ..] => (format!(r"\x{byte:02x}"), after),
        };
        pattern += &part;
        rest = after;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn templates_match_paths_and_decode_their_variables() {
        let check = |template: &str, path: &str, expected: Option<&str>| {
            let parsed = PathTemplate::parse(template).unwrap();
            let values = parsed.capture(&path::normalise(path.as_bytes()));
            let values =
                values.map(|all| all.iter().map(|(field, value)| format!("{field}={value};")).collect::<String>());
            assert_eq!(values.as_deref(), expected, "{template} {path}");
        };
        check("/v1/{a}/{b.c}", "/v1/x/y", Some("a=x;b.c=y;"));
        check("/v1/{a}", "/v1/x/y", None);
        check("/v1/{a}", "/v1/", None);
        check("/v1/{a}", "/v1/%C3%A4%20%2f%2541%0A+", Some("a=ä /%41\n+;"));
        check("/v1/{a=s/*/b/*}", "/v1/s/1/b/2%2f3%3A", Some("a=s/1/b/2%2F3:;"));
        check("/v1/{a=s/*}", "/v1/t/1", None);
        check("/v1/{a=**}", "/v1/x/y/z", Some("a=x/y/z;"));
        check("/v1/{a=s/**}", "/v1/s", Some("a=s;"));
        check("/v1/{a=s/**}", "/v1/st", None);
        check("/v1/{a=**}/{b}", "/v1/x/y/z", Some("a=x/y;b=z;"));
        check("/v1/*/x/**", "/v1/a/x/b/c", Some(""));
        check("/v1/{a=**}:move", "/v1/x:y/z:move", Some("a=x:y/z;"));
        check("/v1/{a}:move", "/v1/x", None);
        check("/v1.0/{a}.json", "/v1.0/x.y.json", Some("a=x.y;"));
        check("/v1.0/", "/v1x0/", None);
        check("/b%C3%BCcher/ä", "/bücher/%C3%A4", Some(""));
    }

    #[test]
    fn malformed_templates_are_rejected() {
        for template in ["", "v1/a", "/{a", "/a}", "/{a={b}}"] {
            assert!(PathTemplate::parse(template).is_err(), "{template}");
        }
    }
}
