//! Keeps the gateways on one core, and the load and the backend on another.

use std::process::Command;

use crate::BenchResult;

pub const GATEWAY_CORE: &str = "0";
const LOAD_CORE: &str = "1";

/// Binds this process to the core of the load. Its later threads and children inherit that.
pub fn pin_load() -> BenchResult<()> {
    let output = Command::new("taskset").args(["-cp", LOAD_CORE, &std::process::id().to_string()]).output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    Ok(())
}
