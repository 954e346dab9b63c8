//! `tidegate health`: checks whether a node runs and whether it is ready.

use http::StatusCode;
use tidegate_admin::status::EMPTY_CONFIGURATION;
use tidegate_admin_http::reply::PlainMessage;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::client::{NodeClient, NodeResponse};
use crate::cli::load::load;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{print, without_controls};
use crate::node::process::pid_file;

pub(crate) async fn run(global: &GlobalOptions, remote: &RemoteOptions) -> Result<(), String> {
    if remote.admin.is_some() {
        return check_remote(SelectedNode::new(global, remote)?.admin()?).await;
    }
    let settings = load(global)?;
    let prefix = settings.node.prefix.display().to_string();
    pid_file::require_running(&settings.node.prefix, "tidegate is not running at")?;
    print("tidegate.......running\n\n");
    if let Some(status) = SelectedNode::local(&settings, global, remote)?.status {
        check_ready(&status.get("/status/ready", &[]).await?, &prefix)?;
    }
    print(&format!("tidegate is healthy at {prefix}\n"));
    Ok(())
}

/// Checks a status listener, or an Admin API, which has no `/status/ready`.
async fn check_remote(client: &NodeClient) -> Result<(), String> {
    let response = client.get("/status/ready", &[]).await?;
    let url = client.url.to_string();
    match response.status {
        StatusCode::NOT_FOUND => {
            client.get("/status", &[]).await?.json()?;
            print(&format!("tidegate is running at {url}; only its status listener reports whether it is ready\n"));
        }
        StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE => {
            check_ready(&response, &url)?;
            print(&format!("tidegate is healthy at {url}\n"));
        }
        _ => return Err(response.failure()),
    }
    Ok(())
}

fn check_ready(response: &NodeResponse, place: &str) -> Result<(), String> {
    // Without a database, an empty configuration is served, and as in Kong only `/status/ready` objects to it.
    if response.status == StatusCode::OK || has_empty_configuration(response) {
        return Ok(());
    }
    Err(format!("tidegate at {place} is running and not ready: {}", without_controls(response.body.trim())))
}

/// Only the message identifies this reason, because the body is exactly Kong's.
fn has_empty_configuration(response: &NodeResponse) -> bool {
    response.error::<PlainMessage>().is_some_and(|error| error.message == EMPTY_CONFIGURATION)
}
