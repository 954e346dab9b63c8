//! The types of settings and their values.

use serde_json::json;

/// The type of a setting, which determines how its text is parsed.
#[derive(Clone, Copy, Debug)]
pub enum ValueType {
    /// `on` or `off`.
    Flag,
    Number,
    /// Any text.
    Text,
    /// A comma-separated list. Spaces around the items are removed.
    List,
    /// One of the given words.
    OneOf(&'static [&'static str]),
}

/// The parsed value of a setting.
#[derive(Clone, Debug, PartialEq)]
pub enum SettingValue {
    Unset,
    Flag(bool),
    Number(f64),
    Text(String),
    List(Vec<String>),
}

impl ValueType {
    /// Parses the text of the setting `name`. Errors have Kong's wording.
    pub(super) fn read(self, name: &str, text: &str) -> Result<SettingValue, String> {
        match self {
            ValueType::Text => Ok(SettingValue::Text(text.to_owned())),
            ValueType::List => Ok(SettingValue::List(items(text))),
            ValueType::Flag => match text.to_ascii_lowercase().as_str() {
                "on" | "true" => Ok(SettingValue::Flag(true)),
                "off" | "false" => Ok(SettingValue::Flag(false)),
                // Kong interprets any other text as `off`. A typo in `pg_ssl_verify` would silently disable the
                // verification.
                _ => Err(not_one_of(name, text, &["on", "off"])),
            },
            ValueType::Number => match text.parse::<f64>() {
                Ok(number) if number.is_finite() => Ok(SettingValue::Number(number)),
                _ => Err(format!("{name} is not a number: '{text}'")),
            },
            ValueType::OneOf(words) => match words.iter().find(|word| word.eq_ignore_ascii_case(text)) {
                Some(word) => Ok(SettingValue::Text((*word).to_owned())),
                None => Err(not_one_of(name, text, words)),
            },
        }
    }
}

impl SettingValue {
    /// Returns the value as JSON, for the field `configuration` of `GET /`.
    pub fn to_json(&self) -> serde_json::Value {
        match self {
            SettingValue::Unset => serde_json::Value::Null,
            SettingValue::Flag(flag) => json!(flag),
            SettingValue::Number(number) if number.fract() == 0.0 && number.abs() < 1e15 => json!(*number as i64),
            SettingValue::Number(number) => json!(number),
            SettingValue::Text(text) => json!(text),
            SettingValue::List(items) => json!(items),
        }
    }
}

/// Splits a comma-separated list and drops empty items.
pub fn items(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn not_one_of(name: &str, text: &str, words: &[&str]) -> String {
    format!("{name} has an invalid value: '{text}' ({})", words.join(", "))
}
