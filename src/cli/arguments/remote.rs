//! The options of the commands that can ask another node.

use clap::{Args, ValueHint};

use crate::cli::admin_url::AdminUrl;

/// Heading of the options in `RemoteOptions`.
pub(crate) const REMOTE: &str = "Options for another node";

/// The options that select a node other than the one in the prefix.
#[derive(Debug, Default, Args)]
pub(crate) struct RemoteOptions {
    /// Ask the node at this URL, with http or https
    #[arg(long, value_name = "URL", value_hint = ValueHint::Url, help_heading = REMOTE)]
    pub admin: Option<AdminUrl>,
    /// Send the token in this file
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = REMOTE)]
    pub token_file: Option<String>,
    /// Send the admin_token of the settings to the URL
    #[arg(long, requires = "admin", conflicts_with = "token_file", help_heading = REMOTE)]
    pub local_token: bool,
    /// Also trust the certificates in this PEM file
    #[arg(long, requires = "admin", value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = REMOTE)]
    pub ca_cert: Option<String>,
    /// Present the certificate in this PEM file
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = REMOTE)]
    pub client_cert: Option<String>,
    /// Its key, if that is in another file
    #[arg(long, requires = "client_cert", value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = REMOTE)]
    pub client_key: Option<String>,
}
