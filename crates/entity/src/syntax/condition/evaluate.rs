//! Computes the value of a condition for one reading of its fields, by the rules of CEL.

use std::borrow::Cow;

use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::source::{ConditionBudget, Undecided};
use crate::syntax::condition::tree::{BinaryOperator, Comprehension, Term, Tree, UnaryOperator};
use crate::syntax::condition::value::ConditionValue::{self, Bool, Double, Int, List, Map, Null, Text};
use crate::syntax::condition::value::VALUE_COST;

/// The cost of one byte of a text for one position of a pattern, when the cache of the engine does not help.
const PATTERN_STEP_COST: usize = 20;
/// The cost of one byte of a text that is searched, split or decoded.
const SCAN_COST: usize = 8;
/// The cost of wording an error. A loop can cause one for each element.
const ERROR_COST: usize = 500;

/// The value of a field.
pub(super) type Input<'a> = Result<ConditionValue<'a>, Undecided>;

/// The value of a term. Constants, fields and variables are borrowed.
type Output<'a> = Result<Cow<'a, ConditionValue<'a>>, Undecided>;

pub(super) struct Evaluation<'a> {
    pub tree: &'a Tree,
    /// By slot.
    pub inputs: &'a [Input<'a>],
    pub budget: &'a ConditionBudget,
}

/// The element of a loop, and those of the loops around it.
struct Binding<'a> {
    element: &'a ConditionValue<'a>,
    outer: Bindings<'a>,
}

type Bindings<'a> = Option<&'a Binding<'a>>;

impl<'a> Evaluation<'a> {
    pub(super) fn result(&self) -> Result<bool, Undecided> {
        match (self.truth(&self.tree.root, None), self.tree.fallback) {
            (Err(Undecided::Failed(_)), Some(fallback)) => Ok(fallback),
            (result, _) => result,
        }
    }

    /// Returns the value of a part of the condition that is outside all loops.
    pub(super) fn truth_of(&self, term: &'a Term) -> Result<bool, Undecided> {
        self.truth(term, None)
    }

    fn truth(&self, term: &'a Term, bindings: Bindings<'a>) -> Result<bool, Undecided> {
        self.budget.spend(VALUE_COST)?;
        match term {
            Term::Not(operand) => Ok(!self.truth(operand, bindings)?),
            Term::And(both) => decided_by(false, both.iter().map(|it| self.truth(it, bindings))),
            Term::Or(both) => decided_by(true, both.iter().map(|it| self.truth(it, bindings))),
            _ => match self.simple_test(term) {
                Some((holds, cost)) => self.budget.spend(cost).map(|()| holds),
                None => self.computed_truth(term, bindings),
            },
        }
    }

    /// Returns the result and the cost of a test of a field against a constant. Most conditions consist of such tests, which
    /// need no intermediate value.
    #[inline(always)]
    fn simple_test(&self, term: &'a Term) -> Option<(bool, usize)> {
        match term {
            Term::Binary(operator, operands) => {
                let [Term::Field(slot), Term::Constant(Text(constant))] = &**operands else { return None };
                let Ok(Text(text)) = &self.inputs[*slot] else { return None };
                let holds = match operator {
                    BinaryOperator::Equal => text == constant,
                    BinaryOperator::NotEqual => text != constant,
                    BinaryOperator::StartsWith => text.starts_with(constant),
                    BinaryOperator::EndsWith => text.ends_with(constant),
                    _ => return None,
                };
                Some((holds, 2 * VALUE_COST + text.len() + constant.len()))
            }
            Term::Unary(UnaryOperator::InNetwork(network), operand) => {
                let Term::Field(slot) = &**operand else { return None };
                let Ok(ConditionValue::Address(address)) = &self.inputs[*slot] else { return None };
                Some((network.contains(address), VALUE_COST))
            }
            _ => None,
        }
    }

