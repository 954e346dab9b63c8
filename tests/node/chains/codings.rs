//! The codings of bodies that both the clients and the services use: gzip, chunks, and the frames of gRPC.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Returns `None` unless the bytes are a whole gzip file.
pub fn gunzip(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    bytes.starts_with(&[0x1f, 0x8b]).then(|| GzDecoder::new(bytes).read_to_end(&mut plain).ok())??;
    Some(plain)
}

/// Whether a value of `Accept-Encoding` allows gzip.
pub fn allows_gzip(accepted: &str) -> bool {
    accepted.split(',').any(|item| ["gzip", "gzip;q=0.5", "*"].contains(&item.trim().to_lowercase().as_str()))
}

/// Returns a chunked body with up to three chunks.
pub fn chunks(bytes: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    for chunk in bytes.chunks(bytes.len() / 3 + 1).chain([&[][..]]) {
        write!(body, "{:x}\r\n", chunk.len()).unwrap();
        body.extend_from_slice(chunk);
        body.extend_from_slice(b"\r\n");
    }
    body
}

/// Returns a protobuf message whose fields 1 and following are these texts, each shorter than 128 bytes.
pub fn protobuf(texts: &[&str]) -> Vec<u8> {
    let field = |(at, text): (usize, &&str)| [&[(at as u8 + 1) << 3 | 2, text.len() as u8], text.as_bytes()].concat();
    texts.iter().enumerate().map(field).collect::<Vec<_>>().concat()
}

pub fn grpc_frame(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// Whether the bytes are a sequence of whole gRPC frames.
pub fn are_grpc_frames(bytes: &[u8]) -> bool {
    match bytes.split_first_chunk() {
        Some((&[0 | 0x80, a, b, c, d], rest)) => {
            rest.get(u32::from_be_bytes([a, b, c, d]) as usize..).is_some_and(are_grpc_frames)
        }
        _ => bytes.is_empty(),
    }
}
