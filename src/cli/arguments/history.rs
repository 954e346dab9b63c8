//! The options of `tidegate history`.

use clap::{Args, Subcommand};
use uuid::Uuid;

use crate::cli::arguments::remote::RemoteOptions;

#[derive(Debug, Args)]
pub(crate) struct HistoryOptions {
    /// Only changes of this entity and of those that belong to it; it may be deleted
    #[arg(long, value_name = "[KIND/]NAME|ID")]
    pub entity: Option<String>,
    /// Only changes of this kind, such as services or plugins
    #[arg(long, value_name = "KIND")]
    pub kind: Option<String>,
    /// Only changes by this token, consumer or client IP
    #[arg(long, value_name = "NAME")]
    pub actor: Option<String>,
    /// Only changes from this time on, such as 2h, 2027-01-31 or 2027-01-31T12:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// The number of entries, up to 1000
    #[arg(long, value_name = "NUMBER", default_value_t = 20)]
    pub size: u32,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

#[derive(Debug, Subcommand)]
pub(crate) enum HistoryCommand {
    /// Print the values before and after a change
    #[command(after_help = examples!("tidegate history show 01a6f3c2-8e10-7000-9e37-6a1d2f8b4c70"))]
    Show {
        /// The id of the entry
        #[arg(value_parser = entry_id)]
        id: Uuid,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        remote: RemoteOptions,
    },
    /// Undo one change, on all nodes
    #[command(after_help = examples!("tidegate history revert 01a6f3c2-8e10-7000-9e37-6a1d2f8b4c70"))]
    Revert {
        /// The id of the entry
        #[arg(value_parser = entry_id)]
        id: Uuid,
        #[command(flatten)]
        options: GoingBackOptions,
    },
    /// Roll back to an entry or a time, on all nodes
    #[command(override_usage = "tidegate history restore [OPTIONS] <ID|--to TIME>")]
    #[command(after_help = examples!(
        "tidegate history restore --to 10m --keep-customers",
        "tidegate history restore --to 1h --actor orders-ci",
        "tidegate history restore 01a6f3c2-8e10-7000-9e37-6a1d2f8b4c70 --yes"
    ))]
    Restore {
        /// The id of the last entry that stays in effect
        #[arg(required_unless_present = "to", value_parser = entry_id)]
        id: Option<Uuid>,
        /// Return to this time, such as 10m or 2027-01-31T12:00:00Z
        #[arg(long, value_name = "TIME", conflicts_with = "id")]
        to: Option<String>,
        #[command(flatten)]
        selection: RestoreOptions,
        #[command(flatten)]
        options: GoingBackOptions,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RestoreOptions {
    /// Leave out consumers, with their credentials, groups and plugins
    #[arg(long)]
    pub keep_customers: bool,
    /// Only entities with this tag; repeat it to require several
    #[arg(long, value_name = "TAG")]
    pub tag: Vec<String>,
    /// Only entities of this kind, such as services; can be repeated
    #[arg(long, value_name = "KIND")]
    pub kind: Vec<String>,
    /// Only changes by this token, consumer or client IP; can be repeated
    #[arg(long, value_name = "NAME")]
    pub actor: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct GoingBackOptions {
    /// Also bring back revoked credentials and secrets, and lift bans
    #[arg(long)]
    pub credentials: bool,
    /// Print the difference, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    pub yes: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

fn entry_id(text: &str) -> Result<Uuid, &'static str> {
    text.parse().map_err(|_| "give the whole id, as 'tidegate history' lists it; 'restore' takes a time with --to")
}

#[derive(Debug, Args)]
pub(crate) struct EraseOptions {
    /// The id of the customer, or a username or custom_id that it has or had
    pub consumer: String,
    /// Erase all customers that had the name, if there are several
    #[arg(long)]
    pub all: bool,
    /// Do not ask
    #[arg(short, long)]
    pub yes: bool,
    /// Print who would be erased, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}
