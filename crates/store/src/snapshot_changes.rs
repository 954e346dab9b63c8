//! The format of the file with the changes that follow a local snapshot.
//!
//! The file consists of records (`tidegate_base::record`). The first has `HEADER` and the SHA-256 of the snapshot, so
//! the changes are never applied to another one. Each further record is a `tidegate_proto::Snapshot` of the entities
//! that have changed, in which a deleted entity has no text.

use tidegate_base::record;

const HEADER: &[u8] = b"tidegate snapshot changes 1\n";

/// Returns the beginning of the file that follows the snapshot with this checksum.
pub fn header(checksum: &[u8]) -> Vec<u8> {
    record::frame(&[HEADER, checksum].concat())
}

/// Returns the records that follow the snapshot with this checksum, or their defects. None after a defect may be used.
pub fn records<'a>(content: &'a [u8], checksum: &[u8]) -> Vec<Result<&'a [u8], &'static str>> {
    let mut messages = record::messages(content).map(|message| message.map_err(record::RecordDefect::as_str));
    match messages.next().map(|first| first?.strip_prefix(HEADER).ok_or("the format is unknown")) {
        Some(Ok(followed)) if followed == checksum => messages.collect(),
        Some(Ok(_)) | None => Vec::new(),
        Some(Err(defect)) => vec![Err(defect)],
    }
}
