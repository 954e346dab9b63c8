//! Reads a log into batches of bounded size, and counts the lines that have no request.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

use http::HeaderName;
use http::uri::Authority;
use serde::Serialize;
use tidegate_admin::answers::route_probes::{ComparedParts, RouteProbe};
use tidegate_core::plugin::values::utf8_value::utf8_value;

use crate::cli::arguments::traffic::ExplainOptions;
use crate::cli::explain::kong_log::{self, ENTRY_BYTES_MAX, LineFlaw, LoggedRequest, LoggedRoute, split_url};

/// Maximum length of a line in bytes; enough for a batch of `http-log` with thousands of entries.
pub(super) const LINE_BYTES_MAX: usize = 8 << 20;
/// Size in bytes at which a batch is sent. A node reads bodies of more than 256 KB one at a time.
const BATCH_BYTES: usize = 240 << 10;
/// Number of broken lines that are named for each flaw.
const NAMED_LINES_MAX: usize = 1_000;

/// What the command line adds to the requests of the log, and which of their parts the node needs.
#[derive(Clone)]
pub(super) struct ProbeRules {
    /// Whether it has TLS, and the host.
    pub hosts: Vec<(bool, String)>,
    headers: Vec<String>,
    /// `None`: unknown, so all parts are sent.
    pub compared: Option<ComparedParts>,
}

pub(super) struct BatchedRequest {
    pub line: u64,
    pub logged: LoggedRequest,
    /// The JSON for the node, once for each possible host.
    pub probes: Vec<String>,
}

#[derive(Default)]
pub(super) struct LineCounts {
    pub lines: u64,
    /// Number of valid entries that are no requests.
    pub skipped: u64,
    pub broken: BTreeMap<LineFlaw, BrokenLines>,
}

#[derive(Default, Serialize)]
pub(super) struct BrokenLines {
    pub count: u64,
    /// The numbers of the first ones. Their text is not kept, because nothing can find the credentials in it.
    pub lines: Vec<u64>,
}

impl ProbeRules {
    pub(super) fn of(options: &ExplainOptions) -> Result<Self, String> {
        let hosts = options.host.iter().flat_map(|list| list.split(',')).map(|text| host(text.trim()));
        let headers = options.header.iter().map(|line| header(line));
        Ok(Self {
            hosts: hosts.collect::<Result<_, _>>()?,
            headers: headers.collect::<Result<_, _>>()?,
            compared: None,
        })
    }

    /// Leaves out what no route compares, so that most credentials stay on this machine.
    fn prepare(&self, line: u64, mut logged: LoggedRequest) -> Result<BatchedRequest, LineFlaw> {
        let mut headers = std::mem::take(&mut logged.probe.headers);
        headers.retain(|own| !self.headers.iter().any(|given| name_of(given).eq_ignore_ascii_case(name_of(own))));
        headers.extend_from_slice(&self.headers);
        let mut probe = logged.probe.clone();
        probe.headers = headers;
        if let Some(compared) = &self.compared {
            probe.headers.retain(|line| compared.has_header(name_of(line)));
            if let Some(query_start) = probe.target.find('?').filter(|_| !compared.query) {
                probe.target.truncate(query_start);
            }
        }

        if !probe.host.is_empty() || self.hosts.is_empty() {
            return Ok(BatchedRequest { line, logged, probes: vec![serialised(&probe, ENTRY_BYTES_MAX)?] });
        }
        let probes = self.hosts.iter().map(|(is_https, host)| {
            probe.https = *is_https;
            probe.host.clone_from(host);
            serialised(&probe, ENTRY_BYTES_MAX / self.hosts.len())
        });
        Ok(BatchedRequest { line, logged, probes: probes.collect::<Result<_, _>>()? })
    }
}

impl BatchedRequest {
    /// Returns the size of the probes, or that of the texts that are kept but not sent, whichever is greater.
    fn bytes(&self) -> usize {
        let name = if let LoggedRoute::Matched(route) = &self.logged.route { route.name.as_deref() } else { None };
        let kept = self.logged.probe.target.len() + name.map_or(0, str::len);
        kept.max(self.probes.iter().map(|probe| probe.len() + 1).sum())
    }
}

