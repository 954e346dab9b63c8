//! Splits the value of an nginx directive into its arguments.

/// Returns the arguments in `text`. Blanks separate them, and a semicolon at the end is ignored. An argument in single or
/// double quotes can contain blanks. As in nginx, `\"`, `\'`, `\\`, `\t`, `\r` and `\n` are escapes, and any other
/// backslash is kept.
pub fn arguments(text: &str) -> Result<Vec<String>, String> {
    let mut rest = text.trim().trim_end_matches(';').chars().peekable();
    let mut arguments = Vec::new();
    loop {
        while rest.next_if(|next| next.is_whitespace()).is_some() {}
        if rest.peek().is_none() {
            return Ok(arguments);
        }
        let quote = rest.next_if(|next| matches!(next, '"' | '\''));
        let mut argument = String::new();
        loop {
            match (rest.next(), quote) {
                (None, Some(quote)) => return Err(format!("the closing {quote} is missing")),
                (None, None) => break,
                (Some(next), Some(quote)) if next == quote => break,
                (Some(next), None) if next.is_whitespace() => break,
                (Some('\\'), _) => argument.push(match rest.next_if(|next| "\"'\\trn".contains(*next)) {
                    Some('t') => '\t',
                    Some('r') => '\r',
                    Some('n') => '\n',
                    escaped => escaped.unwrap_or('\\'),
                }),
                (Some(next), _) => argument.push(next),
            }
        }
        arguments.push(argument);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn arguments_have_quotes_and_escapes() {
        let check = |text: &str, expected: &[&str]| assert_eq!(arguments(text).unwrap(), expected, "{text}");
        check(" ", &[]);
        check("a \t b;", &["a", "b"]);
        check(r#"'a "b"' "" "c;""#, &["a \"b\"", "", "c;"]);
        check(r#""\"$a\"\t\\" [1-6]\."#, &["\"$a\"\t\\", r"[1-6]\."]);
        assert_eq!(arguments("a 'b"), Err("the closing ' is missing".to_owned()));
    }
}
