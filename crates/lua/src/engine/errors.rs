//! The texts of errors, with the file and line of the user's code.

use mlua::debug::Debug;
use mlua::{Function, Lua, Value};

use crate::engine::current::CallData;

/// The names of all built-in chunks begin with this.
pub(super) const BUILT_IN: &str = "=tidegate/";
/// Number of frames that are searched for the user's code. A match of `lpeg` can take hundreds.
const FRAMES_MAX: usize = 1_024;
/// Maximum number of calls in a traceback.
const TRACED_MAX: usize = 16;
/// What separates an error from its traceback.
pub(crate) const TRACEBACK: &str = "; stack traceback: ";

/// Returns the text of an error without the stack trace.
pub(crate) fn describe(error: &mlua::Error) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } => describe(cause),
        mlua::Error::RuntimeError(text) => text.split("\nstack traceback:").next().unwrap_or_default().to_owned(),
        mlua::Error::MemoryError(text) | mlua::Error::SyntaxError { message: text, .. } => text.clone(),
        other => other.to_string(),
    }
}

/// Returns the text of a value that code has raised as an error. Runs no Lua code.
pub(super) fn describe_value(error: &Value) -> String {
    match error {
        Value::Error(error) => describe(error),
        Value::String(text) => text.to_string_lossy(),
        Value::Integer(number) => number.to_string(),
        Value::Number(number) => number.to_string(),
        other => format!("an error of the type {}", other.type_name()),
    }
}

/// Returns `FILE:LINE` of the innermost running function that is not built in.
pub(crate) fn position(lua: &Lua) -> Option<String> {
    (0..FRAMES_MAX).map_while(|level| lua.inspect_stack(level, frame_position)).flatten().next()
}

/// Keeps the running functions of the user's code as the traceback of `error`. An error that is raised again keeps its
/// first traceback.
pub(super) fn note_traceback(lua: &Lua, call: &CallData, error: &str) {
    let of_frame = |frame: &Debug<'_>| {
        let name = frame.names().name.map(|name| format!(" in function '{name}'"));
        Some(frame_position(frame)? + &name.unwrap_or_default())
    };
    let noted = call.traceback.take().filter(|noted| noted.0 == error).unwrap_or_else(|| {
        let frames = (0..FRAMES_MAX).map_while(|level| lua.inspect_stack(level, of_frame)).flatten();
        Box::new((error.to_owned(), frames.take(TRACED_MAX).collect::<Vec<_>>().join(" < ")))
    });
    call.traceback.set(Some(noted));
}

/// Returns an error with the traceback that was kept for it, on one line.
pub(super) fn with_traceback(call: &CallData, error: String) -> String {
    match call.traceback.take().filter(|noted| error.ends_with(&noted.0) && !noted.1.is_empty()) {
        Some(noted) => format!("{error}{TRACEBACK}{}", noted.1),
        None => error,
    }
}

/// Returns `FILE:LINE` of a running function, unless it is built in.
fn frame_position(frame: &Debug<'_>) -> Option<String> {
    let source = frame.source();
    source.source.filter(|name| !name.starts_with(BUILT_IN))?;
    Some(format!("{}:{}", source.short_src?, frame.current_line()?))
}

/// Returns `FILE:LINE` of the beginning of a function, unless it is built in.
pub(super) fn definition(function: &Function) -> Option<String> {
    let info = function.info();
    info.source.filter(|name| !name.starts_with(BUILT_IN))?;
    Some(format!("{}:{}", info.short_src?, info.line_defined?.max(1)))
}

/// Returns the text of an error with a position in the user's code: its own, or else that of `position`.
pub(super) fn located(text: String, position: impl FnOnce() -> Option<String>) -> String {
    if begins_with_position(&text) {
        return text;
    }
    match position() {
        Some(position) => format!("{position}: {text}"),
        None => text,
    }
}

/// Whether a text begins as `a.lua:1: ` or `[string "a"]:1: ` does, and the name is not that of a built-in chunk.
fn begins_with_position(text: &str) -> bool {
    let rest = match text.strip_prefix("[string \"") {
        Some(rest) => rest.split_once("\"]:").map(|(_, rest)| rest),
        None => text.split_once(".lua:").filter(|(name, _)| !name.contains(": ")).map(|(_, rest)| rest),
    };
    let line = rest.and_then(|rest| rest.split_once(':')).map(|(line, _)| line);
    line.is_some_and(|line| line.parse::<u32>().is_ok())
}
