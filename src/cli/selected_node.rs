//! Selects the node to which a command sends requests, and the token.
//!
//! The token of the settings belongs to the node on this machine. It is sent to the URL of `--admin` only with
//! `--local-token`, so that a mistyped or foreign URL does not receive it.

use std::fs::{self, File};
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::sign::CertifiedKey;
use tidegate_core::listen::certificate_verifier::read_bundles;
use tidegate_core::listen::tls::certified_key;

use crate::cli::admin_url::AdminUrl;
use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::client::{NodeClient, NodeResponse};
use crate::cli::client_tls::{ClientTls, ServerTrust};
use crate::cli::load::load;
use crate::cli::terminal::print_error;
use crate::node::process::listeners::LocalListeners;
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
        let tls = ClientTls { trust: ServerTrust::OwnNode, certificate: client_certificate(remote)? };
        let client = |plain: Option<SocketAddr>, with_tls: Option<SocketAddr>| {
            let url = AdminUrl { is_https: plain.is_none(), ..plain.or(with_tls)?.into() };
            Some(NodeClient::new(url).with_tls(tls.clone()))
        };
        let admin = client(listeners.admin, listeners.admin_tls).map(|client| client.with_token(token.as_deref()));
        let status = client(listeners.status, listeners.status_tls);
        Ok(Self { admin: admin.transpose()?, status, prefix: Some(settings.node.prefix.clone()) })
    }

    pub(crate) fn admin(&self) -> Result<&NodeClient, String> {
        let missing = || {
            "the prefix has no running node with an admin_listen: start one, or name another with --admin URL"
                .to_owned()
        };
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
    let tls = ClientTls { trust: ServerTrust::SystemAnd(trusted), certificate: client_certificate(remote)? };
    if tls.certificate.is_some() && !url.is_https {
        return Err(format!("--client-cert needs a URL with https, and not {url}"));
    }
    NodeClient::new(url.clone()).with_tls(tls).with_token(token.as_deref())
}

fn client_certificate(remote: &RemoteOptions) -> Result<Option<Arc<CertifiedKey>>, String> {
    let Some(path) = &remote.client_cert else { return Ok(None) };
    let read = |option, path| fs::read(path).map_err(|error| format!("{option}: cannot read {path}: {error}"));
    let chain = read("--client-cert", path)?;
    let key = remote.client_key.as_ref().map(|path| read("--client-key", path)).transpose()?;
    let pair = certified_key(&chain, key.as_ref().unwrap_or(&chain));
    let way_out = "name a certificate in PEM, and its unencrypted key with --client-key";
    pair.map(|pair| Some(Arc::new(pair))).map_err(|why| format!("--client-cert {path}: {why}: {way_out}"))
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
