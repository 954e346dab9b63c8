//! `tidegate health`: checks whether a node runs in this prefix and whether it is ready.

use std::net::SocketAddr;
use std::path::Path;

use crate::admin::status::EMPTY_CONFIGURATION;
use crate::cli::failure::CommandFailure;
use crate::cli::local_http::{local_address, request};
use crate::cli::terminal::print;
use crate::node::process::pid_file;
use crate::settings::Settings;

pub fn run(settings: &Settings) -> Result<(), CommandFailure> {
    let prefix = &settings.node.prefix;
    if pid_file::running(prefix).is_none() {
        return Err(format!("tidegate is not running at {}", prefix.display()).into());
    }
    print("tidegate.......running\n\n");
    if let Some(address) = local_address(&settings.admin.status_listen) {
        check_ready(address, prefix)?;
    }
    print(&format!("tidegate is healthy at {}\n", prefix.display()));
    Ok(())
}

fn check_ready(address: SocketAddr, prefix: &Path) -> Result<(), CommandFailure> {
    let answer = request(address, "GET", "/status/ready", None);
    let answer = answer.map_err(|error| format!("the status listener at {address} does not respond: {error}"))?;
    // Without a database, an empty configuration is served, and as in Kong only `/status/ready` objects to it.
    if answer.status == 200 || answer.body.contains(EMPTY_CONFIGURATION) {
        return Ok(());
    }
    Err(format!("tidegate at {} is running and not ready: {}", prefix.display(), answer.body.trim()).into())
}
