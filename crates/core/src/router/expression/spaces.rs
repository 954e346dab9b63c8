//! Warns of the comparisons of an expression in which a `+` has become a space.

use tidegate_entity::syntax::lost_plus::{self, PatternSubject};

use crate::router::expression::syntax::{self, Comparison, Operator, SyntaxLiteral, SyntaxNode};

/// The beginnings of the names of the fields whose values have no spaces, or hardly ever.
const WITHOUT_SPACES: [&str; 4] = ["http.path", "http.host", "http.method", "tls.sni"];

/// Returns the warning about the first such comparison.
pub(crate) fn warning(expression: &str) -> Option<String> {
    of_node(&syntax::parse(expression).ok()?)
}

fn of_node(node: &SyntaxNode) -> Option<String> {
    match node {
        SyntaxNode::And(nodes) | SyntaxNode::Or(nodes) => nodes.iter().find_map(of_node),
        SyntaxNode::Not(node) => of_node(node),
        SyntaxNode::Comparison(comparison) => of_comparison(comparison),
    }
}

fn of_comparison(Comparison { field, operator, literal, .. }: &Comparison) -> Option<String> {
    let SyntaxLiteral::Text(text) = literal else { return None };
    let lacks_spaces = WITHOUT_SPACES.iter().any(|start| field.starts_with(start));
    if *operator == Operator::Matches {
        let subject = if lacks_spaces { PatternSubject::WithoutSpaces } else { PatternSubject::FreeText };
        return Some(format!("the regular expression '{text}' for {field} {}", lost_plus::of_regex(text, subject)?));
    }
    (lacks_spaces && text.contains(' ')).then(|| {
        format!(
            "the text '{text}' for {field} has a space: {}; for a real space, write a regular expression with [ ]",
            lost_plus::TEXT_ADVICE
        )
    })
}
