//! Finds the parts of a valid condition that cannot do what their author expects. Kong accepts them, so they only warn.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::syntax::condition::field::{ConditionField, EntityMember};
use crate::syntax::condition::tree::{BinaryOperator, Term, Tree, UnaryOperator};
use crate::syntax::condition::value::ConditionValue;

pub(super) fn warnings(tree: &Tree) -> Vec<String> {
    let terms = tree.root.descendants();
    let mut warnings = BTreeSet::new();
    for (slot, constants) in terms.iter().filter_map(|term| term.comparison()) {
        let field = &tree.fields[slot];
        let found = constants.iter().find_map(|constant| Some((constant, why_never_equal(field, constant)?)));
        warnings.extend(found.map(|(constant, fix)| format!("in the condition, {field} is never {constant}: {fix}")));
    }
    warnings.extend(terms.iter().filter_map(|term| wrong_junction(tree, term)));
    warnings.extend(terms.iter().filter_map(|term| backspace_in_pattern(term)));
    if tree.fallback.is_none() {
        let untested = |slot: &usize| terms.iter().all(|term| term.tested_slot() != Some(*slot));
        let slots = terms.iter().flat_map(|term| needed_slots(tree, term)).filter(untested);
        warnings.extend(slots.filter_map(|slot| absence_warning(&tree.fields[slot])));
    }
    warnings.into_iter().collect()
}

/// Returns a warning for `x != A || x != B`, which is always true, and for `x == A && x == B`, which never is.
fn wrong_junction(tree: &Tree, term: &Term) -> Option<String> {
    let (both, operator, outcome) = match term {
        Term::Or(both) => (both, BinaryOperator::NotEqual, "always true: join exceptions with &&"),
        Term::And(both) => (both, BinaryOperator::Equal, "never true: join alternatives with ||"),
        _ => return None,
    };
    let (slot, one) = both[0].comparison()?;
    let (other_slot, other) = both[1].comparison()?;
    let has_operator = both.iter().all(|part| matches!(part, Term::Binary(own, _) if *own == operator));
    if !has_operator || slot != other_slot || one == other {
        return None;
    }
    Some(format!("in the condition, the two tests of {} together are {outcome}", tree.fields[slot]))
}

/// Returns a warning for a pattern with `\b` in ordinary quotes, which CEL turns into a backspace.
fn backspace_in_pattern(term: &Term) -> Option<String> {
    const WARNING: &str = r#"in the condition, \b in a pattern is a backspace, not a word boundary: write the pattern as r"…", as in r"bot\b""#;
    let Term::Unary(UnaryOperator::Matches(pattern), _) = term else { return None };
    pattern.as_str().contains('\u{8}').then(|| WARNING.to_owned())
}

/// Returns the fix if no request can give the field this value.
fn why_never_equal(field: &ConditionField, constant: &ConditionValue<'_>) -> Option<&'static str> {
    let ConditionValue::Text(text) = constant else { return None };
    let text = str::from_utf8(text).ok()?;
    let is_lower_case = text == text.to_lowercase();
    let (is_possible, fix) = match field {
        ConditionField::Method => (text == text.to_uppercase(), "write the method in capitals"),
        ConditionField::Host => {
            let is_name = text.ends_with(']') || !text.contains([':', '*']);
            (is_name && is_lower_case, "write one host in lower case and without a port, or use endsWith")
        }
        ConditionField::Path => {
            let is_path = text.starts_with('/') && !text.contains('?') && !text.ends_with("/*");
            (is_path, "write one path that begins with / and has no query, or use startsWith")
        }
        ConditionField::Protocol => (matches!(text, "http" | "https"), "it is http or https"),
        // A valid address has become an `Address`.
        ConditionField::SourceIp | ConditionField::DestinationIp => {
            (false, "write one address, or test a network with cidr('10.0.0.0/8').containsIP(net.src.ip)")
        }
        ConditionField::Route(EntityMember::Id) | ConditionField::Service(EntityMember::Id) => {
            (is_lower_case && Uuid::try_parse(text).is_ok(), "write a UUID in lower case, or compare the name")
        }
        _ => return None,
    };
    if is_possible { None } else { Some(fix) }
}

/// Returns the slots of the fields whose absence makes a term fail.
fn needed_slots(tree: &Tree, term: &Term) -> Vec<usize> {
    let operands = match term {
        Term::Field(slot) if matches!(tree.fields[*slot], ConditionField::Shared(_)) => return vec![*slot],
        Term::Binary(BinaryOperator::Equal | BinaryOperator::NotEqual, _) => &[],
        Term::Binary(BinaryOperator::In, both) => &both[1..],
        Term::Loop(_, both) => &both[..1],
        Term::Unary(..) | Term::Binary(..) => term.operands(),
        _ => &[],
    };
    operands.iter().filter_map(|operand| if let Term::Field(slot) = operand { Some(*slot) } else { None }).collect()
}

/// Returns `None` for a field that usual requests have, such as the name of a route. Most API keys have no name.
fn absence_warning(field: &ConditionField) -> Option<String> {
    let test = match field {
        ConditionField::Shared(_) => format!("has({field})"),
        ConditionField::Header(_) | ConditionField::Query(_) | ConditionField::Sni => format!("{field} != null"),
        ConditionField::Credential(EntityMember::Name) => format!("{field} != null"),
        _ if field.is_list() => format!("{field} != null"),
        _ => return None,
    };
    Some(format!("the condition fails with status 500 where {field} is absent: test {test} before you use it"))
}
