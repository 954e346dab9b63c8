//! Parser for Kong's configuration files: one `name = value` per line. `#` begins a comment anywhere; `\#` is a literal
//! `#`. There is no quoting.

use tidegate_entity::Kind;

/// The content of a configuration file.
#[derive(Debug, Default, PartialEq)]
pub struct ConfFile {
    /// In the order of the file. A later line overrides an earlier one with the same name.
    pub pairs: Vec<ConfPair>,
    /// The lines without `=` or without a name: the number, counted from 1, and the text.
    pub invalid_lines: Vec<(usize, String)>,
}

/// A line with a name and a value.
#[derive(Debug, PartialEq)]
pub struct ConfPair {
    /// Counted from 1.
    pub line: usize,
    pub name: String,
    pub value: String,
    /// Whether a word follows the `#` without a space, so that the comment may be meant as part of the value.
    pub may_be_cut: bool,
}

impl ConfFile {
    /// Whether the file has entities in YAML or JSON. Code in such a file can look like a setting, but not its first line.
    pub fn is_declarative(&self) -> bool {
        let Some((first, _)) = self.invalid_lines.first() else { return false };
        let begins_entities = |text: &str| {
            let (name, value) = text.split_once(':').unwrap_or_default();
            let is_list = value.is_empty() || value.trim_start().starts_with('[');
            is_list && Kind::named(name.trim_matches(['{', '"', ' '])).is_some()
        };
        self.pairs.first().is_none_or(|pair| pair.line > *first)
            && self.invalid_lines.iter().any(|(_, text)| text.contains("_format_version") || begins_entities(text))
    }
}

/// Parses a file. Invalid lines are skipped and listed in `invalid_lines`.
pub fn parse(text: &str) -> ConfFile {
    let mut file = ConfFile::default();
    for (line, text) in (1..).zip(text.lines()) {
        // Files that were joined have byte order marks in the middle.
        let (text, comment) = split_comment(text.trim_start_matches('\u{feff}'));
        let text = text.trim();
        let text = text.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace)).unwrap_or(text);
        let is_name = |name: &str| !name.is_empty() && !name.contains([' ', '\t', ':']);
        match text.split_once('=').map(|(name, value)| (name.trim(), value.trim())) {
            Some((name, value)) if is_name(name) => {
                let may_be_cut = comment.starts_with(|first: char| !first.is_whitespace());
                file.pairs.push(ConfPair { line, name: name.to_owned(), value: value.to_owned(), may_be_cut });
            }
            _ if text.is_empty() => {}
            _ => file.invalid_lines.push((line, text.to_owned())),
        }
    }
    file
}

/// Returns a line up to the comment, with `\#` replaced by `#`, and the comment without its `#`.
fn split_comment(line: &str) -> (String, &str) {
    let mut result = String::with_capacity(line.len());
    let mut rest = line;
    while let Some(at) = rest.find('#') {
        let before = &rest[..at];
        let after = &rest[at + 1..];
        let Some(before) = before.strip_suffix('\\') else {
            result.push_str(before);
            return (result, after);
        };
        result.push_str(before);
        result.push('#');
        rest = after;
    }
    result.push_str(rest);
    (result, "")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(text: &str, pairs: &[(&str, &str)]) {
        let expected: Vec<_> = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let pairs: Vec<_> = parse(text).pairs.into_iter().map(|pair| (pair.name, pair.value)).collect();
        assert_eq!(pairs, expected, "{text:?}");
    }

    #[test]
    fn pairs_are_trimmed_and_comments_cut() {
        check("", &[]);
        check("# all of it\n\n   \n", &[]);
        check("log_level = debug # for now", &[("log_level", "debug")]);
        check("  pg_user=me  \r\npg_port =  5433", &[("pg_user", "me"), ("pg_port", "5433")]);
        check("pg_password = a=b=c", &[("pg_password", "a=b=c")]);
    }

    #[test]
    fn an_escaped_hash_is_part_of_the_value() {
        check(r"pg_password = a\#b\#c # not this", &[("pg_password", "a#b#c")]);
        check(r"pg_password = a\b", &[("pg_password", r"a\b")]);
    }

    #[test]
    fn empty_value_is_kept() {
        check("admin_listen =", &[("admin_listen", "")]);
    }

    #[test]
    fn invalid_lines_are_reported() {
        assert_eq!(parse("a = 1\nb: c=d\n= 2\n").invalid_lines, [(2, "b: c=d".to_owned()), (3, "= 2".to_owned())]);
    }

    proptest! {
        #[test]
        fn any_text_is_accepted(text in ".*") {
            let file = parse(&text);
            prop_assert!(file.pairs.iter().all(|pair| !pair.name.is_empty()));
        }
    }
}
