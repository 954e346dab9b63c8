//! Operations on the top-level members of a JSON body.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Number, Value};
use tidegate_core::plugin::BodyFilter;

use crate::decode::content_coding::{ContentCoding, DecodingError};
use crate::decode::json_object::{JsonObject, may_have_member};
use crate::fields::split_pair;
use crate::transform::response_transformer::config::{Config, TransformedValues};

/// Maximum length in bytes of a body that is changed, also after it was decompressed. Parsing and writing it
/// delays other requests of the worker by at most about 20 ms.
pub(super) const JSON_BYTES_MAX: usize = 4 << 20;

/// The reasons why a body is withheld, for the log.
const TOO_LONG: &str = "response-transformer: the JSON body is longer than 4 MiB, so it cannot be edited";
const MALFORMED: &str = "response-transformer: the body is not valid JSON, and may contain a member that must not pass";
const CORRUPT: &str = "response-transformer: the JSON body does not match its Content-Encoding";

/// The JSON operations of one instance.
pub(super) struct JsonOperations {
    remove: Box<[Box<str>]>,
    /// Old and new names.
    rename: Box<[(Box<str>, Box<str>)]>,
    replace: Box<[(Box<str>, Value)]>,
    add: Box<[(Box<str>, Value)]>,
    append: Box<[(Box<str>, Value)]>,
}

impl JsonOperations {
    pub(super) fn new(config: &Config) -> Self {
        let renamed = config.rename.json.iter().map(|pair| split_pair(pair)).filter(|(_, new)| !new.is_empty());
        Self {
            remove: config.remove.json.iter().map(|name| split_pair(name).0.into()).collect(),
            rename: renamed.map(|(old, new)| (old.into(), new.into())).collect(),
            replace: values(&config.replace),
            add: values(&config.add),
            append: values(&config.append),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        let values = [&self.replace, &self.add, &self.append];
        self.remove.is_empty() && self.rename.is_empty() && values.iter().all(|values| values.is_empty())
    }

    /// Whether members are removed, renamed or replaced, so that a body must not pass without its changes.
    pub(super) fn restrict(&self) -> bool {
        self.restricted_names().next().is_some()
    }

    /// Returns a valid JSON document with the changes; `None` if it is not an object.
    pub(super) fn edited(&self, document: &[u8]) -> Option<Vec<u8>> {
        let mut object = JsonObject::parse_tolerantly(&Bytes::copy_from_slice(document))?;
        self.apply(&mut object, true);
        Some(object.encode().into())
    }

    fn restricted_names(&self) -> impl Iterator<Item = &str> {
        let (renamed, replaced) = (self.rename.iter().map(|(old, _)| old), self.replace.iter().map(|(name, _)| name));
        self.remove.iter().chain(renamed).chain(replaced).map(|name| &**name)
    }

    /// Appends the changed body to `out`; one that is not a JSON object stays unchanged. The error is the reason why
    /// the body must not be sent.
    fn transform(&self, body: Vec<u8>, plan: JsonPlan, out: &mut Vec<u8>) -> Result<(), &'static str> {
        let decoded = plan.coding.decode(&body, JSON_BYTES_MAX).map_err(|error| match error {
            DecodingError::TooLong => TOO_LONG,
            DecodingError::Corrupt => CORRUPT,
        })?;
        let body = &Bytes::from(decoded.unwrap_or(body));
        match JsonObject::parse_tolerantly(body) {
            Some(mut object) => {
                self.apply(&mut object, plan.adds);
                out.extend_from_slice(&object.encode());
            }
            None if plan.is_foreign && !matches!(body.trim_ascii_start(), [] | [b'[', ..]) => return Err(MALFORMED),
            None if may_have_member(body, self.restricted_names()) => return Err(MALFORMED),
            None => out.extend_from_slice(body),
        }
        Ok(())
    }

