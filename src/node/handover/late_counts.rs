//! What a process passes to the owner of the node, from its release until its last request ends.
//!
//! | what | when | as |
//! |---|---|---|
//! | The shared counts of short windows, of all processes | at the release | a batch of totals (`drain_deltas`) |
//! | Health by checks, the amounts in flight of peers, a temporary log level | at the release | a batch of `LateNotes` |
//! | All other counts, and usage | when they have grown | a batch of increments (`drain_deltas`) |
//! | Unused permits, and the URLs that requests have written to | when there are any | a batch of `LateNotes` |
//! | What running requests hold, and what they ask for | when it has changed | its `HeldFile` |
//!
//! The owner replies in an `AnswerFile`. `late_folder` has the files, and `late_sender` and `late_receiver` the two sides.
//! These can be of different releases, so members can only be added.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_base::clock::unix_s;
use tidegate_cluster::core::view::Cluster;
use tidegate_core::balancer::shared_pool::AddressVerdict;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::decision::{DrainState, OwnerAnswers};
use tidegate_limits::counter::strict::PermitReturns;
use tidegate_proto::call::messages::{CachePurge, InFlightRow};
use tidegate_snapshot::live::LiveSnapshot;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::node::limits::in_flight::InFlightExchange;
use crate::node::process::earlier_processes::EarlierProcesses;
use crate::node::telemetry::ErrorLogLevel;

pub(super) const NOTES_HEADER: &[u8] = b"tidegate late notes 1\n";

/// The parts of a node whose state passes from one process to the next.
#[derive(Clone)]
pub(crate) struct LateState {
    pub prefix: PathBuf,
    pub counters: Arc<Counters>,
    pub cluster: Arc<dyn Cluster>,
    pub live: Arc<LiveSnapshot>,
    pub cache: Arc<ResponseCache>,
    pub in_flight: InFlightExchange,
    pub log_level: ErrorLogLevel,
    pub others: Arc<EarlierProcesses>,
    /// Cancelled when the node has all counts and usage of the processes that have handed over.
    pub predecessors_ended: CancellationToken,
}

/// The JSON that follows `NOTES_HEADER`.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LateNotes {
    /// By the id of the upstream.
    pub health: BTreeMap<Uuid, Vec<AddressVerdict>>,
    /// By the id of the peer.
    pub peer_amounts: BTreeMap<String, Vec<InFlightRow>>,
    /// A level that an operator has set, and the time that it still lasts.
    pub log_level: Option<(String, Duration)>,
    pub writes: Option<CachePurge>,
    #[serde(skip_serializing_if = "PermitReturns::is_empty")]
    pub permits: PermitReturns,
}

/// The JSON of the file `*.held`.
#[derive(Serialize, Deserialize)]
pub(super) struct HeldFile {
    #[serde(flatten)]
    pub state: DrainState,
    /// The id of the process. Version 0.4 does not write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<u32>,
}

/// The JSON of the file `*.held.answers`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AnswerFile {
    pub answers: OwnerAnswers,
    /// Whether the process has to close its connections, because the node needs its memory.
    pub must_end: bool,
}

impl LateState {
    pub(super) fn verdicts(&self) -> BTreeMap<Uuid, Vec<AddressVerdict>> {
        let Some(snapshot) = self.live.load() else { return BTreeMap::new() };
        let all = snapshot.upstreams.iter().map(|group| (group.id, group.pool.verdicts()));
        all.filter(|(_, verdicts)| !verdicts.is_empty()).collect()
    }

    pub(super) fn take_writes(&self) -> Option<CachePurge> {
        self.cache.take_writes(unix_s().unsigned_abs()).map(|record| record.purge)
    }
}

impl LateNotes {
    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        Ok([NOTES_HEADER, &serde_json::to_vec(self)?].concat())
    }
}

impl AnswerFile {
    /// A file that is missing or cannot be read has no answers.
    pub(super) fn decode(content: Option<&[u8]>) -> Self {
        content.and_then(|content| serde_json::from_slice(content).ok()).unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.answers.is_empty() && !self.must_end
    }
}

#[cfg(test)]
mod tests {
    use tidegate_limits::counter::decision::Predecessors;

    use super::*;

    fn sample(name: &str) -> Vec<u8> {
        std::fs::read(format!("{}/tests/releases/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }

    #[test]
    fn all_formats_of_notes_amounts_and_answers_are_read_whole() {
        for batch in ["late-notes-1.txt", "late-notes-2.txt"].map(sample) {
            let notes: LateNotes = serde_json::from_slice(batch.strip_prefix(NOTES_HEADER).unwrap()).unwrap();
            assert_eq!(notes.encode().unwrap(), batch.trim_ascii_end());
        }

        for held in ["late-held-1.json", "late-held-2.json"].map(sample) {
            let file: HeldFile = serde_json::from_slice(&held).unwrap();
            assert_eq!(serde_json::to_vec(&file).unwrap(), held.trim_ascii_end());

            let counters = Arc::<Counters>::default();
            Predecessors::new(counters.clone()).follow(vec![(String::new(), file.state)], |_| OwnerAnswers::default());
            assert_eq!(counters.in_progress().read(7), (3, 0));
        }

        let answers = sample("late-answers-1.json");
        assert_eq!(serde_json::to_vec(&AnswerFile::decode(Some(&answers))).unwrap(), answers.trim_ascii_end());
    }
}
