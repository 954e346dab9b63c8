//! The reasons for which a form cannot be saved, each with the control that it is about.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_entity::validate::rejection::Rejection;

use crate::console::pages::config::form::entries::{FormEntries, is_within, text_of};
use crate::console::pages::config::form::model::{FormControl, FormField, joined};

/// Names of controls with their error texts. The empty name stands for the whole form.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FormProblems(Vec<(String, String)>);

impl FormProblems {
    /// Returns the keys of maps that are empty or repeated. JSON cannot carry a repeated key to the Admin API.
    pub(crate) fn of_keys(form: &FormField, entries: &FormEntries) -> Self {
        let mut problems = Self::default();
        problems.check_keys(form, "", entries);
        problems
    }

    /// Returns the problems in an error body of the Admin API.
    pub(crate) fn of_rejection(form: &FormField, entries: &FormEntries, body: &Value) -> Self {
        let mut problems = Self::default();
        let fields: Vec<&str> = body["fields"].as_object().into_iter().flatten().map(|(name, _)| &**name).collect();
        let code = body["code"].as_u64().and_then(|code| u8::try_from(code).ok());
        match (code, &fields[..]) {
            (Some(Rejection::SCHEMA_CODE), [_, ..]) => problems.assign(form, "", entries, &body["fields"]),
            // The API's message quotes the values, which may be secrets.
            (Some(Rejection::UNIQUE_CODE), [name]) => problems.add(name, "another entity has this value"),
            (Some(Rejection::UNIQUE_CODE), _) => {
                problems.add("", &format!("another entity has the same values in these fields: {}", fields.join(", ")));
            }
            _ => problems.add("", &text_of(&body["message"])),
        }
        problems
    }

    pub(crate) fn add(&mut self, name: &str, text: &str) {
        self.0.push((name.to_owned(), text.to_owned()));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, text)| (name.as_str(), text.as_str()))
    }

    /// Returns the texts about the control `name` itself.
    pub(crate) fn at(&self, name: &str) -> Vec<&str> {
        self.iter().filter(|(other, _)| *other == name).map(|(_, text)| text).collect()
    }

    /// Whether the control `name`, or a part of it, has a problem.
    pub(crate) fn any_within(&self, name: &str) -> bool {
        self.iter().any(|(other, _)| is_within(other, name))
    }

    fn check_keys(&mut self, field: &FormField, name: &str, entries: &FormEntries) {
        field.members().iter().for_each(|member| self.check_keys(member, &joined(name, member.name), entries));
        let (FormControl::Rows(element) | FormControl::Pairs(element)) = &field.control else { return };
        let mut keys = BTreeSet::new();
        for row in entries.rows(name) {
            self.check_keys(element, &format!("{name}.{row}.value"), entries);
            let control = format!("{name}.{row}.key");
            match entries.text(&control) {
                _ if matches!(field.control, FormControl::Rows(_)) => {}
                "" => self.add(&control, "enter a name, or remove the entry"),
                key if !keys.insert(key) => self.add(&control, "an earlier entry has this name"),
                _ => {}
            }
        }
    }

    /// Adds the texts in `errors`, a tree with the structure of the value of the control `name`.
    fn assign(&mut self, field: &FormField, name: &str, entries: &FormEntries, errors: &Value) {
        match (&field.control, errors) {
            (FormControl::Record(members), Value::Object(errors)) => {
                for (key, errors) in errors {
                    match members.iter().find(|member| member.name == key) {
                        Some(member) => self.assign(member, &joined(name, key), entries, errors),
                        None => self.add_all(name, &labelled("", key), errors),
                    }
                }
            }
            (FormControl::Rows(element), Value::Array(errors)) => {
                for (row, errors) in entries.rows(name).into_iter().zip(errors) {
                    self.assign(element, &format!("{name}.{row}.value"), entries, errors);
                }
            }
            (FormControl::Lines(..), Value::Array(errors)) => {
                for (at, errors) in errors.iter().enumerate() {
                    self.add_all(name, &format!("value {}: ", at + 1), errors);
                }
            }
            _ => self.add_all(name, "", errors),
        }
    }

    /// Adds all texts of a tree to one control. Each begins with `prefix` and the keys that lead to it.
    pub(crate) fn add_all(&mut self, name: &str, prefix: &str, errors: &Value) {
        match errors {
            Value::Null => {}
            Value::Array(list) => list.iter().for_each(|errors| self.add_all(name, prefix, errors)),
            Value::Object(map) => {
                map.iter().for_each(|(key, errors)| self.add_all(name, &labelled(prefix, key), errors))
            }
            text => self.add(name, &format!("{prefix}{}", text_of(text))),
        }
    }
}

/// Appends the key of an error to a prefix. `@entity` stands for the record itself.
fn labelled(prefix: &str, key: &str) -> String {
    if key == "@entity" { prefix.to_owned() } else { format!("{prefix}{key}: ") }
}
