//! The released names of modules that are now in other crates. These lists are closed.

pub mod count_book {
    pub use tidegate_limits::checkpoint::{
        CountBook, CounterId, CountingProcess, FOLDED, HashKey, MergeRules, ProcessId, ProcessTable, SIGN_OF_LIFE_MS,
        Total,
    };
}
pub mod problems {
    pub use tidegate_base::problems::ProblemBoard;
}
pub mod rights {
    pub use tidegate_limits::escrow::{
        AssignmentVersion, Estate, LEAD_S, LeaseOutcome, LeaseWrite, Now, PROMISE, PersistedShares, Promise, Rights,
        RightsIdentity, RightsInput, RightsOutput, Roster, ShareAssignment, StoredLeases, StrictFacts, StrictStatus,
        Surroundings, TransferStats,
    };

    pub mod weights {
        pub use tidegate_limits::escrow::weights::{AutomaticWeights, NODES_MAX, StrictWeights};
    }
}
pub mod tally {
    pub use tidegate_limits::sync::{
        CLOCK_STEP_MIN_MS, PartitionPolicy, SHARED_COUNTERS_MAX, Tally, TallyIdentity, TallyInput, TallyOptions,
        TallyOutput,
    };
}
