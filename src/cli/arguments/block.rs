//! The options of `tidegate block`.

use clap::{ArgGroup, Args, Subcommand};
use uuid::Uuid;

use crate::cli::arguments::duration;
use crate::cli::arguments::remote::RemoteOptions;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("client").args(["consumer", "user", "ip"]).required(true))]
pub(crate) struct BlockOptions {
    #[command(flatten)]
    pub client: BlockedClient,
    /// Why the client is blocked; the client never sees this
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// End the block after this time, such as 30m or 7d
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::positive_seconds)]
    pub duration_s: Option<u64>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BlockCommand {
    /// List the blocks that are in force
    #[command(after_help = examples!("tidegate block list"))]
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        remote: RemoteOptions,
    },
    /// End one block, or all blocks of a client
    #[command(group = ArgGroup::new("lifted").args(["id", "consumer", "user", "ip"]).required(true))]
    #[command(after_help = examples!("tidegate block lift --consumer bob", "tidegate block lift --ip 203.0.113.0/24"))]
    Lift {
        /// The id of a block
        #[arg(value_parser = block_id)]
        id: Option<Uuid>,
        #[command(flatten)]
        client: BlockedClient,
        #[command(flatten)]
        remote: RemoteOptions,
    },
}

#[derive(Debug, Args)]
pub(crate) struct BlockedClient {
    /// The consumer with this username, custom_id or id
    #[arg(long, value_name = "NAME")]
    pub consumer: Option<String>,
    /// The user of an identity provider with this subject
    #[arg(long, value_name = "SUBJECT", value_parser = subject)]
    pub user: Option<String>,
    /// Only the user of the provider with this issuer
    #[arg(long, value_name = "URL", requires = "user", conflicts_with_all = ["consumer", "ip"])]
    pub issuer: Option<String>,
    /// The clients with this IP address, or in this range
    #[arg(long, value_name = "ADDRESS[/BITS]")]
    pub ip: Option<String>,
}

fn block_id(text: &str) -> Result<Uuid, String> {
    let name = text.escape_debug();
    text.parse().map_err(|_| format!("this is no id of a block: name a client with --consumer {name}, --user or --ip"))
}

fn subject(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("give the subject of a user".to_owned()),
        trimmed => Ok(trimmed.to_owned()),
    }
}
