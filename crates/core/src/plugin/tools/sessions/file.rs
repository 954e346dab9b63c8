//! The format of the file in which a node keeps the records for its next process.
//!
//! `FILE_HEADER` is followed by records in the order of their changes. Each has two frames with checksums. The first has
//! the id, the version and the expiry (`u64`), and the length of the content (`u32`); the second has the content. Numbers
//! are little endian. Not one frame, because a damaged length would look like the end of an interrupted write, and
//! hide the logouts behind it.
//!
//! The first format has the same fields without frames.

use tidegate_base::record::{self, PREFIX_LEN, RecordDefect};
use tidegate_proto::call::messages::SessionHead;
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::session_file::{HEADER, append};
use crate::plugin::tools::sessions::table::KeptSession;

pub const FILE_HEADER: &[u8] = b"tidegate sessions 2\n";
pub(crate) const FIRST_HEADER: &[u8] = b"tidegate sessions 1\n";
/// Length in bytes of the fields before the content.
const HEAD_LEN: usize = 36;

type StoredSession<'a> = (SessionHead, &'a [u8]);

/// Returns the bytes of a record.
pub fn encode_record(session: &KeptSession) -> Vec<u8> {
    [record::frame(&encode_head(session)), record::frame(&session.content)].concat()
}

pub(crate) fn encode_head(KeptSession { head, content, .. }: &KeptSession) -> Vec<u8> {
    let numbers = [head.version, head.expires_s].map(u64::to_le_bytes);
    let len = (content.len() as u32).to_le_bytes();
    [&head.id.as_bytes()[..], numbers.as_flattened(), &len].concat()
}

/// Returns the intact records of a file, and whether these are all. The end of an interrupted write is no damage.
pub(super) fn read(file: &[u8]) -> (Vec<StoredSession<'_>>, bool) {
    if let Some(mut unread) = file.strip_prefix(FIRST_HEADER) {
        let records = std::iter::from_fn(|| {
            let (head, len) = decode_head(unread.split_off(..HEAD_LEN)?)?;
            Some((head, unread.split_off(..len)?))
        });
        return (records.collect(), true);
    }

    let mut is_intact = file.starts_with(FILE_HEADER);
    let mut unread = file.get(FILE_HEADER.len()..).unwrap_or_default();
    let mut records = Vec::new();
    loop {
        match split_record(unread) {
            Ok((record, rest)) => {
                if let Some(next) = find_overlapped(unread, rest) {
                    is_intact = false;
                    unread = next;
                } else {
                    records.push(record);
                    unread = rest;
                }
            }
            // A record that has lost bytes can claim all that follows it.
            Err(RecordDefect::Incomplete) => {
                let Some(next) = (1..unread.len()).find(|at| split_record(&unread[*at..]).is_ok()) else { break };
                is_intact = false;
                unread = &unread[next..];
            }
            // A power cut can leave zeros in place of the last write.
            Err(RecordDefect::WrongChecksum) if is_intact && unread.iter().all(|byte| *byte == 0) => break,
            // The next intact record may begin at any byte.
            Err(RecordDefect::WrongChecksum) => {
                is_intact = false;
                unread = &unread[1..];
            }
        }
    }
    (records, is_intact)
}

/// A record that has lost its end can pass its checksums with the first bytes of the next one, for example with a head
/// in place of a content of the same length. Returns `bytes` from that next record on, if the first record, which ends
/// before `rest`, is such a one.
fn find_overlapped<'a>(bytes: &'a [u8], rest: &[u8]) -> Option<&'a [u8]> {
    if rest.is_empty() || split_record(rest).is_ok() {
        return None;
    }
    let ends_in_rest = |inner: &&[u8]| split_record(inner).is_ok_and(|(_, behind)| behind.len() < rest.len());
    (1..bytes.len() - rest.len()).map(|at| &bytes[at..]).find(ends_in_rest)
}

/// Returns the first record, and the bytes behind it.
fn split_record(mut bytes: &[u8]) -> Result<(StoredSession<'_>, &[u8]), RecordDefect> {
    let (head, len) = decode_head(take_frame(&mut bytes, HEAD_LEN)?).ok_or(RecordDefect::WrongChecksum)?;
    let content = take_frame(&mut bytes, len)?;
    Ok(((head, content), bytes))
}

/// Takes a frame whose message must have `len` bytes.
fn take_frame<'a>(bytes: &mut &'a [u8], len: usize) -> Result<&'a [u8], RecordDefect> {
    let mut frame = bytes.split_off(..len.saturating_add(PREFIX_LEN)).ok_or(RecordDefect::Incomplete)?;
    record::take(&mut frame).ok().filter(|message| message.len() == len).ok_or(RecordDefect::WrongChecksum)
}

/// Returns a head, and the length of its content.
fn decode_head(bytes: &[u8]) -> Option<(SessionHead, usize)> {
    let (id, rest) = bytes.split_first_chunk()?;
    let (version, rest) = rest.split_first_chunk()?;
    let (expires_s, rest) = rest.split_first_chunk()?;
    let len = u32::from_le_bytes(*rest.first_chunk()?);

    let head = SessionHead {
        id: Uuid::from_bytes(*id),
        version: u64::from_le_bytes(*version),
        expires_s: u64::from_le_bytes(*expires_s),
    };
    Some((head, len as usize))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn sample(name: &str) -> Vec<u8> {
        std::fs::read(format!("{}/../../tests/releases/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }

    #[test]
    fn the_samples_of_both_formats_have_the_same_records() {
        let first = [&sample("sessions-1.bin")[..], &sample("logouts-1.bin")[HEADER.len()..]].concat();
        let second = sample("sessions-2.bin");
        assert_eq!(read(&first), read(&second));

        let kept =
            |(head, content): StoredSession<'_>| KeptSession { head, content: content.into(), is_in_doubt: false };
        let records = Vec::from_iter(read(&second).0.into_iter().map(kept));
        assert_eq!(Vec::from_iter(records.iter().flat_map(encode_record)), second[FILE_HEADER.len()..]);

        let mut written = HEADER.to_vec();
        append(&mut written, &records).unwrap();
        assert_eq!(written, first);
    }

    #[test]
    fn any_changed_byte_is_noticed_and_costs_at_most_its_record() {
        let file = sample("sessions-2.bin");
        let (all, _) = read(&file);
        for position in 0..file.len() {
            let mut damaged = file.clone();
            damaged[position] ^= 1 << (position % 8);

            let (records, is_intact) = read(&damaged);
            assert!(!is_intact && records.len() + 1 >= all.len(), "{position}");
            assert!(records.iter().all(|record| all.contains(record)), "{position}");
        }
    }

    #[test]
    fn an_interrupted_write_is_no_damage() {
        let file = sample("sessions-2.bin");
        let (all, _) = read(&file);
        for len in FILE_HEADER.len()..file.len() {
            let (records, is_intact) = read(&file[..len]);
            assert!(is_intact && all.starts_with(&records), "{len}");
        }
        assert_eq!(read(&[&file[..], &[0; 100]].concat()), (all, true));
    }
}
