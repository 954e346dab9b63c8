//! `tidegate restart`, and the process that a node starts for a hand-over.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use crate::cli::arguments::{GlobalOptions, StartOptions, StopOptions};
use crate::cli::check;
use crate::cli::database::block_on;
use crate::cli::failure::CommandFailure;
use crate::cli::load::load;
use crate::cli::running::{control, process};
use crate::cli::terminal::{print, print_error};
use crate::node::handover::node_ownership::{NodeOrigin, unless_database_hangs};
use crate::node::handover::protocol::SuccessorNews;
use crate::node::process::control::{ControlConnection, ControlRequest, RestartMethod, restart_method};
use crate::node::process::listeners::LocalListeners;
use crate::node::process::{pid_file, ports, program};
use crate::settings::Settings;

const BY_NODE: &str = "The node belongs to a container, a service or another user, so it has started that process itself, \
    and this command does not stay in the foreground. A new image needs a new container\n";

/// Replaces the process of the node in the prefix, unless the new one cannot start.
pub(crate) fn run(
    mut settings: Settings,
    global: &GlobalOptions,
    start: &StartOptions,
    stop: &StopOptions,
) -> Result<(), CommandFailure> {
    let prefix = settings.node.prefix.clone();
    if pid_file::running(&prefix).is_none() {
        return process::start(settings, global, start);
    }
    std::thread::sleep(Duration::from_secs(stop.wait));
    process::apply_options(&mut settings, global, start)?;

    let method = restart_method(&prefix);
    if method == RestartMethod::ByNode {
        block_on(control::reload(global, Some(program::started_path())))?;
        print(BY_NODE);
        return Ok(());
    }

    let kept = |error| format!("{error}; the node keeps running");
    check_start(&settings).map_err(kept)?;
    match block_on(async { Ok(ask_for_node(&prefix, method).await) })?.map_err(kept)? {
        Consent::Given(predecessor) => succeed(&predecessor, Ok(settings)),
        Consent::Refused(reason) => {
            block_on(check::try_database(&settings)).map_err(|failure| kept(failure.message))?;
            print_error(&format!("Warning: {reason}, so its ports close until the new process serves\n"));
            process::stop(&prefix, &StopOptions { wait: 0, ..*stop })?;
            let lock = process::occupy_prefix(&settings)?;
            process::exit_with(process::run_node(NodeOrigin::Vacancy { lock, sockets: Vec::new() }, settings)?)
        }
    }
}

/// Runs the successor that a node has started.
pub(crate) fn succeed_parent(global: &GlobalOptions) -> Result<(), CommandFailure> {
    succeed(&io::stdin(), load(global).and_then(|settings| check_start(&settings).map(|()| settings)))
}

/// Whether the running node hands over.
enum Consent {
    Given(OwnedFd),
    Refused(String),
}

async fn ask_for_node(prefix: &Path, method: RestartMethod) -> Result<Consent, String> {
    let connection = if method == RestartMethod::TakeOver { control::connect(prefix).await.ok() } else { None };
    let Some(mut connection) = connection else {
        return Ok(Consent::Refused("the node is older than 0.3.0, or takes no commands".to_owned()));
    };
    match control::ask(prefix, &mut connection, &ControlRequest::TakeOver).await?.failures.pop() {
        Some(reason) => Ok(Consent::Refused(reason)),
        None => connection.into_socket().map(Consent::Given).map_err(|error| error.to_string()),
    }
}

/// Finds the reasons besides the database for which a start would fail, while the old process still serves.
fn check_start(settings: &Settings) -> Result<(), String> {
    let prefix = &settings.node.prefix;
    let held = pid_file::running(prefix).and_then(|pid| LocalListeners::sockets(prefix, pid));
    let mut problems = check::problems(settings);
    problems.extend(ports::problems(&ports::by_setting(settings), held.as_deref()));
    if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
}

/// Checks the database, unless the predecessor reports that it hangs.
fn check_database(predecessor: &impl AsFd, settings: &Settings) -> Result<(), String> {
    let checked = block_on(async {
        let mut connection = ControlConnection::from_socket(predecessor).map_err(|error| error.to_string())?;
        let checked = unless_database_hangs(&mut connection, settings, check::try_database(settings)).await;
        checked.map_err(|error| format!("cannot take the node over: {error}"))?.unwrap_or(Ok(()))
    });
    checked.map_err(|failure| failure.message)
}

/// Takes the node and runs it. The predecessor gets the reason of a failure, if it still waits.
fn succeed(predecessor: &impl AsFd, settings: Result<Settings, String>) -> Result<(), CommandFailure> {
    let socket = predecessor.as_fd().try_clone_to_owned().map_err(|error| error.to_string())?;
    let settings = settings.and_then(|settings| check_database(predecessor, &settings).map(|()| settings));
    let reason = match settings.and_then(|settings| process::run_node(NodeOrigin::Predecessor(socket), settings)) {
        Ok(status) => return process::exit_with(status),
        Err(reason) => reason,
    };
    let news = SuccessorNews::Failed { reason: reason.clone() };
    let told = async { ControlConnection::from_socket(predecessor)?.send(&news).await };
    let is_told = block_on(async { Ok(told.await.is_ok()) })?;
    Err(if is_told { format!("{reason}; the node keeps running") } else { reason }.into())
}
