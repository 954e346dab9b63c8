//! Searches all files, tables and answers for a text, also within what is compressed or encoded.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{fs, thread};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flate2::read::DeflateDecoder;
use regex::bytes::Regex;
use serde_json::Value;

use crate::harness::postgres::Database;
use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;

const ANSWERS: [&str; 15] = [
    "/audit?size=1000",
    "/cluster/conflicts",
    "/cluster/failures",
    "/cluster/limits",
    "/cluster/limits/fullest",
    "/cluster/limits/shadow",
    "/consumers",
    "/hmac-auths",
    "/history?size=1000",
    "/metrics",
    "/rollouts",
    "/rollouts/next",
    "/usage/credits",
    "/usage/report",
    "/usage/statements",
];

/// A frame of zstd, a compressed chunk of the history, or the text of a `bytea`.
static ENCODED: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u)\x28\xB5\x2F\xFD|~[A-Za-z0-9+/]{40,}|\\x([0-9a-f]{2})+").unwrap());

/// Returns the places that have the text. The output of a process is its log, which no erasure reaches.
pub fn places(nodes: &[Node], database: Option<&Database>, text: &str) -> Vec<String> {
    let mut contents = Vec::new();
    for (number, node) in nodes.iter().enumerate() {
        for path in files(node.prefix()).into_iter().filter(|path| *path != node.log_path()) {
            contents.push((format!("{number}: {}", path.display()), fs::read(&path).unwrap_or_default()));
        }
        for path in ANSWERS {
            let answer = node.admin("GET", path, &Value::Null).unwrap();
            contents.push((format!("{number}: GET {path}"), answer.text().as_bytes().to_vec()));
        }
    }
    for table in database.map(|database| database.dump(&["--data-only"])).unwrap_or_default().split("\nCOPY ") {
        contents.push((table.split(' ').next().unwrap().to_owned(), table.into()));
    }

    let text = Regex::new(&regex::escape(text)).unwrap();
    contents.into_iter().filter(|(_, bytes)| contains(bytes, &text)).map(|(place, _)| place).collect()
}

/// Waits until each of the `expected` places has the text, or without any, until no place has it.
pub fn await_places(nodes: &[Node], database: Option<&Database>, text: &str, expected: &[&str]) {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let found = places(nodes, database, text).join("\n");
        if found.is_empty() == expected.is_empty() && expected.iter().all(|place| found.contains(place)) {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "expected {text} in {expected:?}, found it in:\n{found}\n{}",
            nodes[0].log()
        );
        thread::sleep(Duration::from_millis(500));
    }
}

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn contains(bytes: &[u8], text: &Regex) -> bool {
    let decoded = ENCODED.find_iter(bytes).map(|found| {
        let mut plain = Vec::new();
        // What precedes an error is searched too: a freed page may have only the beginning of a value.
        match found.as_bytes() {
            [b'~', digits @ ..] => {
                let deflated = STANDARD_NO_PAD.decode(&digits[..digits.len() / 4 * 4]).unwrap();
                let _ = DeflateDecoder::new(&deflated[..]).read_to_end(&mut plain);
            }
            [b'\\', _, digits @ ..] => {
                plain.extend(digits.chunks(2).map(|it| u8::from_str_radix(str::from_utf8(it).unwrap(), 16).unwrap()));
            }
            _ => drop(zstd::Decoder::new(&bytes[found.start()..]).unwrap().single_frame().read_to_end(&mut plain)),
        }
        plain
    });
    text.is_match(bytes) || decoded.into_iter().any(|plain| contains(&plain, text))
}
