//! The frame of a stored or transferred message: its length, its checksum, and the message.

/// Number of bytes before the message.
pub const PREFIX_LEN: usize = 8;

/// Why a record cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordDefect {
    /// The bytes end within the record, as after a crash during an append.
    Incomplete,
    WrongChecksum,
}

impl RecordDefect {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Incomplete => "the record is incomplete",
            Self::WrongChecksum => "the checksum is wrong",
        }
    }
}

/// Returns the record of `message`.
pub fn frame(message: &[u8]) -> Vec<u8> {
    frame_with(message.len(), |record| record.extend_from_slice(message))
}

/// As `frame`, without a copy of the message: `write` appends its `len` bytes to the record.
pub fn frame_with(len: usize, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut record = Vec::with_capacity(PREFIX_LEN + len);
    record.resize(PREFIX_LEN, 0);
    write(&mut record);

    let (prefix, message) = record.split_at_mut(PREFIX_LEN);
    let len = u32::try_from(message.len()).unwrap_or(u32::MAX);
    prefix.copy_from_slice([len.to_le_bytes(), crc32fast::hash(message).to_le_bytes()].as_flattened());
    record
}

/// Returns the length of the message of the record at the start of `bytes`.
pub fn message_len(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |len| u32::from_le_bytes(*len).into())
}

/// Returns the message of the record at the start of `bytes`. Advances `bytes` to its end, unless it is incomplete.
pub fn take<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], RecordDefect> {
    let (prefix, rest) = bytes.split_first_chunk::<PREFIX_LEN>().ok_or(RecordDefect::Incomplete)?;
    let (message, rest) = rest.split_at_checked(message_len(prefix) as usize).ok_or(RecordDefect::Incomplete)?;
    *bytes = rest;

    let is_intact = prefix.ends_with(&crc32fast::hash(message).to_le_bytes());
    if is_intact { Ok(message) } else { Err(RecordDefect::WrongChecksum) }
}

/// Returns the messages of consecutive records. Reading continues after a wrong checksum.
pub fn messages(mut bytes: &[u8]) -> impl Iterator<Item = Result<&[u8], RecordDefect>> {
    std::iter::from_fn(move || {
        let next = (!bytes.is_empty()).then(|| take(&mut bytes))?;
        if next == Err(RecordDefect::Incomplete) {
            bytes = &[];
        }
        Some(next)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_tail_costs_only_the_last_record() {
        let first = frame(b"first");
        let bytes = [first.clone(), frame(b"second")].concat();
        for len in first.len() + 1..bytes.len() {
            assert_eq!(Vec::from_iter(messages(&bytes[..len])), [Ok(&b"first"[..]), Err(RecordDefect::Incomplete)]);
        }
    }

    #[test]
    fn a_damaged_message_costs_only_its_record() {
        let mut bytes = [frame(b"first"), frame(b"second")].concat();
        bytes[PREFIX_LEN] ^= 1;
        assert_eq!(Vec::from_iter(messages(&bytes)), [Err(RecordDefect::WrongChecksum), Ok(&b"second"[..])]);
    }
}
