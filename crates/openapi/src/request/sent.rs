//! The value of a parameter or a form, which consists of texts, and its reading as JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use jsonschema::JsonType;
use percent_encoding::percent_decode;
use tidegate_base::order::Order;

use crate::json::{self, JsonBounds};
use crate::schema::ValueShape;
use crate::schema::work::charge;

/// Each value and name takes 16 bytes.
pub(super) const REQUEST_BOUNDS: JsonBounds = JsonBounds { depth_max: 64, values_max: 1_000_000 };
/// Maximum number of texts in a value. Each takes about 100 bytes.
const TEXTS_MAX: usize = 100_000;
/// Maximum number of brackets after a name.
const BRACKETS_MAX: usize = 16;
/// The work for one text, in steps of a validation.
const STEPS_PER_TEXT: usize = 16;

pub(super) const REPEATED: &str = "repeats a name that may occur only once";
const MIXED: &str = "has a name both with and without brackets";

/// What a client has sent under one name.
pub(super) enum SentValue {
    /// One for each time that the name occurs. Empty if it does not.
    Texts(Vec<String>),
    Members(BTreeMap<String, SentValue>),
}

/// Which of its possible meanings a text gets, if its schema has several types.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextReading {
    /// `7` is a number, and a single text is a list of one.
    Typed,
    /// `7` is a string, and a single text is no list.
    Plain,
}

/// The rest of a sentence about a value that has no clear meaning.
pub(super) type Unreadable = &'static str;

impl Default for SentValue {
    fn default() -> Self {
        Self::Texts(Vec::new())
    }
}

impl SentValue {
    pub(super) fn is_absent(&self) -> bool {
        matches!(self, Self::Texts(texts) if texts.is_empty())
    }

    /// Returns the member with this name, which is added if necessary.
    pub(super) fn member(&mut self, name: &str) -> Result<&mut Self, Unreadable> {
        if self.is_absent() {
            *self = Self::Members(BTreeMap::new());
        }
        match self {
            Self::Members(members) => Ok(members.entry(name.to_owned()).or_default()),
            Self::Texts(_) => Err(MIXED),
        }
    }

    /// Adds a text. `brackets`: what follows the name of this value, such as `[tags][]`; may be empty.
    pub(super) fn add(&mut self, brackets: &str, text: String) -> Result<(), Unreadable> {
        charge(STEPS_PER_TEXT);
        let mut inner = self;
        for (depth, step) in brackets.strip_suffix("[]").unwrap_or(brackets).split_inclusive(']').enumerate() {
            let name = step.strip_prefix('[').and_then(|step| step.strip_suffix(']'));
            inner = inner.member(name.filter(|_| depth < BRACKETS_MAX).ok_or("has a name with invalid brackets")?)?;
        }
        let Self::Texts(texts) = inner else { return Err(MIXED) };
        texts.push(text);
        Ok(())
    }

    /// Adds the field of a form. Brackets in its name count only after the name of a property.
    pub(super) fn add_field(&mut self, shape: &ValueShape<'_>, name: &str, text: String) -> Result<(), Unreadable> {
        let base = base_name(name);
        let own = if !shape.declares(name) && shape.declares(base) { base } else { name };
        self.member(own)?.add(&name[own.len()..], text)
    }

    /// Splits the texts into the items or members that the schema expects. `explodes`: members have the form
    /// `name=value`; otherwise names and values alternate.
    pub(super) fn split(&mut self, shape: &ValueShape<'_>, delimiter: char, explodes: bool) -> Result<(), Unreadable> {
        let is_list = shape.expects(JsonType::Array);
        let Self::Texts(texts) = self else { return Ok(()) };
        if !is_list && !shape.expects(JsonType::Object) {
            return Ok(());
        }
        let pieces = texts.iter().filter(|text| !text.is_empty()).flat_map(|text| text.split(delimiter));
        let pieces = bounded(pieces)?;
        if is_list {
            *texts = pieces.into_iter().map(str::to_owned).collect();
            return Ok(());
        }

        let pairs: Option<Vec<_>> = if explodes {
            pieces.iter().map(|piece| piece.split_once('=')).collect()
        } else {
            pieces.chunks(2).map(|pair| Some((pair[0], *pair.get(1)?))).collect()
        };
        // The schema may allow a plain text too, so that is left to it.
        let Some(pairs) = pairs else { return Ok(()) };
        let mut object = Self::Members(BTreeMap::new());
        for (name, text) in pairs {
            object.member(name)?.add("", text.to_owned())?;
        }
        *self = object;
        Ok(())
    }

