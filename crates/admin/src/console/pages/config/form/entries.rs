//! The texts in the controls of a form, and their conversion from and to JSON.
//!
//! Texts cannot express all of JSON: null, `""` and `[]` look alike, browsers change line ends, and secrets are not
//! sent. So a control whose texts are unchanged is not converted back. It keeps the stored value.
//!
//! | control | entries |
//! |---|---|
//! | record `r` | `r.MEMBER`, and `r` if the record is optional and set |
//! | secret `s` | `s`: a new value; `s.stored`: a value exists; `s.remove`: it is to be removed |
//! | list or map `l` | `l`: the number `N` of each row; `l.N.value` |
//! | map `m` | also `m.N.key`, and `m.N.stored`: the key that the row had when the form was opened |

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_admin_http::time;
use tidegate_entity::Doc;

use crate::console::pages::config::form::model::{FormControl, FormField, ScalarType, joined};

/// The value of a checked box.
pub(crate) const CHECKED: &str = "on";

/// The texts of each control by its name. Empty texts are left out, and lines end with `\n`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FormEntries(BTreeMap<String, Vec<String>>);

impl FormEntries {
    /// Returns the entries that show a document.
    pub(crate) fn of_document(form: &FormField, document: &Value) -> Self {
        let mut entries = Self::default();
        entries.fill(form, "", document);
        entries
    }

