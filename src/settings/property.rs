//! The declaration of a setting, and how its text is parsed.

use crate::settings::value::{SettingValue, ValueType};

/// The declaration of a setting.
#[derive(Clone, Copy, Debug)]
pub struct Property {
    pub name: &'static str,
    pub value_type: ValueType,
    /// Text of the default value; empty if there is none.
    pub default: &'static str,
    /// Whether the value must not be shown.
    pub secret: bool,
    pub effect: Effect,
}

/// Whether tidegate supports a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The setting has the same effect as in Kong, or exists only in tidegate.
    Supported,
    /// A setting of Kong that has no effect in tidegate. Any value is accepted. If the value differs from `default`,
    /// the setting is listed in a warning at the start.
    Ignored,
}

impl Property {
    /// Parses the text of the setting. Errors have Kong's wording.
    pub fn read(&self, text: &str) -> Result<SettingValue, String> {
        if text.is_empty() {
            return Ok(SettingValue::Unset);
        }
        match self.value_type.read(self.name, text) {
            Err(_) if self.effect == Effect::Ignored => Ok(SettingValue::Text(text.to_owned())),
            // The URL is not quoted, because it can contain a password.
            Err(_) if self.name == "database" && text.contains("://") => {
                Err("database is a URL: set database = postgres, and put the URL into database_url".to_owned())
            }
            read => read,
        }
    }
}
