//! The commands of the program. Output and exit status are those of Kong where it has the same command.

mod admin_url;
mod arguments;
mod changes;
mod check;
mod client;
mod client_tls;
mod cluster;
mod command_line;
mod config;
mod database;
mod demo;
mod explain;
mod failure;
mod health;
mod import_kong;
mod limits;
mod load;
mod migrations;
mod plugin;
mod progress;
mod routes;
mod running;
mod selected_node;
mod tail;
mod terminal;
mod top;
mod traffic_table;
mod upgrade_review;

use std::path::Path;
use std::process::ExitCode;

use crate::cli::arguments::traffic::UsageCommand;
use crate::cli::arguments::{GlobalOptions, Invocation, ProgramCommand, VaultCommand, manual};
use crate::cli::command_line::{EarlyExit, commands};
use crate::cli::database::block_on;
use crate::cli::failure::CommandFailure;
use crate::cli::load::{load, load_from};
use crate::cli::terminal::{print, print_error};
use crate::node::process::{build_id, private_files, signals};
use crate::node::telemetry;

/// Appended to error messages of commands without `--v` or `--vv`.
const HINT: &str = "\n  Run with --v (verbose) or --vv (debug) for more details\n";

/// Executes the command line of this process.
pub fn run() -> ExitCode {
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let Invocation { command, global } = match command_line::parse(words) {
        Ok(invocation) => invocation,
        Err(EarlyExit::Help(text)) => {
            print(&text);
            return ExitCode::SUCCESS;
        }
        Err(EarlyExit::ConsumptionError(text)) => {
            print_error(&text);
            return ExitCode::FAILURE;
        }
    };
    private_files::restrict_new_files();
    if !runs_a_node(&command) {
        telemetry::install_for_command(global.verbosity());
    }
    match dispatch(command, &global) {
        Ok(()) => ExitCode::SUCCESS,
        Err(CommandFailure { message, status }) => {
            let hint = if global.verbosity() == 0 { HINT } else { "" };
            if !message.is_empty() {
                print_error(&format!("Error: {message}\n{hint}"));
            }
            ExitCode::from(status)
        }
    }
}

/// Whether the command runs a node, which installs the log that its settings describe.
fn runs_a_node(command: &ProgramCommand) -> bool {
    use ProgramCommand::{Demo, DockerStart, Restart, Start};
    matches!(command, Start(_) | DockerStart(_) | Restart { .. } | Demo { node: Some(_), .. })
}

fn dispatch(command: ProgramCommand, global: &GlobalOptions) -> Result<(), CommandFailure> {
    if runs_a_node(&command) {
        signals::survive().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    }
    match command {
        ProgramCommand::Start(options) if options.as_successor => running::restart::succeed_parent(global)?,
        ProgramCommand::Start(options) | ProgramCommand::DockerStart(options) => {
            running::process::start(load(global)?, global, &options)?;
        }
        ProgramCommand::Stop(options) | ProgramCommand::Quit(options) => {
            running::process::stop(&load(global)?.node.prefix, &options)?;
        }
        ProgramCommand::Restart { start, stop } => running::restart::run(load(global)?, global, &start, &stop)?,
        ProgramCommand::Reload(_options) => block_on(running::control::reload(global, None))?,
        ProgramCommand::Drain => block_on(running::control::drain(global))?,
        ProgramCommand::Vault(VaultCommand::Get { reference }) => {
            config::vault::print_secret(global, reference.as_deref())?
        }
        ProgramCommand::Prepare(_options) => running::process::prepare(&load(global)?.node.prefix)?,
        ProgramCommand::Health(remote) => block_on(health::run(global, &remote))?,
        ProgramCommand::Check { file, offline, strict } => check::run(global, file, offline, strict)?,
        ProgramCommand::Config(command) => config::run(global, command)?,
        ProgramCommand::Plugin(command) => plugin::run(global, command)?,
        ProgramCommand::Migrations(options) => migrations::run(&options, &load(global)?)?,
        ProgramCommand::Cluster { command, timeout } => cluster::run(global, command, timeout)?,
        ProgramCommand::History { command, options } => {
            block_on(changes::history::run(global, command.map(|command| *command), &options))?
        }
        ProgramCommand::Block { command, options } => {
            block_on(changes::block::run(global, command.map(|command| *command), &options))?
        }
        ProgramCommand::Key(command) => block_on(changes::key::run(global, &command))?,
        ProgramCommand::Token { command } => block_on(changes::token::run(global, *command))?,
        ProgramCommand::Rollout { command } => {
            block_on(async { Ok(changes::rollout::run(global, *command).await) })??;
        }
        ProgramCommand::Erase(options) => block_on(changes::erase::run(global, &options))?,
        ProgramCommand::Explain(options) => match &options.log {
            Some(file) => explain::log_check::run(global, &options, file)?,
            None => block_on(explain::run(global, &options))?,
        },
        ProgramCommand::Routes(options) => routes::run(global, &options)?,
        ProgramCommand::Limits { command, options } => {
            block_on(limits::run(global, command.map(|command| *command), *options))?
        }
        ProgramCommand::Usage { command, options } => match command.as_deref() {
            Some(UsageCommand::Statements(options)) => block_on(limits::statements::run(global, options))?,
            None => block_on(limits::report::run(global, &options))?,
        },
        ProgramCommand::Tail(options) => block_on(tail::run(global, &options))?,
        ProgramCommand::Top(options) => block_on(top::run(global, &options))?,
        ProgramCommand::Demo { app: Some(region_and_address), .. } => demo::app::run(&region_and_address)?,
        ProgramCommand::Demo { node: Some(folder), .. } => run_demo_node(&folder)?,
        ProgramCommand::Demo { .. } => demo::run()?,
        ProgramCommand::Version { all } => print_version(all),
        ProgramCommand::Completion { shell } => print(&manual::completion(commands(), shell)),
        ProgramCommand::Man => print(&manual::man_page(commands()).map_err(|error| error.to_string())?),
    }
    Ok(())
}

/// Runs the gateway node of the demo region whose files are in `folder`.
fn run_demo_node(folder: &str) -> Result<(), String> {
    let settings = load_from(Some(Path::new(folder).join(demo::region::SETTINGS)), Some(folder.to_owned()));
    let settings = settings.map_err(|mut problems| problems.swap_remove(0))?;
    let _lock = running::process::occupy_prefix(&settings)?;
    demo::region_node::run(settings, Path::new(folder))
}

/// Prints the version with the build. Under the name `kong` the first line has only numbers and dots, as in Kong.
fn print_version(all: bool) {
    let is_kong = std::env::args_os().next().is_some_and(|program| Path::new(&program).ends_with("kong"));
    print(&format!("{}\n", if is_kong { tidegate_base::version::VERSION } else { build_id::version_with_build() }));
    if all {
        print(&format!(
            "Tidegate: {}\nKong: {} (the Admin API and behaviour)\n",
            tidegate_base::version::VERSION,
            tidegate_base::version::KONG_VERSION
        ));
        let (_, build) = tidegate_base::version::split_build(build_id::version_with_build());
        print(&format!("Build: {}\n", build.unwrap_or("unknown")));
    }
}
