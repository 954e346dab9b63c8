//! Finds the blocks in which each token of Lua code stands.

use crate::usage::tokens::Token;
use crate::usage::tokens::Token::{Name, Symbol};

/// Where a token stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nesting {
    pub(crate) line: usize,
    /// False: the code runs, if ever, while its file loads.
    pub(crate) is_in_function: bool,
    /// Whether it is within an `if`.
    pub(crate) is_conditional: bool,
    /// Whether its function is the argument of a `pcall`.
    pub(super) is_protected: bool,
}

/// Returns the place of each token. `lines` has their lines.
pub(super) fn nestings(tokens: &[Token<'_>], lines: &[usize]) -> Vec<Nesting> {
    let mut current = Nesting::default();
    let mut outer = Vec::new();
    let of_token = |(at, (token, line)): (usize, (&Token<'_>, &usize))| {
        match token {
            Name(opener @ ("function" | "if" | "do" | "repeat")) => {
                outer.push(current);
                current.is_conditional |= *opener == "if";
                if *opener == "function" {
                    current.is_in_function = true;
                    current.is_protected = matches!(tokens[..at], [.., Name("pcall" | "xpcall"), Symbol(b'(')]);
                }
            }
            Name("end" | "until") => current = outer.pop().unwrap_or_default(),
            _ => {}
        }
        Nesting { line: *line, ..current }
    };
    tokens.iter().zip(lines).enumerate().map(of_token).collect()
}
