//! Endpoints that add up what each node has for itself: the course of its traffic, its last failures, its fullest
//! counters, and the state of its upstreams. Each module has the endpoint that collects the answers of the nodes.

pub(crate) mod counters;
pub(crate) mod failures;
pub(crate) mod ranking;
pub(crate) mod timeline;
pub(crate) mod upstreams;
