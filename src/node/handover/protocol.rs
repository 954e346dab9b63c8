//! The messages of a hand-over. They pass between releases, so members can only be added.

use serde::{Deserialize, Serialize};
use tidegate_core::listen::held_sockets::NodeSocket;
use tidegate_proto::Revision;
use tidegate_store::Store;

/// The arguments of a successor that the node starts. Its standard input is the connection to the node.
pub(super) const SUCCESSOR_ARGUMENTS: [&str; 2] = ["start", "--as-successor"];

/// What a successor reports.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SuccessorNews {
    /// The answer is whether the predecessor reaches its database: then the settings are wrong, and else it is an outage.
    NoDatabase,
    /// The answer is whether the predecessor uses this store, and the store hangs. The successor then ends its own check,
    /// which could only time out. Only for a node that `reports_hanging_database`.
    CheckingDatabase {
        store: StoreIdentity,
    },
    /// The answer is a `Result<LentState, String>`. If both processes use this store and it is not declarative, a pipe
    /// comes with it, which has the next update of a `LedgerCopier`. Can be repeated, also after the release. Only for a
    /// node that `lends_configuration`.
    Loading {
        store: StoreIdentity,
    },
    /// The answer is an `InheritedState`, with the lock of the prefix and then those of the `sockets` that are open.
    Prepared {
        sockets: Vec<NodeSocket>,
        /// Whether the successor decides the limits of draining requests. Version 0.4 does not.
        #[serde(default)]
        answers_questions: bool,
    },
    Serving,
    Failed {
        reason: String,
    },
}

/// The kind of a store, and the hash of its address.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct StoreIdentity(String, Option<u64>);

/// The state of the predecessor's configuration.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LentState {
    pub is_same_store: bool,
    pub revision: Revision,
    /// As in `InheritedState`.
    pub keeps_configuration: bool,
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
    /// Unix time in ms at which the predecessor has closed its connections to the peers.
    pub left_ms: u64,
}

impl StoreIdentity {
    pub(crate) fn of(store: &dyn Store) -> Self {
        Self(store.name().to_owned(), store.address())
    }

    /// Returns the identity of every declarative store.
    pub(crate) fn declarative() -> Self {
        Self("off".to_owned(), None)
    }
}