impl LineCounts {
    fn add_broken(&mut self, flaw: LineFlaw) {
        let broken = self.broken.entry(flaw).or_default();
        broken.count += 1;
        if broken.lines.len() < NAMED_LINES_MAX {
            broken.lines.push(self.lines);
        }
    }
}

/// Passes all requests to `send`, until that returns false. Blocks.
pub(super) fn read(
    mut input: impl BufRead,
    rules: &ProbeRules,
    mut send: impl FnMut(Vec<BatchedRequest>) -> bool,
) -> io::Result<LineCounts> {
    check_encoding(input.fill_buf()?).map_err(io::Error::other)?;

    let mut counts = LineCounts::default();
    let mut line = Vec::new();
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    let mut is_wanted = true;
    while is_wanted && input.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line)? > 0 {
        counts.lines += 1;
        if line.len() == LINE_BYTES_MAX && !line.ends_with(b"\n") {
            input.skip_until(b'\n')?;
            counts.add_broken(LineFlaw::TooLong);
            line.clear();
            continue;
        }

        // A line counts once, however many of its entries are broken.
        let mut flaw = None;
        kong_log::parse(&line, &mut |entry| {
            match entry.and_then(|logged| logged.map(|logged| rules.prepare(counts.lines, logged)).transpose()) {
                Ok(Some(request)) => {
                    batch_bytes += request.bytes();
                    batch.push(request);
                }
                Ok(None) => counts.skipped += 1,
                Err(found) => flaw = Some(found),
            }
            if batch_bytes >= BATCH_BYTES {
                is_wanted = send(std::mem::take(&mut batch));
                batch_bytes = 0;
            }
        });
        if let Some(flaw) = flaw {
            counts.add_broken(flaw);
        }
        line.clear();
    }
    send(batch);
    Ok(counts)
}

fn check_encoding(start: &[u8]) -> Result<(), String> {
    let (encoding, decoder) = match start {
        [0x1f, 0x8b, ..] => ("compressed with gzip", "zcat"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => ("compressed with zstd", "zstdcat"),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => ("UTF-16", "iconv -f UTF-16 -t UTF-8"),
        _ => return Ok(()),
    };
    Err(format!("it is {encoding}: run '{decoder} FILE | tidegate explain --log -'"))
}

fn serialised(probe: &RouteProbe, bytes_max: usize) -> Result<String, LineFlaw> {
    serde_json::to_string(probe).ok().filter(|json| json.len() <= bytes_max).ok_or(LineFlaw::TooLong)
}

fn host(text: &str) -> Result<(bool, String), String> {
    let (is_https, host, path) = split_url(text).unwrap_or((false, text, ""));
    if host.parse::<Authority>().is_err() || !matches!(path, "" | "/") {
        return Err(format!(
            "--host: '{text}' is no host: write it as api.example.com or https://api.example.com:8443"
        ));
    }
    Ok((is_https, host.to_owned()))
}

/// The error does not repeat the value, which may be a key.
fn header(line: &str) -> Result<String, &'static str> {
    let parsed = line.split_once(':').filter(|(_, value)| utf8_value(*value).is_ok());
    match parsed.and_then(|(name, _)| HeaderName::try_from(name.trim()).ok()) {
        Some(name) if name == "host" => Err("--header: give the host of a log with --host"),
        Some(_) => Ok(line.to_owned()),
        None => Err("--header: expected NAME:VALUE, as in X-Version:2"),
    }
}

fn name_of(header: &str) -> &str {
    header.split(':').next().unwrap_or_default().trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_routes_compare_is_sent() {
        let mut compared = ComparedParts::default();
        compared.headers.extend(["x-a".to_owned(), "x-b".to_owned()]);
        let rules = ProbeRules { hosts: Vec::new(), headers: vec!["X-B: 3".to_owned()], compared: Some(compared) };
        let log = br#"{"request":{"method":"GET","uri":"/a?key=k","headers":{"cookie":"k","x_a":"1","x-b":"2"}}}"#;

        let mut sent = Vec::new();
        let send = |batch: Vec<BatchedRequest>| {
            sent.extend(batch.into_iter().flat_map(|request| request.probes));
            true
        };
        read(&log[..], &rules, send).unwrap();
        assert_eq!(sent, [r#"{"method":"GET","target":"/a","headers":["x_a:1","X-B: 3"]}"#]);
    }
}
