//! What `tidegate plugin check` finds in the code of a plugin.

use std::path::PathBuf;

/// The findings about one plugin.
#[derive(Debug)]
pub struct PluginReport {
    pub name: String,
    /// The file of the handler.
    pub file: PathBuf,
    pub findings: Vec<PluginFinding>,
}

/// One finding. A text that is about a place in the code begins with its file and line.
#[derive(Debug, PartialEq, Eq)]
pub enum PluginFinding {
    /// The handler or the schema loads.
    Works(String),
    /// The code uses something that tidegate lacks, or it does not load.
    Missing(String),
    /// The code names something that it can do without, or that Kong lacks too.
    Warning(String),
}
