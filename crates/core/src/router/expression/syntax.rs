//! Parser of the expression language. It returns a tree of comparisons without types.
//!
//! The parser is recursive only for parentheses, whose depth is limited. Errors have the form of Kong's parser: the
//! line, the column and the names of the elements that could follow.

use std::net::IpAddr;

use ipnet::IpNet;

/// Maximum length of an expression in bytes. The longest ones that Kong's ingress controller writes have some thousand
/// bytes.
pub(crate) const LENGTH_MAX: usize = 64 << 10;
/// Maximum depth of parentheses, which bounds the recursion of the parser and of each evaluation.
const DEPTH_MAX: usize = 64;
/// Maximum number of functions around one field.
const FUNCTIONS_MAX: usize = 8;
/// Maximum length in bytes of an error text, as in Kong.
const ERROR_BYTES_MAX: usize = 4096;

/// Elements that can follow a complete term, in the words of Kong's parser.
const AFTER_EXPRESSION: &str = "EOI, and_op, or or_op";

/// The syntax tree of an expression.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SyntaxNode {
    /// Operands of `&&`, at least two.
    And(Vec<SyntaxNode>),
    /// Operands of `||`, at least two.
    Or(Vec<SyntaxNode>),
    Not(Box<SyntaxNode>),
    Comparison(Comparison),
}

/// A field, an operator and a literal: `lower(http.path) ^= "/a"`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Comparison {
    /// Names of the functions around the field, the outermost first.
    pub functions: Vec<String>,
    pub field: String,
    pub operator: Operator,
    pub literal: SyntaxLiteral,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
    /// `~`: the regular expression matches a part of the value.
    Matches,
    StartsWith,
    EndsWith,
    GreaterOrEqual,
    Greater,
    LessOrEqual,
    Less,
    In,
    NotIn,
    Contains,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SyntaxLiteral {
    Text(String),
    Number(i64),
    Address(IpAddr),
    Network(IpNet),
}

/// Operators with their texts. The first text that matches is taken, so `>=` comes before `>`.
const OPERATORS: [(&str, Operator); 12] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("~", Operator::Matches),
    ("^=", Operator::StartsWith),
    ("=^", Operator::EndsWith),
    (">=", Operator::GreaterOrEqual),
    (">", Operator::Greater),
    ("<=", Operator::LessOrEqual),
    ("<", Operator::Less),
    ("in", Operator::In),
    ("not in", Operator::NotIn),
    ("contains", Operator::Contains),
];

/// Parses an expression. The error is the text after `Router Expression failed validation: `.
pub(crate) fn parse(text: &str) -> Result<SyntaxNode, String> {
    if text.len() > LENGTH_MAX {
        return Err(format!("the expression has {} bytes, the maximum is {LENGTH_MAX}", text.len()));
    }
    let mut parser = Parser { text, at: 0, depth: 0 };
    let node = parser.conjunction()?;
    if parser.at < text.len() { Err(parser.expected(AFTER_EXPRESSION)) } else { Ok(node) }
}

struct Parser<'t> {
    text: &'t str,
    /// Position of the next byte.
    at: usize,
    /// Number of open parentheses.
    depth: usize,
}

impl<'t> Parser<'t> {
    fn conjunction(&mut self) -> Result<SyntaxNode, String> {
        let first = self.disjunction()?;
        let mut nodes = vec![first];
        while self.take("&&") {
            nodes.push(self.disjunction()?);
        }
        Ok(only_or(nodes, SyntaxNode::And))
    }

    fn disjunction(&mut self) -> Result<SyntaxNode, String> {
        let first = self.term()?;
        let mut nodes = vec![first];
        while self.take("||") {
            nodes.push(self.term()?);
        }
        Ok(only_or(nodes, SyntaxNode::Or))
    }