    fn apply(&self, object: &mut JsonObject, adds: bool) {
        self.remove.iter().for_each(|name| drop(object.remove(name)));
        self.rename.iter().for_each(|(old, new)| object.rename(old, new));
        for (name, value) in &self.replace {
            if object.find(name).is_some() {
                object.set(name, value);
            }
        }
        if !adds {
            return;
        }
        for (name, value) in &self.add {
            if object.is_vacant(name) {
                object.set(name, value);
            }
        }
        self.append.iter().for_each(|(name, value)| object.append(name, value));
    }
}

/// Parses `NAME:VALUE` pairs with their types. Pairs whose value does not have the type have no effect.
fn values(config: &TransformedValues) -> Box<[(Box<str>, Value)]> {
    let types = config.json_types.iter().map(|name| Some(name.as_str())).chain(std::iter::repeat(None));
    let pairs = config.json.iter().map(|pair| split_pair(pair)).zip(types);
    pairs.filter_map(|((name, value), json_type)| Some((name.into(), typed(value, json_type)?))).collect()
}

/// Converts a value to its configured type; `None` if it is not a number but should be one.
fn typed(text: &str, json_type: Option<&str>) -> Option<Value> {
    match json_type {
        Some("boolean") => Some(Value::Bool(text == "true")),
        Some("number") => number(text.trim()).map(Value::Number),
        // As in Kong, a missing value becomes the text `null`.
        _ if text.is_empty() => Some("null".into()),
        _ => Some(text.into()),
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

/// How the body of one response is edited.
#[derive(Clone, Copy)]
pub(super) struct JsonPlan {
    /// The coding in which the body arrives. It is sent uncompressed.
    pub(super) coding: ContentCoding,
    /// Whether `add` and `append` apply.
    pub(super) adds: bool,
    /// Whether the body may have a charset in which names cannot be found. Some services take it from `Accept`.
    pub(super) is_foreign: bool,
}

/// Buffers a body and changes it at its end.
pub(super) struct JsonFilter {
    operations: Arc<JsonOperations>,
    plan: JsonPlan,
    state: JsonFilterState,
}

enum JsonFilterState {
    Buffering(Vec<u8>),
    /// The body is too long, and is sent unchanged.
    Passing,
    /// No byte of the body is sent, for this reason.
    Withholding(&'static str),
}

impl JsonFilter {
    pub(super) fn new(operations: Arc<JsonOperations>, plan: JsonPlan) -> Self {
        Self { operations, plan, state: JsonFilterState::Buffering(Vec::new()) }
    }

    fn withhold(&mut self, reason: &'static str) {
        tracing::warn!("{reason}; withholding the body");
        self.state = JsonFilterState::Withholding(reason);
    }
}

impl BodyFilter for JsonFilter {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        let buffered = match &mut self.state {
            JsonFilterState::Buffering(buffered) => buffered,
            JsonFilterState::Passing => return out.extend_from_slice(chunk),
            JsonFilterState::Withholding(_) => return,
        };
        if buffered.len() + chunk.len() > JSON_BYTES_MAX {
            // A list has no members, so it needs no change. Its first byte shows that unless it is compressed.
            let first = buffered.iter().chain(chunk).find(|byte| !byte.is_ascii_whitespace());
            if self.operations.restrict() && (first != Some(&b'[') || self.plan.coding != ContentCoding::Identity) {
                return self.withhold(TOO_LONG);
            }
            tracing::warn!(bytes_max = JSON_BYTES_MAX, "response-transformer: the JSON body is too long to be changed");
            out.append(buffered);
            out.extend_from_slice(chunk);
            self.state = JsonFilterState::Passing;
            return;
        }
        buffered.extend_from_slice(chunk);
        if is_last && let Err(reason) = self.operations.transform(std::mem::take(buffered), self.plan, out) {
            self.withhold(reason);
        }
    }

    fn failure(&self) -> Option<&'static str> {
        match self.state {
            JsonFilterState::Withholding(reason) => Some(reason),
            JsonFilterState::Buffering(_) | JsonFilterState::Passing => None,
        }
    }

    fn buffered_bytes(&self) -> usize {
        match &self.state {
            JsonFilterState::Buffering(buffered) => buffered.capacity(),
            JsonFilterState::Passing | JsonFilterState::Withholding(_) => 0,
        }
    }
}
