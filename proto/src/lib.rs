//! Message and file formats of tidegate: the frames and calls between nodes, and the configuration snapshot on disk.
//!
//! Contains types and codecs, no IO and no clocks. All uses of `bincode` are in this crate. Every encoding starts with
//! a version byte; decoders enforce a maximum length and reject trailing bytes.

mod bounded;
pub mod call;
mod check;
pub mod close;
pub mod codec;
mod counts;
pub mod demand;
mod extensions;
pub mod frame;
mod frame_error;
pub mod kind;
mod revision;
pub mod rollout;
mod sizes;
mod snapshot;
mod stamp;
#[cfg(test)]
mod tests;
pub mod trial;
mod vector;
mod versions;

pub use revision::Revision;
pub use sizes::ORIGINS_MAX;
pub use snapshot::{
    SNAPSHOT_LEN_MAX, SNAPSHOT_VERSION, Snapshot, SnapshotError, SnapshotReader, SnapshotRecord, SnapshotWriter,
};
pub use stamp::Stamp;
pub use vector::VersionVector;
