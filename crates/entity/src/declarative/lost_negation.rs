//! Finds a condition that begins with `!` and has no quotes. YAML takes the `!` for a tag and drops it, which would turn
//! an exemption into its opposite.

use serde_saphyr::granit_parser::Parser;

use crate::kinds::plugin::CONDITION;

/// Returns the error for the first such condition of a YAML text.
pub(super) fn in_yaml(text: &str) -> Option<String> {
    // Most texts need no second parse. Only the parser can tell a key from a line of Lua code.
    if !text.split(CONDITION).skip(1).any(has_negated_value) {
        return None;
    }
    let mut events = Parser::new_from_str(text).map_while(Result::ok);
    let (_, key) = events.find(|(event, span)| {
        let rest = span.end.byte_offset().and_then(|end| text.get(end..));
        event.scalar().is_some_and(|(name, _)| name == CONDITION) && rest.is_some_and(has_negated_value)
    })?;
    let line = key.start.line();
    Some(format!("line {line}: YAML drops the ! at the start of this condition: put the condition in single quotes"))
}

/// `rest`: the text after a key. A real tag, such as `!!str` or `!Ref`, is neither empty nor a part of an expression.
fn has_negated_value(rest: &str) -> bool {
    let value = rest.trim_start_matches(['"', '\'', ' ']).strip_prefix(':').unwrap_or_default();
    let Some(tagged) = value.trim_start().strip_prefix('!') else { return false };
    let tag = tagged.split(char::is_whitespace).next().unwrap_or_default();
    tag.is_empty() || tag.contains(['.', '('])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_negation_without_quotes_is_refused() {
        for (text, is_refused) in [
            ("condition: ! http.path.startsWith('/a')", true),
            ("condition: !http.path.startsWith(\"/a\")", true),
            ("condition:\n  !(http.path in ['/a'])", true),
            ("b: {name: é, \"condition\": ! has(a.b)}", true),
            ("condition: '!has(a.b)'", false),
            ("condition: !!str true", false),
            ("condition: >\n  !has(a.b)", false),
            ("code: |\n  condition: ! a", false),
        ] {
            let error = in_yaml(&format!("a: 1\n{text}\n"));
            assert_eq!(error.is_some_and(|it| it.starts_with("line 2: ")), is_refused, "{text}");
        }
    }
}
