//! The messages of a hand-over. They pass between releases, so members can only be added.

use serde::{Deserialize, Serialize};
use tidegate_core::listen::held_sockets::NodeSocket;

/// The arguments of a successor that the node starts. Its standard input is the connection to the node.
pub(super) const SUCCESSOR_ARGUMENTS: [&str; 2] = ["start", "--as-successor"];

/// What a successor reports.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SuccessorNews {
    /// The answer is whether the predecessor reaches its database: then the settings are wrong, and else it is an outage.
    NoDatabase,
    /// The answer is a `InheritedState`, with the lock of the prefix and then those of the `sockets` that are open.
    Prepared {
        sockets: Vec<NodeSocket>,
    },
    Serving,
    Failed {
        reason: String,
    },
}

/// What a successor cannot read from the settings or the prefix.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct InheritedState {
    /// Whether the saved configuration is from `POST /config`, and stays in place of the declarative file.
    pub keeps_configuration: bool,
    /// Whether an operator has drained the node.
    pub is_drained: bool,
    /// The process whose end means to its parent that the node has ended, if that is not the successor.
    pub stand_in: Option<u32>,
    /// Whether a container or a service ends with the stand-in.
    pub is_supervised: bool,
}
