//! The requests of all nodes as they end, as far as a caller sees them.

use std::collections::BTreeSet;
use std::future::ready;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tidegate_core::traffic::requests::{FeedEvent, RequestFilter};
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{NodeEvent, OfRoutes};
use uuid::Uuid;

use crate::caller::Caller;
use crate::handles::AdminHandles;
use crate::handles::node_queries::{OfClients, REQUESTS, ROUTE_REQUESTS};
use crate::team::TeamView;

type NodeEvents = BoxStream<'static, NodeEvent<WithRollout<FeedEvent>>>;

/// What a team follows. The nodes select its routes, so the requests of others do not use up its events.
#[derive(Clone)]
struct TeamFeed {
    handles: AdminHandles,
    team: TeamView,
    filter: OfClients<RequestFilter>,
}

/// Returns `None` if too many clients follow the requests of this node.
pub(crate) fn open(handles: &AdminHandles, caller: &Caller, filter: OfClients<RequestFilter>) -> Option<NodeEvents> {
    if let Some(team) = TeamView::of(caller, &handles.ledger) {
        return TeamFeed { handles: handles.clone(), team, filter }.open();
    }
    let own = handles.queries.requests(filter.clone(), None)?;
    let of_peers = handles.cluster.peer_ids().into_iter().map(|peer| of_peer(handles, &peer, &filter));
    Some(stream::select_all(of_peers.chain([own])).boxed())
}

fn of_peer(handles: &AdminHandles, peer: &str, filter: &OfClients<RequestFilter>) -> NodeEvents {
    handles.cluster.follow(REQUESTS, peer, filter).filter_map(|event| ready(event.ok())).boxed()
}

impl TeamFeed {
    /// Asks the nodes again whenever the team gains or loses a route.
    fn open(self) -> Option<NodeEvents> {
        let team = self.team.clone();
        let first = self.of_present_routes()?;
        let periods = std::iter::once(first).chain(std::iter::from_fn(move || self.of_present_routes()));
        let redacted = move |mut event: NodeEvent<WithRollout<FeedEvent>>| {
            if let FeedEvent::Request(request) = &mut event.event.item {
                team.redact(request);
            }
            event
        };
        Some(stream::iter(periods).flatten().map(redacted).boxed())
    }

    /// Returns events until the team has other routes.
    fn of_present_routes(&self) -> Option<NodeEvents> {
        let digest = self.team.routes_digest();
        let request = OfRoutes { routes: self.team.routes(), query: self.filter.clone() };
        let own = self.handles.queries.requests(self.filter.clone(), Some(request.routes.clone()))?;
        let of_peers = self.handles.cluster.peer_ids().into_iter().map(|peer| self.of_peer(peer, &request));
        let events = stream::select_all(of_peers.chain([own]));
        Some(events.take_until(self.clone().routes_differ(request.routes, digest)).boxed())
    }

    async fn routes_differ(self, routes: BTreeSet<Uuid>, mut digest: [u128; 2]) {
        let mut revisions = self.handles.ledger.revisions();
        loop {
            let checked = std::mem::replace(&mut digest, self.team.routes_digest());
            if checked != digest && self.team.routes() != routes {
                return;
            }
            // The channel stays open, because `self` keeps the ledger.
            let _ = revisions.changed().await;
        }
    }

    fn of_peer(&self, peer: String, request: &OfRoutes<OfClients<RequestFilter>>) -> NodeEvents {
        let feed = self.clone();
        let answers = self.handles.cluster.follow(ROUTE_REQUESTS, &peer, request);
        let events = answers.flat_map(move |answer| match answer {
            Err(CallError::Unknown | CallError::TooLong) => feed.of_earlier_release(&peer).left_stream(),
            answer => stream::iter(answer.ok()).right_stream(),
        });
        events.boxed()
    }

    /// Such a peer sends the requests of all routes, and its numbers of left out requests include them.
    fn of_earlier_release(&self, peer: &str) -> NodeEvents {
        let team = self.team.clone();
        let is_own = move |event: &NodeEvent<WithRollout<FeedEvent>>| {
            ready(matches!(&event.event.item, FeedEvent::Request(reported) if team.is_named_by(&reported.request)))
        };
        of_peer(&self.handles, peer, &self.filter).filter(is_own).boxed()
    }
}
