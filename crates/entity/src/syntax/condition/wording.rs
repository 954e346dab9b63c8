//! Writes conditions for people: the requests that one exempts, and a condition with a further exception.

use std::fmt;

use crate::syntax::condition::PluginCondition;
use crate::syntax::condition::evaluate::Evaluation;
use crate::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use crate::syntax::condition::tree::{BinaryOperator, Term, Tree, UnaryOperator};
use crate::syntax::condition::value::ConditionValue;

/// Some requests, described by tests. `Display` writes them in the syntax of conditions, on one line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestSet {
    /// `opposite` describes all other requests. Neither text needs brackets beside `&&`.
    Test {
        text: String,
        opposite: String,
    },
    AllOf(Vec<RequestSet>),
    AnyOf(Vec<RequestSet>),
}

/// Writes the terms of a tree as CEL.
#[derive(Clone, Copy)]
struct TermWriter<'t> {
    tree: &'t Tree,
    /// Number of enclosing loops. The tree has no names for their variables.
    loops: usize,
}

impl PluginCondition {
    /// Returns the requests for which the condition is false, without the tests that the `known` fields decide. These
    /// must include no header and no query argument.
    pub fn exception(&self, known: &dyn FieldSource) -> RequestSet {
        let budget = ConditionBudget::default();
        let inputs = Vec::from_iter(self.fields().iter().map(|field| known.value(field, &budget)));
        let evaluation = Evaluation { tree: &self.tree, inputs: &inputs, budget: &budget };
        let exempt = requests_with(false, &self.tree.root, &evaluation);
        if self.tree.fallback == Some(false) && !exempt.is_all() && !exempt.is_none() {
            return RequestSet::named(&format!("default({exempt}, true)"));
        }
        exempt
    }

    /// Returns the text of a condition that also requires `test`, which must need no brackets beside `&&`.
    pub fn text_with(&self, test: &str) -> String {
        let bracketed = |text: &str| match self.tree.root {
            Term::Or(_) | Term::Choice(_) => format!("({text})"),
            _ => text.to_owned(),
        };
        // `default` is valid only around the whole condition.
        if let Some(fallback) = self.tree.fallback {
            let inner = TermWriter { tree: &self.tree, loops: 0 }.text(&self.tree.root);
            return format!("default({} && {test}, {fallback})", bracketed(&inner));
        }

        let mut own = self.text.trim().to_owned();
        // A comment would swallow what follows on its line.
        if own.lines().last().is_some_and(|line| line.contains("//")) {
            own.push('\n');
        }
        format!("{} && {test}", bracketed(&own))
    }
}

impl RequestSet {
    pub const ALL: Self = Self::AllOf(Vec::new());
    pub const NONE: Self = Self::AnyOf(Vec::new());

    /// Returns the requests that a call or a phrase describes.
    pub fn named(text: &str) -> Self {
        Self::Test { text: text.to_owned(), opposite: format!("!{text}") }
    }

    pub fn is_all(&self) -> bool {
        *self == Self::ALL
    }

    pub fn is_none(&self) -> bool {
        *self == Self::NONE
    }

    /// Returns the intersection. Of all contradictions, it finds only a test beside its opposite.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let mut parts = Vec::new();
        for set in [self, other] {
            let added = if let Self::AllOf(inner) = set { inner } else { vec![set] };
            for part in added {
                if part.is_none() || parts.contains(&part.complement()) {
                    return Self::NONE;
                }
                if !parts.contains(&part) {
                    parts.push(part);
                }
            }
        }
        if parts.len() == 1 { parts.remove(0) } else { Self::AllOf(parts) }
    }

    #[must_use]
    pub fn or(self, other: Self) -> Self {
        self.complement().and(other.complement()).complement()
    }

    fn complement(&self) -> Self {
        match self {
            Self::Test { text, opposite } => Self::Test { text: opposite.clone(), opposite: text.clone() },
            Self::AllOf(parts) => Self::AnyOf(parts.iter().map(Self::complement).collect()),
            Self::AnyOf(parts) => Self::AllOf(parts.iter().map(Self::complement).collect()),
        }
    }
}

impl fmt::Display for RequestSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (parts, operator) = match self {
            Self::Test { text, .. } => return f.write_str(text),
            Self::AllOf(parts) => (parts, " && "),
            Self::AnyOf(parts) => (parts, " || "),
        };
        if parts.is_empty() {
            return write!(f, "{}", self.is_all());
        }
        let written = |part: &Self| if let Self::Test { text, .. } = part { text.clone() } else { format!("({part})") };
        f.write_str(&Vec::from_iter(parts.iter().map(written)).join(operator))
    }
}

