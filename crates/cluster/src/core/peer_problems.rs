//! The problems of all members, so that any node can answer for the cluster.
//!
//! Each node gossips its own problems, and never those of a peer. A node that has published nothing counts as healthy:
//! it has had no problem yet, or runs an earlier release.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_base::problem_codes::{LINK_BROKEN, NODES_DEAD, PLUGIN_MISSING, VOLUME_LOW};

use crate::core::plugin_lists::some_nodes;
use crate::core::view::{ClusterView, Member, MemberState};

/// The key in the gossip.
pub const KEY: &str = "problems";
/// Problems that every node derives from the state of the members. A gossiped copy would only outlive its cause.
const DERIVED_EVERYWHERE: [&str; 4] = [LINK_BROKEN, NODES_DEAD, PLUGIN_MISSING, VOLUME_LOW];
/// Maximum length of the published value in bytes. With its key, it fits the 4 KiB of a fact.
const VALUE_LEN_MAX: usize = 4_000;
/// Maximum length of a published sentence in bytes, if all sentences fit.
const SENTENCE_LEN_MAX: usize = 1_000;
/// First and longest pause in ms before the same codes are published again with other sentences. The pause doubles,
/// because a sentence may contain a time or a count that never stops changing.
const PAUSE_MIN_MS: u64 = 5_000;
const PAUSE_MAX_MS: u64 = 3_600_000;

/// Decides when the problems of this node are published.
#[derive(Debug)]
pub struct ProblemPublisher {
    incarnation: u64,
    published: BTreeMap<&'static str, String>,
    published_ms: u64,
    pause_ms: u64,
}

/// A problem of one or more members.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MergedProblem {
    pub code: String,
    /// In a cluster, it names the nodes.
    pub sentence: String,
    /// The ids of the nodes that report the problem.
    pub nodes: Vec<String>,
}

/// The sentence of one node for a code.
struct NodeSentence<'a> {
    node_id: &'a str,
    text: String,
}

impl ProblemPublisher {
    pub fn new(incarnation: u64) -> Self {
        Self { incarnation, published: BTreeMap::new(), published_ms: 0, pause_ms: PAUSE_MIN_MS }
    }

    /// Takes the current problems as (code, sentence). Returns the value to publish under `KEY`, if one is due. A
    /// problem that begins or ends is due at once.
    pub fn update(&mut self, problems: Vec<(&'static str, String)>, now_ms: u64) -> Option<String> {
        let mut problems = BTreeMap::from_iter(problems);
        problems.retain(|code, _| !DERIVED_EVERYWHERE.contains(code));

        if !problems.keys().eq(self.published.keys()) {
            self.pause_ms = PAUSE_MIN_MS;
        } else if problems != self.published && now_ms.abs_diff(self.published_ms) >= self.pause_ms {
            self.pause_ms = (2 * self.pause_ms).min(PAUSE_MAX_MS);
        } else {
            return None;
        }

        self.published = problems;
        self.published_ms = now_ms;
        Some(self.encode())
    }

    /// Shortens the sentences until the value fits, so that no code is lost.
    fn encode(&self) -> String {
        let mut len_max = SENTENCE_LEN_MAX;
        loop {
            let problems = self.published.iter().map(|(code, sentence)| (*code, shortened(sentence, len_max)));
            let problems = BTreeMap::from_iter(problems);
            let value = json!({ "incarnation": self.incarnation, "problems": problems }).to_string();
            if value.len() <= VALUE_LEN_MAX || len_max == 0 {
                return value;
            }
            len_max /= 2;
        }
    }
}

/// Returns the problems of this node and of its alive peers, one for each code. Those of this node come first.
/// `published` has the values of `KEY` by node id.
pub fn merge(
    view: &ClusterView,
    own: Vec<(&'static str, String)>,
    published: &BTreeMap<String, String>,
) -> Vec<MergedProblem> {
    let own = own.into_iter().map(|(code, text)| (code.to_owned(), NodeSentence { node_id: &view.me, text }));
    let peers = view.nodes.iter().filter(|node| node.node_id != view.me && node.state == MemberState::Alive);
    let of_peers = peers.filter_map(|peer| decode(peer, published.get(&peer.node_id)?)).flatten();

    let mut by_code: Vec<(String, Vec<NodeSentence<'_>>)> = Vec::new();
    for (code, sentence) in own.chain(of_peers) {
        match by_code.iter_mut().find(|(known, _)| *known == code) {
            Some((_, sentences)) => sentences.push(sentence),
            None => by_code.push((code, vec![sentence])),
        }
    }

    let merged = by_code.into_iter().filter_map(|(code, sentences)| {
        let needs_names = view.nodes.len() > 1 && !DERIVED_EVERYWHERE.contains(&code.as_str());
        let first = &sentences.first()?.text;
        let sentence = if needs_names { with_names(first, &sentences) } else { first.clone() };
        let nodes = sentences.iter().map(|sentence| sentence.node_id.to_owned()).collect();
        Some(MergedProblem { code, sentence, nodes })
    });
    merged.collect()
}

/// Returns the problems of a peer by code. `None` if the value is invalid, or is that of an earlier process.
fn decode<'a>(peer: &'a Member, value: &str) -> Option<Vec<(String, NodeSentence<'a>)>> {
    let value: Value = serde_json::from_str(value).ok()?;
    if value["incarnation"].as_u64()? < peer.incarnation {
        return None;
    }

    let is_code = |code: &str| code.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    let problems = value["problems"].as_object()?.iter().filter(|(code, _)| is_code(code));
    let problems = problems.filter_map(|(code, sentence)| {
        let text = sentence.as_str()?.replace(char::is_control, " ");
        Some((code.clone(), NodeSentence { node_id: &peer.node_id, text }))
    });
    Some(problems.collect())
}

/// Returns `text` with the nodes that report it, and with those that have another sentence for the same code.
fn with_names(text: &str, sentences: &[NodeSentence<'_>]) -> String {
    let names = |has_same_text: bool| {
        let selected = sentences.iter().filter(|sentence| (sentence.text == text) == has_same_text);
        some_nodes(&Vec::from_iter(selected.map(|sentence| sentence.node_id)))
    };
    let same = names(true).unwrap_or_default();
    let similar = names(false).map(|nodes| format!(" (and similarly by {nodes})")).unwrap_or_default();
    format!("reported by {same}{similar}: {text}")
}

fn shortened(sentence: &str, len_max: usize) -> String {
    if sentence.len() <= len_max {
        return sentence.to_owned();
    }
    format!("{}…", &sentence[..sentence.floor_char_boundary(len_max)])
}
