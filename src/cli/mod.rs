//! The commands of the program. Output and exit status are those of Kong where it has the same command.

mod admin_request;
mod check;
mod cluster;
mod command_line;
mod config;
mod database;
pub(crate) mod demo;
mod explain;
mod failure;
mod health;
mod import_kong;
mod load;
pub(crate) mod local_http;
mod migrations;
mod observe;
mod running;
pub(crate) mod terminal;

use std::path::Path;
use std::process::ExitCode;

use tokio_util::sync::CancellationToken;

use crate::cli::command_line::{EarlyExit, Invocation};
use crate::cli::failure::CommandFailure;
use crate::cli::load::{load, load_from};
use crate::cli::running::{reload, stop};
use crate::cli::terminal::{print, print_error};
use crate::node::process::pid_file;
use crate::node::process::private_files;
use crate::node::start;
use crate::node::telemetry;
use crate::settings::Settings;

/// Executes the command line of this process.
pub fn run() -> ExitCode {
    let words: Vec<_> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let invocation = match command_line::parse(&words) {
        Ok(invocation) => invocation,
        Err(EarlyExit::Help(text)) => {
            print(&text);
            return ExitCode::SUCCESS;
        }
        Err(EarlyExit::UsageError(text)) => {
            print_error(&text);
            return ExitCode::FAILURE;
        }
    };
    private_files::restrict_new_files();
    if !matches!(invocation.command.name, "start" | "docker-start") && !invocation.has("--node") {
        telemetry::install_for_command(invocation.verbosity);
    }
    match dispatch(&invocation) {
        Ok(()) => ExitCode::SUCCESS,
        Err(CommandFailure { message, status }) => {
            let hint = if invocation.verbosity == 0 { HINT } else { "" };
            if !message.is_empty() {
                print_error(&format!("Error: {message}\n{hint}"));
            }
            ExitCode::from(status)
        }
    }
}

/// Appended to error messages of commands without `--v` or `--vv`.
const HINT: &str = "\n  Run with --v (verbose) or --vv (debug) for more details\n";

fn dispatch(invocation: &Invocation) -> Result<(), CommandFailure> {
    match invocation.command.name {
        "start" | "docker-start" => run_node(invocation),
        "migrations" => migrations::run(invocation, &load(invocation)?),
        "check" => check::run(invocation),
        "health" => health::run(&load(invocation)?),
        "version" => {
            version(invocation.has("--all"));
            Ok(())
        }
        "config" => config::run(invocation),
        "cluster" => cluster::run(invocation, &load(invocation)?),
        "explain" => explain::run(invocation, &load(invocation)?),
        "tail" => observe::tail(invocation, &load(invocation)?),
        "top" => observe::top(invocation, &load(invocation)?),
        "demo" => run_demo(invocation),
        "prepare" => prepare(&load(invocation)?),
        "reload" => reload(&load(invocation)?.node.prefix),
        _ => stop(invocation, &load(invocation)?.node.prefix),
    }
}

fn run_node(invocation: &Invocation) -> Result<(), CommandFailure> {
    let mut settings = load(invocation)?;
    if invocation.verbosity == 2 {
        settings.logs.level = "debug".to_owned();
    }
    settings.without_effect.extend(invocation.option("--nginx-conf").map(|file| format!("--nginx-conf {file}")));
    if invocation.has("--run-migrations") {
        migrations::bring_up(&settings)?;
    }
    let lock = pid_file::lock(&settings.node.prefix)?;
    start::run(settings, CancellationToken::new())?;
    drop(lock);
    Ok(())
}

/// Runs the demo. With `--node FOLDER` runs the gateway node of one demo region, and with `--app` its app.
fn run_demo(invocation: &Invocation) -> Result<(), CommandFailure> {
    if let Some(region_and_address) = invocation.option("--app") {
        return Ok(demo::app::run(region_and_address)?);
    }
    let Some(folder) = invocation.option("--node") else { return Ok(demo::run()?) };
    let settings = load_from(Some(Path::new(folder).join(demo::region::SETTINGS)), Some(folder.to_owned()));
    let settings = settings.map_err(|mut problems| CommandFailure::from(problems.swap_remove(0)))?;
    let lock = pid_file::lock(&settings.node.prefix)?;
    demo::region_node::run(settings, Path::new(folder))?;
    drop(lock);
    Ok(())
}

fn version(all: bool) {
    print(&format!("{}\n", crate::VERSION));
    if all {
        print(&format!("Tidegate: {}\nKong: {} (the Admin API and behaviour)\n", crate::VERSION, crate::KONG_VERSION));
    }
}

fn prepare(settings: &Settings) -> Result<(), CommandFailure> {
    let prefix = &settings.node.prefix;
    std::fs::create_dir_all(prefix).map_err(|error| format!("cannot create {}: {error}", prefix.display()).into())
}
