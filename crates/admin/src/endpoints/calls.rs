//! Answers the calls with which the endpoints of peers collect the data of all nodes.

use tidegate_cluster::core::calls::Handlers;
use tidegate_proto::call::topics::{CREDIT, DETAILED_SHADOW, FULLEST_COUNTERS, STRICT_BEGIN, UPSTREAM_STATES, USERS};

use crate::endpoints::overview::{counters, timeline, upstreams};
use crate::endpoints::{shadow, strict, usage};
use crate::handles::AdminHandles;

pub fn add_handlers(handles: &AdminHandles, handlers: &mut Handlers) {
    handles.queries.add_handlers(handlers);
    handlers.on_read(timeline::TIMELINE, &handles.traffic, |traffic, query| timeline::answer(traffic, query));
    handlers.on_read(timeline::ROUTE_TIMELINE, &handles.traffic, |traffic, request| {
        timeline::answer_for_routes(traffic, &request)
    });
    handlers.on(FULLEST_COUNTERS, &handles.cluster, counters::answer);
    handlers.on_read(UPSTREAM_STATES, &handles.live, |live, ()| upstreams::answer(live));
    handlers.on_read(DETAILED_SHADOW, &handles.cluster, |cluster, ()| shadow::answer(&**cluster));
    handlers.on(STRICT_BEGIN, &strict::FirstWriter::new(handles), strict::FirstWriter::answer);
    if let Some(counters) = handles.cluster.counters() {
        handlers.on_read(usage::reading::USAGE, counters, |counters, query| counters.node_readings(&query));
        handlers.on_read(CREDIT, counters, |counters, id| usage::credits::answer(counters, id));
        handlers
            .on_read(USERS, counters, |counters, query| counters.users().find(&query.ids, query.subject.as_deref()));
    }
}
