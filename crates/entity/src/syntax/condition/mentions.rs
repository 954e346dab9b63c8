//! Collects the constants with which a condition tests a field. The review builds its example requests from them.

use crate::syntax::condition::tree::{Term, UnaryOperator};
use crate::syntax::condition::value::ConditionValue;

#[derive(Default)]
#[non_exhaustive]
pub struct FieldMentions {
    /// Texts and addresses, and the first and the last address of each network.
    pub texts: Vec<String>,
    pub patterns: Vec<String>,
}

impl FieldMentions {
    /// Adds the constants of the tests within `term` that read the field in a slot.
    pub(super) fn collect(&mut self, term: &Term, slot: usize) {
        if matches!(term, Term::Not(_) | Term::And(_) | Term::Or(_) | Term::Choice(_)) {
            for operand in term.operands() {
                self.collect(operand, slot);
            }
        } else if term.uses_value_of(slot) {
            for part in term.descendants() {
                self.add(part);
            }
        }
    }

    fn add(&mut self, term: &Term) {
        let text = |value: &ConditionValue<'_>| String::from_utf8(value.as_text()?.into_owned()).ok();
        match term {
            Term::Constant(ConditionValue::List(values)) => self.texts.extend(values.iter().filter_map(text)),
            Term::Constant(value) => self.texts.extend(text(value)),
            Term::Unary(UnaryOperator::Matches(pattern), _) => self.patterns.push(pattern.as_str().to_owned()),
            Term::Unary(UnaryOperator::InNetwork(network), _) => {
                self.texts.extend([network.network().to_string(), network.broadcast().to_string()]);
            }
            _ => {}
        }
    }
}
