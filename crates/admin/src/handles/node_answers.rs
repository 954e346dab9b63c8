//! Asks all nodes for data that each of them has only for itself; see `node_queries.rs`.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream, SelectAll};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::handles::AdminHandles;
use crate::handles::node_queries::Topic;
use tidegate_cluster::core::view::MemberState;

/// Time limit for the answers of peers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The answers of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// Each part with the id of its node.
    pub parts: Vec<(String, Value)>,
    /// The alive nodes whose answers are incomplete.
    pub missing: Vec<String>,
}

/// Asks this node and all connected peers. Returns the parts of all answers as they arrive, each with the id of its
/// node, and `None` when the answer of the node is complete.
pub(crate) fn ask(
    handles: &AdminHandles,
    topic: Topic,
    arguments: &Value,
) -> SelectAll<BoxStream<'static, (String, Option<Value>)>> {
    let arguments = arguments.to_string().into_bytes();
    let own = handles.queries.stream(topic.name(), &arguments);
    let of_node = |node: String, parts: BoxStream<'static, Value>| {
        let end = stream::once(std::future::ready(None));
        parts.map(Some).chain(end).map(move |part| (node.clone(), part)).boxed()
    };
    let peers = handles.cluster.query(topic.name(), arguments).into_iter().map(|(node, parts)| {
        let parsed = parts.filter_map(|part| std::future::ready(serde_json::from_slice(&part).ok()));
        of_node(node, parsed.boxed())
    });
    stream::select_all(std::iter::once(of_node(handles.queries.node_id.clone(), own)).chain(peers))
}

/// As `ask`, but waits until the answers are complete, for at most `ANSWER_TIMEOUT`.
pub(crate) async fn collect(handles: &AdminHandles, topic: Topic, arguments: &Value) -> Answers {
    let (deadline, mut answers) = (Instant::now() + ANSWER_TIMEOUT, ask(handles, topic, arguments));
    let (mut parts, mut complete) = (Vec::new(), Vec::new());
    while let Ok(Some((node, part))) = timeout_at(deadline, answers.next()).await {
        match part {
            Some(part) => parts.push((node, part)),
            None => complete.push(node),
        }
    }
    let alive = handles.cluster.view().nodes.into_iter().filter(|member| member.state == MemberState::Alive);
    let missing = alive.map(|member| member.node_id).filter(|node| !complete.contains(node)).collect();
    Answers { parts, missing }
}
