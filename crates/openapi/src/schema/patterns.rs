//! The keyword `pattern`, with the gateway's bounds on what a regular expression may cost.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use jsonschema::json::Node;
use jsonschema::{Keyword, ValidationError};
use regex_syntax::hir::{Class, Hir, HirKind};
use tidegate_base::lock::Lock;
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::pcre::{PatternError, PcrePattern, is_linear, without_look_around};

use crate::json::JsonNode;
use crate::schema::instance::ChargedJson;
use crate::schema::work::{self, CheckEffort};

/// Maximum length of a pattern in bytes; above that of the patterns for IPv6 addresses.
const PATTERN_BYTES_MAX: usize = 8 << 10;
/// Estimated memory in bytes of a short pattern, with its search caches.
const BASE_BYTES: usize = 16 << 10;
/// Estimated memory in bytes of each range of characters in a pattern, for searches in both directions.
const RANGE_BYTES: usize = 80;
/// A pattern with look-around is compiled for several limits, and each of its parts separately.
const LOOK_AROUND_FACTOR: usize = 8;
/// Multiple of the default `SearchBudget`, about 10 ms, that one search on a background thread may take.
const THOROUGH_BUDGET_FACTOR: u8 = 100;

/// The patterns of a set of schemas. Each is compiled once, however often it occurs.
#[derive(Default)]
pub(super) struct PatternBook(Mutex<HashMap<String, SchemaPattern>>);

#[derive(Clone)]
pub(super) struct SchemaPattern(Arc<(String, PcrePattern)>);

/// The estimated memory in bytes that a pattern adds to a set of schemas.
#[derive(Default)]
pub(super) struct PatternCost {
    /// For the keyword `pattern`.
    pub for_values: usize,
    /// For `patternProperties`, which the library compiles again.
    pub for_names: usize,
}

impl PatternBook {
    /// Returns the compiled pattern, and its cost if it is new in the book.
    pub(super) fn compile(&self, pattern: &str) -> Result<(SchemaPattern, PatternCost), String> {
        let mut book = self.0.locked();
        if let Some(known) = book.get(pattern) {
            return Ok((known.clone(), PatternCost::default()));
        }

        let refusal =
            |reason: &str| format!("the pattern '{pattern}' cannot be used, so simplify or remove it: {reason}");
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(refusal(&format!("it is longer than {PATTERN_BYTES_MAX} bytes")));
        }
        let (compiled, cost) = compile(pattern).map_err(|reason| refusal(&reason))?;
        let compiled = SchemaPattern(Arc::new((pattern.to_owned(), compiled)));
        book.insert(pattern.to_owned(), compiled.clone());
        Ok((compiled, cost))
    }

    pub(super) fn clear(&self) {
        *self.0.locked() = HashMap::new();
    }
}

impl SchemaPattern {
    /// Whether each search takes a few nanoseconds per byte, so that it needs no budget.
    pub(super) fn is_always_fast(&self) -> bool {
        matches!(&self.0.1, PcrePattern::Linear(regex) if regex.cost(1) == 0)
    }
}

impl<'i> Keyword<'i, ChargedJson> for SchemaPattern {
    fn is_valid(&self, instance: JsonNode<'i>) -> bool {
        let Some(text) = Node::as_string(&instance) else { return true };
        let budget = match work::effort() {
            CheckEffort::Brief | CheckEffort::Moderate => SearchBudget::default(),
            CheckEffort::Thorough => SearchBudget::enlarged(THOROUGH_BUDGET_FACTOR),
        };
        let is_match = self.0.1.is_match(text.as_bytes(), &budget);
        if budget.is_exceeded() {
            work::give_up();
        }
        match &self.0.1 {
            PcrePattern::Linear(regex) => work::charge(regex.cost(text.len()) as usize),
            PcrePattern::Backtracking(_) => work::charge_long_step(),
        }
        is_match
    }

    fn validate(&self, instance: JsonNode<'i>) -> Result<(), ValidationError<'i>> {
        if self.is_valid(instance) {
            return Ok(());
        }
        Err(ValidationError::custom(format!("must match the pattern {}", self.0.0)))
    }
}

/// Compiles a pattern in the syntax of JavaScript.
fn compile(pattern: &str) -> Result<(PcrePattern, PatternCost), String> {
    let invalid = || "it is not a valid regular expression".to_owned();
    let pattern = &without_legacy_syntax(pattern);
    let linear = jsonschema_regex::to_standard_regex(pattern).ok().filter(|translated| is_linear(translated));
    let translated = linear.or_else(|| jsonschema_regex::to_rust_regex(pattern).ok()).ok_or_else(invalid)?;
    let parts = regex_syntax::parse(&without_look_around(&translated));
    let parts = parts.map_err(|_| "it is invalid, or has a backreference, whose search time has no bound")?;

    let compiled = PcrePattern::in_own_syntax(&translated).map_err(|error| match error {
        PatternError::Invalid => invalid(),
        PatternError::Unsupported(reason) => reason,
    })?;
    let for_names = BASE_BYTES.saturating_add(ranges(&parts).saturating_mul(RANGE_BYTES));
    let for_values = match compiled {
        // It counts its program itself.
        PcrePattern::Linear(_) => BASE_BYTES,
        PcrePattern::Backtracking(_) => for_names.saturating_mul(LOOK_AROUND_FACTOR),
    };
    Ok((compiled, PatternCost { for_values, for_names }))
}

/// Escapes what browsers read as ordinary characters, and the library refuses: the hyphen in `[\w-.]`, and a brace that
/// begins no repetition (ECMA-262, annex B). Also replaces `\Z`, with which Python and Ruby end a pattern.
fn without_legacy_syntax(pattern: &str) -> String {
    let is_class = |text: &str| matches!(text.as_bytes(), [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W', ..]);
    let begins_repetition = |after: &str| {
        let bounds = after.split_once('}').map_or("", |(bounds, _)| bounds);
        bounds.starts_with(|first: char| first.is_ascii_digit())
            && bounds.bytes().all(|it| it.is_ascii_digit() || it == b',')
    };

    let mut modern = String::new();
    let mut is_in_class = false;
    let mut previous = "";
    let mut rest = pattern;
    while let Some(first) = rest.chars().next() {
        let escaped = rest[first.len_utf8()..].chars().next().filter(|_| first == '\\');
        let (token, after) = rest.split_at(first.len_utf8() + escaped.map_or(0, char::len_utf8));
        modern += match token {
            "-" if is_in_class && (is_class(previous) || is_class(after)) => r"\-",
            "{" if !is_in_class && !matches!(previous, r"\p" | r"\P" | r"\u") && !begins_repetition(after) => r"\{",
            r"\Z" if after.is_empty() => "$",
            _ => token,
        };
        is_in_class = token == "[" || (is_in_class && token != "]");
        previous = token;
        rest = after;
    }
    modern
}

/// Returns the number of ranges of characters in a pattern whose repetitions are written out.
fn ranges(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        // In UTF-8, a range beyond ASCII becomes several sequences of bytes.
        HirKind::Class(Class::Unicode(class)) => class.ranges().len() + if class.is_ascii() { 0 } else { 10 },
        HirKind::Repetition(repetition) => {
            ranges(&repetition.sub).saturating_mul(repetition.max.unwrap_or(repetition.min).max(1) as usize)
        }
        other => other.subs().iter().map(ranges).fold(1, usize::saturating_add),
    }
}
