//! The `condition` of a plugin instance: an expression in CEL that says for which requests the instance runs.
//!
//! 1. `grammar` parses the text with the crate `cel`.
//! 2. `check` resolves fields and functions and checks types. The result is a `tree`, with compiled patterns.
//! 3. `readings` loads the fields from a [`FieldSource`], and `evaluate` computes the value for each reading.
//!
//! The interpreter of `cel` is not used, because it neither bounds the cost of a search nor accepts unknown fields. With
//! unknown fields, one evaluation serves requests, the build of a snapshot and the review: `route.name != "health" &&
//! http.method != "OPTIONS"` is false on the route `health`, whatever the request is.

mod check;
mod evaluate;
pub mod field;
mod grammar;
mod implication;
pub mod mentions;
mod mistake;
mod readings;
pub mod source;
mod traps;
mod tree;
pub mod value;
pub mod wording;

use std::sync::Arc;

use tidegate_base::memory::CompiledMemory;

use crate::syntax::compiled_texts;
use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::mentions::FieldMentions;
use crate::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use crate::syntax::condition::tree::Tree;

/// Maximum number of characters of a condition; the same as in Kong.
const CHARS_MAX: usize = 1024;

/// A valid condition.
#[derive(Debug)]
pub struct PluginCondition {
    text: Arc<str>,
    tree: Tree,
    _memory: CompiledMemory,
}

impl PluginCondition {
    /// Compiles a condition, unless the process already has it. The error names the place and the fix.
    pub fn parse(text: &str) -> Result<Arc<Self>, String> {
        compiled_texts::shared(text.as_bytes(), 0, || Self::compile(text))
    }

    fn compile(text: &str) -> Result<Self, String> {
        let length = text.chars().count();
        if length > CHARS_MAX {
            return Err(format!(
                "length must be at most {CHARS_MAX}, but is {length}: test a tag or a consumer group instead of many names"
            ));
        }
        let tree = grammar::parse(text).and_then(|parsed| check::tree(&parsed)).map_err(|it| it.message(text))?;
        // The tree has a copy of the literals in the text.
        let memory = CompiledMemory::beside_schemas(size_of::<Self>() + 2 * text.len() + tree.heap_bytes());
        Ok(Self { text: text.into(), tree, _memory: memory })
    }

    pub fn text(&self) -> &Arc<str> {
        &self.text
    }

    /// Returns the fields that the condition reads, each once.
    pub fn fields(&self) -> &[ConditionField] {
        &self.tree.fields
    }

    /// Whether the condition reads a field of the route or of its service.
    pub fn reads_route(&self) -> bool {
        self.fields().iter().any(ConditionField::is_of_route)
    }

    /// Whether the condition is true for the normalised path, and for the first value of each header and argument.
    pub fn holds(&self, source: &dyn FieldSource, budget: &ConditionBudget) -> Result<bool, Undecided> {
        readings::holds(&self.tree, source, budget, false)
    }

    /// Whether the condition is true for any way in which a service may read the request. This decides for protections.
    pub fn holds_in_any_reading(&self, source: &dyn FieldSource, budget: &ConditionBudget) -> Result<bool, Undecided> {
        readings::holds(&self.tree, source, budget, true)
    }

    /// Whether this condition provably skips only requests that `other` skips too. Each has its own source, which must
    /// not know the path, a header or an argument, because these have several readings.
    pub fn covers(&self, other: &Self, [own, others]: [&dyn FieldSource; 2], budget: &ConditionBudget) -> bool {
        implication::covers([(&self.tree, own), (&other.tree, others)], budget)
    }

    /// Returns the constants with which the condition tests a field.
    pub fn mentions(&self, field: &ConditionField) -> FieldMentions {
        let mut mentions = FieldMentions::default();
        if let Some(slot) = self.fields().iter().position(|other| other == field) {
            mentions.collect(&self.tree.root, slot);
        }
        mentions
    }

    /// Returns warnings about the parts that are valid, but cannot do what their author expects.
    pub fn warnings(&self) -> Vec<String> {
        traps::warnings(&self.tree)
    }

    /// Whether the condition does more with a field than to compare it with null.
    pub(crate) fn uses_value_of(&self, field: &ConditionField) -> bool {
        self.fields().iter().position(|other| other == field).is_some_and(|slot| self.tree.root.uses_value_of(slot))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