    /// Returns the entries that a browser has sent.
    pub(crate) fn of_pairs(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Self {
        let mut entries = Self::default();
        pairs.into_iter().for_each(|(name, text)| entries.push(name.as_ref(), text.as_ref()));
        entries
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().flat_map(|(name, texts)| texts.iter().map(move |text| (name.as_str(), text.as_str())))
    }

    pub(crate) fn all(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        self.all(name).first().map_or("", String::as_str)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the texts of the control `name` and its parts, each with the rest of its name.
    pub(crate) fn within<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, &'a [String])> {
        let parts = self.0.iter().filter(move |(other, _)| is_within(other, name));
        parts.map(move |(other, texts)| (&other[name.len()..], texts.as_slice()))
    }

    /// Gives the control `name` and its parts the texts that they have in `other`.
    pub(crate) fn reset(&mut self, name: &str, other: &Self) {
        self.0.retain(|own, _| !is_within(own, name));
        let parts = other.0.iter().filter(|(part, _)| is_within(part, name));
        self.0.extend(parts.map(|(part, texts)| (part.clone(), texts.clone())));
    }

    /// Returns the numbers of the rows of a list or map. A stored element has its index; added rows have greater
    /// numbers.
    pub(crate) fn rows(&self, name: &str) -> BTreeSet<u32> {
        self.all(name).iter().filter_map(|number| number.parse().ok()).collect()
    }

    /// Adds a row to the list or map `name`, and returns the name of the row's first control. `None` if the form has no
    /// such list.
    pub(crate) fn add_row(&mut self, form: &FormField, name: &str) -> Option<String> {
        let number = self.rows(name).last().map_or(Some(0), |last| last.checked_add(1))?;
        let (element, first) = match &field_at(form, name)?.control {
            FormControl::Pairs(element) => (element, "key".to_owned()),
            FormControl::Rows(element) => match element.members().first() {
                Some(member) => (element, joined("value", member.name)),
                None => (element, "value".to_owned()),
            },
            _ => return None,
        };
        self.push(name, &number.to_string());
        self.fill(element, &format!("{name}.{number}.value"), &element.initial());
        Some(format!("{name}.{number}.{first}"))
    }

    /// Removes the row `LIST.N`, and returns the name of its list.
    pub(crate) fn remove_row<'a>(&mut self, row: &'a str) -> Option<&'a str> {
        let (list, number) = row.rsplit_once('.')?;
        self.0.get_mut(list)?.retain(|other| other != number);
        self.0.retain(|name, numbers| !is_within(name, row) && !numbers.is_empty());
        Some(list)
    }

    /// Returns `current` with the edits that turned `opened` into these entries. An edited list or map replaces the
    /// whole one, because its rows may have other numbers in `current`.
    pub(crate) fn rebased(&self, opened: &Self, current: &Self) -> Self {
        let differs = |name: &&String| self.all(name) != opened.all(name);
        let edited: BTreeSet<_> = self.0.keys().chain(opened.0.keys()).filter(differs).map(|name| unit(name)).collect();
        let own = self.0.iter().filter(|(name, _)| edited.contains(unit(name)));
        let others = current.0.iter().filter(|(name, _)| !edited.contains(unit(name)));
        Self(own.chain(others).map(|(name, texts)| (name.clone(), texts.clone())).collect())
    }

    /// Whether the control `name` has the texts that show `value`.
    pub(crate) fn shows(&self, field: &FormField, name: &str, value: &Value) -> bool {
        let mut shown = Self::default();
        shown.fill(field, name, value);
        self.0.iter().filter(|(other, _)| is_within(other, name)).eq(&shown.0)
    }

    /// Returns the value of the control `name`, whose stored value is `stored`. A text that is no value of the field's
    /// type stays a string, so that the Admin API reports it.
    pub(crate) fn value(&self, field: &FormField, name: &str, stored: &Value) -> Value {
        if self.shows(field, name, stored) {
            return stored.clone();
        }
        let text = self.text(name);
        let empty = field.is_required || !field.default.is_null();
        let list = |values: Vec<Value>| if values.is_empty() && !empty { Value::Null } else { values.into() };
        match &field.control {
            FormControl::Flag => self.has(name).into(),
            FormControl::Text { .. } | FormControl::Secret { .. } if text.is_empty() && field.default == "" => {
                "".into()
            }
            FormControl::Text { scalar, .. } | FormControl::Choice(scalar, _) => parse(*scalar, text),
            FormControl::Secret { .. } => parse(ScalarType::String, text),
            FormControl::Reference(_) => parse(ScalarType::String, text.trim()),
            FormControl::Choices(_) => list(self.all(name).iter().map(|text| text.as_str().into()).collect()),
            FormControl::Lines(scalar, _) => {
                let lines = text.lines().filter(|line| !line.trim().is_empty());
                list(lines.map(|line| unquoted(line).map_or_else(|| parse(*scalar, line), Value::from)).collect())
            }
            FormControl::Rows(element) => {
                let row = |row: u32| self.row_value(element, name, row, stored.get(row as usize));
                list(self.rows(name).into_iter().map(row).collect())
            }
            FormControl::Pairs(element) => {
                let pair = |row: u32| {
                    let stored = stored.get(self.text(&format!("{name}.{row}.stored")));
                    let key = self.text(&format!("{name}.{row}.key")).to_owned();
                    (key, self.row_value(element, name, row, stored))
                };
                let map: Doc = self.rows(name).into_iter().map(pair).collect();
                if map.is_empty() && !empty { Value::Null } else { map.into() }
            }
            FormControl::Record(_) if !field.is_required && !self.has(name) => Value::Null,
            FormControl::Record(_) => {
                let stored = if stored.is_null() { &field.initial_members() } else { stored };
                field.record_of(|member| self.value(member, &joined(name, member.name), &stored[member.name]))
            }
        }
    }

    /// `stored` is `None` for a row that was added.
    fn row_value(&self, element: &FormField, list: &str, row: u32, stored: Option<&Value>) -> Value {
        self.value(element, &format!("{list}.{row}.value"), stored.unwrap_or(&element.initial()))
    }

    fn fill(&mut self, field: &FormField, name: &str, value: &Value) {
        let elements = value.as_array().map_or(&[][..], Vec::as_slice);
        match &field.control {
            FormControl::Secret { .. } if field.hides(value) => self.push(&joined(name, "stored"), CHECKED),
            FormControl::Text { .. }
            | FormControl::Secret { .. }
            | FormControl::Choice(..)
            | FormControl::Reference(_) => {
                self.push(name, &text_of(value));
            }
            FormControl::Flag => self.push(name, if *value == true { CHECKED } else { "" }),
            FormControl::Choices(options) => {
                let chosen = options.iter().filter(|option| elements.iter().any(|element| element == *option));
                chosen.for_each(|option| self.push(name, option));
            }
            FormControl::Lines(..) => self.push(name, &elements.iter().map(line_of).collect::<Vec<_>>().join("\n")),
            FormControl::Rows(element) => {
                for (row, value) in elements.iter().enumerate() {
                    self.push(name, &row.to_string());
                    self.fill(element, &format!("{name}.{row}.value"), value);
                }
            }
            FormControl::Pairs(element) => {
                for (row, (key, value)) in value.as_object().into_iter().flatten().enumerate() {
                    self.push(name, &row.to_string());
                    self.push(&format!("{name}.{row}.key"), key);
                    self.push(&format!("{name}.{row}.stored"), key);
                    self.fill(element, &format!("{name}.{row}.value"), value);
                }
            }
            FormControl::Record(members) => {
                self.push(name, if field.is_required || value.is_null() { "" } else { CHECKED });
                let value = if value.is_null() { &field.initial_members() } else { value };
                members.iter().for_each(|member| self.fill(member, &joined(name, member.name), &value[member.name]));
            }
        }
    }

    fn push(&mut self, name: &str, text: &str) {
        if !text.is_empty() {
            self.0.entry(name.to_owned()).or_default().push(text.replace("\r\n", "\n").replace('\r', "\n"));
        }
    }
}

