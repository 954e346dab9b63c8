//! File format of a snapshot: all entities at one revision. Nodes keep one on disk and start from it.
//!
//! The format is a version byte, followed by `Snapshot` in bincode's standard configuration. Entities are JSON text, so
//! a new field of an entity needs no new version of the format. The decoders borrow strings from the input, so a forged
//! length cannot make them allocate more memory than the input has.
//!
//! A snapshot is not one JSON document, because escaping the entities in it would take longer than all other steps
//! together.

use std::fmt;
use std::io::{Read, Take, Write};

use bincode::error::DecodeError;
use serde::{Deserialize, Serialize};

use crate::revision::Revision;

/// Version of the format, the first byte of every snapshot.
pub const SNAPSHOT_VERSION: u8 = 1;

/// Maximum length in bytes of a snapshot in memory, and of each record. `SnapshotWriter` and `SnapshotReader` take any
/// number of records.
pub const SNAPSHOT_LEN_MAX: usize = 1 << 30;

/// Number of bytes that a `SnapshotReader` reads at once; few enough to stay in the processor's cache.
const READ_LEN: usize = 64 << 10;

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
        self.records.iter().try_for_each(|record| writer.add(record))?;
        if writer.written < SNAPSHOT_LEN_MAX { Ok(()) } else { Err(SnapshotError::TooLong) }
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
        if written < SNAPSHOT_LEN_MAX { Ok(()) } else { Err(SnapshotError::TooLong) }
    }
}

/// Reads a snapshot record by record, without holding all of them in memory.
pub struct SnapshotReader<'i, R> {
    input: &'i mut Take<R>,
    buffer: Vec<u8>,
    /// Number of bytes at the start of `buffer` that are decoded.
    decoded: usize,
    /// Number of records in the snapshot.
    records: u64,
    pub origin: String,
    pub revision: Revision,
}

impl<'i, R: Read> SnapshotReader<'i, R> {
    /// Reads the header. The limit of `input` is the length of the snapshot.
    pub fn begin(input: &'i mut Take<R>) -> Result<Self, SnapshotError> {
        if input.limit() == 0 {
            return Err(SnapshotError::Empty);
        }
        let mut reader = Self {
            input,
            buffer: Vec::new(),
            decoded: 0,
            records: 0,
            origin: String::new(),
            revision: Revision::default(),
        };

        let version: u8 = reader.next(|bytes| bincode::serde::borrow_decode_from_slice(bytes, codec()))?;
        if version != SNAPSHOT_VERSION {
            return Err(SnapshotError::Version(version));
        }

        (reader.origin, reader.revision, reader.records) = reader.next(|bytes| {
            let ((origin, revision, records), len): ((&str, Revision, u64), _) =
                bincode::serde::borrow_decode_from_slice(bytes, codec())?;
            Ok(((origin.to_owned(), revision, records), len))
        })?;
        Ok(reader)
    }

    /// Calls `visit` with each record. After an error, the caller has to discard them.
    pub fn for_each(mut self, mut visit: impl FnMut(SnapshotRecord<'_>)) -> Result<(), SnapshotError> {
        for _ in 0..self.records {
            self.next(|bytes| {
                // Not through serde, which would decode the id byte by byte.
                let ((kind, id, text), len) = bincode::borrow_decode_from_slice(bytes, codec())?;
                visit(SnapshotRecord { kind, id, text });
                Ok(((), len))
            })?;
        }

        match (self.buffer.len() - self.decoded).saturating_add(self.unread()) {
            0 => Ok(()),
            trailing => Err(SnapshotError::Trailing(trailing)),
        }
    }

    /// Decodes the next part, and reads as much as that needs. `decode` also returns the length of the part.
    fn next<T>(
        &mut self,
        mut decode: impl FnMut(&[u8]) -> Result<(T, usize), DecodeError>,
    ) -> Result<T, SnapshotError> {
        loop {
            match decode(&self.buffer[self.decoded..]) {
                Ok((part, len)) => {
                    self.decoded += len;
                    return Ok(part);
                }
                Err(DecodeError::UnexpectedEnd { additional }) if (1..=self.unread()).contains(&additional) => {
                    self.read(additional)?
                }
                Err(error) => return Err(SnapshotError::Codec(error.to_string())),
            }
        }
    }

    /// Replaces the decoded bytes in the buffer by at least `len_min` further ones.
    fn read(&mut self, len_min: usize) -> Result<(), SnapshotError> {
        self.buffer.drain(..self.decoded);
        self.decoded = 0;

        let len = len_min.max(READ_LEN).min(self.unread());
        let mut more = vec![0; len];
        self.input.read_exact(&mut more).map_err(|error| SnapshotError::Codec(error.to_string()))?;
        self.buffer.extend_from_slice(&more);
        Ok(())
    }

    fn unread(&self) -> usize {
        usize::try_from(self.input.limit()).unwrap_or(usize::MAX)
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

    /// Returns the encoding of what a `SnapshotReader` finds in `bytes`.
    fn streamed(bytes: &[u8]) -> Result<Vec<u8>, SnapshotError> {
        let mut input = Read::take(bytes, bytes.len() as u64);
        let reader = SnapshotReader::begin(&mut input)?;
        let (origin, revision) = (reader.origin.clone(), reader.revision);
        let mut owned = Vec::new();
        reader.for_each(|record| owned.push((record.kind.to_owned(), record.id, record.text.to_owned())))?;
        let records = owned.iter().map(|(kind, id, text)| SnapshotRecord { kind, id: *id, text }).collect();
        Snapshot { origin: &origin, revision, records }.encode()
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
        fn a_stream_has_the_same_records_and_defects_as_a_slice(
            lens in proptest::collection::vec(prop_oneof![0..300_usize, READ_LEN - 40..READ_LEN, 0..3 * READ_LEN], 0..8),
            damage in proptest::option::of((any::<prop::sample::Index>(), any::<u8>(), any::<bool>())),
        ) {
            let texts: Vec<String> = lens.iter().map(|len| "x".repeat(*len)).collect();
            let records = texts.iter().map(|text| SnapshotRecord { kind: "routes", id: [1; 16], text }).collect();
            let mut bytes = Snapshot { records, ..sample() }.encode().unwrap();
            match damage {
                Some((at, _, true)) => bytes.truncate(at.index(bytes.len())),
                Some((at, byte, false)) => {
                    let at = at.index(bytes.len().min(60));
                    bytes[at] = byte;
                }
                None => {}
            }
            prop_assert_eq!(streamed(&bytes).ok(), Snapshot::decode(&bytes).and_then(|it| it.encode()).ok());
        }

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
