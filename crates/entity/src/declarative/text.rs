//! Parses the text of a declarative configuration, which may be JSON or YAML.
//!
//! The text may come from an untrusted client. The number of YAML nodes, the repetitions caused by aliases and the
//! memory of the result are limited relative to the length of the text, so a small file cannot expand to gigabytes.

use std::borrow::Cow;

use serde_json::Value;
use serde_saphyr::granit_parser::ErrorKind;
use serde_saphyr::options::DuplicateKeyPolicy;
use serde_saphyr::{Error, ExternalMessageSource, MessageFormatter, UserMessageFormatter};
use tidegate_base::pace;

use crate::declarative::errors::ConfigErrors;
use crate::declarative::outline::{Outline, OutlineReader};
use crate::declarative::{lost_negation, stray_text};
use crate::doc::Doc;
use crate::syntax::bounded_tree::repeated_member;
use crate::syntax::saved_text;
use crate::write::placeholders;

/// Maximum size of a text in bytes; far above a configuration with 100,000 routes.
const TEXT_MAX: usize = 256 * 1024 * 1024;

/// Maximum number of YAML events that all aliases together may repeat.
const ALIASED_EVENTS_MAX: usize = 100_000;

/// Maximum number of YAML events below all anchors together. The parser keeps them for the aliases.
const ANCHORED_EVENTS_MAX: usize = 2 * ALIASED_EVENTS_MAX;

/// Maximum number of bytes that are parsed again because of comments without a space before them.
const REPARSED_BYTES_MAX: usize = 16 << 20;

/// Maximum number of document markers after the first YAML document. A text with more is not a configuration.
const LATER_MARKERS_MAX: usize = 1_000;

const TOO_MANY_VALUES: &str = "too many values, aliases or levels of nesting";
const NO_OBJECT: &str = "expected an object";

/// Why a text is not a JSON object.
#[derive(Debug, PartialEq, Eq)]
pub enum JsonProblem {
    Syntax,
    NoObject,
    TooManyValues,
}

/// Creates the reader for a text of a given length.
type NewReader = fn(usize) -> OutlineReader;

/// Parses a text that contains a single object. Of several members of this object with the same name, the last one
/// counts, as in Kong.
pub fn parse(text: &[u8]) -> Result<Doc, ConfigErrors> {
    read(text, OutlineReader::of_tree).map(|outline| outline.members)
}

/// Parses a YAML or JSON file of another format, such as OpenAPI. Returns its object, and the warnings about its text.
/// A repeated name below the top level is an error in JSON too, and errors in JSON have their line as well.
pub fn parse_tree(file: &[u8]) -> Result<(Doc, Vec<String>), String> {
    tree(file, OutlineReader::of_tree)
}

/// As `parse_tree`, for YAML 1.2, in which `yes`, `no`, `on`, `off`, `y` and `n` are strings.
pub fn parse_strict_tree(file: &[u8]) -> Result<(Doc, Vec<String>), String> {
    tree(file, OutlineReader::of_strict_tree)
}

/// As `parse_tree`, but returns the object as JSON text, which takes a fraction of the memory of a tree.
pub fn convert_to_json(file: &[u8]) -> Result<(String, Vec<String>), String> {
    json_text(file, OutlineReader::of_text)
}

/// As `convert_to_json`, for YAML 1.2; see `parse_strict_tree`.
pub fn convert_strictly_to_json(file: &[u8]) -> Result<(String, Vec<String>), String> {
    json_text(file, OutlineReader::of_strict_text)
}

fn json_text(file: &[u8], new_reader: NewReader) -> Result<(String, Vec<String>), String> {
    let (members, warnings) = tree(file, new_reader)?;
    let mut text = "{".to_owned();
    for (at, (name, value)) in members.into_iter().enumerate() {
        let separator = if at > 0 { "," } else { "" };
        text.extend([separator, &Value::String(name).to_string(), ":", value.as_str().unwrap_or_default()]);
    }
    text.push('}');
    Ok((text, warnings))
}

fn tree(file: &[u8], new_reader: NewReader) -> Result<(Doc, Vec<String>), String> {
    let text = saved_text::read(file)?;
    if !text.lines().any(has_content) {
        return Err("the text is empty".to_owned());
    }

    let reader = new_reader(text.len()).rejecting_repeated_members();
    let mut document = serde_json::Deserializer::from_str(&text);
    let outline = match reader.read(&mut document).and_then(|outline| document.end().map(|()| outline)) {
        Ok(outline) => outline.ok_or(NO_OBJECT)?,
        Err(error) if error.is_data() => return Err(error.to_string()),
        Err(_) => yaml_with_causes(&text, new_reader)?,
    };
    Ok((outline.members, outline.warnings))
}