/// Returns the requests for which a term has `value`, which is the one that helps to skip the instance.
fn requests_with<'a>(value: bool, term: &'a Term, evaluation: &Evaluation<'a>) -> RequestSet {
    let of_operand = |operand| requests_with(value, operand, evaluation);
    let decided = |is_met| if is_met { RequestSet::ALL } else { RequestSet::NONE };
    match (term, value) {
        (Term::Not(operand), _) => return requests_with(!value, operand, evaluation),
        (Term::And(both), true) | (Term::Or(both), false) => return of_operand(&both[0]).and(of_operand(&both[1])),
        (Term::And(both), false) | (Term::Or(both), true) => return of_operand(&both[0]).or(of_operand(&both[1])),
        (Term::Choice(parts), _) => {
            if let Ok(answer) = evaluation.truth_of(&parts[0]) {
                return of_operand(if answer { &parts[1] } else { &parts[2] });
            }
        }
        _ => {}
    }
    match evaluation.truth_of(term) {
        Ok(found) => decided(found == value),
        // An error skips the instance only within `default(..., false)`.
        Err(Undecided::Failed(_)) => decided(evaluation.tree.fallback == Some(false)),
        Err(Undecided::Unknown | Undecided::TooCostly) => {
            let test = TermWriter { tree: evaluation.tree, loops: 0 }.test(term);
            if value { test } else { test.complement() }
        }
    }
}

impl TermWriter<'_> {
    fn test(self, term: &Term) -> RequestSet {
        let opposite = match term {
            Term::Binary(BinaryOperator::Equal, both) => self.infix("!=", both),
            Term::Binary(BinaryOperator::NotEqual, both) => self.infix("==", both),
            _ => format!("!{}", self.operand(term)),
        };
        RequestSet::Test { text: self.conjunct(term), opposite }
    }

    fn text(self, term: &Term) -> String {
        match term {
            Term::Constant(value) => value.to_string(),
            Term::Field(slot) => self.tree.fields[*slot].to_string(),
            Term::Has(slot) => format!("has({})", self.tree.fields[*slot]),
            Term::Variable(depth) => "x".repeat(self.loops - depth),
            Term::List(elements) => format!("[{}]", Vec::from_iter(elements.iter().map(|it| self.text(it))).join(", ")),
            Term::Not(operand) => format!("!{}", self.operand(operand)),
            Term::And(both) => format!("{} && {}", self.conjunct(&both[0]), self.conjunct(&both[1])),
            Term::Or(both) => format!("{} || {}", self.conjunct(&both[0]), self.conjunct(&both[1])),
            Term::Choice(parts) => {
                format!("{} ? {} : {}", self.conjunct(&parts[0]), self.conjunct(&parts[1]), self.conjunct(&parts[2]))
            }
            Term::Unary(operator, operand) => unary(operator, &self.operand(operand)),
            Term::Binary(BinaryOperator::Index, both) => format!("{}[{}]", self.operand(&both[0]), self.text(&both[1])),
            Term::Binary(operator, both) if is_infix(*operator) => self.infix(operator.name(), both),
            Term::Binary(method, both) => {
                format!("{}.{}({})", self.operand(&both[0]), method.name(), self.text(&both[1]))
            }
            Term::Loop(kind, parts) => {
                let inner = Self { loops: self.loops + 1, ..self };
                let variable = inner.text(&Term::Variable(0));
                format!("{}.{}({variable}, {})", self.operand(&parts[0]), kind.name(), inner.text(&parts[1]))
            }
        }
    }

    fn infix(self, operator: &str, [left, right]: &[Term; 2]) -> String {
        format!("{} {operator} {}", self.operand(left), self.operand(right))
    }

    /// As `text`, with the brackets that the term needs beside `&&`.
    fn conjunct(self, term: &Term) -> String {
        if matches!(term, Term::Or(_) | Term::Choice(_)) { self.operand(term) } else { self.text(term) }
    }

    /// As `text`, with the brackets that the term needs beside any operator.
    fn operand(self, term: &Term) -> String {
        let has_operator = match term {
            Term::Not(_) | Term::And(_) | Term::Or(_) | Term::Choice(_) | Term::Unary(UnaryOperator::Negate, _) => true,
            Term::Binary(operator, _) => is_infix(*operator),
            _ => false,
        };
        if has_operator { format!("({})", self.text(term)) } else { self.text(term) }
    }
}

fn unary(operator: &UnaryOperator, operand: &str) -> String {
    match operator {
        UnaryOperator::Negate => format!("-({operand})"),
        UnaryOperator::Size => format!("size({operand})"),
        UnaryOperator::Segments => operator.name().to_owned(),
        UnaryOperator::HasKey(key) => format!("has({operand}.{key})"),
        UnaryOperator::Matches(pattern) => {
            format!("{operand}.matches({})", ConditionValue::text(pattern.as_str()))
        }
        UnaryOperator::InNetwork(network) => format!("cidr('{network}').containsIP({operand})"),
    }
}

fn is_infix(operator: BinaryOperator) -> bool {
    use BinaryOperator::{Contains, EndsWith, Index, StartsWith};
    !matches!(operator, Contains | StartsWith | EndsWith | Index)
}
