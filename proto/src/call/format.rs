//! How the request or the response of a call becomes bytes, and how a long one is split into reports.
//!
//! New topics use `BINCODE`. The other formats keep the bytes of released topics.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::kind::FrameKind;

/// Bytes of a `Query` or `Report` frame that are reserved for all but the message.
pub(super) const FRAME_OVERHEAD: usize = 128;
/// Length in bytes of the parts of a binary message.
const PART_LEN: usize = 512 << 10;
/// Number of rows in a report, if they fit. Nodes of the first build of 0.2.0 read no more reports than this number needs.
const ROWS_MAX: usize = 2_000;

/// Converts between a message and its parts.
pub struct Format<T> {
    pub(super) write: fn(&T) -> Vec<Vec<u8>>,
    /// Returns `None` if the parts are no message.
    pub(super) read: fn(Vec<Vec<u8>>) -> Option<T>,
}

/// A message that can be sent.
pub trait Message: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Message for T {}

impl<T: Message> Format<T> {
    /// As the bodies of frames, split at any bytes.
    pub const BINCODE: Self = Self {
        write: |message| {
            let mut bytes = Vec::new();
            codec::write(message, &mut bytes).map(|()| split_bytes(&bytes)).unwrap_or_default()
        },
        read: |parts| codec::read(&parts.concat()).ok(),
    };

    /// One JSON text.
    pub(super) const JSON: Self = Self {
        write: |message| vec![json(message)],
        read: |parts| if let [part] = &parts[..] { serde_json::from_slice(part).ok() } else { None },
    };
}

impl<Row: Message> Format<Vec<Row>> {
    /// JSON arrays; none without rows.
    pub(super) const ROWS: Self = Self { write: |rows| split_rows(rows, &|rows| json(rows)), read: join_rows };

    /// At least one JSON array.
    pub(super) const SOME_ROWS: Self = Self {
        write: |rows| if rows.is_empty() { vec![json(rows)] } else { (Self::ROWS.write)(rows) },
        read: |parts| if parts.is_empty() { None } else { join_rows(parts) },
    };

    /// JSON arrays, of which the last is empty.
    pub(super) const ENDED_ROWS: Self = Self {
        write: |rows| [(Self::ROWS.write)(rows), vec![b"[]".to_vec()]].concat(),
        read: |parts| if parts.last()? == b"[]" { join_rows(parts) } else { None },
    };
}

impl Format<Vec<u8>> {
    /// The bytes themselves, split anywhere.
    pub(super) const BYTES: Self =
        Self { write: |bytes| split_bytes(bytes), read: |parts| (!parts.is_empty()).then(|| parts.concat()) };
}

impl Format<()> {
    /// No bytes.
    pub(super) const NOTHING: Self = Self { write: |()| Vec::new(), read: |_| Some(()) };
}

impl<T> Clone for Format<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Format<T> {}

/// Returns parts that each fit into a report, unless a single row is too long for one.
pub(super) fn split_rows<Row>(rows: &[Row], write: &dyn Fn(&[Row]) -> Vec<u8>) -> Vec<Vec<u8>> {
    let mut parts = Vec::new();
    let mut pending = Vec::from_iter(rows.chunks(ROWS_MAX).rev());
    while let Some(rows) = pending.pop() {
        let part = write(rows);
        if part.len() + FRAME_OVERHEAD <= FrameKind::Report.len_max() || rows.len() == 1 {
            parts.push(part);
        } else {
            let (first, second) = rows.split_at(rows.len() / 2);
            pending.extend([second, first]);
        }
    }
    parts
}

/// Reads each part as a JSON text.
pub(super) fn read_each<T: DeserializeOwned>(parts: Vec<Vec<u8>>) -> Option<Vec<T>> {
    parts.into_iter().map(|part| serde_json::from_slice(&part).ok()).collect()
}

pub(super) fn json(message: &(impl Serialize + ?Sized)) -> Vec<u8> {
    // This fails only for maps whose keys are neither texts nor numbers, which no message has.
    serde_json::to_vec(message).unwrap_or_default()
}

fn join_rows<Row: DeserializeOwned>(parts: Vec<Vec<u8>>) -> Option<Vec<Row>> {
    Some(read_each::<Vec<Row>>(parts)?.into_iter().flatten().collect())
}

fn split_bytes(bytes: &[u8]) -> Vec<Vec<u8>> {
    if bytes.is_empty() { vec![Vec::new()] } else { bytes.chunks(PART_LEN).map(<[u8]>::to_vec).collect() }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    /// Checks that the message arrives in this number of reports.
    fn check<T: Debug + PartialEq>(format: Format<T>, message: T, reports: usize) {
        let parts = (format.write)(&message);
        assert_eq!(parts.len(), reports);
        assert!(parts.iter().all(|part| part.len() + FRAME_OVERHEAD <= FrameKind::Report.len_max()));
        assert!((format.read)(parts) == Some(message));
    }

    #[test]
    fn long_messages_are_split_and_joined_in_order() {
        let rows = |count: usize, len: usize| Vec::from_iter((0..count).map(|number| format!("{number:0len$}")));
        check(Format::ROWS, rows(0, 1), 0);
        check(Format::SOME_ROWS, rows(0, 1), 1);
        check(Format::ENDED_ROWS, rows(ROWS_MAX + 1, 1), 3);
        check(Format::ROWS, rows(64, 40_000), 4);
        check(Format::BINCODE, rows(64, 40_000), 5);
        check(Format::BYTES, vec![7; PART_LEN + 1], 2);
        check(Format::BYTES, Vec::new(), 1);
    }

    #[test]
    fn incomplete_and_invalid_parts_are_no_message() {
        let read =
            |format: Format<Vec<u8>>, parts: &[&str]| (format.read)(parts.iter().map(|it| (*it).into()).collect());
        assert_eq!(read(Format::ENDED_ROWS, &["[1]", "[]"]), Some(vec![1]));
        assert_eq!(read(Format::ENDED_ROWS, &["[1]"]), None);
        assert_eq!(read(Format::ROWS, &["[1]", "[-1]"]), None);
        assert_eq!(read(Format::JSON, &["[1]", "[2]"]), None);
        assert_eq!(read(Format::BINCODE, &["\u{1}ab"]), None);
        for format in [Format::SOME_ROWS, Format::ENDED_ROWS, Format::JSON, Format::BYTES, Format::BINCODE] {
            assert_eq!(read(format, &[]), None);
        }
    }
}