impl Outline {
    /// Parses a YAML or JSON file in any encoding that `saved_text` reads.
    pub fn of_file(file: &[u8]) -> Result<Self, ConfigErrors> {
        read(file, OutlineReader::new)
    }

    /// Parses a JSON file.
    pub fn of_json(file: &[u8]) -> Result<Self, JsonProblem> {
        json(&saved_text::decode(file).map_err(|_| JsonProblem::Syntax)?, OutlineReader::new)
    }

    /// Returns the cause of `JsonProblem::Syntax` if it is a comment or an invisible character.
    pub fn stray_text_in_json(file: &[u8]) -> Option<String> {
        stray_text::in_json(&saved_text::read(file).ok()?)
    }

    /// Converts a tree, which has taken its memory already.
    pub fn of_doc(doc: Doc) -> Result<Self, ConfigErrors> {
        let outline = OutlineReader::new(usize::MAX).read(Value::Object(doc)).ok().flatten();
        outline.ok_or_else(|| ConfigErrors::text(NO_OBJECT))
    }
}

fn read(file: &[u8], reader: NewReader) -> Result<Outline, ConfigErrors> {
    if file.len() > TEXT_MAX {
        return Err(ConfigErrors::text("the text is too long"));
    }
    let text = saved_text::read(file).map_err(|why| ConfigErrors::text(&why))?;
    match json(&text, reader) {
        Ok(outline) => Ok(outline),
        Err(JsonProblem::NoObject) => Err(ConfigErrors::text(NO_OBJECT)),
        Err(JsonProblem::TooManyValues) => Err(ConfigErrors::text(TOO_MANY_VALUES)),
        Err(JsonProblem::Syntax) => yaml_with_causes(&text, reader).map_err(|why| ConfigErrors::text(&why)),
    }
}

/// Parses a text that is not JSON. The error has the likely cause as well.
fn yaml_with_causes(text: &str, reader: NewReader) -> Result<Outline, String> {
    // YAML would read a comment in JSON as part of the next name.
    if let Some(cause) = stray_text::in_json(text) {
        return Err(cause);
    }
    if let Some(mistake) = lost_negation::in_yaml(text) {
        return Err(mistake);
    }
    match (yaml(text, reader), stray_text::in_yaml(text)) {
        (Ok(outline), stray_character) => Ok(Outline { stray_character, ..outline }),
        (Err(why), _) if placeholders::has_deck_template(text) => {
            Err(format!("{why}; if this is a file for decK, {}", placeholders::DECK_ADVICE))
        }
        (Err(why), Some(stray)) => Err(format!("{why}; {stray}")),
        (Err(why), None) => Err(why),
    }
}

fn json(text: &str, reader: NewReader) -> Result<Outline, JsonProblem> {
    let reader = reader(text.len());
    let mut document = serde_json::Deserializer::from_reader(pace::yielding_reader(text.as_bytes()));
    match reader.read(&mut document).and_then(|outline| document.end().map(|()| outline)) {
        Ok(outline) => outline.ok_or(JsonProblem::NoObject),
        Err(_) if reader.is_exhausted() => Err(JsonProblem::TooManyValues),
        Err(_) => Err(JsonProblem::Syntax),
    }
}

/// Parses the first document of a YAML text. The parser is stricter than Kong's in two points, so after these errors the
/// text is parsed again: keys can repeat at the top level, and a comment needs no space after a quote or bracket.
fn yaml(text: &str, reader: NewReader) -> Result<Outline, String> {
    let (first, rest) = first_document(text);
    if !first.lines().any(has_content) {
        return Err(format!("{NO_OBJECT}, but the text is empty: it needs at least the line _format_version: '3.0'"));
    }
    if rest.lines().filter_map(after_marker).nth(LATER_MARKERS_MAX).is_some() {
        return Err(format!("the text has more than {LATER_MARKERS_MAX} YAML documents: send only the configuration"));
    }
    let mut first = Cow::Borrowed(first);
    let mut repeated_keys = DuplicateKeyPolicy::Error;
    let mut reparsed_bytes = 0;
    let mut outline = loop {
        let error = match yaml_with(&first, &reader(first.len()).rejecting_repeated_members(), repeated_keys) {
            Ok(outline) => break outline.ok_or(NO_OBJECT)?,
            Err(error) => error,
        };
        match unseparated_comment(&error, &first) {
            Some(at) if reparsed_bytes < REPARSED_BYTES_MAX => {
                first.to_mut().insert(at, ' ');
                reparsed_bytes += at;
            }
            _ if matches!(repeated_keys, DuplicateKeyPolicy::Error) && is_repeated_at_top_level(&error) => {
                repeated_keys = DuplicateKeyPolicy::PassThrough
            }
            _ => return Err(describe(&error)),
        }
    };
    if rest.lines().any(has_content) {
        let line = first.lines().count() + 1;
        outline.warnings.push(format!("only the first YAML document counts: the text from line {line} on is ignored"));
    }
    Ok(outline)
}

