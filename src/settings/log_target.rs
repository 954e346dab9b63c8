//! The value of a log setting: a target, followed by the other arguments of nginx's `access_log`.

use std::path::Path;

use tidegate_core::listen::access_log::LogTarget;
use tidegate_core::listen::directive;

use crate::settings::reader::SettingsReader;

/// Reads a log setting. Returns its target, and the name of the format if it has one. Arguments that would change the
/// content of the log in nginx cause a warning.
pub(super) fn read(reader: &mut SettingsReader, name: &str, prefix: &Path) -> (LogTarget, Option<String>) {
    let text = reader.text(name).unwrap_or_default();
    let parsed = directive::arguments(&text).and_then(|words| Ok((target(words.first(), prefix)?, words)));
    let (target, words) = parsed.unwrap_or_else(|why| {
        reader.add_problem(format!("{name} has an invalid value: '{text}' ({why})"));
        (LogTarget::Off, Vec::new())
    });
    let mut format = None;
    let has_format = ["proxy_access_log", "proxy_stream_access_log"].contains(&name);
    for (at, word) in words.into_iter().enumerate().skip(1) {
        let instead = match word.split_once('=').map_or(word.as_str(), |(option, _)| option) {
            // Lines are always written in batches.
            "buffer" | "flush" => continue,
            "if" => "all requests are logged",
            "gzip" => "the log is not compressed",
            _ if at == 1 && has_format && !word.contains('=') => {
                format = Some(word);
                continue;
            }
            _ if at == 1 && !has_format => "only proxy_access_log and proxy_stream_access_log can name a format",
            _ => "put a path with blanks in quotes, and the name of a format directly after the path",
        };
        reader.warnings.push(format!("{name}: '{word}' has no effect: {instead}"));
    }
    (target, format)
}

/// Parses `off`, a standard stream, or a path relative to `prefix`.
fn target(word: Option<&String>, prefix: &Path) -> Result<LogTarget, String> {
    match word.map(String::as_str) {
        None | Some("off") => Ok(LogTarget::Off),
        Some("/dev/stdout") => Ok(LogTarget::Stdout),
        Some("/dev/stderr" | "stderr") => Ok(LogTarget::Stderr),
        Some(word) if word.starts_with("syslog:") || word.starts_with("memory:") => {
            Err("off, /dev/stdout, /dev/stderr or a path; the plugins syslog and udp-log send requests elsewhere"
                .into())
        }
        Some(path) if path.contains('$') => Err("variables in the path are not replaced: name one file".into()),
        Some(path) => Ok(LogTarget::File(prefix.join(path))),
    }
}
