//! Tests of the whole proxy over loopback sockets: a client and a backend that exchange raw bytes through a running
//! `Proxy`.

mod backend;
mod client;
mod client_timeouts;
mod early_responses;
mod exchanges;
mod failures;
mod fly_proxy;
mod gateway;
mod http2;
mod invalid_requests;
mod plugin_bodies;
mod plugin_phases;
mod protocols;
mod response_cache;
mod response_framing;
mod shared_upstreams;
mod slow_clients;
mod uploads;
