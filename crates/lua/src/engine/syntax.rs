//! Checks the syntax of Lua code in plugin configs, without running it.

use mlua::Lua;
use mlua::chunk::ChunkMode;

thread_local! {
    /// A state that only compiles.
    static COMPILER: Lua = Lua::new();
}

pub(crate) fn check_syntax(code: &str, name: &str) -> Result<(), String> {
    let chunk = |lua: &Lua| lua.load(code).set_name(name).set_mode(ChunkMode::Text).into_function().map(drop);
    COMPILER.with(chunk).map_err(|error| match error {
        mlua::Error::SyntaxError { message, .. } => message,
        other => other.to_string(),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(code: &str) -> Result<(), String> {
        check_syntax(code, code)
    }

    #[test]
    fn the_syntax_of_luajit_is_accepted() {
        for code in [
            "",
            "kong.log.err('x') -- comment\nkong.response.exit(403, { message = 'no', [1] = 2; 3, })",
            "goto done ::done:: ; local a = 1",
            "return 0x1F + 1e-3 + 10ULL",
        ] {
            assert_eq!(check(code), Ok(()), "{code}");
        }
    }

    #[test]
    fn errors_name_the_code_and_the_line() {
        let expected = "[string \"this is not lua\"]:1: '=' expected near 'is'";
        assert_eq!(check("this is not lua"), Err(expected.to_owned()));
        let error = check("if a then\nb()").unwrap_err();
        assert_eq!(error, "[string \"if a then...\"]:2: 'end' expected (to close 'if' at line 1) near '<eof>'");
        assert!(check_syntax("x y", "TMP").is_err_and(|error| error.starts_with("[string \"TMP\"]:1:")));
        assert!(check("\x1bLJ\x02").is_err_and(|error| error.contains("binary")), "{:?}", check("\x1bLJ\x02"));
    }

    #[test]
    fn nesting_is_limited() {
        for code in
            ["x=".to_owned() + &"(".repeat(100_000), "do ".repeat(100_000), "x=".to_owned() + &"{".repeat(100_000)]
        {
            let error = check(&code).unwrap_err();
            assert!(error.len() < 200, "{error}");
        }
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "\\PC{0,40}|[\u{0}-\u{ff}]{0,40}") {
            let _ = check(&text);
        }
    }
}
