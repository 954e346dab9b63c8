//! The new file, or stdout, to which a command writes a configuration.
//!
//! The beginning of an export is a valid configuration, and would pass for a backup. So a file gets its name when it is
//! complete, and an incomplete text on stdout ends with a line that no import accepts.

use std::fs::Permissions;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tempfile::NamedTempFile;

use crate::cli::terminal::print;

const BUFFER_BYTES: usize = 64 * 1024;
/// Invalid YAML, wherever the text before it ends.
const INCOMPLETE: &str = "\n]: the export has failed, and this text is incomplete\n";

/// Its errors name the file.
pub(super) struct ConfigOutput {
    name: String,
    /// `None` for stdout.
    partial: Option<NamedTempFile>,
    /// The last two bytes that were written; `None` before the first one.
    end: Option<[u8; 2]>,
    entities: usize,
}

/// Creates the file `name`, or writes to stdout, and returns the number of entities in the text. As in Kong, an
/// existing file is never overwritten.
pub(super) fn write_new<E: From<String>>(
    name: &str,
    write: impl FnOnce(&mut BufWriter<ConfigOutput>) -> Result<(), E>,
) -> Result<usize, E> {
    let output = ConfigOutput::create(name).map_err(|error| error.to_string())?;
    let mut buffered = BufWriter::with_capacity(BUFFER_BYTES, output);
    let written = write(&mut buffered).and_then(|()| Ok(buffered.flush().map_err(|error| error.to_string())?));
    let (output, _unwritten) = buffered.into_parts();

    if written.is_err() && output.partial.is_none() && output.end.is_some() {
        print(INCOMPLETE);
    }
    written?;
    Ok(output.complete().map_err(|error| error.to_string())?)
}

pub(super) fn is_stdout(name: &str) -> bool {
    matches!(name, "-" | "/dev/stdout")
}

impl ConfigOutput {
    fn create(name: &str) -> io::Result<Self> {
        let mut output = Self { name: name.to_owned(), partial: None, end: None, entities: 0 };
        if is_stdout(name) {
            return Ok(output);
        }
        let path = Path::new(name);
        if path.symlink_metadata().is_ok() {
            return Err(unwritten(name, &io::ErrorKind::AlreadyExists.into()));
        }

        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let mut builder = tempfile::Builder::new();
        builder.prefix(".tidegate-").suffix(".incomplete").permissions(Permissions::from_mode(0o666));
        output.partial = Some(builder.tempfile_in(folder).map_err(|error| unwritten(name, &error))?);
        Ok(output)
    }

    fn complete(self) -> io::Result<usize> {
        if let Some(partial) = self.partial {
            partial.as_file().sync_all().map_err(|error| unwritten(&self.name, &error))?;
            partial.persist_noclobber(&self.name).map_err(|failure| unwritten(&self.name, &failure.error))?;
        }
        Ok(self.entities)
    }

    /// Each entity is an element of a list at the top level.
    fn count_entities(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.entities += usize::from(self.end == Some(*b"\n-") && byte == b' ');
            self.end = Some([self.end.unwrap_or_default()[1], byte]);
        }
    }
}

impl Write for ConfigOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.count_entities(bytes);
        let written = match &mut self.partial {
            Some(partial) => partial.as_file_mut().write_all(bytes).map_err(|error| unwritten(&self.name, &error)),
            None => {
                let printed = io::stdout().write_all(bytes).and_then(|()| io::stdout().flush());
                printed.map_err(|error| io::Error::other(format!("cannot write to stdout: {error}")))
            }
        };
        written.map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn unwritten(name: &str, error: &io::Error) -> io::Error {
    io::Error::other(match error.kind() {
        io::ErrorKind::AlreadyExists => format!("{name} already exists. Will not overwrite it."),
        _ => format!("cannot write {name}: {error}"),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_entity::declarative;
    use tidegate_plugins::bundled;

    use super::*;

    const TEXT: &str =
        "_format_version: '3.0'\nconsumers:\n- username: \"a\\tb\"\n  tags:\n  - c\n- username: 'true'\n";

    #[test]
    fn a_file_appears_only_when_it_is_complete() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("backup.yml");
        let write = |outcome: Result<(), String>| {
            write_new(path.to_str().unwrap(), |out| {
                out.write_all(TEXT.as_bytes()).and_then(|()| out.flush()).unwrap();
                assert!(!path.exists());
                outcome
            })
        };

        assert_eq!(write(Err("no database".to_owned())), Err("no database".to_owned()));
        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
        assert_eq!(write(Ok(())), Ok(2));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), TEXT);
        assert!(write(Ok(())).unwrap_err().contains("already exists"));
    }

    #[test]
    fn no_incomplete_text_can_be_imported() {
        let plugins = bundled::declarations();
        for len in 0..=TEXT.len() {
            let text = format!("{}{INCOMPLETE}", &TEXT[..len]);
            assert!(declarative::load(text.as_bytes(), &plugins, 0).is_err(), "{text}");
        }
    }
}
