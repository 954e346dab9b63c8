//! Operations on the members of a JSON body.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use tidegate_base::memory::step::StepMemory;
use tidegate_core::plugin::BodyFilter;
use tidegate_plugin_kit::decode::content_coding::{ContentCoding, DecodingError};
use tidegate_plugin_kit::decode::json_object::may_have_member;
use tidegate_plugin_kit::fields::split_pair;

use crate::transform::members::json_path::{JsonPath, PathSyntax};
use crate::transform::members::json_tree::{JsonTree, MissingParent};
use crate::transform::members::json_type::JsonType;
use crate::transform::response_transformer::conditions::OperationSet;
use crate::transform::response_transformer::conditions::ResponseOperation::{Add, Append, Remove, Rename, Replace};
use crate::transform::response_transformer::config::{Config, ResponseParts};

/// Maximum length in bytes of a body that is changed, also after it was decompressed. Parsing and writing it
/// delays other requests of the worker by at most about 20 ms.
pub(super) const JSON_BYTES_MAX: usize = 4 << 20;
/// Number of copies of a body that exist while it is edited.
const BODY_COPIES: usize = 3;
/// Memory in bytes of one parsed member of an object, or element of a list.
const MEMBER_BYTES: usize = 80;

/// The reasons why a body is withheld, for the log.
const TOO_LONG: &str = "response-transformer: the JSON body is longer than 4 MiB, so it cannot be edited";
const MALFORMED: &str = "response-transformer: the body is not valid JSON, and may contain a field that must not pass";
const NO_MEMORY: &str = "response-transformer: the node has too little free memory to parse the JSON body";
const CORRUPT: &str = "response-transformer: the JSON body does not match its Content-Encoding";

/// The JSON operations of one instance.
pub(super) struct JsonOperations {
    remove: Box<[JsonPath]>,
    /// Old and new names.
    rename: Box<[(JsonPath, JsonPath)]>,
    replace: Box<[(JsonPath, Value)]>,
    add: Box<[(JsonPath, Value)]>,
    append: Box<[(JsonPath, Value)]>,
    /// The only members that remain after the other operations, unless there are none.
    allow: Box<[JsonPath]>,
}

impl JsonOperations {
    pub(super) fn new(config: &Config) -> Result<Self, String> {
        let syntax = PathSyntax::of(config.dots_in_keys);
        let renamed = config.rename.json.iter().map(|pair| split_pair(pair)).filter(|(_, new)| !new.is_empty());
        Ok(Self {
            remove: config.remove.json.iter().map(|name| syntax.parse(split_pair(name).0)).collect::<Result<_, _>>()?,
            rename: renamed.map(|(old, new)| (JsonPath::of_name(old), JsonPath::of_name(new))).collect(),
            replace: values(&config.replace, syntax)?,
            add: values(&config.add, syntax)?,
            append: values(&config.append, syntax)?,
            allow: syntax.parse_all(&config.allow.json)?,
        })
    }

    /// Whether a body may change by the operations of `set`.
    pub(super) fn edit(&self, set: OperationSet) -> bool {
        self.restrict(set) || self.added_paths(set).next().is_some()
    }

    /// Whether members are removed, renamed or replaced, so that a body must not pass without its changes.
    pub(super) fn restrict(&self, set: OperationSet) -> bool {
        !self.allow.is_empty() || self.restricted_paths(set).next().is_some()
    }

    /// Returns a valid JSON document with the changes; `None` if it has no members.
    pub(super) fn edited(&self, set: OperationSet, document: &[u8]) -> Option<Vec<u8>> {
        let mut document = JsonTree::parse(&Bytes::copy_from_slice(document), self.read_list(set))?;
        self.apply(set, &mut document);
        Some(document.encode().into())
    }

    fn restricted_paths(&self, set: OperationSet) -> impl Iterator<Item = &JsonPath> {
        let renamed = set.select(Rename, &self.rename).iter().map(|(old, _)| old);
        let replaced = set.select(Replace, &self.replace).iter().map(|(path, _)| path);
        set.select(Remove, &self.remove).iter().chain(renamed).chain(replaced)
    }

    fn added_paths(&self, set: OperationSet) -> impl Iterator<Item = &JsonPath> {
        set.select(Add, &self.add).iter().chain(set.select(Append, &self.append)).map(|(path, _)| path)
    }

    /// Whether a document that is a list can change.
    fn read_list(&self, set: OperationSet) -> bool {
        let mut paths = self.restricted_paths(set).chain(self.added_paths(set));
        !self.allow.is_empty() || paths.any(|path| path.first_name().is_none())
    }

