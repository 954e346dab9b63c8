//! The program `tidegate`. `cli` parses the command line and runs the command.

#[cfg(feature = "jemalloc")]
mod allocator;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(feature = "jemalloc")]
    allocator::return_large_blocks_at_once();
    tidegate::cli::run()
}