    /// Parses a comparison or an expression in parentheses, and the blanks around it.
    fn term(&mut self) -> Result<SyntaxNode, String> {
        self.skip_blanks();
        let start = self.at;
        let negated = self.take("!");
        self.skip_blanks();
        if !self.take("(") {
            if negated {
                self.at = start;
                return Err(self.expected("term"));
            }
            return self.comparison().map(SyntaxNode::Comparison);
        }
        if self.depth == DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} nested parentheses"));
        }
        self.depth += 1;
        let node = self.conjunction()?;
        self.depth -= 1;
        if !self.take(")") {
            return Err(self.expected("and_op or or_op"));
        }
        self.skip_blanks();
        Ok(if negated { SyntaxNode::Not(Box::new(node)) } else { node })
    }

    fn comparison(&mut self) -> Result<Comparison, String> {
        let mut field = self.identifier().ok_or_else(|| self.expected("term"))?;
        let mut functions = Vec::new();
        self.skip_blanks();
        while self.take("(") {
            if functions.len() == FUNCTIONS_MAX {
                return Err(format!("more than {FUNCTIONS_MAX} nested functions"));
            }
            self.skip_blanks();
            let inner = self.identifier().ok_or_else(|| self.expected("lhs"))?;
            functions.push(std::mem::replace(&mut field, inner).to_owned());
            self.skip_blanks();
        }
        for _ in &functions {
            if !self.take(")") {
                return Err(self.expected("transform_func"));
            }
            self.skip_blanks();
        }
        let operator = OPERATORS.iter().find(|(text, _)| self.take(text)).map(|(_, operator)| *operator);
        let operator = operator.ok_or_else(|| self.expected("binary_operator"))?;
        self.skip_blanks();
        let literal = self.literal()?;
        self.skip_blanks();
        Ok(Comparison { functions, field: field.to_owned(), operator, literal })
    }

    fn identifier(&mut self) -> Option<&'t str> {
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'.';
        if !self.rest().starts_with(|first: char| first.is_ascii_alphabetic()) {
            return None;
        }
        Some(self.take_while(is_part))
    }

    fn literal(&mut self) -> Result<SyntaxLiteral, String> {
        if self.take("\"") {
            return self.string().map(SyntaxLiteral::Text);
        }
        if self.take("r#\"") {
            let Some(len) = self.rest().find("\"#") else {
                self.at = self.text.len();
                return Err(self.expected("rawstr_char"));
            };
            let raw = &self.rest()[..len];
            self.at += len + 2;
            return Ok(SyntaxLiteral::Text(raw.to_owned()));
        }
        if let Some(address) = self.address() {
            return address;
        }
        self.number()
    }

    /// Parses the rest of a string after its opening quotation mark.
    fn string(&mut self) -> Result<String, String> {
        let mut value = String::new();
        loop {
            let part = self.rest().find(['"', '\\']).map(|len| &self.rest()[..len]);
            let Some(part) = part else {
                self.at = self.text.len();
                return Err(self.expected("str_char or str_esc"));
            };
            value.push_str(part);
            self.at += part.len();
            if self.take("\"") {
                return Ok(value);
            }
            let escaped = match self.rest().as_bytes().get(1) {
                Some(b'"') => '"',
                Some(b'\\') => '\\',
                Some(b'n') => '\n',
                Some(b'r') => '\r',
                Some(b't') => '\t',
                _ => return Err(self.expected("str_char or str_esc")),
            };
            value.push(escaped);
            self.at += 2;
        }
    }

    /// Parses an IP address, or a network such as `10.0.0.0/8`. `None` if the next token is no address.
    fn address(&mut self) -> Option<Result<SyntaxLiteral, String>> {
        let run = |is_part: fn(u8) -> bool| {
            let rest = self.rest();
            &rest[..rest.bytes().take_while(|byte| is_part(*byte)).count()]
        };
        let v4 = run(|byte| byte.is_ascii_digit() || byte == b'.');
        let v6 = run(|byte| byte.is_ascii_hexdigit() || byte == b':');
        let text = if v6.contains(':') {
            v6
        } else if v4.bytes().filter(|byte| *byte == b'.').count() == 3 {
            v4
        } else {
            return None;
        };
        self.at += text.len();
        let prefix = self.rest().strip_prefix('/').map(|rest| rest.bytes().take_while(u8::is_ascii_digit).count());
        let address: IpAddr = match text.parse() {
            Ok(address) => address,
            Err(_) => return Some(Err(format!("invalid IP address: {text}"))),
        };
        let Some(digits) = prefix.filter(|digits| *digits > 0) else {
            return Some(Ok(SyntaxLiteral::Address(address)));
        };
        let length = &self.rest()[1..=digits];
        self.at += digits + 1;
        let network = length.parse().ok().and_then(|length| IpNet::new(address, length).ok());
        Some(match network {
            None => Err(format!("invalid length for network: {text}/{length}")),
            Some(network) if network.network() != address => Err("host part of address was not zero".to_owned()),
            Some(network) => Ok(SyntaxLiteral::Network(network)),
        })
    }

    fn number(&mut self) -> Result<SyntaxLiteral, String> {
        let start = self.at;
        let is_negative = self.take("-");
        let (radix, digits) = if self.take("0x") {
            (16, self.take_while(|byte| byte.is_ascii_hexdigit()))
        } else {
            let digits = self.take_while(|byte| byte.is_ascii_digit());
            let is_octal = digits.len() > 1 && digits.starts_with('0') && digits.bytes().all(|digit| digit < b'8');
            (if is_octal { 8 } else { 10 }, digits)
        };
        if digits.is_empty() {
            self.at = start;
            return Err(self.expected("rhs"));
        }
        let magnitude = i64::from_str_radix(digits, radix).map_err(|error| error.to_string())?;
        Ok(SyntaxLiteral::Number(if is_negative { -magnitude } else { magnitude }))
    }

    fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    /// Skips `token` if the text continues with it. Returns whether it was skipped.
    fn take(&mut self, token: &str) -> bool {
        let found = self.rest().starts_with(token);
        self.at += if found { token.len() } else { 0 };
        found
    }

    /// Takes ASCII characters while `is_part` accepts them.
    fn take_while(&mut self, is_part: impl Fn(u8) -> bool) -> &'t str {
        let rest = self.rest();
        let len = rest.bytes().take_while(|byte| byte.is_ascii() && is_part(*byte)).count();
        self.at += len;
        &rest[..len]
    }

    fn skip_blanks(&mut self) {
        self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'));
    }

    /// Returns the error text for the current position, with the line that contains it.
    fn expected(&self, what: &str) -> String {
        let before = &self.text[..self.at];
        let start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let row = before.matches('\n').count() + 1;
        let line = self.text[start..].lines().next().unwrap_or_default();
        let column = before[start..].chars().count();
        let margin = " ".repeat(row.to_string().len());
        let mark = " ".repeat(column);
        let column = column + 1;
        let mut text = format!(
            "{margin}--> {row}:{column}\n{margin} |\n{row} | {line}\n{margin} | {mark}^---\n{margin} |\n{margin} = \
             expected {what}"
        );
        text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
        text
    }
}

