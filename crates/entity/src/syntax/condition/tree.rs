//! A checked condition, in the form that is evaluated.

use ipnet::IpNet;

use crate::syntax::bounded_regex::BoundedRegex;
use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::value::ConditionValue;

#[derive(Debug)]
pub(super) struct Tree {
    pub root: Term,
    /// The result after an error, from `default(..., BOOL)`.
    pub fallback: Option<bool>,
    /// A *slot* is a position in this list.
    pub fields: Vec<ConditionField>,
}

#[derive(Debug)]
pub(super) enum Term {
    Constant(ConditionValue<'static>),
    /// The field in this slot.
    Field(usize),
    /// Whether the field in this slot is present.
    Has(usize),
    /// The element of an enclosing loop; 0 is the innermost one.
    Variable(usize),
    List(Vec<Term>),
    Not(Box<Term>),
    And(Box<[Term; 2]>),
    Or(Box<[Term; 2]>),
    /// `a ? b : c`
    Choice(Box<[Term; 3]>),
    Unary(UnaryOperator, Box<Term>),
    Binary(BinaryOperator, Box<[Term; 2]>),
    /// A list, and the term that is evaluated for each element.
    Loop(Comprehension, Box<[Term; 2]>),
}

#[derive(Debug)]
pub(super) enum UnaryOperator {
    Negate,
    Size,
    /// The segments of a path.
    Segments,
    /// Whether a map has this key.
    HasKey(Box<str>),
    Matches(BoundedRegex),
    InNetwork(IpNet),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BinaryOperator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Index,
    Add,
    Subtract,
    Contains,
    StartsWith,
    EndsWith,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comprehension {
    All,
    Exists,
    Map,
    Filter,
}

impl Tree {
    /// Returns about the bytes that the tree has allocated, without its texts and patterns.
    pub(super) fn heap_bytes(&self) -> usize {
        let constants = |term: &Term| match term {
            Term::Constant(ConditionValue::List(values)) => values.capacity(),
            _ => 0,
        };
        let terms = self.root.descendants();
        let elements: usize = terms.iter().copied().map(constants).sum();
        (terms.len() + elements) * size_of::<Term>() + self.fields.capacity() * size_of::<ConditionField>()
    }
}

impl Term {
    pub(super) fn operands(&self) -> &[Self] {
        match self {
            Self::Constant(_) | Self::Field(_) | Self::Has(_) | Self::Variable(_) => &[],
            Self::List(elements) => elements,
            Self::Not(operand) | Self::Unary(_, operand) => std::slice::from_ref(operand),
            Self::And(both) | Self::Or(both) | Self::Binary(_, both) | Self::Loop(_, both) => &**both,
            Self::Choice(parts) => &**parts,
        }
    }

    /// Returns this term and all terms within it.
    pub(super) fn descendants(&self) -> Vec<&Self> {
        let mut all = vec![self];
        for operand in self.operands() {
            all.append(&mut operand.descendants());
        }
        all
    }

    /// Returns the slot if the term only tests whether a field is present.
    pub(super) fn tested_slot(&self) -> Option<usize> {
        match (self, self.comparison()) {
            (Self::Has(slot), _) => Some(*slot),
            (_, Some((slot, [ConditionValue::Null]))) => Some(slot),
            _ => None,
        }
    }

    /// Returns the slot and the constants if the term compares a field with constants, by `==`, `!=` or `in`.
    pub(super) fn comparison(&self) -> Option<(usize, &[ConditionValue<'static>])> {
        let Self::Binary(operator, operands) = self else { return None };
        match (operator, &**operands) {
            (
                BinaryOperator::Equal | BinaryOperator::NotEqual,
                [Self::Field(slot), Self::Constant(value)] | [Self::Constant(value), Self::Field(slot)],
            ) => Some((*slot, std::slice::from_ref(value))),
            (BinaryOperator::In, [Self::Field(slot), Self::Constant(ConditionValue::List(values))]) => {
                Some((*slot, values))
            }
            _ => None,
        }
    }

    pub(super) fn uses_value_of(&self, slot: usize) -> bool {
        match self {
            Self::Field(own) => *own == slot,
            _ => self.tested_slot().is_none() && self.operands().iter().any(|operand| operand.uses_value_of(slot)),
        }
    }
}

impl UnaryOperator {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Negate => "-",
            Self::Size => "size",
            Self::Segments => "http.path_segments",
            Self::HasKey(_) => "has",
            Self::Matches(_) => "matches",
            Self::InNetwork(_) => "containsIP",
        }
    }
}

impl BinaryOperator {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::In => "in",
            Self::Index => "[]",
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Contains => "contains",
            Self::StartsWith => "startsWith",
            Self::EndsWith => "endsWith",
        }
    }
}

impl Comprehension {
    pub(super) const ALL: [Self; 4] = [Self::All, Self::Exists, Self::Map, Self::Filter];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Exists => "exists",
            Self::Map => "map",
            Self::Filter => "filter",
        }
    }
}
