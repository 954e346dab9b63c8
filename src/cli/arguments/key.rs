//! The options of `tidegate key`.

use clap::{Args, Subcommand};

use crate::cli::arguments::remote::RemoteOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Show the owner and the last use of the API key on stdin
    #[command(after_help = examples!("tidegate key find"))]
    Find(KeyOptions),
    /// Delete the API key on stdin, on all nodes
    #[command(after_help = examples!("tidegate key revoke"))]
    Revoke(KeyOptions),
    /// Replace the API key on stdin by a new one, on all nodes, and print that
    #[command(after_help = examples!("tidegate key rotate"))]
    Rotate(KeyOptions),
}

#[derive(Debug, Args)]
pub(crate) struct KeyOptions {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
    /// Accepted only for an error that does not repeat it
    #[arg(hide = true)]
    pub misplaced_key: Option<String>,
}
