//! The released names of `plugin::tools::sessions::replica`.

pub use crate::plugin::tools::sessions::replica::{
    ClaimOutcome, PeerUnreachable, RefreshClaim, SessionOptions, SessionReplica as SessionKeeper,
};
