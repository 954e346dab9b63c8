//! What the evaluation of a condition needs from its caller, and how it can end without a result.

use std::cell::Cell;
use std::fmt;

use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::value::ConditionValue;

/// Maximum cost of all conditions of one request. A unit takes at most about a nanosecond. Not a time limit, with which
/// a busy machine would fail valid requests.
const COST_MAX: usize = 8_000_000;

/// Provides the values of fields.
pub trait FieldSource {
    /// Returns null for an absent value. For `Header` and `Query`, returns the list of all values. Work that grows with
    /// the request is charged to `budget`.
    fn value(&self, field: &ConditionField, budget: &ConditionBudget) -> Result<ConditionValue<'_>, Undecided>;

    /// Whether the service does not receive a header, because the client has listed it in `Connection`.
    fn is_withheld(&self, header: &str) -> bool {
        let _ = header;
        false
    }
}

/// Why a condition, or a part of it, has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undecided {
    /// The value depends on a field that the source does not know.
    Unknown,
    /// An error of CEL, such as a function of texts that gets null. The reason quotes nothing from the request.
    Failed(Box<str>),
    /// The budget is used up. Neither `default` nor `&&` hides this, because a client can cause it with a long request.
    TooCostly,
}

/// Bounds the time and the memory of evaluations.
#[derive(Clone, Debug, Default)]
pub struct ConditionBudget {
    spent: Cell<usize>,
}

impl ConditionBudget {
    /// Returns a budget of which `spent` is already used.
    pub fn after(spent: usize) -> Self {
        Self { spent: spent.into() }
    }

    pub fn spent(&self) -> usize {
        self.spent.get()
    }

    /// Charges work before it is done. `cost`: about its time in nanoseconds.
    #[inline]
    pub fn spend(&self, cost: usize) -> Result<(), Undecided> {
        self.spent.set(self.spent.get().saturating_add(cost));
        if self.spent.get() > COST_MAX { Err(Undecided::TooCostly) } else { Ok(()) }
    }
}

impl fmt::Display for Undecided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "it reads a field that is not known here",
            Self::Failed(reason) => reason,
            Self::TooCostly => "it takes too long for this request: avoid nested loops, and anchor patterns with ^",
        })
    }
}
