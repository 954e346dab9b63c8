//! The files of a node: what it has read, it writes so that it reads the same again.
//!
//! The checks add the right checksums, because no changed input would get past them.

#![no_main]

use std::io::Cursor;

use tidegate_base::record::{self, PREFIX_LEN};
use tidegate_core::plugin::tools::sessions::file::{FILE_HEADER, encode_record};
use tidegate_core::plugin::tools::sessions::replica::{SessionOptions, SessionReplica};
use tidegate_core::traffic::key_uses::{decode_file, encode_file};
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_fuzz::{file, files, select, tagged};
use tidegate_limits::checkpoint::{Checkpoint, MergeRules};
use tidegate_limits::escrow::{LeaseWrite, PersistedShares, StoredLeases};
use tidegate_limits::usage::part::{PartReader, PartWriter};
use tidegate_limits::usage::record::PartIncrement;
use tidegate_proto::Snapshot;
use uuid::Uuid;

const NOW_S: u64 = 1_764_000_000;

/// The check of a format, and its first inputs.
type StoredFormat = (fn(&[u8]), fn() -> Vec<Vec<u8>>);

const FORMATS: [StoredFormat; 8] = [
    (snapshot, snapshot_samples),
    (counts, count_samples),
    (usage_part, part_samples),
    (usage_increment, increment_samples),
    (leases, lease_samples),
    (shares, || ["strict-1.json", "strict-1-families.json", "bd12468/strict.json"].map(sample).into()),
    (sessions, || ["sessions-1.bin", "sessions-2.bin", "logouts-1.bin"].map(sample).into()),
    (key_uses, || vec![sample("key-uses-1.bin")]),
];

libfuzzer_sys::fuzz_target!(init: tidegate_fuzz::write_corpus(first_inputs), |input: &[u8]| check(input));

fn check(input: &[u8]) {
    let ((check, _), bytes) = select(&FORMATS, input);
    check(bytes);
}

fn snapshot(bytes: &[u8]) {
    let Ok(snapshot) = Snapshot::decode(bytes) else { return };
    assert_eq!(Snapshot::decode(&snapshot.encode().unwrap()).as_ref(), Ok(&snapshot));
    for record in snapshot.records {
        if let Some(entity) = Kind::named(record.kind).and_then(|kind| Entity::from_text(kind, record.text)) {
            let stored: Doc = serde_json::from_str(record.text).unwrap();
            assert_eq!(entity.doc(), stored);
            assert_eq!(entity.read(), Ok(stored));
        }
    }
}

fn counts(message: &[u8]) {
    let Ok(book) = Checkpoint::decode(&mut &record::frame(message)[..]) else { return };
    let written = book.encode();
    assert_eq!(Checkpoint::decode(&mut &written[..]).unwrap().encode(), written);

    let rules = MergeRules { now_ms: NOW_S * 1_000, capacity: 1_000, is_informed: true };
    assert_eq!(
        Checkpoint::merge([&book, &book], rules).encode(),
        Checkpoint::merge([&book], rules).encode(),
        "a copy counts"
    );
}

fn usage_part(bytes: &[u8]) {
    let Ok(mut part) = PartReader::new(Cursor::new(with_checksums(bytes))) else { return };
    let lines = Vec::from_iter(part.blocks_from(Uuid::nil()).flatten().flatten());
    let mut writer = PartWriter::default();
    writer.add_sorted(lines.clone());

    let mut again = PartReader::new(Cursor::new(writer.into_bytes(part.head, part.details))).unwrap();
    assert_eq!(Vec::from_iter(again.blocks_from(Uuid::nil()).flat_map(Result::unwrap)), lines);
}

fn usage_increment(message: &[u8]) {
    let Ok(increment) = PartIncrement::decode(&mut &record::frame(message)[..]) else { return };
    assert_eq!(PartIncrement::decode(&mut &increment.clone().encode()[..]).unwrap(), increment);

    let mut writer = PartWriter::default();
    writer.add_unsorted(increment.lines.clone());
    writer.add_unsorted(increment.lines);
    let mut part = PartReader::new(Cursor::new(writer.into_bytes(increment.head, increment.details))).unwrap();
    assert!(part.blocks_from(Uuid::nil()).all(|block| block.is_ok()), "the sum of two increments is unreadable");
}

