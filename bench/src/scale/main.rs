//! `tidegate-bench-scale`: measures the memory of connections, routes, certificates and imports, and checks starts and
//! changes with a large configuration.
//!
//! The node has one worker, and all its threads run on the first core. Load and backend run on the second.
#![allow(clippy::print_stdout)]

mod configuration;
mod import;
mod memory;
mod reload;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use tidegate_bench::baseline::MEMORY;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::{BenchResult, cores, load};

/// Measures the memory of a node, and compares it with bench/memory-baseline.json
#[derive(Parser)]
#[command(name = "tidegate-bench-scale")]
#[command(after_help = "The exit code is 1 if memory is 15 % above the baseline, or if growth or reload fails.")]
struct Options {
    /// Measurements
    #[arg(long, value_name = "PARTS", value_delimiter = ',', default_value = "idle,entities,import,growth,reload")]
    only: Vec<Part>,
    /// Save the measured memory as the new baseline
    #[arg(long)]
    save: bool,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    tidegate: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// Memory of idle client connections
    Idle,
    /// Memory and start with many routes, and memory of certificates
    Entities,
    /// Peak memory of each way to load 100,000 customers
    Import,
    /// Whether the instructions of a start grow linearly with the configuration
    Growth,
    /// Whether all requests succeed while a large configuration changes
    Reload,
}

fn main() -> BenchResult<ExitCode> {
    let options = Options::parse();
    let program = tidegate::program(options.tidegate.as_deref())?;
    cores::pin_load()?;
    load::raise_file_limit()?;

    let mut figures_mb = Vec::new();
    let mut has_passed = true;
    for part in options.only {
        match part {
            Part::Idle => figures_mb.extend(memory::of_idle_clients(&program)?),
            Part::Entities => figures_mb.extend(memory::of_entities(&program)?),
            Part::Import => figures_mb.extend(import::peaks(&program)?),
            Part::Growth => has_passed &= import::starts_grow_linearly(&program)?,
            Part::Reload => has_passed &= reload::fails_no_request(&program)?,
        }
    }

    if !figures_mb.is_empty() {
        let bytes: Vec<_> = figures_mb.into_iter().map(|(name, mb)| (name, mb * 1024.0 * 1024.0)).collect();
        has_passed &= MEMORY.check(&bytes, options.save)?;
    }
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
