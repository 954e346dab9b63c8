//! Selects the node to which a command sends requests, and the token.
//!
//! The token of the settings belongs to the node on this machine. It is sent to the URL of `--admin` only with
//! `--local-token`, so that a mistyped or foreign URL does not receive it.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;

use tidegate_core::listen::certificate_verifier::read_bundles;

use crate::cli::admin_url::AdminUrl;
use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::client::{NodeClient, NodeResponse};
use crate::cli::listeners::LocalListeners;
use crate::cli::load::load;
use crate::cli::terminal::print_error;
use crate::settings::Settings;

/// Maximum size of a file with a token in bytes.
const TOKEN_BYTES_MAX: usize = 64 << 10;

/// The listeners of the node that the command line selects.
pub(crate) struct SelectedNode {
    admin: Option<NodeClient>,
    /// The status listener, which needs no token.
    pub status: Option<NodeClient>,
    /// `None` with `--admin`.
    pub prefix: Option<PathBuf>,
}

impl SelectedNode {
    pub(crate) fn new(global: &GlobalOptions, remote: &RemoteOptions) -> Result<Self, String> {
        match &remote.admin {
            Some(url) => Ok(Self { admin: Some(remote_client(url, global, remote)?), status: None, prefix: None }),
            None => Self::local(&load(global)?, global, remote),
        }
    }

    /// Returns the node in the prefix.
    pub(crate) fn local(settings: &Settings, global: &GlobalOptions, remote: &RemoteOptions) -> Result<Self, String> {
        let listeners =
            LocalListeners::find(settings, global.prefix.as_ref().is_some_and(|prefix| !prefix.is_empty()))?;
        let token = remote.token_file.as_deref().map(read_token).transpose()?.or_else(|| token_of(settings));
        let admin = listeners.admin.map(|address| NodeClient::new(address.into()).with_token(token.as_deref()));
        let status = listeners.status.map(|address| NodeClient::new(address.into()));
        Ok(Self { admin: admin.transpose()?, status, prefix: Some(settings.node.prefix.clone()) })
    }

    pub(crate) fn admin(&self) -> Result<&NodeClient, String> {
        let missing =
            || "admin_listen has no listener without TLS: add one, or name another with --admin URL".to_owned();
        self.admin.as_ref().ok_or_else(missing)
    }

    /// Sends a GET request to the status listener, or to the Admin API if the status listener does not respond.
    pub(crate) async fn ask_any_listener(&self, path: &str) -> Result<NodeResponse, String> {
        if let Some(status) = &self.status {
            let response = status.get(path, &[]).await;
            if response.is_ok() || self.admin.is_none() {
                return response;
            }
        }
        self.admin()?.get(path, &[]).await
    }
}

fn remote_client(url: &AdminUrl, global: &GlobalOptions, remote: &RemoteOptions) -> Result<NodeClient, String> {
    let token = match &remote.token_file {
        Some(file) => Some(read_token(file)?),
        None if remote.local_token => Some(
            token_of(&load(global)?).ok_or("--local-token needs the setting admin_token or admin_token_readonly")?,
        ),
        None => None,
    };
    if token.is_some() && !url.is_https && !url.is_loopback() {
        print_error(&format!("Warning: the token is sent to {url} without TLS\n"));
    }
    let trusted = Vec::from_iter(remote.ca_cert.as_ref().map(PathBuf::from));
    read_bundles(&trusted).map_err(|why| format!("--ca-cert: {why}"))?;
    NodeClient::new(url.clone()).trusting(trusted).with_token(token.as_deref())
}

fn token_of(settings: &Settings) -> Option<String> {
    settings.admin.token.clone().or_else(|| settings.admin.token_readonly.clone())
}

fn read_token(path: &str) -> Result<String, String> {
    let text = File::open(path).and_then(|file| io::read_to_string(file.take(TOKEN_BYTES_MAX as u64 + 1)));
    let text = text.map_err(|error| format!("--token-file: cannot read {path}: {error}"))?;
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err(format!("--token-file: {path} is empty")),
        _ if text.len() > TOKEN_BYTES_MAX => Err(format!("--token-file: {path} has more than {TOKEN_BYTES_MAX} bytes")),
        token => Ok(token.to_owned()),
    }
}
