//! Reports of other members about peers that this node cannot reach.
//!
//! A cut network path between two nodes must not make them consider each other dead. Therefore each heartbeat names the
//! peers that its sender hears nothing from. In its next heartbeat to that sender, every receiver reports when it last
//! heard from those peers, or that they have left the cluster. While all paths work, heartbeats contain no such names.
//!
//! Reports cross one member. `routing` passes signs of life on over any number of members, except those of older releases.
//!
//! A departure is also reported without a request: to all peers for some seconds, because a path may have been cut just
//! before it, and then to one random peer per round, for nodes that were separated from all members at that time.
//!
//! The heartbeats of the membership protocol (gossip) are no evidence, because they arrive several rounds late, and a
//! failed node would seem to be alive for that time.

use tidegate_proto::Revision;
use tidegate_proto::frame::{Extensions, NAME_LEN_MAX, extension};

/// Extension number in `Heartbeat::extensions`: node ids of peers that the sender hears nothing from.
pub const UNHEARD: u16 = 4;
/// Extension number in `Heartbeat::extensions`: `PeerReport`s about the peers that the receiver named in `UNHEARD`, and
/// about nodes that have left.
pub const PEER_REPORTS: u16 = 5;
/// Maximum number of peers in both extensions.
pub const UNHEARD_MAX: usize = 16;
/// Maximum length of `PEER_REPORTS` in bytes. With it, and the names that it answers, a heartbeat stays below the 1 KiB
/// that older releases accept. Peers whose reports would not fit are named once others are heard again or dead.
pub const REPORTS_LEN_MAX: usize = 480;
/// Length in bytes of a report without its node id.
const REPORT_LEN: usize = 1 + 4 + 4 * 8;

/// Encoded age of a peer that has left the cluster.
const LEFT: u32 = u32::MAX;

/// What a member knows about one process of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerReport {
    pub node_id: String,
    pub incarnation: u64,
    /// Time in ms since the member received a frame from the process; `None` if the process has left the cluster.
    pub heard_ms: Option<u32>,
    /// Revision and digest of the version vector in the last heartbeat from the process.
    pub revision: Revision,
    pub digest: u64,
}

/// Returns how many of these node ids can be named, so that all reports about them fit into one heartbeat.
pub fn names_that_fit<'a>(names: impl Iterator<Item = &'a str>) -> usize {
    let lengths = names.take(UNHEARD_MAX).scan(0, |len, name| {
        *len += REPORT_LEN + name.len();
        Some(*len)
    });
    lengths.take_while(|len| *len <= REPORTS_LEN_MAX).count()
}

/// Encodes node ids: for each its length in one byte, then its bytes.
pub fn encode_names(names: &[String]) -> Vec<u8> {
    let mut bytes = Vec::new();
    names.iter().for_each(|name| push_name(&mut bytes, name));
    bytes
}

/// Returns the node ids in the extension `UNHEARD`, at most `UNHEARD_MAX`.
pub fn unheard(extensions: &Extensions) -> Vec<String> {
    let mut rest = extension(extensions, UNHEARD).unwrap_or_default();
    std::iter::from_fn(|| take_name(&mut rest)).take(UNHEARD_MAX).collect()
}

/// Encodes the first reports that fit into a heartbeat. Each has the node id as in `encode_names`, then age, incarnation,
/// revision and digest as little-endian integers.
pub fn encode_reports(reports: &[PeerReport]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let fitting = names_that_fit(reports.iter().map(|report| report.node_id.as_str()));
    for report in reports.iter().take(fitting) {
        push_name(&mut bytes, &report.node_id);
        bytes.extend(report.heard_ms.map_or(LEFT, |age_ms| age_ms.min(LEFT - 1)).to_le_bytes());
        for number in [report.incarnation, report.revision.epoch, report.revision.number, report.digest] {
            bytes.extend(number.to_le_bytes());
        }
    }
    bytes
}

/// Returns the reports in the extension `PEER_REPORTS`, at most `UNHEARD_MAX`.
pub fn peer_reports(extensions: &Extensions) -> Vec<PeerReport> {
    let mut rest = extension(extensions, PEER_REPORTS).unwrap_or_default();
    std::iter::from_fn(|| take_report(&mut rest)).take(UNHEARD_MAX).collect()
}

