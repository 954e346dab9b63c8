//! The format of the file in which a node keeps the records for its next process.
//!
//! `HEADER` is followed by records in the order of their changes. Each has the id, the version and the expiry (`u64`), the
//! length of the content (`u32`), and the content. Numbers are little endian.

use std::io::{self, Write};

use tidegate_proto::call::messages::SessionHead;
use uuid::Uuid;

use crate::plugin::tools::sessions::table::KeptSession;

pub const HEADER: &[u8] = b"tidegate sessions 1\n";

/// Appends records to a file that has the header.
pub fn append(file: &mut dyn Write, records: &[KeptSession]) -> io::Result<()> {
    records.iter().try_for_each(|KeptSession { head, content, .. }| {
        let numbers = [head.version, head.expires_s].map(u64::to_le_bytes);
        let len = (content.len() as u32).to_le_bytes();
        file.write_all(&[&head.id.as_bytes()[..], numbers.as_flattened(), &len, content].concat())
    })
}

/// Returns the complete records of a file, whose end a crash may have cut; `None` if it has another format.
pub(super) fn read(file: &[u8]) -> Option<impl Iterator<Item = (SessionHead, &[u8])>> {
    let mut unread = file.strip_prefix(HEADER)?;
    Some(std::iter::from_fn(move || {
        let (id, rest) = unread.split_first_chunk()?;
        let (version, rest) = rest.split_first_chunk()?;
        let (expires_s, rest) = rest.split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        let (content, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        let [version, expires_s] = [*version, *expires_s].map(u64::from_le_bytes);
        unread = rest;
        Some((SessionHead { id: Uuid::from_bytes(*id), version, expires_s }, content))
    }))
}
