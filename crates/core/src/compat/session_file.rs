//! Writes the file of sessions in its first format, which has no checksums.

use std::io::{self, Write};

use crate::plugin::tools::sessions::file::{FIRST_HEADER, encode_head};
use crate::plugin::tools::sessions::table::KeptSession;

pub const HEADER: &[u8] = FIRST_HEADER;

/// Appends records to a file that has the header.
pub fn append(file: &mut dyn Write, records: &[KeptSession]) -> io::Result<()> {
    records.iter().try_for_each(|record| file.write_all(&[&encode_head(record)[..], &record.content].concat()))
}
