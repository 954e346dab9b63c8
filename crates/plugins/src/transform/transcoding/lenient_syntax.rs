//! Rewrites the text of a `.proto` file that Kong accepts and the parser rejects. Lines keep their numbers.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::{Captures, Regex};

/// Replaces the slashes of imports, because the parser rejects the segments `.` and `..`.
pub(super) const HIDDEN_SLASH: &str = "|";

/// Comments and strings are tokens, so that their content is skipped.
static TOKEN: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let pattern = r#"(?x)
        //.* | (?s:/\*.*?\*/) | "(?:\\.|[^"\\\n])*" | '(?:\\.|[^'\\\n])*'
        | (?<import> \bimport \s* (?:public|weak)? \s* ["'] [^"'\n]* ["'] )
        | (?<option> \boption \s* \( [\w.\s]+ \) [\w.]* \s* = \s* \{ )
        | (?<proto3> \bsyntax \s* = \s* ["']proto3["'] )
        | (?<required> \brequired \s+ [\w.]+ \s+ \w+ \s* = )
        | \{ | \} (?:\s*;)?"#;
    Regex::new(pattern).ok()
});

/// Hides the slashes of imports, and mends two mistakes of Kong's own examples: no semicolon after an option in braces,
/// and the label `required` in proto3.
pub(super) fn rewrite(text: &str) -> Cow<'_, str> {
    let Some(tokens) = &*TOKEN else { return text.into() };
    // Number of open braces in the value of an option.
    let mut depth = 0_usize;
    let mut is_proto3 = false;
    tokens.replace_all(text, |token: &Captures<'_>| {
        let text = &token[0];
        if token.name("import").is_some() {
            return text.replace('/', HIDDEN_SLASH);
        }
        is_proto3 |= token.name("proto3").is_some();
        if is_proto3 && token.name("required").is_some() {
            return text.replacen("required", "        ", 1);
        }
        if token.name("option").is_some() || (depth > 0 && text == "{") {
            depth += 1;
        } else if depth > 0 && text.starts_with('}') {
            depth -= 1;
            if depth == 0 && text == "}" {
                return "};".to_owned();
            }
        }
        text.to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_imports_and_options_change() {
        assert_eq!(
            rewrite("import public '../a.proto'; // import 'b/c'"),
            "import public '..|a.proto'; // import 'b/c'"
        );
        let option = "{ option (a.b) = { c { d: '{' } /* } */ } // }\n}";
        assert_eq!(rewrite(option), option.replace("*/ }", "*/ };"));
        let complete = "option (a) = { b {} } ; message M { int32 c = 1 [(d) = { e: \"\\\"}\" }]; }";
        assert_eq!(rewrite(complete), complete);
    }

    #[test]
    fn required_is_removed_only_in_proto3() {
        let file = |syntax: &str, label: &str| format!("syntax = '{syntax}'; {label} a.B c = 1; bool required = 2;");
        assert_eq!(rewrite(&file("proto3", "required")), file("proto3", "        "));
        assert_eq!(rewrite(&file("proto2", "required")), file("proto2", "required"));
    }
}
