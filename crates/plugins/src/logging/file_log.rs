//! The plugin `file-log`: appends the log document of each exchange to a file, as one line of JSON.
//!
//! Before each write, the plugin checks whether its open file is still the one at the configured path. After log
//! rotation, it therefore writes to the new file without a signal. For the same reason, the option `reopen` has no
//! effect.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use serde::Deserialize;
use tidegate_base::lock::Lock;
use tidegate_core::listen::access_log::{LogOutput, LogTarget};
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, DescribedCheck, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::{FILES, Reach};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::flag;
use tokio::task::spawn_blocking;

use crate::delivery::custom_fields::CUSTOM_FIELDS_BY_LUA;
use crate::delivery::log_plugin::{LogBatch, LogPlugin, without_retries};
use crate::delivery::queue::driver::Sink;

/// The definition of `file-log`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `file-log`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Logs,
    keywords: "access logs logging audit stdout disk",
    main_fields: &[],
    reach: Reach::Always(FILES),
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "file-log",
    priority: 9,
    config: RecordSchema::of(&[
        Field::string("path").required().checks(&[Check::Described(&DescribedCheck {
            members: &[("match", Literal::Str("^[^*&%%\\`]+$")), ("err", Literal::Str("not a valid filename"))],
            check: |path| {
                let is_valid = !path.as_str().unwrap_or_default().contains(['*', '&', '%', '\\', '`']);
                if is_valid { Ok(()) } else { Err("not a valid filename".to_owned()) }
            },
        })]),
        flag("reopen", false).required(),
        CUSTOM_FIELDS_BY_LUA,
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    path: PathBuf,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let sink = FileSink(Arc::new(Mutex::new(LogFile::new(config.path))));
    Ok(Box::new(LogPlugin::new("file-log", &build, without_retries(), Ok(Arc::new(sink)))))
}

/// Appends each document as a line, on a thread for blocking calls.
struct FileSink(Arc<Mutex<LogFile>>);

impl Sink<Arc<LogEntry>> for FileSink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        let file = self.0.clone();
        Box::pin(async move {
            let write = move || {
                let lines = batch.iter().map(|entry| entry.to_json() + "\n").collect::<String>();
                file.locked().append(lines.as_bytes())
            };
            spawn_blocking(write).await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
        })
    }
}

/// The log file. It is opened at the first write, and again when the path refers to another file.
struct LogFile {
    target: LogTarget,
    /// The open file or standard stream. `None`: the next write opens it.
    output: Option<LogOutput>,
}

impl LogFile {
    fn new(path: PathBuf) -> Self {
        // These paths cannot be opened if the standard streams are sockets.
        let target = match path.to_str() {
            Some("/dev/stdout") => LogTarget::Stdout,
            Some("/dev/stderr") => LogTarget::Stderr,
            _ => LogTarget::File(path),
        };
        Self { target, output: None }
    }

    /// Appends lines to the file at the path, which may have changed since the last call.
    fn append(&mut self, lines: &[u8]) -> std::io::Result<()> {
        if let (LogTarget::File(path), Some(LogOutput::File(file))) = (&self.target, &self.output)
            && !is_at(file, path)
        {
            self.output = None;
        }
        if self.output.is_none() {
            self.output = LogOutput::open(&self.target)?;
        }
        self.output.as_mut().map_or(Ok(()), |output| output.write(lines))
    }
}

/// Whether `path` refers to the open file `file`.
fn is_at(file: &File, path: &std::path::Path) -> bool {
    let identity = |found: fs::Metadata| (found.dev(), found.ino());
    let open = file.metadata().map(identity);
    let found = fs::metadata(path).map(identity);
    open.is_ok_and(|open| found.is_ok_and(|found| open == found))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::testing::log::log_entry;

    #[tokio::test]
    async fn lines_are_appended_and_go_to_the_new_file_after_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let (path, rotated) = (folder.path().join("a.log"), folder.path().join("a.log.1"));
        fs::write(&path, "first\n").unwrap();
        let sink = FileSink(Arc::new(Mutex::new(LogFile::new(path.clone()))));
        let entry = Arc::new(log_entry(|_| ()));
        let line = entry.to_json() + "\n";
        sink.deliver([entry.clone(), entry.clone()].into()).await.unwrap();
        fs::rename(&path, &rotated).unwrap();
        sink.deliver([entry.clone()].into()).await.unwrap();
        assert_eq!(fs::read_to_string(&rotated).unwrap(), format!("first\n{line}{line}"));
        assert_eq!(fs::read_to_string(&path).unwrap(), line);
    }

    #[tokio::test]
    async fn a_path_that_cannot_be_opened_is_an_error() {
        let sink = FileSink(Arc::new(Mutex::new(LogFile::new("/dev/null/a.log".into()))));
        let error = sink.deliver([Arc::new(log_entry(|_| ()))].into()).await.unwrap_err();
        assert!(error.contains("/dev/null/a.log"), "{error}");
    }
}
