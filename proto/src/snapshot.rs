//! File format of a snapshot: all entities at one revision. Nodes keep one on disk and start from it.
//!
//! The format is a version byte, followed by `Snapshot` in bincode's standard configuration. Entities are JSON text, so
//! a new field of an entity needs no new version of the format. The decoder borrows strings from the input, so a forged
//! length cannot make it allocate memory.
//!
//! A snapshot is not one JSON document, because escaping the entities in it would take longer than all other steps
//! together.

use std::fmt;
use std::io::Write;

use serde::{Deserialize, Serialize};

use crate::revision::Revision;

/// Version of the format, the first byte of every snapshot.
pub const SNAPSHOT_VERSION: u8 = 1;

/// Maximum length of a snapshot in bytes; holds a million entities of 1 KiB each.
pub const SNAPSHOT_LEN_MAX: usize = 1 << 30;

/// All entities at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot<'a> {
    /// Identifies the store that the revision belongs to. Revisions of different origins are not comparable.
    pub origin: &'a str,
    pub revision: Revision,
    #[serde(borrow)]
    pub records: Vec<SnapshotRecord<'a>>,
}

/// One entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRecord<'a> {
    /// Internal plural name of the entity kind, such as `services`. Readers skip unknown kinds.
    pub kind: &'a str,
    /// UUID of the entity.
    pub id: [u8; 16],
    /// The entity as JSON.
    pub text: &'a str,
}

/// Reason for which a snapshot cannot be encoded or decoded.
#[derive(Debug, PartialEq, Eq)]
pub enum SnapshotError {
    /// The input has no bytes.
    Empty,
    /// The snapshot has more than `SNAPSHOT_LEN_MAX` bytes.
    TooLong,
    /// The snapshot has this version of the format, which is not supported.
    Version(u8),
    /// This number of bytes follows the end of the snapshot.
    Trailing(usize),
    /// The content cannot be written or decoded; with a description of the error.
    Codec(String),
}

impl Snapshot<'_> {
    /// Encodes the snapshot.
    pub fn encode(&self) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = Vec::new();
        self.write(&mut bytes)?;
        Ok(bytes)
    }

    /// Writes the encoded snapshot to `out` in many small writes, so `out` should be buffered. After an error, the
    /// caller has to discard the output.
    pub fn write(&self, out: &mut impl Write) -> Result<(), SnapshotError> {
        let mut writer = SnapshotWriter::begin(out, self.origin, self.revision, self.records.len())?;
        self.records.iter().try_for_each(|record| writer.add(record))
    }
}

/// Writes a snapshot record by record, without holding all of them in memory. The caller has to add exactly the number
/// of records that was passed to `begin`.
pub struct SnapshotWriter<'o, W> {
    out: &'o mut W,
    /// Number of bytes written so far, without the version byte.
    written: usize,
}

impl<'o, W: Write> SnapshotWriter<'o, W> {
    /// Writes the header of a snapshot with this number of records.
    pub fn begin(out: &'o mut W, origin: &str, revision: Revision, records: usize) -> Result<Self, SnapshotError> {
        let mut writer = SnapshotWriter { out, written: 0 };
        writer.out.write_all(&[SNAPSHOT_VERSION]).map_err(|error| SnapshotError::Codec(error.to_string()))?;
        writer.put(&(origin, revision, records as u64))?;
        Ok(writer)
    }

    /// Writes the next record.
    pub fn add(&mut self, record: &SnapshotRecord<'_>) -> Result<(), SnapshotError> {
        self.put(record)
    }

    fn put(&mut self, part: &impl Serialize) -> Result<(), SnapshotError> {
        let written = bincode::serde::encode_into_std_write(part, &mut *self.out, codec())
            .map_err(|error| SnapshotError::Codec(error.to_string()))?;
        self.written += written;
        if self.written < SNAPSHOT_LEN_MAX { Ok(()) } else { Err(SnapshotError::TooLong) }
    }
}

