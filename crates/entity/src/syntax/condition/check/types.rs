//! The types of terms, as far as they are known before a request, and the operators that each has.

use std::fmt;

use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::tree::BinaryOperator;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TermType {
    /// Known only during a request, as for the members of `kong.ctx.shared`.
    Any,
    Null,
    Bool,
    Number,
    Text,
    List(Box<TermType>),
}

impl TermType {
    pub(super) fn of(field: &ConditionField) -> Self {
        match field {
            ConditionField::Shared(_) => Self::Any,
            ConditionField::SourcePort | ConditionField::DestinationPort => Self::Number,
            _ if field.is_list() => Self::Text.list(),
            _ => Self::Text,
        }
    }

    pub(super) fn list(self) -> Self {
        Self::List(Box::new(self))
    }

    /// Whether a value can have both types.
    pub(super) fn fits(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Any, _) | (_, Self::Any) => true,
            (Self::List(one), Self::List(other)) => one.fits(other),
            _ => self == other,
        }
    }

    /// Returns the type of a value that has one of the two.
    pub(super) fn or(self, other: Self) -> Self {
        if self == other { self } else { Self::Any }
    }

    /// Returns the type of the elements; `None` if this is no list.
    pub(super) fn element(&self) -> Option<Self> {
        match self {
            Self::Any => Some(Self::Any),
            Self::List(element) => Some((**element).clone()),
            Self::Null | Self::Bool | Self::Number | Self::Text => None,
        }
    }

    /// Returns the type of the result; `None` if the operator is not defined for the operands.
    pub(super) fn of_binary(operator: BinaryOperator, left: &Self, right: &Self) -> Option<Self> {
        let both_fit = |expected: Self| left.fits(&expected) && right.fits(&expected);
        let (is_defined, result) = match operator {
            BinaryOperator::Equal | BinaryOperator::NotEqual => (left.may_equal(right), Self::Bool),
            BinaryOperator::Less
            | BinaryOperator::LessOrEqual
            | BinaryOperator::Greater
            | BinaryOperator::GreaterOrEqual => {
                (both_fit(Self::Number) || both_fit(Self::Text) || both_fit(Self::Bool), Self::Bool)
            }
            BinaryOperator::Contains | BinaryOperator::StartsWith | BinaryOperator::EndsWith => {
                (both_fit(Self::Text), Self::Bool)
            }
            BinaryOperator::In => (left.may_equal(&right.element()?), Self::Bool),
            BinaryOperator::Index => (*left == Self::Any || right.fits(&Self::Number), left.element()?),
            BinaryOperator::Subtract => (both_fit(Self::Number), Self::Number),
            BinaryOperator::Add => {
                let is_defined = both_fit(Self::Number) || both_fit(Self::Text) || both_fit(Self::Any.list());
                (is_defined, left.clone().or(right.clone()))
            }
        };
        is_defined.then_some(result)
    }

    /// Most fields can be null.
    fn may_equal(&self, other: &Self) -> bool {
        self.fits(other) || *self == Self::Null || *other == Self::Null
    }
}

impl fmt::Display for TermType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Any => "a value",
            Self::Null => "null",
            Self::Bool => "a boolean",
            Self::Number => "a number",
            Self::Text => "a text",
            Self::List(_) => "a list",
        })
    }
}
