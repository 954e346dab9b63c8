//! Requests and responses of HTTP/1: neither the reads nor the bytes behind a message change what it means.

#![no_main]

extern crate tidegate_core as tidegate;

#[path = "../../http1/generate.rs"]
mod generate;
#[path = "../../http1/message.rs"]
#[allow(dead_code, reason = "the comparison with hyper uses the rest")]
mod message;
#[path = "../../http1/subject.rs"]
mod subject;

use tidegate::http1::HeadLimits;
use tidegate_base::random::Random;
use tidegate_fuzz::tagged;

use crate::generate::Case;
use crate::message::FirstLine;

/// Bits of the first byte, which is also the seed of the reads.
const IS_RESPONSE: u8 = 1;
const IS_TO_HEAD: u8 = 2;
const HAS_LOW_LIMITS: u8 = 4;

libfuzzer_sys::fuzz_target!(init: tidegate_fuzz::write_corpus(first_inputs), |input: &[u8]| check(input));

fn check(input: &[u8]) {
    let Some((&flags, bytes)) = input.split_first() else { return };
    let read = if flags & IS_RESPONSE == 0 { subject::read_request } else { subject::read_response };
    let low_limits = (flags & HAS_LOW_LIMITS != 0).then_some(HeadLimits { line_bytes: 40, head_bytes: 160 });
    let case = Case { bytes: bytes.to_vec(), limits: low_limits.unwrap_or_default(), to_head: flags & IS_TO_HEAD != 0 };
    let whole = read(&case, &[bytes.len()], usize::MAX).ok();

    let mut random = Random(flags.into());
    let mut ends = Vec::from_iter((0..8).map(|_| random.below(bytes.len())).chain([bytes.len()]));
    ends.sort_unstable();
    assert_eq!(read(&case, &ends, 1 + random.below(200)).ok(), whole, "reads that end at {ends:?}");

    let Some(message) = whole else { return };
    assert_eq!(read(&case, &[message.consumed], usize::MAX).as_ref(), Ok(&message), "without the bytes behind it");
    for (name, value) in message.headers.iter().chain(&message.trailers) {
        assert!(!value.0.iter().any(|byte| b"\r\n\0".contains(byte)), "{name}: {value:?}");
    }
    if let FirstLine::Request { path, query, .. } = &message.first {
        assert!(query.iter().chain([path]).flat_map(|part| &part.0).all(|byte| *byte > b' '), "{message:?}");
        assert!(read(&case, &[message.consumed - 1], usize::MAX).is_err(), "a part of the request passes for all");
    }
}

fn first_inputs() -> Vec<Vec<u8>> {
    let requests = (0..500).map(|seed| tagged(0, &generate::request(&mut Random(seed)).bytes));
    let responses = (0..500).map(|seed| tagged(IS_RESPONSE.into(), &generate::response(&mut Random(seed)).bytes));
    requests.chain(responses).collect()
}