/// Splits a YAML text at the first marker `---` or `...` that follows content.
fn first_document(text: &str) -> (&str, &str) {
    let mut len = 0;
    let mut has_begun = false;
    for line in text.split_inclusive('\n') {
        if has_begun && after_marker(line).is_some() {
            break;
        }
        has_begun |= has_content(line);
        len += line.len();
    }
    text.split_at(len)
}

/// Returns the rest of a line that begins with a marker of a document's start or end.
fn after_marker(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("---").or_else(|| line.strip_prefix("..."))?;
    rest.chars().next().is_none_or(char::is_whitespace).then_some(rest)
}

/// Whether a line has more than a marker, a comment or a directive.
fn has_content(line: &str) -> bool {
    after_marker(line).unwrap_or(line).trim_start().starts_with(|first| !matches!(first, '#' | '%'))
}

/// Parses one YAML document. With `PassThrough`, repeated keys are an error except at the top level.
fn yaml_with(text: &str, reader: &OutlineReader, repeated_keys: DuplicateKeyPolicy) -> Result<Option<Outline>, Error> {
    let nodes = text.len() + ALIASED_EVENTS_MAX;
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_events: nodes * 2,
            max_nodes: nodes,
            max_depth: 64,
            max_total_scalar_bytes: text.len() * 2 + 1024 * 1024,
            max_recorded_anchor_events: ANCHORED_EVENTS_MAX,
            // Ordinary files use one anchor for hundreds of routes. `ALIASED_EVENTS_MAX` bounds what aliases cost.
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: ALIASED_EVENTS_MAX },
        duplicate_keys: repeated_keys,
        strict_booleans: reader.has_strict_booleans,
        with_snippet: false,
    };
    serde_saphyr::with_deserializer_from_str_with_options(text, options, |yaml| reader.read(yaml))
}

/// Returns the position in `text` of the comment that the error is about, if it lacks a space before it.
fn unseparated_comment(error: &Error, text: &str) -> Option<usize> {
    let Error::ExternalMessage { source, .. } = error.without_snippet() else { return None };
    let ExternalMessageSource::Parser(error) = &**source else { return None };
    let at = error.marker().byte_offset().filter(|_| matches!(error.kind(), ErrorKind::CommentNotSeparated))?;
    text.get(at..)?.starts_with('#').then_some(at)
}

/// Whether the error is about a repeated key at the start of a line: a key of the root object in block style.
fn is_repeated_at_top_level(error: &Error) -> bool {
    let error = error.without_snippet();
    matches!(error, Error::DuplicateMappingKey { .. }) && error.location().is_some_and(|at| at.column() == 1)
}

