//! Frame kinds with the number, metrics label, first protocol version and maximum length of each.

use crate::sizes::FRAME_LEN_MAX;

/// Kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum FrameKind {
    Hello,
    Heartbeat,
    Spans,
    Pull,
    FullSyncRequired,
    Fetch,
    Chunk,
    Gossip,
    Leave,
    Busy,
    Counts,
    CountsPull,
    RightsRequest,
    RightsGrant,
    TargetHealth,
    ProbeFailures,
    Query,
    Report,
    #[cfg(test)]
    Probe,
}

/// Properties of a frame kind. Released numbers and labels never change and are never reused.
struct KindProperties {
    kind: FrameKind,
    /// Number of the kind on the wire.
    number: u16,
    /// Label in metrics and logs. The labels are older than some of the names in `FrameKind`.
    name: &'static str,
    /// First protocol version with this kind.
    min_version: u8,
    /// Maximum length of a frame in bytes, including version byte and kind.
    len_max: usize,
}

/// All frame kinds, in the order of `FrameKind`.
const KINDS: &[KindProperties] = &[
    properties(FrameKind::Hello, 1, "hello", 1, 4 << 10),
    properties(FrameKind::Heartbeat, 2, "beat", 1, 16 << 10),
    properties(FrameKind::Spans, 3, "spans", 1, FRAME_LEN_MAX),
    properties(FrameKind::Pull, 4, "pull", 1, 512 << 10),
    properties(FrameKind::FullSyncRequired, 5, "whole", 1, 512 << 10),
    properties(FrameKind::Fetch, 6, "fetch", 1, 4 << 10),
    properties(FrameKind::Chunk, 7, "chunk", 1, FRAME_LEN_MAX),
    properties(FrameKind::Gossip, 8, "gossip", 1, 256 << 10),
    properties(FrameKind::Leave, 9, "leave", 1, 4 << 10),
    properties(FrameKind::Busy, 10, "busy", 1, 4 << 10),
    properties(FrameKind::Counts, 11, "counts", 2, 64 << 10),
    properties(FrameKind::CountsPull, 12, "counts_pull", 2, 1 << 10),
    properties(FrameKind::RightsRequest, 13, "ask", 2, 1 << 10),
    properties(FrameKind::RightsGrant, 14, "grant", 2, 1 << 10),
    properties(FrameKind::TargetHealth, 15, "target_health", 2, 64 << 10),
    properties(FrameKind::ProbeFailures, 16, "probe_failures", 2, 64 << 10),
    properties(FrameKind::Query, 17, "query", 2, 256 << 10),
    properties(FrameKind::Report, 18, "report", 2, 1 << 20),
    #[cfg(test)]
    properties(FrameKind::Probe, 40_000, "probe", 3, 4 << 10),
];

impl FrameKind {
    /// Returns all kinds in the order of their discriminants.
    pub fn all() -> impl Iterator<Item = Self> {
        KINDS.iter().map(|properties| properties.kind)
    }

    /// Returns the kind with this number; `None` if the protocol version `version` does not have it.
    pub fn from_number(number: u16, version: u8) -> Option<Self> {
        KINDS
            .iter()
            .find(|properties| properties.number == number && properties.min_version <= version)
            .map(|properties| properties.kind)
    }

    pub fn number(self) -> u16 {
        self.properties().number
    }

    /// Returns the label for metrics and logs.
    pub fn name(self) -> &'static str {
        self.properties().name
    }

    /// Returns the first protocol version with this kind.
    pub fn min_version(self) -> u8 {
        self.properties().min_version
    }

    /// Returns the maximum length of a frame of this kind in bytes, including version byte and kind.
    pub fn len_max(self) -> usize {
        self.properties().len_max
    }

    fn properties(self) -> &'static KindProperties {
        &KINDS[self as usize]
    }
}

const fn properties(
    kind: FrameKind,
    number: u16,
    name: &'static str,
    min_version: u8,
    len_max: usize,
) -> KindProperties {
    KindProperties { kind, number, name, min_version, len_max }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_in_the_order_of_kinds() {
        for (at, properties) in KINDS.iter().enumerate() {
            assert_eq!(properties.kind as usize, at);
            assert_eq!(FrameKind::from_number(properties.number, 3), Some(properties.kind));
        }
    }

    #[test]
    fn a_kind_is_unknown_before_its_version() {
        assert_eq!(FrameKind::from_number(FrameKind::Counts.number(), 1), None);
        assert_eq!(FrameKind::from_number(FrameKind::Probe.number(), 2), None);
        assert_eq!(FrameKind::from_number(FrameKind::Hello.number(), 1), Some(FrameKind::Hello));
        assert_eq!(FrameKind::from_number(0, 9), None);
    }
}
