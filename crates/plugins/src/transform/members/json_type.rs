//! The field `json_types`: the types of the values that a transformer writes into JSON.

use serde::Deserialize;
use serde_json::{Number, Value};
use tidegate_entity::declare::{Check, Field};
use tidegate_plugin_kit::fields::list;

/// An element is the type of the value at the same position in the list beside it.
pub(crate) const JSON_TYPES: Field =
    list("json_types", &Field::string("").checks(&[Check::OneOf(&["boolean", "number", "string"])]));

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum JsonType {
    Boolean,
    Number,
    #[default]
    String,
}

impl JsonType {
    /// Returns the type of each value, without an end.
    pub(crate) fn each(configured: &[Self]) -> impl Iterator<Item = Self> {
        configured.iter().copied().chain(std::iter::repeat(Self::String))
    }

    /// Converts a text to this type; `None` if it is not a number but should be one.
    pub(crate) fn value(self, text: &str) -> Option<Value> {
        match self {
            Self::Boolean => Some(Value::Bool(text == "true")),
            Self::Number => number(text.trim()).map(Value::Number),
            Self::String => Some(text.into()),
        }
    }
}

/// Parses a number; whole numbers are written without a fraction.
fn number(text: &str) -> Option<Number> {
    match text.parse::<i64>() {
        Ok(whole) => Some(whole.into()),
        Err(_) => {
            let number: f64 = text.parse().ok()?;
            let whole = number as i64;
            if whole as f64 == number { Some(whole.into()) } else { Number::from_f64(number) }
        }
    }
}