/// Returns the error on one line: `LINE:COLUMN: MESSAGE`. As in Kong, lines are counted from 1 and columns from 0.
fn describe(error: &Error) -> String {
    let message = match error.without_snippet() {
        Error::DuplicateMappingKey { key: Some(key), .. } => repeated_member(key),
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => TOO_MANY_VALUES.to_owned(),
        error => UserMessageFormatter.format_message(error).lines().next().unwrap_or_default().to_owned(),
    };
    match error.location() {
        Some(location) => format!("{}:{}: {message}", location.line(), location.column().saturating_sub(1)),
        None => message,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn duplicate_key_is_reported_with_its_name_and_line() {
        let report = parse(b"services:\n- host: a.test\n  host: b.test\n").unwrap_err().report();
        assert!(report.contains(" 3:") && report.contains("the key 'host' occurs twice"), "{report}");
    }

    #[test]
    fn of_repeated_top_level_keys_the_last_one_counts() {
        for text in ["a: 1\nb: [x]\na: 2\nb: [z]\n", r#"{"a": 1, "b": ["x"], "a": 2, "b": ["z"]}"#] {
            assert_eq!(parse(text.as_bytes()).unwrap(), *json!({"a": 2, "b": ["z"]}).as_object().unwrap(), "{text}");
        }
        let nested = parse(b"a: 1\na:\n- host: a.test\n  host: b.test\n").unwrap_err().report();
        assert!(nested.contains("the key 'host' occurs twice"), "{nested}");
    }

    #[test]
    fn the_json_text_of_a_file_is_that_of_its_tree() {
        let too_many_values = format!("a: [{}]", "{},".repeat(100_000));
        for file in [
            "{}",
            "a: [1, -2, 1.5, 1e3, null, yes, '', 'x,', [], {}, [[], {b: [~]}]]\n\"b\\\"\": \"é\\n\\\\\"\n",
            "base: &base {x: 1, 200: no}\ncopy: *base\nmerged: {<<: *base, x: 2}\n",
            "a: 1\nb: [x]\na: 2\n---\nc: 3\n",
            "a:\n- host: a.test\n  host: b.test\n",
            r#"{"a": {"b": 1, "b": 2}}"#,
            "a: [",
            "- a",
            &too_many_values,
        ] {
            let file = file.as_bytes();
            let as_text = |(tree, warnings): (Doc, Vec<String>)| (Value::Object(tree).to_string(), warnings);
            assert_eq!(convert_to_json(file), parse_tree(file).map(as_text));
            assert_eq!(convert_strictly_to_json(file), parse_strict_tree(file).map(as_text));
        }
    }

    #[test]
    fn files_that_kong_reads_are_read() {
        let expected = parse(b"a: ['\xc3\xa9']\nb: c").unwrap();
        for text in [
            "---\na: [é]\nb: c\n---\n",
            "%YAML 1.1\n# x\n--- # y\na: [é]\nb: c\n...\n---\nb: [\n",
            "a: ['é']# x\nb: \"c\"# y\n",
            "\u{feff}a: [é]\rb: c\r",
            "\u{feff}{\"a\": [\"é\"],\r\n\"b\": \"c\"}",
        ] {
            assert_eq!(parse(text.as_bytes()).map_err(|errors| errors.message()), Ok(expected.clone()), "{text}");
        }
    }

    #[test]
    fn odd_numbers_and_tags_keep_their_meaning() {
        let read = parse(b"a: [100000000000000000000, 0xFFFFFFFFFFFFFFFFFF, 0X50, !str 12]").unwrap();
        assert_eq!(read["a"], json!([1e20, "0xFFFFFFFFFFFFFFFFFF", 80, "12"]));
    }

    #[test]
    fn one_anchor_can_have_many_aliases() {
        let text = format!("a:\n- &shared {{name: key-auth}}\n{}", "- *shared\n".repeat(1_000));
        assert_eq!(parse(text.as_bytes()).unwrap()["a"][1_000], json!({"name": "key-auth"}));
    }

    #[test]
    fn an_ignored_document_is_named() {
        let warnings = |text: &str| Outline::of_file(text.as_bytes()).unwrap().warnings;
        assert_eq!(warnings("a: 1\n---\n# nothing\n"), [""; 0]);
        let ignored = "only the first YAML document counts: the text from line 2 on is ignored";
        assert_eq!(warnings("a: 1\n---\nb: 2\n"), [ignored]);
    }

    #[test]
    fn unreadable_files_have_a_message_with_the_cause() {
        for (file, cause) in [
            (&b""[..], "the text is empty"),
            (b"# only a comment\n---\n", "the text is empty"),
            (b"a: 1\nb: zo\xeb\n", "line 2 is not UTF-8 text"),
            (b"// c\n{\"a\": 1}", "line 1 has a comment, which JSON does not allow"),
            (b"{\"a\": \"//\", // c\n\"b\": 2}", "line 1 has a comment"),
            (b"{\n\"a\": 1 /* c */\n}", "line 2 has a comment"),
            (b"{\"a\": 1}\n// c", "line 2 has a comment"),
            (b"{\n\xc2\xa0\"a\": 1}", "line 2 has the no-break space U+00A0"),
            (b"a:\xc2\xa01\nb: 2\n", "line 1 has the no-break space U+00A0"),
            (b"a: [${{ env \"DECK_A\" }}]", "deck file render"),
        ] {
            let report = parse(file).unwrap_err().report();
            assert!(report.contains(cause), "{report}");
        }
    }

    #[test]
    fn paths_in_yaml_are_no_comments() {
        assert_eq!(parse(b"{\"a\": [/*]}").unwrap()["a"], json!(["/*"]));
    }

    #[test]
    fn errors_have_the_position_that_kong_reports() {
        let report = parse(b"a: b: c").unwrap_err().report();
        assert!(report.contains("configuration: 1:4: mapping values are not allowed in this context"), "{report}");
    }

    #[test]
    fn large_numbers_in_scientific_notation_are_read_as_numbers() {
        let doc = parse(b"a: 2.592e+06\nb: 1.2e+06").unwrap();
        assert_eq!((doc["a"].as_f64(), doc["b"].as_f64()), (Some(2_592_000.0), Some(1_200_000.0)));
    }

    #[test]
    fn the_memory_of_a_tree_is_limited() {
        let hostile = |value: &str| format!("{{\"services\": [{}]}}", vec![value; 1 << 19].join(","));
        for text in [hostile("{}"), hostile("0"), hostile("[]")] {
            let report = Outline::of_file(text.as_bytes()).unwrap_err().report();
            assert!(report.contains(TOO_MANY_VALUES), "{report}");
            let yaml = format!("# YAML\n{text}");
            assert!(Outline::of_file(yaml.as_bytes()).is_err());
        }
    }
}
