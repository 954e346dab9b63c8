//! Formats log events like Kong's error log: `2026/11/24 11:23:23 [notice] message field=value`.

use std::fmt::{self, Write};

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

/// A line format like that of Kong's error log, with time, level and message, but without the numbers of process and
/// connection. Each event is one line, whatever its message and its fields contain.
pub struct KongLineFormat;

impl<S, N> FormatEvent<S, N> for KongLineFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut line: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let now = jiff::ZonedDateTime::now();
        write!(line, "{} [{}] ", now.strftime("%Y/%m/%d %H:%M:%S"), level_name(*event.metadata().level()))?;
        context.format_fields(Writer::new(&mut OneLine(line.by_ref())), event)?;
        // The fields of the task or the call in which the event happened.
        for span in context.event_scope().into_iter().flatten() {
            if let Some(fields) = span.extensions().get::<FormattedFields<N>>().filter(|fields| !fields.is_empty()) {
                write!(OneLine(line.by_ref()), " {fields}")?;
            }
        }
        writeln!(line)
    }
}

/// Escapes line breaks and all other control characters except the tab, so that text from clients and servers cannot
/// begin a line or control a terminal.
struct OneLine<W>(W);

impl<W: fmt::Write> fmt::Write for OneLine<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|character| {
            let is_escaped =
                character != '\t' && (character.is_control() || matches!(character, '\u{2028}' | '\u{2029}'));
            if is_escaped { write!(self.0, "{}", character.escape_default()) } else { self.0.write_char(character) }
        })
    }
}

/// Returns Kong's name of a level.
pub fn level_name(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "notice",
        Level::DEBUG | Level::TRACE => "debug",
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    #[test]
    fn a_line_names_its_task_and_stays_one_line() -> std::io::Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        let lines = tracing_subscriber::fmt().with_ansi(false).event_format(KongLineFormat).with_writer(file.reopen()?);
        tracing::subscriber::with_default(lines.finish(), || {
            tracing::error_span!("task", task = %"a\nb").in_scope(|| tracing::warn!(peer = "n1", "failed"));
        });
        let line = std::fs::read_to_string(file.path())?;
        assert!(line.ends_with(" [warn] failed peer=\"n1\" task=a\\nb\n"), "{line}");
        Ok(())
    }

    #[test]
    fn control_characters_are_escaped() {
        let mut line = OneLine(String::new());
        line.write_str("a\r\nb\t\u{e4}\"\0\u{b}\u{1b}\u{85}\u{2028}").unwrap();
        assert_eq!(line.0, "a\\r\\nb\t\u{e4}\"\\u{0}\\u{b}\\u{1b}\\u{85}\\u{2028}");
    }
}