fn leases(lines: &[u8]) {
    let mut file = b"tidegate leases 1 77\n".to_vec();
    for line in lines.split(|byte| *byte == b'\n') {
        file.extend([format!("{:08x} ", crc32fast::hash(line)).as_bytes(), line, b"\n"].concat());
    }
    let rewrite = |file: &[u8]| StoredLeases::from_bytes(file, 77).map(|read| LeaseWrite::Replace(read).to_bytes(77));
    let Ok(written) = rewrite(&file) else { return };
    assert_eq!(rewrite(&written), Ok(written));
}

fn shares(bytes: &[u8]) {
    let Some(shares) = str::from_utf8(bytes).ok().and_then(PersistedShares::from_text) else { return };
    let _ = shares.schedule();
    assert_eq!(PersistedShares::from_text(&shares.to_text()), Some(shares));
}

fn sessions(bytes: &[u8]) {
    let rewrite = |file: &[u8]| {
        let replica = SessionReplica::new(SessionOptions::default(), None);
        let is_intact = replica.restore(file, NOW_S);
        let records = Vec::from_iter(replica.changed_after(0).0.iter().flat_map(encode_record));
        ([FILE_HEADER, &records].concat(), is_intact)
    };
    let (written, _) = rewrite(&if bytes.starts_with(FILE_HEADER) { with_checksums(bytes) } else { bytes.to_vec() });
    assert_eq!(rewrite(&written), (written, true));
}

fn key_uses(bytes: &[u8]) {
    assert!(decode_file(bytes).is_none_or(|uses| encode_file(&uses) == bytes));
}

/// Corrects the checksums of the records that follow the first line.
fn with_checksums(bytes: &[u8]) -> Vec<u8> {
    let (header, mut rest) = after_first_line(bytes);
    let mut file = header.to_vec();
    while let Some(next) = rest.split_off(..PREFIX_LEN + record::message_len(rest) as usize) {
        file.extend(record::frame(&next[PREFIX_LEN..]));
    }
    [&file, rest].concat()
}

fn after_first_line(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(memchr::memchr(b'\n', bytes).map_or(0, |end| end + 1))
}

fn first_inputs() -> Vec<Vec<u8>> {
    let mut inputs = Vec::new();
    for (tag, (_, samples)) in FORMATS.iter().enumerate() {
        inputs.extend(samples().iter().map(|sample| tagged(tag, sample)));
    }
    inputs
}

fn sample(name: &str) -> Vec<u8> {
    file(&format!("tests/releases/{name}"))
}

/// Returns a snapshot for each entity of a release.
fn snapshot_samples() -> Vec<Vec<u8>> {
    let file = sample("cc4bbc6f/postgres.snapshot");
    let (content, _checksum) = file.split_last_chunk::<32>().unwrap();
    let whole = Snapshot::decode(content).unwrap();
    whole.records.iter().map(|record| Snapshot { records: vec![*record], ..whole }.encode().unwrap()).collect()
}

fn count_samples() -> Vec<Vec<u8>> {
    record::messages(after_first_line(&sample("counts-1.bin")).1).map(|message| message.unwrap().to_vec()).collect()
}

fn part_samples() -> Vec<Vec<u8>> {
    ["tests/releases/usage-1", "tests/releases/usage-2"].map(files).concat()
}

/// Returns increments of single lines, which are too short to be compressed.
fn increment_samples() -> Vec<Vec<u8>> {
    let mut samples = Vec::new();
    for file in part_samples() {
        let mut part = PartReader::new(Cursor::new(file)).unwrap();
        let empty =
            PartIncrement { after: 0, head: part.head.clone(), details: part.details.clone(), lines: Vec::new() };
        for line in part.blocks_from(Uuid::nil()).flat_map(Result::unwrap).take(20) {
            samples.push(PartIncrement { lines: vec![line], ..empty.clone() }.encode().split_off(PREFIX_LEN));
        }
    }
    samples
}

fn lease_samples() -> Vec<Vec<u8>> {
    let file = String::from_utf8(sample("leases-1.txt")).unwrap();
    let lines = file.lines().skip(1).filter_map(|line| Some(line.split_once(' ')?.1));
    vec![Vec::from_iter(lines).join("\n").into()]
}
