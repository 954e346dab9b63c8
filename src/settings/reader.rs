//! Typed access to the settings. Mistakes are collected, so that all of them are reported together.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tidegate_entity::secrets::Secrets;

use crate::settings::property::{Effect, Property};
use crate::settings::raw::{RawSettings, is_guard};
use crate::settings::table::PROPERTIES;
use crate::settings::value::SettingValue;
use crate::settings::{listen, vault};

/// The values of all settings, and the mistakes found so far.
pub struct SettingsReader {
    values: BTreeMap<&'static str, SettingValue>,
    problems: Vec<String>,
    /// Parts of valid values that have no effect.
    pub(super) warnings: Vec<String>,
    /// The settings whose text comes from a directive of nginx.
    pub(super) from_directives: BTreeSet<&'static str>,
    /// Resolves references to secrets, which are environment variables.
    pub secrets: Arc<Secrets>,
}

impl SettingsReader {
    /// Parses all settings of the table. `environment` is used to resolve references such as `{vault://env/NAME}`.
    pub fn new(raw: &RawSettings, environment: &BTreeMap<String, String>, mut problems: Vec<String>) -> Self {
        let secrets = Secrets::new(environment.clone(), raw.text("vault_env_prefix").unwrap_or_default());
        let mut values = BTreeMap::new();
        for property in PROPERTIES {
            let text = raw.text(property.name).unwrap_or(property.default);
            let value = property.read(text).and_then(|value| dereference(property, value, &secrets));
            match value {
                Ok(value) => {
                    values.insert(property.name, value);
                }
                Err(problem) => problems.push(problem),
            }
        }
        let from_directives = raw.from_directives.clone();
        Self { values, problems, warnings: Vec::new(), from_directives, secrets: Arc::new(secrets) }
    }

    /// Replaces the value of a setting by one that follows from another setting.
    pub(super) fn set(&mut self, name: &'static str, value: SettingValue) {
        self.values.insert(name, value);
    }

    pub fn add_problem(&mut self, problem: String) {
        self.problems.push(problem);
    }

    /// Returns all mistakes in the order in which they were found.
    pub fn into_problems(self) -> Vec<String> {
        self.problems
    }

    pub fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    pub fn text(&self, name: &str) -> Option<String> {
        match self.value(name) {
            SettingValue::Text(text) => Some(text.clone()),
            _ => None,
        }
    }

    pub fn flag(&self, name: &str) -> bool {
        matches!(self.value(name), SettingValue::Flag(true))
    }

    pub fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            SettingValue::List(items) => items.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns a number, which may have decimals. `None` if it is not set.
    pub fn number(&self, name: &str) -> Option<f64> {
        match self.value(name) {
            SettingValue::Number(number) => Some(*number),
            _ => None,
        }
    }

    /// Returns a whole number. `None` if it is not set, or if it is not in `allowed`, which adds a mistake.
    pub fn whole(&mut self, name: &str, allowed: RangeInclusive<u64>) -> Option<u64> {
        let SettingValue::Number(number) = *self.value(name) else { return None };
        let whole = number as u64;
        if number.fract() == 0.0 && number >= 0.0 && allowed.contains(&whole) {
            return Some(whole);
        }
        self.add_invalid_value(
            name,
            &number.to_string(),
            &format!("a whole number from {} to {}", allowed.start(), allowed.end()),
        );
        None
    }

    /// Returns a number of seconds, which may have decimals. `None` if it is not set, or if it is invalid, which adds a
    /// mistake. The maximum is ten years.
    pub fn seconds(&mut self, name: &str) -> Option<Duration> {
        const TEN_YEARS_S: f64 = 315_360_000.0;
        let SettingValue::Number(number) = *self.value(name) else { return None };
        if (0.0..=TEN_YEARS_S).contains(&number) {
            return Some(Duration::from_secs_f64(number));
        }
        self.add_invalid_value(name, &number.to_string(), "seconds from 0 to 315360000");
        None
    }

    /// Returns the result of `parse` for a text. `None` if it is not set, or if `parse` returns `None`, which adds a
    /// mistake. `allowed` describes the valid values in the error message.
    pub fn parsed<T>(&mut self, name: &str, allowed: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let text = self.text(name)?;
        let parsed = parse(&text);
        if parsed.is_none() {
            self.add_invalid_value(name, &text, allowed);
        }
        parsed
    }