    /// Appends the edited body to `out`, or the original one if it has no JSON members to edit. An error says why the
    /// body must not reach the client.
    fn transform(
        &self,
        body: Vec<u8>,
        plan: JsonPlan,
        set: OperationSet,
        out: &mut Vec<u8>,
    ) -> Result<(), &'static str> {
        let decoded = plan.coding.decode(&body, JSON_BYTES_MAX).map_err(|error| match error {
            DecodingError::TooLong => TOO_LONG,
            DecodingError::Corrupt => CORRUPT,
        })?;
        let body = &Bytes::from(decoded.unwrap_or(body));
        let members = memchr::memchr_iter(b',', body).count();
        let _memory = StepMemory::reserve(BODY_COPIES * body.len() + members * MEMBER_BYTES).map_err(|_| NO_MEMORY)?;

        // An allow list applies to any member, and the empty name is in every text.
        let names = self.restricted_paths(set).map(JsonPath::last_name).chain(self.allow.first().map(|_| ""));
        match JsonTree::parse(body, self.read_list(set)) {
            Some(mut document) => {
                self.apply(if plan.adds { set } else { set.without(Add).without(Append) }, &mut document);
                out.extend_from_slice(&document.encode());
            }
            None if plan.is_foreign && !matches!(body.trim_ascii_start(), [] | [b'[', ..]) => return Err(MALFORMED),
            None if may_have_member(body, names) => return Err(MALFORMED),
            None => out.extend_from_slice(body),
        }
        Ok(())
    }

    fn apply(&self, set: OperationSet, document: &mut JsonTree) {
        for path in set.select(Remove, &self.remove) {
            document.edit(path, MissingParent::Skip, &mut |object, name| object.remove(name).is_some());
        }
        for (old, new) in set.select(Rename, &self.rename) {
            document.rename(old, new);
        }
        for (path, value) in set.select(Replace, &self.replace) {
            document.edit(path, MissingParent::Skip, &mut |object, name| {
                object.find(name).is_some().then(|| object.set(name, value)).is_some()
            });
        }
        for (path, value) in set.select(Add, &self.add) {
            document.edit(path, MissingParent::Create, &mut |object, name| {
                object.is_vacant(name).then(|| object.set(name, value)).is_some()
            });
        }
        for (path, value) in set.select(Append, &self.append) {
            document.edit(path, MissingParent::Create, &mut |object, name| {
                object.append(name, value);
                true
            });
        }
        document.allow(&self.allow);
    }
}

/// Parses `NAME:VALUE` pairs with their types. Pairs whose value does not have the type have no effect.
fn values(config: &ResponseParts, syntax: PathSyntax) -> Result<Box<[(JsonPath, Value)]>, String> {
    let pairs = config.json.iter().map(|pair| split_pair(pair)).zip(JsonType::each(&config.json_types));
    // As in Kong, a missing value becomes the text `null`.
    let typed = pairs.filter_map(|((name, text), json_type)| {
        Some((name, json_type.value(if text.is_empty() { "null" } else { text })?))
    });
    typed.map(|(name, value)| Ok((syntax.parse(name)?, value))).collect()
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
    set: OperationSet,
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
    pub(super) fn new(operations: Arc<JsonOperations>, plan: JsonPlan, set: OperationSet) -> Self {
        Self { operations, plan, set, state: JsonFilterState::Buffering(Vec::new()) }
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
            // A list has no members, so it needs no change unless a path leads into it. Its first byte shows that.
            let first = buffered.iter().chain(chunk).find(|byte| !byte.is_ascii_whitespace());
            let may_change = first != Some(&b'[') || self.operations.read_list(self.set);
            if self.plan.coding != ContentCoding::Identity || (may_change && self.operations.restrict(self.set)) {
                return self.withhold(TOO_LONG);
            }
            tracing::warn!(bytes_max = JSON_BYTES_MAX, "response-transformer: the JSON body is too long to be changed");
            out.append(buffered);
            out.extend_from_slice(chunk);
            self.state = JsonFilterState::Passing;
            return;
        }
        buffered.extend_from_slice(chunk);
        if is_last && let Err(reason) = self.operations.transform(std::mem::take(buffered), self.plan, self.set, out) {
            self.withhold(reason);
        }
    }

    fn failure(&self) -> Option<&'static str> {
        match self.state {
            JsonFilterState::Withholding(reason) => Some(reason),
            JsonFilterState::Buffering(_) | JsonFilterState::Passing => None,
        }
    }

    fn inflated_bytes(&self) -> usize {
        let JsonFilterState::Buffering(buffered) = &self.state else { return 0 };
        self.plan.coding.stated_bytes(buffered).min(JSON_BYTES_MAX)
    }

    fn buffered_bytes(&self) -> usize {
        match &self.state {
            JsonFilterState::Buffering(buffered) => buffered.capacity(),
            JsonFilterState::Passing | JsonFilterState::Withholding(_) => 0,
        }
    }
}
