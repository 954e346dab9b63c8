//! DEFLATE, alone or in the format of gzip.

use std::io::Read;

use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder, GzEncoder, MultiGzDecoder};
use mlua::BString;

/// Maximum size of a result in bytes. A small input can inflate to a thousand times its size.
const OUTPUT_BYTES_MAX: u64 = 32 << 20;

pub(super) fn deflate((data, is_gzip): (BString, bool)) -> Result<BString, String> {
    if is_gzip {
        read_all(&mut GzEncoder::new(&data[..], Compression::default()))
    } else {
        read_all(&mut DeflateEncoder::new(&data[..], Compression::default()))
    }
}

pub(super) fn inflate((data, is_gzip): (BString, bool)) -> Result<BString, String> {
    if is_gzip { read_all(&mut MultiGzDecoder::new(&data[..])) } else { read_all(&mut DeflateDecoder::new(&data[..])) }
}

fn read_all(reader: &mut dyn Read) -> Result<BString, String> {
    let mut output = Vec::new();
    let size = reader.take(OUTPUT_BYTES_MAX + 1).read_to_end(&mut output).map_err(|error| error.to_string())?;
    if size as u64 > OUTPUT_BYTES_MAX {
        return Err(format!("the result is larger than {OUTPUT_BYTES_MAX} bytes"));
    }
    Ok(output.into())
}
