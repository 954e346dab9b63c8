//! A node with its services and clients. Outside a crowd it runs one request at a time, so whatever the service receives
//! belongs to that request.

use std::fmt;
use std::io;
use std::time::Duration;

use serde_json::{Value, json};

use crate::chains::bills::{CUSTOMERS, customer};
use crate::chains::chain::{Chain, Route};
use crate::chains::plugins::consumers;
use crate::chains::requests::Request;
use crate::chains::service::{FRAME, Services};
use crate::harness::process::{Node, free_address};
use crate::scenario::client::{Client, Response};
use crate::scenario::http2;

/// Maximum time for a response, or for a new configuration. Only a fault makes the test wait this long.
pub const LIMIT: Duration = Duration::from_secs(60);

pub struct Gateway {
    pub node: Node,
    pub services: Services,
    http1: Client,
    pub http2: http2::Connection,
}

/// What became of a request.
pub struct Exchange {
    pub response: io::Result<Response>,
    /// What the service received, as text.
    pub received: Vec<String>,
}

impl Gateway {
    pub fn start() -> Self {
        let (http1, http2) = (free_address(), free_address());
        let mut node = Node::new([
            ("database", "off"),
            ("proxy_listen", &format!("{http1}, {http2} http2")),
            ("nginx_worker_processes", "1"),
            ("nginx_http_keepalive_requests", "0"),
            ("nginx_http_client_body_timeout", "1h"),
            ("nginx_proxy_gzip", "on"),
            ("nginx_proxy_gzip_types", "application/json"),
            ("untrusted_lua_sandbox_requires", "cjson.safe"),
            ("declarative_config_string", &consumers().to_string()),
        ]);
        node.proxy = http1;
        node.start_ready();
        let http2 = http2::Connection::open(http2, LIMIT).unwrap();
        Self { node, services: Services::start(), http1: Client::new(http1, false), http2 }
    }

    /// Replaces the configuration by the routes of these chains.
    pub fn configure(&mut self, chains: &[Chain]) {
        let mut config = consumers();
        let customers = (0..CUSTOMERS).map(|number| json!({"username": customer(number)}));
        config["consumers"].as_array_mut().unwrap().extend(customers);
        config["services"] = Value::from_iter(chains.iter().flat_map(Chain::services));
        self.services.ports.bind(&mut config["services"]);
        let (headers, body) = ([("Content-Type".to_owned(), "application/json".to_owned())], config.to_string());
        // Without `wait`, the response may precede the effect of so large a configuration.
        let target = format!("/config?wait=all&timeout_ms={}", LIMIT.as_millis());
        let response = Client::new(self.node.admin, false).request("POST", &target, &headers, body.as_bytes(), LIMIT);
        let response = response.unwrap();
        assert_eq!(response.status, 201, "{}", response.text());
    }

    pub fn send(&mut self, chain: &Chain, route: Route, request: &Request) -> Exchange {
        let headers = [&[("Host".to_owned(), chain.host(route))], &request.headers[..]].concat();
        let (method, target, body) = (request.method, &request.target(), &request.body);
        let (response, received) = self.services.record(chain.style, request.outcome, || match request.is_http2 {
            true => self.http2.request(method, target, &headers, body, LIMIT),
            false => self.http1.request_strictly((method, target), &headers, (body, FRAME), LIMIT),
        });
        Exchange { response, received }
    }
}

impl Exchange {
    pub fn reached_service(&self) -> bool {
        !self.received.is_empty()
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_filler = |text: &str| text.starts_with("filler") || text.starts_with("x-filler");
        let received: Vec<_> = self.received.iter().flat_map(|text| text.lines()).filter(|l| !is_filler(l)).collect();
        writeln!(out, "\n    the service received: {received:?}")?;
        match &self.response {
            Ok(Response { status, headers, body, .. }) => {
                let headers: Vec<_> = headers.iter().filter(|(name, _)| !is_filler(name)).collect();
                write!(out, "    the client received: {status} {headers:?} {}", body.escape_ascii())
            }
            Err(error) => write!(out, "    the client received no whole response: {error}"),
        }
    }
}

/// Sends one request to each of these routes of a crowd, all before it reads a response. Adds clients as needed.
pub fn send_at_once(node: &Node, clients: &mut Vec<Client>, chain: &Chain, routes: &[usize]) -> Vec<Response> {
    clients.resize_with(routes.len().max(clients.len()), || Client::new(node.proxy, false));
    let headers = [("Host".to_owned(), chain.crowd_host())];
    let begun = clients.iter_mut().zip(routes).map(|(client, at)| client.begin(&format!("/{at}"), &headers, LIMIT));
    Vec::from_iter(begun).into_iter().map(|read| read().unwrap()).collect()
}
