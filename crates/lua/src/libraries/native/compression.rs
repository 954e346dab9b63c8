//! DEFLATE, alone or in the formats of zlib and gzip.
//!
//! As in zlib, the number of window bits selects the format: negative for none, up to 15 for zlib, and more for gzip.

use std::io::{ErrorKind, Read};

use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder, GzEncoder, MultiGzDecoder, ZlibDecoder, ZlibEncoder};
use mlua::BString;
use tidegate_base::memory::step::StepMemory;

use crate::engine::memory::too_long;

/// Maximum size of a result in bytes. A small input can inflate to a thousand times its size.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Length in bytes of the output between two looks at the node's memory.
const STEP_BYTES: usize = 2 << 20;

const GZIP_FIRST_BYTE: u8 = 0x1f;

pub(super) fn deflate((data, window_bits): (BString, i8)) -> Result<BString, String> {
    let data = &data[..];
    let level = Compression::default();
    match window_bits {
        ..0 => read_all(&mut DeflateEncoder::new(data, level)),
        0..16 => read_all(&mut ZlibEncoder::new(data, level)),
        16.. => read_all(&mut GzEncoder::new(data, level)),
    }
}

/// From 32 window bits on, the data decides between zlib and gzip.
pub(super) fn inflate((data, window_bits): (BString, i8)) -> Result<BString, String> {
    let data = &data[..];
    match (window_bits, data) {
        (..0, _) => read_all(&mut DeflateDecoder::new(data)),
        (16..32, _) | (32.., [GZIP_FIRST_BYTE, ..]) => read_all(&mut MultiGzDecoder::new(data)),
        _ => read_all(&mut ZlibDecoder::new(data)),
    }
}

fn read_all(reader: &mut dyn Read) -> Result<BString, String> {
    let mut output = Vec::new();
    let mut memory = StepMemory::default();
    loop {
        match reader.take(STEP_BYTES as u64).read_to_end(&mut output) {
            Ok(_) if output.len() > OUTPUT_BYTES_MAX => {
                return Err(format!("the result is larger than {OUTPUT_BYTES_MAX} bytes"));
            }
            // The state gets a copy.
            Ok(STEP_BYTES) => memory.raise_to(output.len() + 2 * STEP_BYTES).map_err(too_long)?,
            Ok(_) => return Ok(output.into()),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Err("incomplete data".to_owned()),
            Err(error) => return Err(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_result_is_refused() {
        assert!(read_all(&mut std::io::repeat(0)).is_err_and(|error| error.contains("larger than")));
    }
}
