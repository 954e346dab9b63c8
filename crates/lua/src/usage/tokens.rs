//! Splits Lua code into tokens.

/// A part of Lua code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'c> {
    /// A name, a keyword or a number.
    Name(&'c str),
    /// A string, with its quotes or brackets.
    Text(&'c str),
    /// A single character of an operator or a bracket.
    Symbol(u8),
}

/// Returns the tokens of code without its comments, and the line of each.
pub(super) fn tokens(code: &str) -> (Vec<Token<'_>>, Vec<usize>) {
    let mut tokens = Vec::new();
    let mut lines = Vec::new();
    let mut at = 0;
    let mut line = 1;
    while let Some(&byte) = code.as_bytes().get(at) {
        let rest = &code.as_bytes()[at..];
        let part = |len: usize| code.get(at..at + len).unwrap_or_default();
        let text_len = if matches!(byte, b'"' | b'\'') { Some(quoted_len(rest, byte)) } else { long_bracket(rest) };
        let (token, len) = if rest.starts_with(b"--") {
            (None, 2 + long_bracket(&rest[2..]).unwrap_or_else(|| line_len(&rest[2..])))
        } else if let Some(len) = text_len {
            (Some(Token::Text(part(len))), len)
        } else if is_name_byte(byte) {
            let len = rest.iter().take_while(|byte| is_name_byte(**byte)).count();
            (Some(Token::Name(part(len))), len)
        } else {
            ((!byte.is_ascii_whitespace()).then_some(Token::Symbol(byte)), 1)
        };
        tokens.extend(token);
        lines.resize(tokens.len(), line);
        line += memchr::memchr_iter(b'\n', &rest[..len]).count();
        at += len;
    }
    (tokens, lines)
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn line_len(text: &[u8]) -> usize {
    text.iter().position(|byte| *byte == b'\n').unwrap_or(text.len())
}

/// Returns the length of a string in quotes, with its quotes.
fn quoted_len(text: &[u8], quote: u8) -> usize {
    let mut at = 1;
    while let Some(byte) = text.get(at) {
        match byte {
            b'\\' => at += 2,
            byte if *byte == quote => return at + 1,
            _ => at += 1,
        }
    }
    text.len()
}

/// Returns the length of a text in long brackets, such as `[[x]]` or `[==[x]==]`; `None` if `text` does not begin with
/// them.
fn long_bracket(text: &[u8]) -> Option<usize> {
    let level = text.strip_prefix(b"[")?.iter().take_while(|byte| **byte == b'=').count();
    let content = text[1 + level..].strip_prefix(b"[")?;
    let end = [b"]", "=".repeat(level).as_bytes(), b"]"].concat();
    let len = memchr::memmem::find(content, &end).map_or(content.len(), |at| at + end.len());
    Some(2 + level + len)
}