    /// Appends the value for `json::read_own`.
    pub(super) fn write(
        &self,
        shape: &ValueShape<'_>,
        reading: TextReading,
        out: &mut String,
    ) -> Result<(), Unreadable> {
        let is_list = shape.expects(JsonType::Array);
        match self {
            Self::Texts(texts) => match &texts[..] {
                [text] if !is_list || is_whole_value(text, shape, reading) => write_text(text, shape, reading, out),
                // Services differ in whether they take the first, the last or all.
                [_, _, ..] if !is_list && !shape.is_untyped() => Err(REPEATED),
                _ => {
                    let items = shape.items();
                    write_all(['[', ']'], texts, out, |text, out| write_text(text, &items, reading, out))
                }
            },
            Self::Members(members) if is_list && members.keys().all(|name| name.parse::<usize>().is_ok()) => {
                let mut by_index = Vec::from_iter(members);
                by_index.order_by_key(|(index, _)| index.parse::<usize>().ok());
                let items = shape.items();
                write_all(['[', ']'], by_index, out, |(_, item), out| item.write(&items, reading, out))
            }
            Self::Members(members) => write_all(['{', '}'], members, out, |(name, member), out| {
                json::write_unescaped(name, out);
                out.push(':');
                member.write(&shape.member(name), reading, out)
            }),
        }
    }
}

/// Returns a name without its brackets.
pub(super) fn base_name(name: &str) -> &str {
    name.split('[').next().unwrap_or(name)
}

/// Returns the decoded names and values of a query or a form.
pub(super) fn form_pairs(form: &[u8]) -> Result<Vec<(String, String)>, Unreadable> {
    bounded(form_urlencoded::parse(form).into_owned())
}

pub(super) fn percent_decoded(text: &[u8]) -> String {
    percent_decode(text).decode_utf8_lossy().into_owned()
}

pub(super) fn bounded<T>(texts: impl Iterator<Item = T>) -> Result<Vec<T>, Unreadable> {
    let texts = Vec::from_iter(texts.take(TEXTS_MAX + 1).inspect(|_| charge(STEPS_PER_TEXT)));
    if texts.len() > TEXTS_MAX { Err("has more than 100,000 values") } else { Ok(texts) }
}

/// Whether a single text stands for the whole of a value that may be a list, and not for its only item.
fn is_whole_value(text: &str, shape: &ValueShape<'_>, reading: TextReading) -> bool {
    let items = shape.items();
    let is_json_list = text.starts_with('[') && items.expects(JsonType::Object);
    let scalars = [JsonType::String, JsonType::Number, JsonType::Boolean];
    let may_be_scalar = scalars.into_iter().any(|it| shape.expects(it)) || is_null(text, shape);
    is_json_list || (reading == TextReading::Plain && may_be_scalar)
}

fn write_all<T>(
    [open, close]: [char; 2],
    entries: impl IntoIterator<Item = T>,
    out: &mut String,
    write: impl Fn(T, &mut String) -> Result<(), Unreadable>,
) -> Result<(), Unreadable> {
    out.push(open);
    for (at, entry) in entries.into_iter().enumerate() {
        out.push_str(if at > 0 { "," } else { "" });
        write(entry, out)?;
    }
    out.push(close);
    Ok(())
}

fn write_text(text: &str, shape: &ValueShape<'_>, reading: TextReading, out: &mut String) -> Result<(), Unreadable> {
    charge(STEPS_PER_TEXT + text.len() / 16);
    let stays_text = reading == TextReading::Plain && shape.expects(JsonType::String);
    match typed(text, shape).filter(|_| !stays_text) {
        Some(json) => out.push_str(&json),
        None => json::write_unescaped(text, out),
    }
    Ok(())
}

/// Returns the JSON for a text that can have another of the expected types than a string.
fn typed<'t>(text: &'t str, shape: &ValueShape<'_>) -> Option<Cow<'t, str>> {
    let valid = |json: Cow<'t, str>| json::read(json.as_bytes(), REQUEST_BOUNDS).is_ok().then_some(json);
    match text.as_bytes().first() {
        _ if is_null(text, shape) => Some("null".into()),
        Some(b'-' | b'0'..=b'9') if shape.expects(JsonType::Number) && text == text.trim_end() => {
            // As in `month=01`.
            let zeros = text.as_bytes().windows(2).take_while(|pair| pair[0] == b'0' && pair[1].is_ascii_digit());
            valid(text[zeros.count()..].into())
        }
        Some(b'{') if shape.expects(JsonType::Object) => valid(text.into()),
        Some(b'[') if shape.expects(JsonType::Array) => valid(text.into()),
        // Python writes `True`.
        _ if shape.expects(JsonType::Boolean) => {
            ["true", "false"].into_iter().find(|word| word.eq_ignore_ascii_case(text)).map(Cow::from)
        }
        _ => None,
    }
}

/// A service that takes strings gets these texts as strings, so then they must be valid as such.
fn is_null(text: &str, shape: &ValueShape<'_>) -> bool {
    matches!(text, "" | "null") && shape.expects(JsonType::Null) && !shape.expects(JsonType::String)
}
