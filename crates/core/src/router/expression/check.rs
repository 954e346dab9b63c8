//! Checks the fields and types of an expression: turns the syntax tree into a [`Condition`], or reports Kong's errors.
//!
//! Kong reports errors in two passes. Unknown functions and invalid regular expressions come first, wherever they are;
//! then wrong fields and types, from left to right; then positions of path segments.

use std::cmp::Ordering;

use tidegate_entity::syntax::bounded_regex::BoundedRegex;

use crate::router::condition::Condition;
use crate::router::condition::Predicate;
use crate::router::condition::ValueTest;
use crate::router::condition::field::FieldError;
use crate::router::condition::field::OperandType;
use crate::router::condition::field::RequestField;
use crate::router::expression::syntax;
use crate::router::expression::syntax::Comparison;
use crate::router::expression::syntax::Operator;
use crate::router::expression::syntax::SyntaxLiteral;
use crate::router::expression::syntax::SyntaxNode;

/// Maximum number of regular expressions in an expression. Each can take up to 10 MB of memory.
const REGEXES_MAX: usize = 100;

/// An expression whose fields, operators and types are valid.
#[derive(Debug)]
pub(crate) struct CheckedExpression {
    pub condition: Condition,
    /// The regular expressions by their number in [`ValueTest::Matches`].
    pub regexes: Vec<BoundedRegex>,
}

/// Checks the expression of a route. Routes with stream protocols have fewer fields. The error is the text after
/// `Router Expression failed validation: `.
pub fn validate(text: &str, is_stream: bool) -> Result<(), String> {
    check(text, is_stream).map(drop)
}

/// Parses and checks an expression.
pub(crate) fn check(text: &str, is_stream: bool) -> Result<CheckedExpression, String> {
    let mut checker = Checker { is_stream, regexes: Vec::new(), type_error: None, has_invalid_segments: false };
    let condition = checker.node(&syntax::parse(text)?)?;
    match (checker.type_error, condition) {
        (Some(error), _) => Err(error.to_owned()),
        (None, Some(condition)) if !checker.has_invalid_segments => {
            Ok(CheckedExpression { condition, regexes: checker.regexes })
        }
        _ => Err("illformed http.path.segments.* field".to_owned()),
    }
}

struct Checker {
    is_stream: bool,
    regexes: Vec<BoundedRegex>,
    /// The first error of the second pass.
    type_error: Option<&'static str>,
    has_invalid_segments: bool,
}

impl Checker {
    /// Returns the condition of a node. `None` if a part has an error of the second or third pass. The error is one of
    /// the first pass.
    fn node(&mut self, node: &SyntaxNode) -> Result<Option<Condition>, String> {
        Ok(match node {
            SyntaxNode::And(nodes) => self.nodes(nodes)?.map(Condition::All),
            SyntaxNode::Or(nodes) => self.nodes(nodes)?.map(Condition::Any),
            SyntaxNode::Not(node) => self.node(node)?.map(|condition| Condition::Not(Box::new(condition))),
            SyntaxNode::Comparison(comparison) => self.comparison(comparison)?.map(Condition::Predicate),
        })
    }

    fn nodes(&mut self, nodes: &[SyntaxNode]) -> Result<Option<Box<[Condition]>>, String> {
        let conditions = nodes.iter().map(|node| self.node(node)).collect::<Result<Vec<_>, _>>()?;
        Ok(conditions.into_iter().collect())
    }

    fn comparison(&mut self, comparison: &Comparison) -> Result<Option<Predicate>, String> {
        let mut any = false;
        let mut lower = false;
        for function in &comparison.functions {
            match function.as_str() {
                "any" => any = true,
                "lower" => lower = true,
                unknown => return Err(format!("unknown transformation function: {unknown}")),
            }
        }
        let regex = match (comparison.operator, &comparison.literal) {
            (Operator::Matches, SyntaxLiteral::Text(pattern)) => Some(self.regex(pattern)?),
            (Operator::Matches, _) => return Err("regex operator can only be used with String operands".to_owned()),
            _ => None,
        };
        match self.typed(comparison, lower, regex) {
            Ok((field, test)) => Ok(Some(Predicate { field, any, lower, test })),
            Err(error) => {
                self.type_error.get_or_insert(error);
                Ok(None)
            }
        }
    }

    fn regex(&mut self, pattern: &str) -> Result<ValueTest, String> {
        if self.regexes.len() == REGEXES_MAX {
            return Err(format!("more than {REGEXES_MAX} regular expressions"));
        }
        let regex = BoundedRegex::compile_unanchored(pattern)?;
        self.regexes.push(regex.clone());
        Ok(ValueTest::Matches { regex, number: self.regexes.len() - 1 })
    }

    /// Checks the types of a comparison, in Kong's order.
    fn typed(
        &mut self,
        comparison: &Comparison,
        lower: bool,
        regex: Option<ValueTest>,
    ) -> Result<(RequestField, ValueTest), &'static str> {
        let field = match RequestField::parse(&comparison.field, self.is_stream) {
            Ok(field) => field,
            Err(FieldError::Unknown) => return Err("Unknown LHS field"),
            Err(FieldError::Segments) => {
                self.has_invalid_segments = true;
                RequestField::Segments { first: 0, last: 0 }
            }
        };
        let operator = comparison.operator;
        let operand_type = field.operand_type();
        let literal_type = match comparison.literal {
            SyntaxLiteral::Text(_) => Some(OperandType::Text),
            SyntaxLiteral::Number(_) => Some(OperandType::Number),
            SyntaxLiteral::Address(_) => Some(OperandType::Address),
            SyntaxLiteral::Network(_) => None,
        };
        let has_own_check = matches!(operator, Operator::Matches | Operator::In | Operator::NotIn);
        if !has_own_check && literal_type != Some(operand_type) {
            return Err("Type mismatch between the LHS and RHS values of predicate");
        }
        if lower && operand_type != OperandType::Text {
            return Err("lower-case transformation function only supported with String type fields");
        }
        let test = match regex {
            Some(regex) if operand_type == OperandType::Text => regex,
            Some(_) => return Err("Regex operators only supports string operands"),
            None => value_test(operator, operand_type, &comparison.literal)?,
        };
        Ok((field, test))
    }
}

