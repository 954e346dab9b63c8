//! Asks all nodes for data that each of them has only for itself.

use std::collections::BTreeMap;

use tidegate_cluster::core::view::MemberState;
use tidegate_proto::call::Call;

use crate::handles::AdminHandles;

/// The answer of one node.
pub(crate) struct NodeAnswer<T> {
    pub node: String,
    pub region: String,
    pub response: T,
}

/// Calls all peers. Returns their answers after `own`, which is this node's, and the ids of the alive nodes that gave none.
pub(crate) async fn collect<Request: 'static, T: Send + 'static>(
    handles: &AdminHandles,
    call: Call<Request, T>,
    request: Request,
    own: T,
) -> (Vec<NodeAnswer<T>>, Vec<String>) {
    let results = handles.cluster.call_all(call, &request);
    let responses = results.await.into_iter().filter_map(|(node, result)| Some((node, result.ok()?)));
    let view = handles.cluster.view();
    let mut responses: BTreeMap<_, _> = responses.chain([(view.me, own)]).collect();
    let mut answers = Vec::new();
    let mut missing = Vec::new();
    for member in view.nodes {
        match responses.remove(&member.node_id) {
            Some(response) => answers.push(NodeAnswer { node: member.node_id, region: member.region, response }),
            None if member.state == MemberState::Alive => missing.push(member.node_id),
            None => {}
        }
    }
    (answers, missing)
}