    #[inline(never)]
    fn computed_truth(&self, term: &'a Term, bindings: Bindings<'a>) -> Result<bool, Undecided> {
        match &*self.computed(term, bindings)? {
            Bool(value) => Ok(*value),
            other => Err(self.failure(format_args!("expected a boolean, but got {}", self.describe(term, other)))),
        }
    }

    /// Returns the value of a term, and charges the cost of reading it once.
    #[inline(always)]
    fn value(&self, term: &'a Term, bindings: Bindings<'a>) -> Output<'a> {
        let value = match term {
            Term::Constant(value) => Cow::Borrowed(value),
            Term::Field(slot) => Cow::Borrowed(self.field(*slot)?),
            _ => self.computed(term, bindings)?,
        };
        self.budget.spend(value.cost())?;
        Ok(value)
    }

    fn computed(&self, term: &'a Term, bindings: Bindings<'a>) -> Output<'a> {
        let value = match term {
            Term::Constant(value) => return Ok(Cow::Borrowed(value)),
            Term::Field(slot) => return self.field(*slot).map(Cow::Borrowed),
            Term::Variable(depth) => {
                let binding = std::iter::successors(bindings, |binding| binding.outer).nth(*depth);
                return binding.map(|binding| Cow::Borrowed(binding.element)).ok_or(Undecided::Unknown);
            }
            Term::Choice(parts) => {
                let [test, if_true, if_false] = &**parts;
                return self.computed(if self.truth(test, bindings)? { if_true } else { if_false }, bindings);
            }
            Term::Has(slot) => Bool(*self.inputs[*slot].as_ref().map_err(Undecided::clone)? != Null),
            Term::Not(_) | Term::And(_) | Term::Or(_) => Bool(self.truth(term, bindings)?),
            Term::List(elements) => self.list(elements, bindings)?,
            Term::Unary(operator, operand) => self.unary(operator, operand, bindings)?,
            Term::Binary(operator, operands) => self.binary(*operator, operands, bindings)?,
            Term::Loop(kind, parts) => self.run_loop(*kind, parts, bindings)?,
        };
        Ok(Cow::Owned(value))
    }

    /// As in Kong, an absent member of `kong.ctx.shared` is an error, and any other absent field is null.
    #[inline]
    fn field(&self, slot: usize) -> Result<&'a ConditionValue<'a>, Undecided> {
        let value = self.inputs[slot].as_ref().map_err(Undecided::clone)?;
        if matches!(value, Null)
            && let ConditionField::Shared(key) = &self.tree.fields[slot]
        {
            return Err(self.failure(format_args!("No such key: {key}")));
        }
        Ok(value)
    }

    fn list(&self, elements: &'a [Term], bindings: Bindings<'a>) -> Input<'a> {
        let mut values = Vec::new();
        for element in elements {
            values.push(self.value(element, bindings)?.into_owned());
        }
        Ok(List(values))
    }

    fn unary(&self, operator: &UnaryOperator, operand: &'a Term, bindings: Bindings<'a>) -> Input<'a> {
        let value = self.value(operand, bindings)?;
        let cost_per_byte = match operator {
            UnaryOperator::Matches(pattern) => SCAN_COST + PATTERN_STEP_COST * pattern.overlap(),
            UnaryOperator::Size | UnaryOperator::Segments => SCAN_COST,
            UnaryOperator::Negate | UnaryOperator::HasKey(_) | UnaryOperator::InNetwork(_) => 0,
        };
        self.charge_scan(&value, cost_per_byte)?;
        apply_unary(operator, &value).ok_or_else(|| self.misfit(operator.name(), &[(operand, &value)]))
    }

    fn binary(&self, operator: BinaryOperator, [one, other]: &'a [Term; 2], bindings: Bindings<'a>) -> Input<'a> {
        let left = self.value(one, bindings)?;
        let right = self.value(other, bindings)?;
        if operator == BinaryOperator::Contains {
            self.charge_scan(&left, SCAN_COST)?;
            self.charge_scan(&right, SCAN_COST)?;
        }
        apply_binary(operator, &left, &right).ok_or_else(|| match (operator, &*left, other) {
            (BinaryOperator::Index, List(_), _) => self.failure(format_args!("the list has no such index")),
            (BinaryOperator::Index, Map(_), Term::Constant(Text(key))) => {
                self.failure(format_args!("No such key: {}", String::from_utf8_lossy(key)))
            }
            _ => self.misfit(operator.name(), &[(one, &left), (other, &right)]),
        })
    }

    #[inline(never)]
    fn run_loop(&self, kind: Comprehension, [range, body]: &'a [Term; 2], outer: Bindings<'a>) -> Input<'a> {
        let value = self.value(range, outer)?;
        let elements = match &*value {
            List(elements) => Cow::Borrowed(elements.as_slice()),
            Map(members) => members.keys().map(|key| Text(key.clone().into())).collect(),
            other => return Err(self.misfit(kind.name(), &[(range, other)])),
        };
        let holds_for = |element: &ConditionValue<'_>| self.truth(body, Some(&Binding { element, outer }));
        if matches!(kind, Comprehension::All | Comprehension::Exists) {
            return decided_by(kind == Comprehension::Exists, elements.iter().map(holds_for)).map(Bool);
        }

        let mut results = Vec::new();
        for element in elements.iter() {
            if kind == Comprehension::Map {
                results.push(self.value(body, Some(&Binding { element, outer }))?.detached());
            } else if holds_for(element)? {
                results.push(element.clone());
            }
        }
        Ok(List(results))
    }

    #[inline]
    fn charge_scan(&self, value: &ConditionValue<'_>, cost_per_byte: usize) -> Result<(), Undecided> {
        if cost_per_byte == 0 || matches!(value, List(_) | Map(_)) {
            return Ok(());
        }
        self.budget.spend((value.cost() - VALUE_COST + 1).saturating_mul(cost_per_byte))
    }

    /// Returns the error for an operator that is not defined for its operands.
    #[cold]
    fn misfit(&self, operator: &str, operands: &[(&Term, &ConditionValue<'_>)]) -> Undecided {
        let described = Vec::from_iter(operands.iter().map(|(term, value)| self.describe(term, value)));
        self.failure(format_args!("cannot apply `{operator}` to {}", described.join(" and ")))
    }

    fn describe(&self, term: &Term, value: &ConditionValue<'_>) -> String {
        match term {
            Term::Field(slot) => format!("{} ({})", value.type_name(), self.tree.fields[*slot]),
            _ => value.type_name().to_owned(),
        }
    }

    #[cold]
    fn failure(&self, reason: std::fmt::Arguments<'_>) -> Undecided {
        let reason = reason.to_string();
        let charged = self.budget.spend(ERROR_COST + SCAN_COST * reason.len());
        charged.err().unwrap_or(Undecided::Failed(reason.into()))
    }
}

/// Combines the operands of `||` or `exists`, for which true is `decisive`, or of `&&` or `all`. As CEL requires, a
/// decisive operand wins over an error in any other, also in an earlier one.
#[inline]
fn decided_by(decisive: bool, operands: impl Iterator<Item = Result<bool, Undecided>>) -> Result<bool, Undecided> {
    let mut result = Ok(!decisive);
    for operand in operands {
        match operand {
            Ok(value) if value == decisive => return Ok(decisive),
            Err(Undecided::TooCostly) => return operand,
            // An unknown operand may be decisive, so it wins over an error.
            Err(Undecided::Unknown) => result = operand,
            Err(Undecided::Failed(_)) if result.is_ok() => result = operand,
            Ok(_) | Err(Undecided::Failed(_)) => {}
        }
    }
    result
}

/// Returns `None` if the operator is not defined for the value.
fn apply_unary(operator: &UnaryOperator, value: &ConditionValue<'_>) -> Option<ConditionValue<'static>> {
    let count = |count: usize| count.try_into().ok().map(Int);
    match (operator, value) {
        (UnaryOperator::InNetwork(network), _) => Some(Bool(network.contains(&value.as_address()?))),
        (UnaryOperator::Negate, Int(number)) => number.checked_neg().map(Int),
        (UnaryOperator::Negate, Double(number)) => Some(Double(-number)),
        (UnaryOperator::HasKey(key), Map(members)) => Some(Bool(members.contains_key(key.as_bytes()))),
        (UnaryOperator::Negate | UnaryOperator::HasKey(_), _) => None,
        (UnaryOperator::Size, List(elements)) => count(elements.len()),
        (UnaryOperator::Size, Map(members)) => count(members.len()),
        (UnaryOperator::Size, _) => count(String::from_utf8_lossy(&value.as_text()?).chars().count()),
        // `.` matches no invalid UTF-8, so one such byte would otherwise evade a pattern.
        (UnaryOperator::Matches(pattern), _) => {
            Some(Bool(pattern.is_match_unbounded(String::from_utf8_lossy(&value.as_text()?).as_bytes())))
        }
        (UnaryOperator::Segments, _) => {
            let path = value.as_text()?;
            let segments = path.split(|byte| *byte == b'/').filter(|segment| !segment.is_empty());
            Some(List(segments.map(|segment| Text(segment.to_vec().into())).collect()))
        }
    }
}

/// Returns `None` if the operator is not defined for the values, or if an integer overflows.
fn apply_binary<'a>(
    operator: BinaryOperator,
    left: &ConditionValue<'a>,
    right: &ConditionValue<'a>,
) -> Option<ConditionValue<'a>> {
    Some(match (operator, left, right) {
        (BinaryOperator::Equal, ..) => Bool(left == right),
        (BinaryOperator::NotEqual, ..) => Bool(left != right),
        (BinaryOperator::Less, ..) => Bool(left.compare(right)?.is_lt()),
        (BinaryOperator::LessOrEqual, ..) => Bool(left.compare(right)?.is_le()),
        (BinaryOperator::Greater, ..) => Bool(left.compare(right)?.is_gt()),
        (BinaryOperator::GreaterOrEqual, ..) => Bool(left.compare(right)?.is_ge()),
        (BinaryOperator::StartsWith, ..) => Bool(left.as_text()?.starts_with(&right.as_text()?)),
        (BinaryOperator::EndsWith, ..) => Bool(left.as_text()?.ends_with(&right.as_text()?)),
        (BinaryOperator::Contains, ..) => Bool(memchr::memmem::find(&left.as_text()?, &right.as_text()?).is_some()),
        (BinaryOperator::In, _, List(elements)) => Bool(elements.contains(left)),
        (BinaryOperator::In, _, Map(members)) => Bool(left.as_text().is_some_and(|key| members.contains_key(&*key))),
        (BinaryOperator::Index, List(elements), Int(index)) => elements.get(usize::try_from(*index).ok()?)?.clone(),
        (BinaryOperator::Index, Map(members), _) => members.get(&*right.as_text()?)?.clone(),
        (BinaryOperator::Add, Int(one), Int(other)) => Int(one.checked_add(*other)?),
        (BinaryOperator::Add, Double(one), Double(other)) => Double(one + other),
        (BinaryOperator::Add, List(one), List(other)) => List([&one[..], other].concat()),
        (BinaryOperator::Add, ..) => Text([left.as_text()?, right.as_text()?].concat().into()),
        (BinaryOperator::Subtract, Int(one), Int(other)) => Int(one.checked_sub(*other)?),
        (BinaryOperator::Subtract, Double(one), Double(other)) => Double(one - other),
        (BinaryOperator::In | BinaryOperator::Index | BinaryOperator::Subtract, ..) => return None,
    })
}
