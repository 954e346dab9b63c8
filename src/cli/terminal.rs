//! Output of commands on the terminal.

use std::io::{self, IsTerminal, Write};

use serde_json::Value;

/// Prints to stdout. Errors are ignored, since the reader may have closed the pipe.
pub(crate) fn print(text: &str) {
    let _ = io::stdout().write_all(text.as_bytes());
}

/// Prints to stderr. Errors are ignored, since the reader may have closed the pipe.
pub(crate) fn print_error(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}

/// Returns a text without control characters, which could manipulate the terminal, or `-` if the value is no text.
pub(crate) fn printable(value: &Value) -> String {
    value.as_str().unwrap_or("-").chars().filter(|character| !character.is_control()).collect()
}

/// Whether the output of the program goes to a terminal.
pub(crate) fn is_terminal() -> bool {
    io::stdout().is_terminal()
}
