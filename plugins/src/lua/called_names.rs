//! Finds the functions of `kong` and `ngx` that Lua code calls, so that unknown ones are refused when a plugin is
//! written.
//!
//! The search reads the text without running it. It skips calls through other variables, and all calls of a name that
//! the code declares itself.

/// The globals whose functions are found.
const ROOTS: [&str; 2] = ["kong", "ngx"];

/// A part of Lua code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Token<'c> {
    /// A name or a keyword.
    Name(&'c str),
    /// A string, of which the content does not matter.
    Text,
    /// A single character of an operator, a number, or a bracket.
    Symbol(u8),
}

/// Returns the full names of the functions that the code calls, such as `kong.request.get_path`, and of the objects
/// whose methods it calls.
pub(super) fn called_names(code: &str) -> Vec<String> {
    let tokens = tokens(code);
    let mut called = Vec::new();
    for (position, token) in tokens.iter().enumerate() {
        let Token::Name(root) = *token else { continue };
        let is_member = position > 0 && matches!(tokens[position - 1], Token::Symbol(b'.' | b':'));
        if !ROOTS.contains(&root) || is_member || is_declared(&tokens, root) {
            continue;
        }
        let mut name = root.to_owned();
        let mut rest = &tokens[position + 1..];
        while let [Token::Symbol(b'.'), Token::Name(member), ..] = rest {
            name = format!("{name}.{member}");
            rest = &rest[2..];
        }
        if let [Token::Symbol(b'(' | b'{' | b':') | Token::Text, ..] = rest {
            called.push(name);
        }
    }
    called
}

/// Whether the code declares `name` as a local variable or as a parameter. `local kong = kong` does not count.
fn is_declared(tokens: &[Token<'_>], name: &str) -> bool {
    let name = Token::Name(name);
    let is_local = tokens.windows(4).any(|tokens| {
        tokens[0] == Token::Name("local") && tokens[1] == name && tokens[2..] != [Token::Symbol(b'='), name]
    });
    let mut functions = tokens.split(|token| *token == Token::Name("function")).skip(1);
    is_local
        || functions.any(|rest| rest.iter().take_while(|token| **token != Token::Symbol(b')')).any(|it| *it == name))
}

/// Splits code into its tokens, without comments.
fn tokens(code: &str) -> Vec<Token<'_>> {
    let (bytes, mut tokens, mut at) = (code.as_bytes(), Vec::new(), 0);
    while let Some(&byte) = bytes.get(at) {
        let rest = &bytes[at..];
        let long_text = long_bracket(rest);
        at += match byte {
            b'-' if rest.starts_with(b"--") => 2 + long_bracket(&rest[2..]).unwrap_or_else(|| line_len(&rest[2..])),
            b'[' if long_text.is_some() => {
                tokens.push(Token::Text);
                long_text.unwrap_or_default()
            }
            b'"' | b'\'' => {
                tokens.push(Token::Text);
                quoted_len(rest, byte)
            }
            byte if is_name_byte(byte) => {
                let len = rest.iter().take_while(|byte| is_name_byte(**byte)).count();
                tokens.push(Token::Name(&code[at..at + len]));
                len
            }
            byte if byte.is_ascii_whitespace() => 1,
            byte => {
                tokens.push(Token::Symbol(byte));
                1
            }
        };
    }
    tokens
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn called_functions_of_kong_and_ngx_are_found() {
        let check = |code: &str, expected: &[&str]| assert_eq!(called_names(code), expected, "{code}");
        check("kong.response.exit(200, kong.request.get_path())", &["kong.response.exit", "kong.request.get_path"]);
        check("ngx . say 'a' ngx.say{} kong.log [[x]]", &["ngx.say", "ngx.say", "kong.log"]);
        check("if kong.cache then ngx.var.x = kong.version end", &[]);
        check("ngx.socket.tcp():connect(a.kong.b(), a:kong())", &["ngx.socket.tcp"]);
        check("ngx.shared.x:get('a')", &["ngx.shared.x"]);
        check("-- kong.a()\n--[[ kong.b() ]] x = 'kong.c()' .. [=[ kong.d() ]] ]=] .. \"\\\"kong.e()\"", &[]);
        check("local kong = kong kong.a()", &["kong.a"]);
        check("local kong = other kong.a() ngx.b()", &["ngx.b"]);
        check("local function f(a, kong) kong.a() end", &[]);
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(code in "(kong|ngx|function|local|\\PC|[-\\[\\]='\"\\\\.(]){0,40}") {
            called_names(&code);
        }
    }
}
