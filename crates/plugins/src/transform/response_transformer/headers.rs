//! Operations on the headers of a response.

use http::header::{HeaderMap, HeaderName, HeaderValue, SET_COOKIE};
use smallvec::SmallVec;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::pcre::ConfiguredPattern;
use tidegate_plugin_kit::decode::header_config::{changeable_response_header, header_value, spelled_response_header};
use tidegate_plugin_kit::fields::split_pair;

use crate::transform::response_transformer::conditions::OperationSet;
use crate::transform::response_transformer::conditions::ResponseOperation::{Add, Append, Remove, Rename, Replace};
use crate::transform::response_transformer::config::Config;

/// The header operations of one instance.
pub(super) struct HeaderOperations {
    remove: Box<[HeaderName]>,
    remove_values: Box<[(HeaderName, RemovedValue)]>,
    /// Old and new names.
    rename: Box<[(HeaderName, SpelledName)]>,
    replace: Box<[(SpelledName, HeaderValue)]>,
    add: Box<[(SpelledName, HeaderValue)]>,
    append: Box<[(SpelledName, HeaderValue)]>,
}

/// The value in `NAME:VALUE` or `NAME:/PATTERN/` that is removed from a header.
pub(super) enum RemovedValue {
    Exactly(Box<str>),
    Matching(ConfiguredPattern),
}

impl HeaderOperations {
    /// `removes_values`: whether a value after the name of a header to remove counts.
    pub(super) fn new(config: &Config, removes_values: bool) -> Result<Self, String> {
        let mut remove = Vec::new();
        let mut remove_values = Vec::new();
        let mut rename = Vec::new();
        for (name, value) in config.remove.headers.iter().map(|pair| split_pair(pair)) {
            match changeable_response_header(name) {
                Ok(Some(name)) if removes_values && !value.is_empty() => {
                    remove_values.push((name, RemovedValue::parse(value)?))
                }
                Ok(Some(name)) => remove.push(name),
                // A name that no header can have is accepted and ignored.
                Ok(None) | Err(_) => {}
            }
        }
        for (old, new) in config.rename.headers.iter().map(|pair| split_pair(pair)) {
            rename.extend(changeable_response_header(old)?.zip(spelled_response_header(new)?));
        }
        Ok(Self {
            remove: remove.into(),
            remove_values: remove_values.into(),
            rename: rename.into(),
            replace: values(&config.replace.headers)?,
            add: values(&config.add.headers)?,
            append: values(&config.append.headers)?,
        })
    }

    /// Whether headers are removed, renamed or replaced.
    pub(super) fn restricts(&self) -> bool {
        !(self.remove.is_empty() && self.remove_values.is_empty() && self.rename.is_empty() && self.replace.is_empty())
    }

    /// Performs the operations of `set`. As in Kong, an operation that depends on whether a header exists looks at the
    /// headers as they were before the first operation.
    pub(super) fn apply(&self, set: OperationSet, head: &mut ResponseHead) {
        let added: SmallVec<[_; 4]> =
            set.select(Add, &self.add).iter().filter(|(name, _)| !head.headers.contains_key(name.header())).collect();
        for name in self.restrict(set, &mut head.headers) {
            head.given_spelling().add(name);
        }
        for (name, value) in added {
            head.set_header(name, value.clone());
        }
        for (name, value) in set.select(Append, &self.append) {
            head.append_header(name, value.clone());
        }
    }

    /// Performs the operations `remove`, `rename` and `replace`, as far as `set` has them. Returns the names of the
    /// headers that it has created.
    pub(super) fn restrict(&self, set: OperationSet, headers: &mut HeaderMap) -> SmallVec<[&SpelledName; 4]> {
        let mut created = SmallVec::new();
        let replaced =
            set.select(Replace, &self.replace).iter().filter(|(name, _)| headers.contains_key(name.header()));
        let replaced: SmallVec<[_; 4]> = replaced.collect();
        for (name, removed) in set.select(Remove, &self.remove_values) {
            removed.remove_from(name, headers);
        }
        let renamed = set.select(Rename, &self.rename).iter();
        let renamed = renamed.map(|(old, new)| (old, new, headers.get_all(old).iter().cloned().collect()));
        let renamed: SmallVec<[(_, _, SmallVec<[HeaderValue; 1]>); 2]> = renamed.collect();
        for name in set.select(Remove, &self.remove) {
            headers.remove(name);
        }
        for (old, new, values) in renamed.into_iter().filter(|(_, _, values)| !values.is_empty()) {
            headers.remove(old);
            headers.remove(new.header());
            values.into_iter().for_each(|value| _ = headers.append(new.header(), value));
            created.push(new);
        }
        for (name, value) in replaced {
            if headers.insert(name.header(), value.clone()).is_none() {
                created.push(name);
            }
        }
        created
    }
}

impl RemovedValue {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let Some(pattern) = text.strip_prefix('/').and_then(|rest| rest.strip_suffix('/')) else {
            return Ok(Self::Exactly(text.trim().into()));
        };
        let compiled = ConfiguredPattern::anywhere(pattern).map(Self::Matching);
        compiled.map_err(|error| error.message(pattern, format!("not a valid regex: {pattern}")))
    }

    /// Removes the value from the lists in the lines of a header. A line of `Set-Cookie` is one value.
    fn remove_from(&self, name: &HeaderName, headers: &mut HeaderMap) {
        let budget = SearchBudget::default();
        let stays = |value: &&[u8]| match self {
            Self::Exactly(removed) => value.trim_ascii() != removed.as_bytes(),
            Self::Matching(pattern) => !pattern.is_match(value.trim_ascii(), &budget) && !budget.is_exceeded(),
        };
        let rest = |line: &HeaderValue| {
            let is_whole = *name == SET_COOKIE || matches!(self, Self::Exactly(_)) && !stays(&line.as_bytes());
            let values: Vec<&[u8]> = line.as_bytes().split(|byte| *byte == b',' && !is_whole).filter(stays).collect();
            HeaderValue::from_bytes(values.join(&b',').trim_ascii()).ok().filter(|_| !values.is_empty())
        };
        let lines: Vec<HeaderValue> = headers.get_all(name).iter().filter_map(rest).collect();
        headers.remove(name);
        lines.into_iter().for_each(|line| _ = headers.append(name, line));
    }
}

/// Parses `NAME:VALUE` pairs. Pairs without a value have no effect.
fn values(pairs: &[String]) -> Result<Box<[(SpelledName, HeaderValue)]>, String> {
    let mut parsed = Vec::with_capacity(pairs.len());
    for (name, value) in pairs.iter().map(|pair| split_pair(pair)).filter(|(_, value)| !value.is_empty()) {
        // The error does not quote the value, which may be a secret.
        let value = header_value(value)
            .map_err(|_| format!("the value of {name} has a line break or another control character: remove it"))?;
        parsed.extend(spelled_response_header(name)?.zip(Some(value)));
    }
    Ok(parsed.into())
}
