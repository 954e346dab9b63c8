//! The released names in `tidegate::store`.

pub use tidegate_store::{
    ConfirmedRevision, CountTable, KeyUseTable, MergeCommit, ReplicatedContents, Store, StoreContents, StoreError,
    StoreUpdates, StoredBook, Transaction, UsageTable,
};

pub mod counts {
    pub use tidegate_store::counts::{CountFile, FoundCounts};
}
pub mod declarative {
    pub use tidegate_store::declarative::DeclarativeStore;
}
pub mod embedded {
    pub use tidegate_store::embedded::{EmbeddedStore, STORE_FILE};
}
pub mod ledger {
    pub use tidegate_store::ledger::{Ledger, WAITING_MAX, WriteError};

    pub mod near_peers {
        pub use tidegate_store::ledger::near_peers::{NearPeer, NearPeers, WRITE};
    }
    pub mod proposal {
        pub use tidegate_store::ledger::proposal::{Answer, Proposal, Request};
    }
    pub mod replacement {
        pub use tidegate_store::ledger::replacement::{Replacement, ReplacementEffect, differences};
    }
}
pub mod local_snapshot {
    pub use tidegate_store::local_snapshot::{LoadedSnapshot, LocalSnapshot};
}
pub mod postgres {
    pub use tidegate_store::postgres::{
        ConnectionParameters, KongRelease, KongTables, MigrationStatus, PostgresAccess, PostgresOptions, PostgresStore,
        ServerAddress, bootstrap, status, up,
    };
}
pub mod usage {
    pub use tidegate_store::usage::UsageFolder;
}
