//! Finds the literal with which every match of an anchored regex begins, so that regexes can be indexed like prefixes.
//!
//! Uses the parser of the regex engine. The text of the pattern is not scanned directly, because alternations, classes
//! and quantifiers are easy to get wrong, and a literal that is too long would lose matches.

use regex_syntax::ParserBuilder;
use regex_syntax::hir::Hir;
use regex_syntax::hir::HirKind;
use regex_syntax::hir::Look;

/// Returns the literal at the start of every match. It is empty if there is none, or if the pattern can match elsewhere
/// than at the start of the path.
pub(crate) fn leading_literal(pattern: &str) -> Vec<u8> {
    let mut literal = Vec::new();
    if let Ok(hir) = ParserBuilder::new().utf8(false).build().parse(pattern) {
        let parts: &[Hir] = match hir.kind() {
            HirKind::Concat(parts) => parts,
            _ => &[],
        };
        if let Some((start, parts)) = parts.split_first()
            && matches!(start.kind(), HirKind::Look(Look::Start))
        {
            let _ = parts.iter().all(|part| extend(&mut literal, part));
        }
    }
    literal
}

/// Appends the literal with which `part` begins. Returns whether the literal is all that `part` matches, so that the
/// next part may be appended.
fn extend(literal: &mut Vec<u8>, part: &Hir) -> bool {
    match part.kind() {
        HirKind::Empty => true,
        HirKind::Literal(bytes) => {
            literal.extend_from_slice(&bytes.0);
            true
        }
        HirKind::Capture(capture) => extend(literal, &capture.sub),
        HirKind::Concat(parts) => parts.iter().all(|part| extend(literal, part)),
        HirKind::Repetition(repetition) if repetition.min > 0 => {
            extend(literal, &repetition.sub);
            false
        }
        HirKind::Class(_) | HirKind::Look(_) | HirKind::Repetition(_) | HirKind::Alternation(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_literal_ends_where_matches_can_differ() {
        for (pattern, expected) in [
            ("^/item/\\d+", "/item/"),
            ("^/item", "/item"),
            ("^/ab?c", "/a"),
            ("^/ab+c", "/ab"),
            ("^/a{2}b", "/a"),
            ("^/(ab)/c", "/ab/c"),
            ("^/(?<v>v1)/", "/v1/"),
            ("^/(a|b)/", "/"),
            ("^/a|/b", ""),
            ("^/a|^/ab", ""),
            ("^(?i)/a", "/"),
            ("^/(?i)ab/", "/"),
            ("^/a$", "/a"),
            ("^/a\\.b", "/a.b"),
            ("^/caf\u{e9}", "/caf\u{e9}"),
            ("^.*", ""),
            ("^(?:/a)*", ""),
            ("^(?m)/a", "/a"),
            ("^/(", ""),
        ] {
            let literal = leading_literal(pattern);
            assert_eq!(String::from_utf8_lossy(&literal), expected, "{pattern}");
        }
    }
}
