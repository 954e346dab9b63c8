//! Reads and writes that do not block.

use std::io::{self, ErrorKind};

/// Returns the number of bytes that a read has returned. `None` if there were none, and an error at the end of the stream.
pub fn received(read: io::Result<usize>) -> io::Result<Option<usize>> {
    match read {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Ok(len) => Ok(Some(len)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the number of bytes that a write has accepted. `None` if none can be written now.
pub fn sent(write: io::Result<usize>) -> io::Result<Option<usize>> {
    match write {
        Ok(len) => Ok(Some(len)),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => Ok(None),
        Err(error) => Err(error),
    }
}