pub fn push_name(bytes: &mut Vec<u8>, name: &str) {
    // Node ids have at most `NAME_LEN_MAX` bytes, which fits into one byte.
    bytes.push(u8::try_from(name.len()).unwrap_or(0));
    bytes.extend(name.as_bytes());
}

pub fn take_name(rest: &mut &[u8]) -> Option<String> {
    let (len, remaining) = rest.split_first()?;
    let (name, remaining) = remaining.split_at_checked(usize::from(*len))?;
    *rest = remaining;
    let name = std::str::from_utf8(name).ok()?;
    (!name.is_empty() && name.len() <= NAME_LEN_MAX).then(|| name.to_owned())
}

fn take_report(rest: &mut &[u8]) -> Option<PeerReport> {
    let node_id = take_name(rest)?;
    let (age_ms, mut remaining) = rest.split_first_chunk()?;
    let age_ms = u32::from_le_bytes(*age_ms);
    let mut number = || {
        let (bytes, after) = remaining.split_first_chunk()?;
        remaining = after;
        Some(u64::from_le_bytes(*bytes))
    };
    let report = PeerReport {
        node_id,
        heard_ms: (age_ms != LEFT).then_some(age_ms),
        incarnation: number()?,
        revision: Revision::new(number()?, number()?),
        digest: number()?,
    };
    *rest = remaining;
    Some(report)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tidegate_proto::frame::{Frame, Heartbeat, VERSION};

    use super::*;

    #[test]
    fn names_and_reports_round_trip() {
        let (incarnation, revision, digest) = (1 << 40, Revision::new(3, 4), 5);
        let report =
            |node_id: &str, heard_ms| PeerReport { node_id: node_id.into(), incarnation, heard_ms, revision, digest };
        let reports = vec![report("fra-1", Some(70)), report("syd-2", None)];
        let extensions = vec![
            (UNHEARD, encode_names(&["fra-1".to_owned(), "syd-2".to_owned()])),
            (PEER_REPORTS, encode_reports(&reports)),
        ];
        assert_eq!(unheard(&extensions), ["fra-1", "syd-2"]);
        assert_eq!(peer_reports(&extensions), reports);
        assert_eq!((unheard(&Vec::new()), peer_reports(&Vec::new())), (Vec::new(), Vec::new()));
    }

    #[test]
    fn heartbeats_with_the_longest_node_ids_can_be_encoded() {
        for len in [1, 8, 36, NAME_LEN_MAX] {
            let names: Vec<String> = (b'a'..=b'z').map(|letter| char::from(letter).to_string().repeat(len)).collect();
            let named = &names[..names_that_fit(names.iter().map(String::as_str))];
            let report = |node_id: &String| PeerReport {
                node_id: node_id.clone(),
                incarnation: u64::MAX,
                heard_ms: Some(1),
                revision: Revision::new(u64::MAX, u64::MAX),
                digest: u64::MAX,
            };
            let reports: Vec<PeerReport> = names.iter().map(report).collect();
            let heartbeat = Heartbeat {
                sequence: u64::MAX,
                revision: Revision::new(u64::MAX, u64::MAX),
                digest: u64::MAX,
                time_ms: u64::MAX,
                echo_ms: u64::MAX,
                echo_age_ms: u32::MAX,
                draining: true,
                extensions: vec![
                    (0, Vec::new()),
                    (1, vec![1; 8]),
                    (2, vec![2; 24]),
                    (3, vec![3; 36]),
                    (UNHEARD, encode_names(named)),
                    (PEER_REPORTS, encode_reports(&reports)),
                    (6, Vec::new()),
                ],
            };
            assert_eq!(peer_reports(&heartbeat.extensions).len(), named.len());
            assert!(Frame::Heartbeat(heartbeat).encode(VERSION).is_ok(), "ids of {len} bytes");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_give_a_bounded_number_of_reports(bytes: Vec<u8>) {
            let extensions = vec![(UNHEARD, bytes.clone()), (PEER_REPORTS, bytes)];
            prop_assert!(unheard(&extensions).len() <= UNHEARD_MAX);
            prop_assert!(peer_reports(&extensions).len() <= UNHEARD_MAX);
        }
    }
}
