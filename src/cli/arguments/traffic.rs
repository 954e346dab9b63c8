//! The options of the commands that show requests and their limits.

use clap::{Args, Subcommand, ValueHint};
use http::HeaderValue;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use uuid::Uuid;

use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::traffic_table::SortColumn;

#[derive(Debug, Args)]
pub(crate) struct ExplainOptions {
    /// The method and the URL of the request; the default method is GET
    #[arg(value_name = "[METHOD] URL", required_unless_present = "log")]
    pub method_or_url: Option<String>,
    /// The URL, if a method precedes it
    #[arg(hide = true)]
    pub url: Option<String>,
    /// List the requests in this Kong log that would get another route or none; - is stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(conflicts_with_all = ["method_or_url", "client_ip", "consumer"])]
    pub log: Option<String>,
    /// The host for lines of the log that name none; can be repeated
    #[arg(long, value_name = "[https://]HOST", conflicts_with = "method_or_url")]
    pub host: Vec<String>,
    /// A header of the request; can be repeated
    #[arg(short = 'H', long, value_name = "NAME:VALUE")]
    pub header: Vec<String>,
    /// The client IP
    #[arg(long, value_name = "IP")]
    pub client_ip: Option<String>,
    /// The consumer that sends the request, by name, id or custom_id
    #[arg(long, value_name = "NAME")]
    pub consumer: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

#[derive(Debug, Args)]
pub(crate) struct RoutesOptions {
    /// Read this declarative file instead of asking a node; - is stdin
    #[arg(value_hint = ValueHint::FilePath, conflicts_with_all = ["admin", "token_file", "client_cert"])]
    pub file: Option<String>,
    /// Exit with status 1 if a route is open without the tag intent:public, or evades the protection of another
    #[arg(long)]
    pub check: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LimitsCommand {
    /// Set the usage in the current windows to 0, on all nodes
    #[command(after_help = examples!("tidegate limits reset --ip 192.0.2.7 --route login"))]
    Reset(ConsumptionOptions),
    /// Allow more requests in the current window of one limit, on all nodes
    #[command(after_help = examples!("tidegate limits credit 5000 --consumer ann --period month"))]
    Credit {
        /// The number of further requests
        amount: u64,
        /// Give the credit only once, however often the command runs with this key
        #[arg(long, value_name = "KEY", value_parser = |key: &str| utf8_value(key))]
        idempotency_key: Option<HeaderValue>,
        #[command(flatten)]
        options: ConsumptionOptions,
    },
    /// List the credits of a client, or all credits
    #[command(after_help = examples!("tidegate limits credits", "tidegate limits credits --consumer ann"))]
    Credits(ConsumptionOptions),
    /// Revoke a credit, on all nodes
    #[command(after_help = examples!("tidegate limits revoke 0b9f6c1e-52d4-4c8a-9e37-6a1d2f8b4c70"))]
    Revoke {
        /// The id of the credit
        id: Uuid,
        #[command(flatten)]
        remote: RemoteOptions,
    },
    /// Recover the strict-limit permits that were lost with removed nodes or their disks
    #[command(after_help = examples!("tidegate limits reclaim"))]
    Reclaim {
        /// Print the response of the node as JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        remote: RemoteOptions,
    },
}

/// The options that select counters. Without any, `limits` lists the most used counters.
#[derive(Debug, Args)]
pub(crate) struct ConsumptionOptions {
    /// The consumer by name, id or custom_id, or the user by subject
    #[arg(long, visible_alias = "user", value_name = "NAME")]
    pub consumer: Option<String>,
    /// The credential of the client
    #[arg(long, value_name = "ID")]
    pub credential: Option<String>,
    /// The client IP, or an IPv6 network such as `2001:db8::/64`
    #[arg(long)]
    pub ip: Option<String>,
    /// A header that the client sends; can be repeated
    #[arg(short = 'H', long, value_name = "NAME:VALUE")]
    pub header: Vec<String>,
    /// The path that the client requests
    #[arg(long)]
    pub path: Option<String>,
    /// Only limits of this service, by name or id
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Only limits of this route, by name or id
    #[arg(long, value_name = "NAME")]
    pub route: Option<String>,
    /// Only limits of this plugin, by name, instance name or id
    #[arg(long, value_name = "NAME")]
    pub plugin: Option<String>,
    /// Only this period, such as month or '30s sliding'
    #[arg(long)]
    pub period: Option<String>,
    /// Only the limit of quota with this name, or this unit of response-ratelimiting
    #[arg(long)]
    pub unit: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

#[derive(Debug, Args)]
pub(crate) struct ReportOptions {
    /// The start, such as 2027-01-31 or 7d; by default, that of the month
    #[arg(long, value_name = "TIME")]
    pub from: Option<String>,
    /// The end, which is not included; by default, that of the current month
    #[arg(long, value_name = "TIME")]
    pub to: Option<String>,
    /// Any of consumer (default), credential, service, route, region, day, hour
    #[arg(long, value_name = "A,B")]
    pub by: Vec<String>,
    /// Only this consumer, by name, id or custom_id
    #[arg(long, value_name = "NAME")]
    pub consumer: Option<String>,
    /// Only this service, by name or id
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Only this route, by name or id
    #[arg(long, value_name = "NAME")]
    pub route: Option<String>,
    /// With all, the CSV also has the failures and the estimates
    #[arg(long, value_name = "basic|all", requires = "csv")]
    pub columns: Option<String>,
    #[command(flatten)]
    pub export: UsageExportOptions,
}

#[derive(Debug, Subcommand)]
pub(crate) enum UsageCommand {
    /// Print what each customer's plan included, and what was used
    #[command(after_help = examples!("tidegate usage statements --consumer ann", "tidegate usage statements --at 2027-01-15 --csv --require-final"))]
    Statements(StatementOptions),
}

#[derive(Debug, Args)]
pub(crate) struct StatementOptions {
    /// The periods that contain this date or time; by default, now
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Instead, the periods that end after this time and not after --at
    #[arg(long, value_name = "TIME")]
    pub ended_after: Option<String>,
    /// Only this consumer, by name, id or custom_id
    #[arg(long, value_name = "NAME")]
    pub consumer: Option<String>,
    /// Only the customers who had this plan
    #[arg(long, value_name = "GROUP")]
    pub plan: Option<String>,
    /// Only the limits with this name
    #[arg(long, value_name = "NAME")]
    pub limit: Option<String>,
    #[command(flatten)]
    pub export: UsageExportOptions,
}

#[derive(Debug, Args)]
pub(crate) struct UsageExportOptions {
    /// Exit with 1 unless the period is final
    #[arg(long)]
    pub require_final: bool,
    /// Print CSV
    #[arg(long, conflicts_with = "json")]
    pub csv: bool,
    /// Names in the CSV: guarded (default), raw or spreadsheet
    #[arg(long, value_name = "FORM", requires = "csv")]
    pub text: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

#[derive(Debug, Args)]
pub(crate) struct TailOptions {
    /// Only requests of this route, by name or id
    #[arg(long, value_name = "NAME")]
    pub route: Option<String>,
    /// Only requests of this service, by name or id
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Only this consumer (name, id or custom_id) or user (subject)
    #[arg(long, visible_alias = "user", value_name = "NAME")]
    pub consumer: Option<String>,
    /// Only the clients with this IP address, or in this range
    #[arg(long, value_name = "ADDRESS[/BITS]")]
    pub ip: Option<String>,
    /// Only this status or class, such as 404 or 5xx
    #[arg(long)]
    pub status: Option<String>,
    /// Only requests that took at least this time
    #[arg(long, value_name = "MS")]
    pub min_latency_ms: Option<String>,
    /// Only requests of the nodes in this region
    #[arg(long)]
    pub region: Option<String>,
    /// Only this fraction of the requests, from 0 to 1
    #[arg(long, value_name = "PART")]
    pub sample: Option<String>,
    /// Print the last failures that the nodes keep for each route, and end
    #[arg(long, conflicts_with = "sample")]
    pub failures: bool,
    /// As --failures, for the request with this id, as in the header X-Kong-Request-Id
    #[arg(long, value_name = "ID", conflicts_with = "sample")]
    pub request_id: Option<String>,
    /// Print a line of JSON for each request
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

#[derive(Debug, Args)]
pub(crate) struct TopOptions {
    /// Only this route, by name or id
    #[arg(long, value_name = "NAME")]
    pub route: Option<String>,
    /// Period of the figures, at most 15m
    #[arg(long, value_name = "DURATION", default_value = "10")]
    pub window: String,
    /// Sort by route, requests (default), 4xx, 5xx, p50, p95 or p99
    #[arg(long, value_name = "COLUMN", default_value = "requests", hide_default_value = true)]
    #[arg(hide_possible_values = true)]
    pub sort: SortColumn,
    /// Print one table, as without a terminal
    #[arg(long)]
    pub once: bool,
    /// Print JSON once
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}