    /// Returns the results of `parse` for all items of a list. Each item for which `parse` returns `None` adds the
    /// mistake that `complaint` returns.
    pub fn each<T>(
        &mut self,
        name: &str,
        complaint: impl Fn(&str) -> String,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Vec<T> {
        let mut all = Vec::new();
        for item in self.list(name) {
            match parse(&item) {
                Some(parsed) => all.push(parsed),
                None => self.problems.push(complaint(&item)),
            }
        }
        all
    }

    /// Returns the files of `lua_ssl_trusted_certificate`, and the one of the setting `also`. The entry `system` names
    /// no file: the system's certificates are always trusted.
    pub(super) fn trusted_bundles(&self, also: Option<&str>) -> Vec<PathBuf> {
        let bundles = self.list("lua_ssl_trusted_certificate").into_iter().chain(also.and_then(|name| self.text(name)));
        bundles.filter(|path| !path.is_empty() && path != "system").map(PathBuf::from).collect()
    }

    /// Returns the entries of a listener setting.
    pub fn listeners(&mut self, name: &str) -> Vec<listen::ListenEntry> {
        let items = self.list(name);
        listen::parse(name, &items).unwrap_or_else(|problem| {
            self.problems.push(problem);
            Vec::new()
        })
    }

    /// Returns all settings as JSON, with secrets masked.
    pub fn document(&self) -> serde_json::Value {
        let shown = |property: &Property| match self.value(property.name) {
            SettingValue::Unset => serde_json::Value::Null,
            _ if property.secret => "******".into(),
            value => value.to_json(),
        };
        PROPERTIES.iter().map(|property| (property.name.to_owned(), shown(property))).collect()
    }

    pub(super) fn values_with_effect(&self) -> BTreeMap<&'static str, SettingValue> {
        let supported = PROPERTIES.iter().filter(|property| property.effect == Effect::Supported);
        supported.map(|property| (property.name, self.value(property.name).clone())).collect()
    }

    fn value(&self, name: &str) -> &SettingValue {
        debug_assert!(PROPERTIES.iter().any(|property| property.name == name), "{name} is not declared");
        self.values.get(name).unwrap_or(&SettingValue::Unset)
    }

    fn add_invalid_value(&mut self, name: &str, text: &str, allowed: &str) {
        self.problems.push(format!("{name} has an invalid value: '{text}' ({allowed})"));
    }
}

/// Parses a size in nginx's format and returns it in bytes: `8192`, `8k`, `10m`, `1g`.
pub fn size(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match &text[digits.len()..] {
        "" => 1,
        "k" | "K" => 1 << 10,
        "m" | "M" => 1 << 20,
        "g" | "G" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}

/// As `size`, for an amount of memory.
pub(super) fn memory(text: &str) -> Option<usize> {
    size(text)?.try_into().ok()
}

/// Parses a time in nginx's format: `60`, `500ms`, `1h`, or several parts with falling units, as in `1m30s`.
pub fn duration(text: &str) -> Option<Duration> {
    const DAY_MS: u64 = 86_400_000;
    const UNITS_MS: [(&str, u64); 8] = [
        ("y", 365 * DAY_MS),
        ("M", 30 * DAY_MS),
        ("w", 7 * DAY_MS),
        ("d", DAY_MS),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1_000),
        ("ms", 1),
    ];
    let mut rest = text;
    let mut units = UNITS_MS.into_iter();
    let mut total_ms = 0_u64;
    loop {
        let (digits, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len()));
        let (_, unit_ms) = units.find(|(name, _)| *name == if unit.is_empty() { "s" } else { unit })?;
        total_ms = total_ms.checked_add(u64::from(digits.parse::<u32>().ok()?).checked_mul(unit_ms)?)?;
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(Duration::from_millis(total_ms));
        }
    }
}

/// Replaces references to secrets in the value of a setting by the secrets.
fn dereference(property: &Property, value: SettingValue, secrets: &Secrets) -> Result<SettingValue, String> {
    let resolve = |text: String| match vault::is_reference(&text) {
        true => match vault::resolve(&text, property.name, secrets)? {
            secret if secret.trim().is_empty() && is_guard(property.name) => {
                Err(format!("'{text}' is empty, which would turn off {}", property.name))
            }
            secret => Ok(secret),
        },
        false => Ok(text),
    };
    match value {
        SettingValue::Text(text) => resolve(text).map(SettingValue::Text),
        SettingValue::List(items) => items.into_iter().map(resolve).collect::<Result<_, _>>().map(SettingValue::List),
        other => Ok(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_nginx_units() {
        let ms = |text| duration(text).map(|time| time.as_millis());
        assert_eq!(["60", "5s", "500ms", "2m", "1h"].map(ms), [60_000, 5_000, 500, 120_000, 3_600_000].map(Some));
        assert_eq!(["0", "1m30s", "1m 30", "1s500ms"].map(ms), [0, 90_000, 90_000, 1_500].map(Some));
        assert_eq!(["1d", "1w", "1M", "1y"].map(ms), [1, 7, 30, 365].map(|days| Some(days * 86_400_000)));
        assert_eq!(["", "s", "1.5s", "-1", "30s1m", "1s1s", "1 2", "99999999999", "1é"].map(ms), [None; 9]);
    }

    #[test]
    fn sizes_have_nginx_units() {
        assert_eq!(["0", "8k", "10m", "2G"].map(size), [Some(0), Some(8192), Some(10 << 20), Some(2 << 30)]);
        assert_eq!(["", "m", "1.5m", "-1", "1t", "99999999999g", "1é"].map(size), [None; 7]);
    }
}