/// Returns the node if there is one, else joins all.
fn only_or(mut nodes: Vec<SyntaxNode>, join: fn(Vec<SyntaxNode>) -> SyntaxNode) -> SyntaxNode {
    match nodes.pop() {
        Some(only) if nodes.is_empty() => only,
        last => {
            nodes.extend(last);
            join(nodes)
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Returns the structure of a tree, with the literals as names of the comparisons.
    fn shape(node: &SyntaxNode) -> String {
        let join = |nodes: &[SyntaxNode], operator| nodes.iter().map(shape).collect::<Vec<_>>().join(operator);
        match node {
            SyntaxNode::And(nodes) => format!("({})", join(nodes, " & ")),
            SyntaxNode::Or(nodes) => format!("({})", join(nodes, " | ")),
            SyntaxNode::Not(node) => format!("!{}", shape(node)),
            SyntaxNode::Comparison(comparison) => match &comparison.literal {
                SyntaxLiteral::Number(number) => number.to_string(),
                other => panic!("{other:?}"),
            },
        }
    }

    #[test]
    fn or_binds_tighter_than_and() {
        for (text, expected) in [
            ("a==1 && a==2 || a==3", "(1 & (2 | 3))"),
            ("a==1||a==2&&a==3||a==4", "((1 | 2) & (3 | 4))"),
            ("(a==1 && a==2) || a==3", "((1 & 2) | 3)"),
            ("! ( a == 1 ) && a == 2", "(!1 & 2)"),
            ("((a==1))", "1"),
        ] {
            assert_eq!(shape(&parse(text).unwrap()), expected, "{text}");
        }
    }

    #[test]
    fn literals_have_the_types_of_kong() {
        let address = |text: &str| SyntaxLiteral::Address(text.parse().unwrap());
        let network = |text: &str| SyntaxLiteral::Network(text.parse().unwrap());
        for (text, expected) in [
            (r#""a\"\\\n""#, SyntaxLiteral::Text("a\"\\\n".to_owned())),
            (r##"r#"^/\d"b"#"##, SyntaxLiteral::Text(r#"^/\d"b"#.to_owned())),
            ("-0x1F", SyntaxLiteral::Number(-31)),
            ("010", SyntaxLiteral::Number(8)),
            ("08", SyntaxLiteral::Number(8)),
            ("0", SyntaxLiteral::Number(0)),
            ("10.0.0.1", address("10.0.0.1")),
            ("10.0.0.0/8", network("10.0.0.0/8")),
            ("::1", address("::1")),
            ("fd00::/8", network("fd00::/8")),
        ] {
            let SyntaxNode::Comparison(comparison) = parse(&format!("a.b == {text} ")).unwrap() else { panic!() };
            assert_eq!(comparison.literal, expected, "{text}");
        }
        let SyntaxNode::Comparison(comparison) = parse("any( lower (a))not in 1").unwrap() else { panic!() };
        assert_eq!((comparison.functions, comparison.operator), (vec!["any".into(), "lower".into()], Operator::NotIn));
    }

    #[test]
    fn errors_name_the_position_and_what_could_follow() {
        for (text, row, column, expected) in [
            ("", 1, 1, "term"),
            ("! a == 1", 1, 1, "term"),
            ("a == 1 || ! b == 2", 1, 11, "term"),
            ("a = 1", 1, 3, "binary_operator"),
            ("a == 1 &&\n  b notin 1", 2, 5, "binary_operator"),
            ("a == x", 1, 6, "rhs"),
            ("a == 1 b", 1, 8, "EOI, and_op, or or_op"),
            ("(a == 1", 1, 8, "and_op or or_op"),
            (r#"a == "\x""#, 1, 7, "str_char or str_esc"),
        ] {
            let line = text.lines().nth(row - 1).unwrap_or_default();
            let mark = " ".repeat(column - 1);
            let report =
                format!(" --> {row}:{column}\n  |\n{row} | {line}\n  | {mark}^---\n  |\n  = expected {expected}");
            assert_eq!(parse(text).unwrap_err(), report, "{text}");
        }
    }

    #[test]
    fn excessive_sizes_and_invalid_addresses_are_errors() {
        let nested = |depth: usize| format!("{}a == 1{}", "(".repeat(depth), ")".repeat(depth));
        assert!(parse(&nested(DEPTH_MAX)).is_ok());
        for text in [
            nested(DEPTH_MAX + 1),
            nested(100_000),
            format!("{}a == 1", "f(".repeat(FUNCTIONS_MAX + 1)),
            "a == 1 &&".repeat(LENGTH_MAX),
            "a == -9223372036854775808".to_owned(),
            "a == 1.2.3.4/16".to_owned(),
            "a == 1.2.3.0/33".to_owned(),
            "a == 1.2.3.999".to_owned(),
        ] {
            assert!(parse(&text).is_err(), "{}", &text[..text.len().min(80)]);
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_parsed_without_a_panic(text in r#"(\PC|[ ()!&|"\\=<>~^#]|a|any\(|net.src.ip|==|&& | \|\| |r#"|1|é){0,40}"#) {
            let _ = parse(&text);
        }
    }
}
