//! Estimates the size of a pattern that is compiled as it is written, with all characters of its Unicode classes.

use fancy_regex::Expr;
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind};

/// Bytes for a state of an NFA, with its transitions.
const STATE_BYTES: usize = 64;
/// Bytes for the states that read the encodings of a class beyond ASCII, and those that each of its ranges adds.
const WIDE_CLASS_BYTES: usize = 2 << 10;
const RANGE_BYTES: usize = 96;
/// Bytes of the engines and of the first search caches for each part that `fancy_regex` passes to the linear engine.
const DELEGATE_BYTES: usize = 12 << 10;
/// The one-pass DFA of a part with groups takes this many times the size of its NFA, up to the maximum.
const ONE_PASS_FACTOR: usize = 6;
const ONE_PASS_BYTES_MAX: usize = 1 << 20;

/// Returns an estimate in bytes that is rather too high.
pub(super) fn of_linear(pattern: &Hir) -> usize {
    let own = match pattern.kind() {
        HirKind::Literal(literal) => STATE_BYTES * literal.0.len(),
        HirKind::Class(Class::Unicode(class)) if !class.is_ascii() => {
            WIDE_CLASS_BYTES + RANGE_BYTES * class.ranges().len()
        }
        HirKind::Class(Class::Unicode(class)) => STATE_BYTES + 8 * class.ranges().len(),
        HirKind::Class(Class::Bytes(class)) => STATE_BYTES + 8 * class.ranges().len(),
        _ => STATE_BYTES,
    };
    let once = pattern.kind().subs().iter().map(of_linear).fold(own, usize::saturating_add);
    match pattern.kind() {
        HirKind::Repetition(repetition) => {
            once.saturating_mul(repetition.max.unwrap_or(repetition.min).max(1) as usize)
        }
        _ => once,
    }
}

/// Returns the bytes of one `fancy_regex::Regex`.
pub(super) fn of_backtracking(pattern: &str) -> usize {
    let parts = Expr::parse_tree(pattern).map_or(0, |tree| of_part(&tree.expr));
    parts.saturating_add(DELEGATE_BYTES)
}

fn of_part(part: &Expr) -> usize {
    match part {
        Expr::Literal { val, .. } => STATE_BYTES * val.len(),
        Expr::Any { .. } => WIDE_CLASS_BYTES,
        Expr::Delegate { inner, .. } => ParserBuilder::new().build().parse(inner).map_or(0, |class| of_linear(&class)),
        Expr::Concat(parts) | Expr::Alt(parts) => parts.iter().map(of_part).fold(0, usize::saturating_add),
        Expr::Repeat { child, lo, hi, .. } => {
            let copies = if *hi == usize::MAX { *lo } else { *hi };
            of_part(child).saturating_mul(copies.max(1))
        }
        Expr::Group(child) => {
            let bytes = of_part(child);
            bytes.saturating_add(bytes.saturating_mul(ONE_PASS_FACTOR).min(ONE_PASS_BYTES_MAX))
        }
        Expr::LookAround(child, _) | Expr::AtomicGroup(child) => of_part(child).saturating_add(DELEGATE_BYTES),
        Expr::Conditional { condition, true_branch, false_branch } => {
            let parts = [condition, true_branch, false_branch].map(|part| of_part(part));
            parts.into_iter().fold(DELEGATE_BYTES, usize::saturating_add)
        }
        _ => STATE_BYTES,
    }
}