impl<'a> Snapshot<'a> {
    /// Decodes a snapshot.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, SnapshotError> {
        let (version, body) = bytes.split_first().ok_or(SnapshotError::Empty)?;
        if *version != SNAPSHOT_VERSION {
            return Err(SnapshotError::Version(*version));
        }
        if bytes.len() > SNAPSHOT_LEN_MAX {
            return Err(SnapshotError::TooLong);
        }
        let (snapshot, used) = bincode::serde::borrow_decode_from_slice(body, codec())
            .map_err(|error| SnapshotError::Codec(error.to_string()))?;
        if used < body.len() { Err(SnapshotError::Trailing(body.len() - used)) } else { Ok(snapshot) }
    }
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("empty snapshot"),
            Self::TooLong => write!(f, "snapshot longer than {SNAPSHOT_LEN_MAX} bytes"),
            Self::Version(version) => write!(
                f,
                "unsupported snapshot format {version}: this version of tidegate reads format {SNAPSHOT_VERSION}"
            ),
            Self::Trailing(count) => write!(f, "{count} unexpected bytes after the end of the snapshot"),
            Self::Codec(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for SnapshotError {}

fn codec() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<SNAPSHOT_LEN_MAX>()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;

    fn sample() -> Snapshot<'static> {
        let record = SnapshotRecord { kind: "services", id: [7; 16], text: r#"{"id":1}"# };
        Snapshot { origin: "here", revision: Revision::new(1, 300), records: vec![record] }
    }

    #[test]
    fn encoding_never_changes() {
        let mut golden = vec![1, 4];
        golden.extend(b"here");
        golden.extend([1, 251, 44, 1, 1, 8]);
        golden.extend(b"services");
        golden.extend([7; 16]);
        golden.push(8);
        golden.extend(br#"{"id":1}"#);
        assert_eq!(sample().encode().unwrap(), golden);
        assert_eq!(Snapshot::decode(&golden), Ok(sample()));
    }

    #[test]
    fn damaged_snapshots_are_rejected() {
        let bytes = sample().encode().unwrap();
        assert_eq!(Snapshot::decode(&[]), Err(SnapshotError::Empty));
        assert_eq!(Snapshot::decode(&[9, 1, 2]), Err(SnapshotError::Version(9)));
        assert_eq!(Snapshot::decode(&[&bytes[..], &[0]].concat()), Err(SnapshotError::Trailing(1)));
        for len in 1..bytes.len() {
            assert!(matches!(Snapshot::decode(&bytes[..len]), Err(SnapshotError::Codec(_))), "cut at {len}");
        }
    }

    #[test]
    fn forged_lengths_are_rejected() {
        for forged in [&[1, 253, 255, 255, 255, 255, 255, 255, 255, 255][..], &[1, 0, 1, 1, 252, 255, 255, 255, 255]] {
            assert!(matches!(Snapshot::decode(forged), Err(SnapshotError::Codec(_))), "{forged:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), valid_version in any::<bool>()) {
            if valid_version && let Some(first) = bytes.first_mut() {
                *first = SNAPSHOT_VERSION;
            }
            if let Ok(snapshot) = Snapshot::decode(&bytes) {
                let again = snapshot.encode().unwrap();
                prop_assert_eq!(Snapshot::decode(&again), Ok(snapshot.clone()));
            }
        }

        #[test]
        fn snapshots_round_trip(texts in proptest::collection::vec(".*", 0..6), epoch in any::<u64>(), number in any::<u64>()) {
            let records = texts.iter().map(|text| SnapshotRecord { kind: text, id: [1; 16], text }).collect();
            let snapshot = Snapshot { origin: "o", revision: Revision::new(epoch, number), records };
            let bytes = snapshot.encode().unwrap();
            prop_assert_eq!(Snapshot::decode(&bytes), Ok(snapshot.clone()));
        }
    }
}
