//! Loads the fields of a condition, and evaluates it for each way in which a service may read them.
//!
//! One service takes the first value of a repeated header, another the last, and a third joins them. A client could
//! otherwise show one value to the condition, and another to the service.

use smallvec::SmallVec;

use crate::syntax::condition::evaluate::{Evaluation, Input};
use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use crate::syntax::condition::tree::Tree;
use crate::syntax::condition::value::ConditionValue;
use crate::syntax::path::escape;
use crate::syntax::path_readings::{has_one_reading, other_readings};

/// A field with more than one reading.
struct Ambiguity<'a> {
    slot: usize,
    /// The readings besides the first.
    others: Vec<Input<'a>>,
}

/// Evaluates the first reading. With `tries_all`, evaluates the others too, until one is true.
pub(super) fn holds(
    tree: &Tree,
    source: &dyn FieldSource,
    budget: &ConditionBudget,
    tries_all: bool,
) -> Result<bool, Undecided> {
    let mut inputs = SmallVec::<[Input<'_>; 4]>::new();
    let mut needs_split = false;
    for field in &tree.fields {
        let input = source.value(field, budget);
        needs_split |= match (field, &input) {
            (ConditionField::Path, Ok(ConditionValue::Text(path))) => !has_one_reading(path) || path.contains(&b'\n'),
            (ConditionField::Header(_) | ConditionField::HeaderList(_) | ConditionField::Query(_), _) => true,
            _ => false,
        };
        inputs.push(input);
    }
    if !needs_split {
        return Evaluation { tree, inputs: &inputs, budget }.result();
    }

    let mut ambiguities = Vec::new();
    for (slot, (field, input)) in tree.fields.iter().zip(&mut inputs).enumerate() {
        let Ok(value) = input else { continue };
        let others = split(field, value, source);
        if tries_all && !others.is_empty() {
            ambiguities.push(Ambiguity { slot, others });
        }
    }
    holds_in_any(tree, &mut inputs, &mut ambiguities, budget)
}

/// Tries each combination of readings. The budget bounds their number.
fn holds_in_any<'a>(
    tree: &Tree,
    inputs: &mut [Input<'a>],
    ambiguities: &mut [Ambiguity<'a>],
    budget: &ConditionBudget,
) -> Result<bool, Undecided> {
    let Some((Ambiguity { slot, others }, rest)) = ambiguities.split_first_mut() else {
        return Evaluation { tree, inputs, budget }.result();
    };
    let mut result = holds_in_any(tree, inputs, rest, budget);
    for other in others {
        if result != Ok(false) {
            break;
        }
        std::mem::swap(&mut inputs[*slot], other);
        result = holds_in_any(tree, inputs, rest, budget);
        std::mem::swap(&mut inputs[*slot], other);
    }
    result
}

/// Leaves the first reading of a field in `value`, and returns the others.
#[inline]
fn split<'a>(field: &ConditionField, value: &mut ConditionValue<'a>, source: &dyn FieldSource) -> Vec<Input<'a>> {
    let mut others = match (field, &*value) {
        (ConditionField::Path, ConditionValue::Text(path)) => return of_path(path),
        (ConditionField::Header(_), _) => split_repeated(value, b", "),
        (ConditionField::Query(_), _) => split_repeated(value, b","),
        _ => Vec::new(),
    };
    if let ConditionField::Header(name) | ConditionField::HeaderList(name) = field
        && *value != ConditionValue::Null
        && source.is_withheld(name)
    {
        others.push(Ok(ConditionValue::Null));
    }
    others
}

fn of_path(path: &[u8]) -> Vec<Input<'static>> {
    let mut readings = Vec::new();
    for reading in other_readings(path) {
        readings.push(Ok(ConditionValue::Text(reading.into())));
    }
    // In a pattern, `.` matches no line break, while the service gets `%0A` as part of an ordinary segment.
    if path.contains(&b'\n') {
        for reading in other_readings(path).iter().map(Vec::as_slice).chain([path]) {
            readings.push(Ok(ConditionValue::text(escape(reading).into_owned())));
        }
    }
    readings
}

/// Replaces a list by its first value. Returns the other values, and all of them joined.
fn split_repeated<'a>(value: &mut ConditionValue<'a>, separator: &[u8]) -> Vec<Input<'a>> {
    let ConditionValue::List(values) = value else { return Vec::new() };
    let mut others = Vec::new();
    if values.len() > 1 {
        let joined = Vec::from_iter(values.iter().filter_map(ConditionValue::as_text)).join(separator);
        others.extend(values.drain(1..).map(Ok));
        others.push(Ok(ConditionValue::Text(joined.into())));
    }
    *value = values.pop().unwrap_or(ConditionValue::Null);
    others
}
