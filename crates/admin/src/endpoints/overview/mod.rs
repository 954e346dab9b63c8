//! Endpoints that add up what each node has for itself: the course of its traffic, its fullest counters, and the state
//! of its upstreams. Each module has the answer of one node, and the endpoint that collects the answers.

pub(crate) mod counters;
pub(crate) mod timeline;
pub(crate) mod upstreams;
