//! Asks all nodes for data that each of them has only for itself.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use tidegate_cluster::core::view::MemberState;
use tidegate_proto::call::messages::OfRoutes;
use tidegate_proto::call::{Call, CallError};
use uuid::Uuid;

use crate::handles::AdminHandles;

/// Maximum number of routes about which a peer of an earlier release is asked, and of such calls at a time.
const SINGLE_ROUTES_MAX: usize = 64;
const SINGLE_CALLS_MAX: usize = 16;

/// A call about some routes, and its replacement for peers of earlier releases: one call for each route.
pub(crate) struct RoutesCall<Query, T> {
    pub of_routes: Call<OfRoutes<Query>, T>,
    pub of_one: Call<Query, T>,
    pub with_route: fn(&Query, Uuid) -> Query,
    pub merge: fn(Vec<T>) -> T,
}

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
    by_node(handles, results.await, own)
}

impl<Query: Sync + 'static, T: Send + 'static> RoutesCall<Query, T> {
    /// As `collect`. The query must not name a route itself.
    pub(crate) async fn collect(
        &self,
        handles: &AdminHandles,
        request: &OfRoutes<Query>,
        own: T,
    ) -> (Vec<NodeAnswer<T>>, Vec<String>) {
        let mut asked = Vec::new();
        for peer in handles.cluster.peer_ids() {
            asked.push(async move { (peer.clone(), self.ask(handles, &peer, request).await) });
        }
        by_node(handles, join_all(asked).await, own)
    }

    async fn ask(&self, handles: &AdminHandles, peer: &str, request: &OfRoutes<Query>) -> Result<T, CallError> {
        match handles.cluster.call(self.of_routes, peer, request).await {
            Err(CallError::Unknown) if request.routes.len() <= SINGLE_ROUTES_MAX => {
                let ask = |route| handles.cluster.call(self.of_one, peer, &(self.with_route)(&request.query, route));
                let answers = stream::iter(request.routes.clone()).map(ask).buffered(SINGLE_CALLS_MAX);
                answers.try_collect().await.map(self.merge)
            }
            answer => answer,
        }
    }
}

fn by_node<T>(
    handles: &AdminHandles,
    results: Vec<(String, Result<T, CallError>)>,
    own: T,
) -> (Vec<NodeAnswer<T>>, Vec<String>) {
    let responses = results.into_iter().filter_map(|(node, result)| Some((node, result.ok()?)));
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
