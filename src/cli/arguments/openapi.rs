//! The arguments of `tidegate config from-openapi`.

use clap::{Args, ValueHint};

#[derive(Debug, Args)]
pub(crate) struct OpenapiArguments {
    /// The document in YAML or JSON, or - for stdin
    #[arg(value_hint = ValueHint::FilePath)]
    pub file: String,
    /// Address of your service, in place of the document's servers. A path, even /, replaces their base path
    #[arg(long, value_hint = ValueHint::Url)]
    pub url: Option<String>,
    /// Name of the service, with which the names of its routes begin [default: the document's title]
    #[arg(long)]
    pub name: Option<String>,
    /// What checks a security scheme: a plugin, PLUGIN:CONFIG with its config in JSON, or 'app'. May be repeated
    #[arg(long, value_name = "SCHEME=PLUGIN")]
    pub security: Vec<String>,
    /// Add the plugin oas-validation with the document. CONFIG has further fields of its config, in JSON
    #[arg(long, value_name = "CONFIG", num_args = 0..=1, require_equals = true, default_missing_value = "{}")]
    pub validate: Option<String>,
}
