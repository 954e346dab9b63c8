//! The usual expressions of templates, which need no Lua: a field of the request, such as `headers["x-id"]`, with an
//! optional default, as in `query_params.page or "1"`. They have the same values as in Lua.

use http::HeaderName;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::values::parameter::arguments;

/// A field of the request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FieldExpression {
    source: FieldSource,
    /// The value if the request does not have the field.
    default: Box<str>,
}

#[derive(Debug, PartialEq, Eq)]
enum FieldSource {
    /// The names under which the header is found, in order.
    Header(Box<[HeaderName]>),
    QueryArgument(Box<str>),
    /// A capture group of the route's path.
    NamedCapture(Box<str>),
    NumberedCapture(usize),
}

/// The member of a table: `.name`, `["name"]` or `[1]`.
enum Member<'c> {
    Name(&'c str),
    Number(usize),
}

impl FieldExpression {
    /// Parses an expression. Returns `None` if it has another form.
    pub(super) fn parse(code: &str) -> Option<Self> {
        let code = code.trim_ascii();
        let table_len = code.find(['.', '['])?;
        let (member, rest) = member(&code[table_len..])?;
        let source = match (&code[..table_len], member) {
            ("headers", Member::Name(name)) => FieldSource::Header(header_names(name)),
            ("query_params", Member::Name(name)) => FieldSource::QueryArgument(name.into()),
            ("uri_captures", Member::Name(name)) => FieldSource::NamedCapture(name.into()),
            ("uri_captures", Member::Number(number)) => FieldSource::NumberedCapture(number),
            _ => return None,
        };
        let default = match rest.trim_ascii_start() {
            "" => "",
            rest => {
                let (text, rest) = quoted(rest.strip_prefix("or")?.trim_ascii_start())?;
                if rest.is_empty() { text } else { return None }
            }
        };
        Some(Self { source, default: default.into() })
    }

    /// Returns the text for one request. Several values are joined by `, `.
    pub(super) fn render(&self, exchange: &Exchange<'_>) -> Vec<u8> {
        let found = match &self.source {
            FieldSource::Header(names) => names
                .iter()
                .find_map(|name| joined(exchange.header_values(name).map(|value| value.as_bytes().to_vec()))),
            FieldSource::QueryArgument(name) => {
                let values = arguments(exchange.query()).filter(|(found, _)| **found == *name.as_bytes());
                joined(values.map(|(_, value)| value.map_or_else(|| b"true".to_vec(), |value| value.into_owned())))
            }
            FieldSource::NamedCapture(name) => {
                exchange.details.captures().and_then(|all| all.by_name(name)).map(Vec::from)
            }
            FieldSource::NumberedCapture(number) => {
                exchange.details.captures().and_then(|all| all.by_number(*number)).map(Vec::from)
            }
        };
        found.unwrap_or_else(|| self.default.as_bytes().to_vec())
    }
}

/// Returns the values joined by `, `, or `None` if there are none.
fn joined(mut values: impl Iterator<Item = Vec<u8>>) -> Option<Vec<u8>> {
    let mut text = values.next()?;
    for value in values {
        text.extend_from_slice(b", ");
        text.extend_from_slice(&value);
    }
    Some(text)
}

/// Returns the names under which a header is found: the name itself if it is in lower case, and the name in lower case
/// with `-` in place of `_`.
fn header_names(name: &str) -> Box<[HeaderName]> {
    let own = (!name.bytes().any(|byte| byte.is_ascii_uppercase())).then(|| name.to_owned());
    let usual = name.to_ascii_lowercase().replace('_', "-");
    own.into_iter().filter(|own| *own != usual).chain([usual.clone()]).filter_map(|name| name.parse().ok()).collect()
}

/// Parses the access to a member of a table at the start of `code`. Returns it and the rest of the code.
fn member(code: &str) -> Option<(Member<'_>, &str)> {
    if let Some(rest) = code.strip_prefix('.') {
        let len = rest.find(|found: char| !found.is_ascii_alphanumeric() && found != '_').unwrap_or(rest.len());
        let is_name = rest.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
        return (is_name && !KEYWORDS.contains(&&rest[..len])).then(|| (Member::Name(&rest[..len]), &rest[len..]));
    }
    let inner = code.strip_prefix('[')?.trim_ascii_start();
    let (member, rest) = match quoted(inner) {
        Some((name, rest)) => (Member::Name(name), rest),
        None => {
            let len = inner.find(|found: char| !found.is_ascii_digit())?;
            (Member::Number(inner[..len].parse().ok()?), inner[len..].trim_ascii_start())
        }
    };
    Some((member, rest.strip_prefix(']')?))
}

/// Words of Lua that are no names.
const KEYWORDS: [&str; 22] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "goto", "if", "in", "local", "nil",
    "not", "or", "repeat", "return", "then", "true", "until", "while",
];

/// Parses a string without escapes at the start of `code`. Returns its text and the rest of the code, without spaces in
/// between.
fn quoted(code: &str) -> Option<(&str, &str)> {
    let quote = code.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let (text, rest) = code[1..].split_once(quote)?;
    let is_plain = !text.bytes().any(|byte| matches!(byte, b'\\' | b'\n' | b'\r'));
    is_plain.then(|| (text, rest.trim_ascii_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fields_with_an_optional_default_need_no_lua() {
        for code in [
            "headers.host",
            " headers[ 'x-id' ] ",
            "headers['x'] or \"none\"",
            "query_params.a or ''",
            "uri_captures[1]",
            "uri_captures.id",
        ] {
            assert!(FieldExpression::parse(code).is_some(), "{code}");
        }
        for code in [
            "headers",
            "headers[1]",
            "headers.a.b",
            "headers.end",
            "shared.x",
            "headers.a or b",
            "headers.a or 'b' or 'c'",
            "headers.a and 'b'",
            "headers['a\\n']",
            "headers.1",
            "headers.a or 'b",
            "#headers.a",
        ] {
            assert!(FieldExpression::parse(code).is_none(), "{code}");
        }
    }
}
