//! Random documents in each syntax of frames.

use serde_json::json;
use tidegate_core::testing::{any_json, damaged, pieces, seeds};

use crate::frames::FrameReader;
use crate::tests::streams::encode;

/// Returns the data of the frames. Their raw bytes must be the whole body.
fn read(content_type: &str, pieces: &[&[u8]]) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut reader = FrameReader::for_events(content_type.as_bytes()).unwrap_or_else(FrameReader::for_documents);
    let mut raw = Vec::new();
    let mut data = Vec::new();
    for (at, piece) in pieces.iter().enumerate() {
        reader.read(piece, at + 1 == pieces.len(), |frame| {
            raw.extend_from_slice(frame.raw);
            data.extend((!frame.data.is_empty()).then(|| frame.data.to_vec()));
        })?;
    }
    assert_eq!(raw, pieces.concat());
    Ok(data)
}

#[test]
fn frames_have_their_documents_wherever_reads_divide_them() {
    for ref mut random in seeds(600) {
        let events = Vec::from_iter((0..random.below(5)).map(|_| ("name", json!({"a": any_json(random, 3)}))));
        let (content_type, body) =
            encode(&json!({"framing": random.pick(&["aws", "lines", "events"]), "stream": events}));
        let documents = events.iter().map(|(_, document)| document.to_string().into_bytes());
        assert_eq!(read(content_type, &pieces(random, &body)), Ok(documents.collect()));

        let body = damaged(random, &body);
        assert_eq!(read(content_type, &pieces(random, &body)), read(content_type, &[&body]));
    }
}
