//! Output of commands on the terminal.

use std::io::{self, IsTerminal, Write};

use serde_json::Value;
use tidegate_entity::syntax::excerpt::shorten;

/// Maximum length in bytes of a line on stderr that stays whole. A line may list all errors of an entity.
const LINE_BYTES_MAX: usize = 2_000;

/// Prints to stdout. Errors are ignored, since the reader may have closed the pipe.
pub(crate) fn print(text: &str) {
    let _ = try_print(text);
}

/// Prints to stdout, for commands that end when nobody reads their output.
pub(crate) fn try_print(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())
}

/// Prints to stderr, with long arguments of the command and long lines shortened. Errors are ignored, since the reader may
/// have closed the pipe.
pub(crate) fn print_error(text: &str) {
    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let values = words.iter().filter_map(|word| Some(word.strip_prefix("--")?.split_once('=')?.1));
    let quoted = words.iter().map(String::as_str).chain(values);
    let text = quoted.fold(text.to_owned(), |text, word| text.replace(word, &shorten(word)));
    let lines = text.split_inclusive('\n').map(|it| if it.len() > LINE_BYTES_MAX { shorten(it) } else { it.into() });
    let _ = io::stderr().write_all(lines.collect::<String>().as_bytes());
}

/// Formats a value as indented JSON with a final newline, for `--json`.
pub(crate) fn pretty(document: &Value) -> String {
    format!("{document:#}\n")
}

/// Asks on stderr, and fails unless stdin has a line that says yes.
pub(crate) fn confirm(question: &str) -> Result<(), String> {
    print_error(&format!("{question} [y/N] "));
    let mut answer = String::new();
    let is_yes = std::io::stdin().read_line(&mut answer).is_ok()
        && ["y", "yes"].contains(&answer.trim().to_ascii_lowercase().as_str());
    if !answer.ends_with('\n') {
        print_error("\n");
    }
    if is_yes { Ok(()) } else { Err("nothing was changed: answer y, or pass --yes".to_owned()) }
}

/// Returns a table with aligned columns. The first `text_columns` are aligned to the left, the others to the right.
/// A column without a header is left out.
pub(crate) fn table<const N: usize>(
    header: [&str; N],
    text_columns: usize,
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows: Vec<_> = std::iter::once(header.map(str::to_owned)).chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    let mut table = String::new();
    for row in &rows {
        let cells = row.iter().zip(widths).enumerate().filter(|(column, _)| !header[*column].is_empty());
        let cells = cells.map(|(column, (cell, width))| {
            let padding = " ".repeat(width - cell.chars().count());
            if column < text_columns { format!("{cell}{padding}") } else { padding + cell.as_str() }
        });
        table += cells.collect::<Vec<_>>().join("  ").trim_end();
        table.push('\n');
    }
    table
}

/// Returns a text of an answer without control characters, or `-` if it is empty.
pub(crate) fn printable(text: &str) -> String {
    without_controls(if text.is_empty() { "-" } else { text })
}

/// Returns a text as [`printable`] does, with a space between its lines.
pub(crate) fn on_one_line(text: &str) -> String {
    printable(&Vec::from_iter(text.trim().split(['\n', '\t']).map(str::trim)).join(" "))
}

/// Returns a text as [`printable`] does, or `-` if there is none.
pub(crate) fn cell(text: &Option<String>) -> String {
    printable(text.as_deref().unwrap_or_default())
}

/// Returns the [`printable`] texts, separated by commas.
pub(crate) fn listed(texts: &[String]) -> String {
    Vec::from_iter(texts.iter().map(|text| printable(text))).join(", ")
}

/// Returns a time in RFC 3339; `None` if it is out of range.
pub(crate) fn utc_time(unix_s: u64) -> Option<String> {
    Some(jiff::Timestamp::from_second(unix_s.try_into().ok()?).ok()?.to_string())
}

/// Returns when an entity with this `ttl` expires, such as `in 5 min`, rounded to the nearest unit.
pub(crate) fn expiry(ttl_s: Option<u64>) -> String {
    let Some(left_s) = ttl_s else { return "never".to_owned() };
    let rounded = |unit_s: u64| left_s.saturating_add(unit_s / 2) / unit_s;
    match (left_s, rounded(60), rounded(3_600)) {
        (0..60, _, _) => format!("in {left_s} s"),
        (_, minutes @ 0..120, _) => format!("in {minutes} min"),
        (_, _, hours @ 0..48) => format!("in {hours} h"),
        _ => format!("in {} days", rounded(86_400)),
    }
}

/// Removes control characters, which could manipulate the terminal.
pub(crate) fn without_controls(text: &str) -> String {
    text.chars().filter(|character| !character.is_control()).collect()
}

/// Returns a text of at most `chars_max` characters, which ends with `…` if it was cut.
pub(crate) fn shortened(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max.saturating_sub(1)).chain(['…']).collect()
}

/// Breaks the lines of a text that are longer than `width`, between words if possible.
pub(crate) fn wrapped(text: &str, width: Option<usize>) -> String {
    let mut wrapped = String::new();
    for mut rest in text.lines() {
        while let Some((end, _)) = width.and_then(|width| rest.char_indices().nth(width.max(1))) {
            let (line, after) = rest.split_at(rest[..end].rfind(' ').filter(|at| *at > 0).unwrap_or(end));
            wrapped += &format!("{line}\n");
            rest = after.trim_start();
        }
        wrapped += &format!("{rest}\n");
    }
    wrapped
}

/// Whether the output of the program goes to a terminal that can move its cursor.
pub(crate) fn is_terminal() -> bool {
    io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
}

/// Returns the number of columns of the terminal; `None` if the output goes elsewhere.
pub(crate) fn width() -> Option<usize> {
    let size = is_terminal().then(ratatui::crossterm::terminal::window_size)?.ok()?;
    (size.columns > 0).then_some(size.columns.into())
}
