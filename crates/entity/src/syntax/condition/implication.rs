//! Proves that one condition skips no request for which another one runs. What it cannot prove may be true as well.

use crate::syntax::condition::evaluate::{Evaluation, Input};
use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use crate::syntax::condition::tree::{BinaryOperator, Term, Tree, UnaryOperator};
use crate::syntax::condition::value::ConditionValue;

/// The statement that a term has a value. If the term fails, neither of its two claims holds.
#[derive(Clone, Copy)]
struct Claim<'a> {
    evaluation: &'a Evaluation<'a>,
    term: &'a Term,
    value: bool,
}

/// Whether `old` is false wherever `new` is. A field that both sources lack has the same value for both.
pub(super) fn covers([new, old]: [(&Tree, &dyn FieldSource); 2], budget: &ConditionBudget) -> bool {
    let inputs = [new, old].map(|(tree, source)| Vec::from_iter(tree.fields.iter().map(|it| source.value(it, budget))));
    let new = Evaluation { tree: new.0, inputs: &inputs[0], budget };
    let old = Evaluation { tree: old.0, inputs: &inputs[1], budget };
    if old.result() == Ok(false) || matches!(new.result(), Ok(true) | Err(Undecided::Failed(_))) {
        return true;
    }

    // If the new condition defaults to false, it also skips the plugin when its evaluation fails.
    if new.tree.fallback == Some(false) {
        return old.tree.fallback == Some(false) && Claim::of(&old, true).implies(Claim::of(&new, true));
    }
    Claim::of(&new, false).implies(Claim::of(&old, false))
}

impl<'a> Claim<'a> {
    fn of(evaluation: &'a Evaluation<'a>, value: bool) -> Self {
        Self { evaluation, term: &evaluation.tree.root, value }
    }

    fn implies(self, other: Self) -> bool {
        if let Term::Not(term) = self.term {
            return Self { term, value: !self.value, ..self }.implies(other);
        }
        if let Term::Not(term) = other.term {
            return self.implies(Self { term, value: !other.value, ..other });
        }
        match (self.holds(self.evaluation), other.holds(other.evaluation)) {
            (Ok(false), _) | (_, Ok(true)) => return true,
            (Err(Undecided::Unknown), Err(Undecided::Unknown)) => {}
            _ => return false,
        }

        let (narrow, wide) = if self.value { (self, other) } else { (other, self) };
        if self.value == other.value && narrow.is_within(wide) {
            return true;
        }
        if self.needs_both() == Some(false) {
            return self.parts().all(|part| part.implies(other));
        }
        if other.needs_both() == Some(true) {
            return other.parts().all(|part| self.implies(part));
        }
        self.decides(other, true)
            || Self { value: !other.value, ..other }.decides(self, false)
            || (self.needs_both().is_some() && self.parts().any(|part| part.implies(other)))
            || (other.needs_both().is_some() && other.parts().any(|part| self.implies(part)))
    }

    fn holds(self, evaluation: &Evaluation<'_>) -> Result<bool, Undecided> {
        match evaluation.truth_of(self.term) {
            Err(Undecided::Failed(_)) => Ok(false),
            result => Ok(result? == self.value),
        }
    }

    /// For `&&` and `||`, returns whether the claim needs both of its parts, or only one.
    fn needs_both(self) -> Option<bool> {
        match self.term {
            Term::And(_) => Some(self.value),
            Term::Or(_) => Some(!self.value),
            _ => None,
        }
    }

    fn parts(self) -> impl Iterator<Item = Self> {
        self.term.operands().iter().map(move |term| Self { term, ..self })
    }

    /// Whether this claim confines a field to some constants, with each of which `other` is as `expected`.
    fn decides(self, other: Self, expected: bool) -> bool {
        let Some((slot, constants)) = self.term.comparison() else { return false };
        let mut slots = 0..other.evaluation.inputs.len();
        let Some(other_slot) = slots.find(|it| other.field(*it) == self.field(slot)) else { return false };
        let is_confined = self.value != matches!(self.term, Term::Binary(BinaryOperator::NotEqual, _));
        is_confined
            && constants.iter().all(|constant| {
                let mut inputs = other.evaluation.inputs.to_vec();
                inputs[other_slot] = Ok(constant.clone());
                other.holds(&Evaluation { inputs: &inputs, ..*other.evaluation }) == Ok(expected)
            })
    }

    /// Whether both terms are the same, except that that of `wide` may have a shorter prefix or a larger network.
    fn is_within(self, wide: Self) -> bool {
        let has_same_subject = || self.parts().zip(wide.parts()).take(1).all(|(one, other)| one.has_term_of(other));
        match (self.term, wide.term) {
            (Term::Unary(UnaryOperator::InNetwork(small), _), Term::Unary(UnaryOperator::InNetwork(large), _)) => {
                large.contains(small) && has_same_subject()
            }
            _ => match prefix(self.term).zip(prefix(wide.term)) {
                Some((long, short)) => long.starts_with(short) && has_same_subject(),
                None => self.has_term_of(wide),
            },
        }
    }

    fn has_term_of(self, other: Self) -> bool {
        let has_same_operator = match (self.term, other.term) {
            (Term::Constant(one), Term::Constant(two)) => one == two,
            (Term::Field(one), Term::Field(two)) | (Term::Has(one), Term::Has(two)) => {
                self.field(*one) == other.field(*two)
            }
            (Term::Variable(one), Term::Variable(two)) => one == two,
            (Term::List(one), Term::List(two)) => one.len() == two.len(),
            // A compiled pattern has no equality, but prints its text.
            (Term::Unary(one, _), Term::Unary(two, _)) => format!("{one:?}") == format!("{two:?}"),
            (Term::Binary(one, _), Term::Binary(two, _)) => one == two,
            (Term::Loop(one, _), Term::Loop(two, _)) => one == two,
            (one, two) => std::mem::discriminant(one) == std::mem::discriminant(two),
        };
        has_same_operator && self.parts().zip(other.parts()).all(|(one, two)| one.has_term_of(two))
    }

    fn field(self, slot: usize) -> (&'a ConditionField, &'a Input<'a>) {
        (&self.evaluation.tree.fields[slot], &self.evaluation.inputs[slot])
    }
}

/// Returns the constant of a call of `startsWith`.
fn prefix(term: &Term) -> Option<&[u8]> {
    match (term, term.operands()) {
        (Term::Binary(BinaryOperator::StartsWith, _), [_, Term::Constant(ConditionValue::Text(text))]) => Some(text),
        _ => None,
    }
}
