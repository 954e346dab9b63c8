//! Differential property test of `tidegate::http1` with hyper as the oracle.
//!
//! Each case is one message with the bytes that follow it, generated from a seed. `http1` reads it in one piece, byte
//! by byte, and in random pieces; the results must be equal. hyper's HTTP/1 server (for requests) or client (for
//! responses) reads it from an in-memory stream. Both must accept or reject it, and agree on the first line, version,
//! headers, body, trailers, and the number of bytes consumed. `differences.rs` lists the deliberate differences; any
//! other one fails the test.
//!
//! ```text
//! cargo test --test http1                          50,000 cases, half of them requests
//! SEED=7 cargo test --test http1 requests          one case, as printed by a failure
//! SEEDS=500000 cargo test --release --test http1   also checks that each deliberate difference occurs
//! ```

#![allow(clippy::unwrap_used, clippy::print_stderr, clippy::print_stdout)]

mod differences;
mod generate;
mod message;
mod oracle;
mod subject;

use std::ops::Range;

use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;

use crate::differences::{CHUNKED, DifferingCase, KnownDifference, REQUESTS, RESPONSES};
use crate::generate::Case;
use crate::message::{ReadResult, differences_between};
use crate::oracle::Oracle;

/// A run with these seeds fails if a deliberate difference never occurs in it.
const SEEDS_FOR_ALL_ROWS: Range<u64> = 0..500_000;
/// Maximum length in bytes of a case that is read byte by byte. Responses are parsed again with each byte, which takes
/// quadratic time.
const BYTEWISE_MAX: usize = 400;

#[test]
fn random_requests_are_read_as_hyper_reads_them() {
    run("request", generate::request, subject::read_request, Oracle::read_request, REQUESTS);
}

#[test]
fn random_responses_are_read_as_hyper_reads_them() {
    run("response", generate::response, subject::read_response, Oracle::read_response, RESPONSES);
}

/// Reads a case in pieces that end at `ends`, and consumes at most `taken` bytes of the body at a time.
type ReadPieces = fn(case: &Case, ends: &[usize], taken: usize) -> ReadResult;

/// Generates and reads all cases of one kind. `known_differences`: the deliberate ones, without those of chunked
/// bodies.
fn run(
    kind: &str,
    generate: fn(&mut Random) -> Case,
    read: ReadPieces,
    read_with_hyper: fn(&Oracle, &Case) -> ReadResult,
    known_differences: &[KnownDifference],
) {
    let mut seeds = Seeds::search(0..25_000);
    let table: Vec<_> = known_differences.iter().chain(CHUNKED).collect();
    let oracle = Oracle::new();
    let (mut accepted, mut occurrences) = (0_u64, vec![0_u64; table.len()]);
    for seed in &mut seeds {
        let mut random = Random(0x2545_f491_4f6c_dd1d ^ seed.wrapping_mul(0x9e6c_63d0_876a_3f6b));
        let case = generate(&mut random);
        let fail = |what: &str, one: &ReadResult, other: &ReadResult| {
            panic!(
                "{what}\nlimits: {:?}, to HEAD: {}\nbytes: {}\n  one: {one:?}\nother: {other:?}",
                case.limits,
                case.to_head,
                case.bytes.escape_ascii()
            )
        };
        let whole = read(&case, &[case.bytes.len()], usize::MAX);
        if case.bytes.len() <= BYTEWISE_MAX {
            let ends: Vec<_> = (1..=case.bytes.len()).collect();
            let bytewise = read(&case, &ends, 1 + random.below(5));
            if !is_same_result(&whole, &bytewise) {
                fail(
                    "http1 reads the message in one piece (one) and byte by byte (other) differently",
                    &whole,
                    &bytewise,
                );
            }
        }
        let ends = piece_ends(&mut random, case.bytes.len());
        let pieces = read(&case, &ends, 1 + random.below(200));
        if !is_same_result(&whole, &pieces) {
            fail(
                &format!("http1 reads the message in pieces that end at {ends:?} (other) differently"),
                &whole,
                &pieces,
            );
        }
        let theirs = read_with_hyper(&oracle, &case);
        let differing_case = DifferingCase::new(&case, &whole, &theirs);
        for difference in differences_between(&whole, &theirs) {
            match table.iter().position(|row| row.kind == difference && (row.applies)(&differing_case)) {
                Some(row) => occurrences[row] += 1,
                None => fail(&format!("http1 (one) and hyper (other) differ: {difference:?}"), &whole, &theirs),
            }
        }
        accepted += u64::from(whole.is_ok());
    }
    println!("{kind}: {accepted} accepted");
    for (row, count) in table.iter().zip(&occurrences) {
        println!("{count:9} {:?}: {}", row.kind, row.reason);
        let is_needed = *count > 0 || !seeds.has_run(&SEEDS_FOR_ALL_ROWS);
        assert!(is_needed, "a deliberate difference never occurs: {}", row.reason);
    }
}

/// Whether two results agree. The reasons of two rejections may differ, because with small pieces a limit may be
/// reached before an invalid byte.
fn is_same_result(one: &ReadResult, other: &ReadResult) -> bool {
    match (one, other) {
        (Ok(one), Ok(other)) => one == other,
        (one, other) => one.is_err() && other.is_err(),
    }
}

/// Returns the ends of one to nine pieces in ascending order. The last is `length`.
fn piece_ends(random: &mut Random, length: usize) -> Vec<usize> {
    let mut ends: Vec<_> = (0..random.below(9)).map(|_| random.below(length + 1)).collect();
    ends.push(length);
    ends.sort_unstable();
    ends
}
