//! `tidegate reload` and `tidegate drain`: instruct the node in the prefix, and print its result.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use backon::{ConstantBuilder, Retryable};

use crate::cli::arguments::GlobalOptions;
use crate::cli::load::load;
use crate::cli::terminal::print;
use crate::node::process::control::{ControlConnection, ControlReport, ControlRequest, ReloadRequest};
use crate::node::process::pid_file;
use crate::settings::raw::{self, RawSettings, SettingsSources};

/// Maximum time until the node has answered. It may first have to complete its start, or another reload.
const ANSWER_MAX: Duration = Duration::from_secs(300);
/// A node opens its socket shortly after it has locked the prefix.
const CONNECT_RETRIES: ConstantBuilder =
    ConstantBuilder::new().with_delay(Duration::from_millis(100)).with_max_times(20);

/// With `program`, the node starts a successor with it, even if nothing has changed.
pub(crate) async fn reload(global: &GlobalOptions, program: Option<PathBuf>) -> Result<(), String> {
    let (environment, problems) = raw::environment();
    if let Some(problem) = problems.into_iter().next() {
        return Err(problem);
    }
    let file = global.conf.as_ref().map(PathBuf::from);
    let sources = SettingsSources { environment, file, prefix: None, read_file: &|path| std::fs::read(path) };
    // The node reports mistakes, because the settings may be valid only with its variables.
    let (given, _) = RawSettings::collect(&sources);
    let request = ReloadRequest {
        working_directory: std::env::current_dir().unwrap_or_default(),
        file: sources.file,
        environment: sources.environment,
        program,
    };

    let (prefix, pid) = running_node(global, given.text("prefix"))?;
    match connect(&prefix).await {
        Ok(connection) => instruct(&prefix, connection, &ControlRequest::Reload(request)).await,
        Err(error) => {
            pid_file::signal(pid, "HUP").map_err(|error| error.to_string())?;
            Err(format!(
                "{}. It got SIGHUP, which reopens certificates and log files: restart it to apply the declarative file and \
                 the settings",
                out_of_reach(&prefix, &error)
            ))
        }
    }
}

pub(crate) async fn drain(global: &GlobalOptions) -> Result<(), String> {
    let (prefix, _) = running_node(global, None)?;
    let connection = connect(&prefix).await.map_err(|error| {
        format!("{}: send status=draining to POST /status/ready of its status listener", out_of_reach(&prefix, &error))
    })?;
    instruct(&prefix, connection, &ControlRequest::Drain).await
}

/// Returns the prefix and the process id. The settings need not be valid if a node runs in the prefix that is named.
fn running_node(global: &GlobalOptions, of_settings: Option<&str>) -> Result<(PathBuf, u32), String> {
    let named = global.prefix.as_deref().filter(|prefix| !prefix.is_empty()).or(of_settings).map(PathBuf::from);
    let prefix = match named.filter(|prefix| pid_file::running(prefix).is_some()) {
        Some(prefix) => prefix,
        None => load(global)?.node.prefix,
    };
    let pid = pid_file::require_running(&prefix, "tidegate not running in prefix:")?;
    Ok((prefix, pid))
}

pub(super) async fn connect(prefix: &Path) -> io::Result<ControlConnection> {
    (|| ControlConnection::open(prefix)).retry(CONNECT_RETRIES).sleep(tokio::time::sleep).await
}

/// Sends an instruction. If the node hands over before it has read it, `connection` changes to the successor.
pub(super) async fn ask(
    prefix: &Path,
    connection: &mut ControlConnection,
    request: &ControlRequest,
) -> Result<ControlReport, String> {
    let asking = async {
        loop {
            let asked = pid_file::running(prefix);
            match connection.ask(request).await {
                Err(_) if pid_file::running(prefix) != asked => *connection = connect(prefix).await?,
                answer => return answer,
            }
        }
    };
    let answer = tokio::time::timeout(ANSWER_MAX, asking).await.unwrap_or_else(|late| Err(late.into()));
    answer.map_err(|error| format!("the node has not confirmed the command: {error}: see its error log"))
}

async fn instruct(prefix: &Path, mut connection: ControlConnection, request: &ControlRequest) -> Result<(), String> {
    let report = ask(prefix, &mut connection, request).await?;
    for sentence in &report.done {
        print(&format!("{sentence}\n"));
    }
    if report.failures.is_empty() { Ok(()) } else { Err(report.failures.join("\n")) }
}

fn out_of_reach(prefix: &Path, error: &io::Error) -> String {
    format!(
        "the node in {} takes no commands ({error}); it may be older than 0.3.0, or in another network namespace",
        prefix.display()
    )
}
