//! The options of `tidegate rollout`.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::cli::arguments::duration;
use crate::cli::arguments::remote::RemoteOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum RolloutCommand {
    /// List the rollouts
    #[command(after_help = examples!("tidegate rollout list"))]
    List(RolloutOptions),
    /// Create an empty rollout, which calls with the header Tidegate-Rollout fill
    #[command(after_help = examples!("tidegate rollout create new-orders"))]
    Create(NamedRollout),
    /// Print the state, the guard's figures, and the changes with their evidence
    #[command(after_help = examples!("tidegate rollout show new-orders"))]
    Show(NamedRollout),
    /// Serve the changes in stages, and commit them after the last one
    #[command(after_help = examples!(
        "tidegate rollout start new-orders --stage fra --watch",
        "tidegate rollout start new-orders --stage fra:10%:5m --stage fra,ams --stage all:50%"
    ))]
    Start {
        #[command(flatten)]
        rollout: NamedRollout,
        /// A stage: regions or all, the share of clients (100%) and the duration (60s)
        #[arg(long = "stage", value_name = "REGIONS[:N%][:TIME]", required = true, value_parser = stage)]
        stages: Vec<Value>,
        /// Commit this without evidence: untried, opening, a kind, KIND/NAME or KIND/ID
        #[arg(long, value_name = "CHANGES")]
        accept: Vec<String>,
        /// Wait for the end; exit with 0 after the commit and with 2 after an abort
        #[arg(long)]
        watch: bool,
        /// Abort the rollout if it has not ended after this time
        #[arg(long, value_name = "DURATION", requires = "watch", value_parser = duration::seconds)]
        timeout: Option<u64>,
    },
    /// Make all changes now, in one transaction
    #[command(after_help = examples!("tidegate rollout commit new-orders"))]
    Commit(NamedRollout),
    /// End a rollout without its changes
    #[command(after_help = examples!("tidegate rollout abort new-orders"))]
    Abort(NamedRollout),
    /// Delete a rollout that is not running, which frees its name
    #[command(after_help = examples!("tidegate rollout delete new-orders"))]
    Delete(NamedRollout),
}

#[derive(Debug, Args)]
pub(crate) struct NamedRollout {
    /// The name of the rollout
    pub name: String,
    #[command(flatten)]
    pub options: RolloutOptions,
}

#[derive(Debug, Args)]
pub(crate) struct RolloutOptions {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub remote: RemoteOptions,
}

/// Returns a stage as the Admin API takes it.
fn stage(text: &str) -> Result<Value, String> {
    let mut parts = text.split(':').map(str::trim);
    let mut stage = match parts.next().unwrap_or_default() {
        "all" => json!({}),
        regions => json!({ "regions": regions.split(',').map(str::trim).collect::<Vec<_>>() }),
    };
    for part in parts {
        let read = match part.strip_suffix('%') {
            Some(share) => share.trim().parse::<u64>().ok().map(|percent| ("percent", percent)),
            // A bare number could be either.
            None if part.parse::<u64>().is_ok() => None,
            None => duration::seconds(part).ok().map(|seconds| ("seconds", seconds)),
        };
        let (member, number) = read
            .filter(|(member, _)| stage.get(member).is_none())
            .ok_or_else(|| format!("'{part}' is no share or duration: write a stage such as fra,ams:10%:5m"))?;
        stage[member] = number.into();
    }
    Ok(stage)
}

#[test]
fn a_stage_has_regions_and_optionally_a_share_and_a_duration() {
    assert_eq!(stage("all"), Ok(json!({})));
    assert_eq!(stage("fra,ams:5m:10%"), Ok(json!({"regions": ["fra", "ams"], "percent": 10, "seconds": 300})));
    assert_eq!(stage("fra, ams: 1h30m"), Ok(json!({"regions": ["fra", "ams"], "seconds": 5_400})));
    assert_eq!(stage("all:1d"), Ok(json!({"seconds": 86_400})));
    assert!(["fra:10", "fra:1s:2s", "fra:", "fra:-1%"].into_iter().all(|text| stage(text).is_err()));
}
