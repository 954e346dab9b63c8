//! The two checksums at the end of a local snapshot.
//!
//! The file ends with the SHA-256 of all bytes before it, which identifies the snapshot and which all program versions
//! check. On a processor without instructions for SHA-256, that check takes a sixth of a start. So the last record has a
//! CRC-32 of the bytes before it. Older program versions skip this record, and their files lack it.

use std::fs::File;
use std::io::{self, Read, Seek, Take, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use tidegate_base::{pace, write_watch};

/// The encoded `SnapshotRecord` of the CRC without its last five bytes: the length of the kind name, that name, and the
/// beginning of the id. The id ends with the CRC, and the length of the empty text follows.
const CRC_RECORD_START: &[u8; 20] = b"\x07(crc32)\0\0\0\0\0\0\0\0\0\0\0\0";
const CRC_RECORD_LEN: usize = CRC_RECORD_START.len() + 5;

/// The length of a snapshot file, and the SHA-256 that it states.
#[derive(Clone, PartialEq)]
pub(crate) struct FileEnding {
    pub(crate) len: u64,
    pub(crate) sha256: Vec<u8>,
}

/// Writes the records of a snapshot, of which the last one is left to `finish`.
pub(crate) struct ChecksumWriter<'a> {
    file: &'a File,
    /// The path under which the write is watched.
    path: &'a Path,
    sha256: Context,
    crc: crc32fast::Hasher,
}

/// Reads the records of a snapshot.
pub(crate) struct ChecksumReader<'a> {
    file: &'a File,
    check: Check,
}

enum Check {
    Sha256 {
        sum: Context,
        stated: Vec<u8>,
    },
    /// `unread` is the number of bytes that are still to be summed.
    Crc {
        sum: crc32fast::Hasher,
        stated: u32,
        unread: u64,
    },
}

impl FileEnding {
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        let len = file.metadata()?.len();
        let too_short = || io::Error::new(io::ErrorKind::InvalidData, "too short");
        let mut sha256 = vec![0; SHA256_OUTPUT_LEN];
        file.read_exact_at(&mut sha256, len.checked_sub(SHA256_OUTPUT_LEN as u64).ok_or_else(too_short)?)?;
        Ok(Self { len, sha256 })
    }
}

impl<'a> ChecksumWriter<'a> {
    pub(crate) fn new(file: &'a File, path: &'a Path) -> Self {
        Self { file, path, sha256: Context::new(&SHA256), crc: crc32fast::Hasher::new() }
    }

    /// Writes both checksums, and returns the SHA-256.
    pub(crate) fn finish(mut self) -> io::Result<Vec<u8>> {
        let crc = self.crc.clone().finalize();
        self.write_all(&[&CRC_RECORD_START[..], &crc.to_le_bytes(), &[0]].concat())?;
        let sha256 = self.sha256.finish().as_ref().to_vec();
        self.file.write_all(&sha256)?;
        Ok(sha256)
    }
}

impl<'a> ChecksumReader<'a> {
    /// Begins at the start of the file. The CRC cannot cover the stated SHA-256, so it is sufficient only if another file
    /// has the same ending, which `is_confirmed` tells.
    pub(crate) fn new(mut file: &'a File, ending: &FileEnding, is_confirmed: bool) -> io::Result<Take<Self>> {
        file.rewind()?;
        let len = ending.len - SHA256_OUTPUT_LEN as u64;
        let by_sha256 = || Check::Sha256 { sum: Context::new(&SHA256), stated: ending.sha256.clone() };
        let check = is_confirmed.then(|| Check::by_crc(file, len)).flatten().unwrap_or_else(by_sha256);
        Ok(Self { file, check }.take(len))
    }

    /// Whether the checksum is right. All bytes must have been read.
    pub(crate) fn matches(self) -> bool {
        match self.check {
            Check::Sha256 { sum, stated } => sum.finish().as_ref() == stated,
            Check::Crc { sum, stated, .. } => sum.finalize() == stated,
        }
    }
}

impl Check {
    /// Returns `None` unless the first `len` bytes of the file end with the record of a CRC.
    fn by_crc(file: &File, len: u64) -> Option<Self> {
        let unread = len.checked_sub(CRC_RECORD_LEN as u64)?;
        let mut record = [0; CRC_RECORD_LEN];
        file.read_exact_at(&mut record, unread).ok()?;
        let stated = record.strip_prefix(CRC_RECORD_START)?.strip_suffix(&[0])?.try_into().ok()?;
        Some(Self::Crc { sum: crc32fast::Hasher::new(), stated: u32::from_le_bytes(stated), unread })
    }
}

impl Read for ChecksumReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        pace::yield_if_due();
        let len = self.file.read(buffer)?;
        match &mut self.check {
            Check::Sha256 { sum, .. } => sum.update(&buffer[..len]),
            Check::Crc { sum, unread, .. } => {
                let covered = (len as u64).min(*unread);
                sum.update(&buffer[..covered as usize]);
                *unread -= covered;
            }
        }
        Ok(len)
    }
}

impl Write for ChecksumWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.sha256.update(&bytes[..written]);
        self.crc.update(&bytes[..written]);
        write_watch::note_progress(self.path);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