/// Returns the test for an operator and a literal. The caller has checked that the literal has the type of the field,
/// except for `in` and `not in`, which are checked here.
fn value_test(
    operator: Operator,
    operand_type: OperandType,
    literal: &SyntaxLiteral,
) -> Result<ValueTest, &'static str> {
    use Ordering::{Equal, Greater, Less};
    let accepted: &'static [Ordering] = match operator {
        Operator::Equal => &[Equal],
        Operator::NotEqual => &[Less, Greater],
        Operator::GreaterOrEqual => &[Greater, Equal],
        Operator::Greater => &[Greater],
        Operator::LessOrEqual => &[Less, Equal],
        Operator::Less => &[Less],
        Operator::Matches
        | Operator::StartsWith
        | Operator::EndsWith
        | Operator::In
        | Operator::NotIn
        | Operator::Contains => &[],
    };
    match (operator, literal) {
        (Operator::In | Operator::NotIn, SyntaxLiteral::Network(network)) if operand_type == OperandType::Address => {
            Ok(ValueTest::Network { inside: operator == Operator::In, network: *network })
        }
        (Operator::In | Operator::NotIn, _) => Err("In/NotIn operators only supports IP in CIDR"),
        (Operator::Equal, SyntaxLiteral::Text(text)) => Ok(ValueTest::Equal(text.as_str().into())),
        (Operator::NotEqual, SyntaxLiteral::Text(text)) => Ok(ValueTest::NotEqual(text.as_str().into())),
        (Operator::StartsWith, SyntaxLiteral::Text(text)) => Ok(ValueTest::StartsWith(text.as_str().into())),
        (Operator::EndsWith, SyntaxLiteral::Text(text)) => Ok(ValueTest::EndsWith(text.as_str().into())),
        (Operator::Contains, SyntaxLiteral::Text(text)) => Ok(ValueTest::Contains(text.as_str().into())),
        (Operator::StartsWith | Operator::EndsWith | Operator::Matches, _) => {
            Err("Regex/Prefix/Postfix operators only supports string operands")
        }
        (Operator::Contains, _) => Err("Contains operator only supports string operands"),
        (_, SyntaxLiteral::Number(number)) => Ok(ValueTest::Number { accepted, number: *number }),
        (Operator::Equal | Operator::NotEqual, SyntaxLiteral::Address(address)) => {
            Ok(ValueTest::Address { equal: operator == Operator::Equal, address: *address })
        }
        _ => Err("Greater/GreaterOrEqual/Lesser/LesserOrEqual operators only supports integer operands"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_texts_and_the_order_of_kong() {
        for (text, expected) in [
            (r#"http.path ^= "/a" && net.dst.port == 80"#, ""),
            (r#"any(lower(http.headers.x_a)) == "b""#, ""),
            ("net.src.ip in 10.0.0.0/8 && net.src.ip not in 10.1.0.0/16", ""),
            (r#"tcp.port == 80"#, "Unknown LHS field"),
            (r#"http.path == 80"#, "Type mismatch between the LHS and RHS values of predicate"),
            (r#"net.dst.port == "80""#, "Type mismatch between the LHS and RHS values of predicate"),
            ("net.src.ip == 10.0.0.0/8", "Type mismatch between the LHS and RHS values of predicate"),
            ("lower(net.dst.port) == 80", "lower-case transformation function only supported with String type fields"),
            (r#"upper(http.path) == "A""#, "unknown transformation function: upper"),
            (r#"net.dst.port ~ "8""#, "Regex operators only supports string operands"),
            ("http.path ~ 8", "regex operator can only be used with String operands"),
            ("net.src.port ^= 1", "Regex/Prefix/Postfix operators only supports string operands"),
            (
                r#"http.path > "a""#,
                "Greater/GreaterOrEqual/Lesser/LesserOrEqual operators only supports integer operands",
            ),
            ("net.src.ip in 10.0.0.1", "In/NotIn operators only supports IP in CIDR"),
            (r#"http.path in 10.0.0.0/8"#, "In/NotIn operators only supports IP in CIDR"),
            ("net.src.port contains 1", "Contains operator only supports string operands"),
            (r#"http.path.segments.2_1 == "a""#, "illformed http.path.segments.* field"),
            (r#"http.path.segments.x == "a" && x == 1"#, "Unknown LHS field"),
            (r#"x == 1 && upper(http.path) == "A""#, "unknown transformation function: upper"),
        ] {
            assert_eq!(validate(text, false).err().unwrap_or_default(), expected, "{text}");
        }
        assert!(validate(r#"http.path ~ "(""#, false).is_err());
        assert_eq!(validate(r#"http.path == "/""#, true), Err("Unknown LHS field".to_owned()));
        assert_eq!(validate(r#"tls.sni == "a" && net.src.port > 1"#, true), Ok(()));
    }

    #[test]
    fn the_number_of_regexes_is_limited() {
        let text = |count: usize| vec![r#"http.path ~ "a""#; count].join(" || ");
        assert!(validate(&text(REGEXES_MAX), false).is_ok());
        assert!(validate(&text(REGEXES_MAX + 1), false).is_err());
    }
}