/// Returns a value as a person types it: a string without quotation marks, and nothing for null.
pub(crate) fn text_of(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Whether `name` is the control `outer`, or a part of it.
pub(crate) fn is_within(name: &str, outer: &str) -> bool {
    outer.is_empty() || name.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn field_at<'a>(form: &'a FormField, name: &str) -> Option<&'a FormField> {
    let mut steps = name.split('.');
    let mut field = form;
    while let Some(step) = steps.next() {
        field = match &field.control {
            FormControl::Rows(element) | FormControl::Pairs(element) => steps.next().map(|_| &**element)?,
            _ => field.members().iter().find(|member| member.name == step)?,
        };
    }
    Some(field)
}

/// Returns the outermost list or map that has the control `name`, or else that name.
fn unit(name: &str) -> &str {
    let is_row = |at: &usize| name[at + 1..].starts_with(|first: char| first.is_ascii_digit());
    name.match_indices('.').map(|(at, _)| at).find(is_row).map_or(name, |at| &name[..at])
}

fn parse(scalar: ScalarType, text: &str) -> Value {
    match (scalar, serde_json::from_str(text)) {
        (ScalarType::Number | ScalarType::Seconds, Ok(Value::Number(number))) => number.into(),
        (ScalarType::Boolean, Ok(Value::Bool(flag))) => flag.into(),
        _ if text.is_empty() => Value::Null,
        (ScalarType::Seconds, _) => {
            let seconds = time::count::<u64>(text, time::SECOND).filter(|seconds| *seconds > 0);
            seconds.map_or_else(|| text.into(), Value::from)
        }
        _ => text.into(),
    }
}

/// Returns the line for an element of a list. A string that a line cannot hold is written as JSON.
fn line_of(element: &Value) -> String {
    if element.as_str().is_some_and(needs_quotes) { element.to_string() } else { text_of(element) }
}

fn needs_quotes(text: &str) -> bool {
    text.trim().is_empty() || text.contains(['\n', '\r']) || unquoted(text).is_some()
}

/// Returns the string that `line_of` wrote as this JSON. Other quotation marks, such as those of an ETag, are text.
fn unquoted(line: &str) -> Option<String> {
    serde_json::from_str::<String>(line).ok().filter(|text| needs_quotes(text))
}

#[test]
fn a_lifetime_can_have_units() {
    let values = ["60", "2d", "0s", "soon", ""].map(|text| parse(ScalarType::Seconds, text));
    assert_eq!(serde_json::json!(values), serde_json::json!([60, 172_800, "0s", "soon", null]));
}
