//! A client that keeps cookies and follows redirects, for tests that send the requests of a browser in parallel.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;

use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::{Client, Response};

/// The cookies for one site.
#[derive(Clone, Default)]
pub(super) struct Visitor(pub(super) BTreeMap<String, String>);

impl Visitor {
    pub(super) fn get(&mut self, server: SocketAddr, url: &str) -> Response {
        self.send(server, "GET", url, "")
    }

    /// Sends a request to `server`, whatever host `url` names.
    pub(super) fn send(&mut self, server: SocketAddr, method: &str, url: &str, form: &str) -> Response {
        let target = url.strip_prefix("http://").map_or(url, |rest| &rest[rest.find('/').unwrap()..]);
        let cookies: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let mut headers = vec![("Host".to_owned(), server.to_string())];
        headers.extend((!cookies.is_empty()).then(|| ("Cookie".to_owned(), cookies.join("; "))));
        headers.extend(
            (method == "POST").then(|| ("Content-Type".to_owned(), "application/x-www-form-urlencoded".to_owned())),
        );
        let response = Client::new(server, false).request(method, target, &headers, form.as_bytes(), WAIT_MAX).unwrap();
        // The client joins repeated headers with commas, which dates have too.
        let pairs = response.header("set-cookie").unwrap_or_default().split(", ");
        for (name, value) in pairs.filter_map(|cookie| cookie.split(';').next()?.split_once('=')) {
            match value {
                "" => self.0.remove(name),
                _ => self.0.insert(name.to_owned(), value.to_owned()),
            };
        }
        response
    }

    /// Sends 20 requests at once to the nodes in turn, asserts that all pass, and takes the cookies of the last response.
    pub(super) fn get_in_parallel(&mut self, nodes: &[Node], path: &str) {
        let ended: Vec<_> = thread::scope(|scope| {
            let send = |node: &Node| {
                let (mut tab, proxy) = (self.clone(), node.proxy);
                scope.spawn(move || (tab.get(proxy, path).status, tab))
            };
            let requests: Vec<_> = nodes.iter().cycle().take(20).map(send).collect();
            requests.into_iter().map(|request| request.join().unwrap()).collect()
        });
        for (status, tab) in ended {
            assert_eq!(status, 200, "{}", nodes.iter().map(Node::log).collect::<String>());
            *self = tab;
        }
    }

    pub(super) fn cookies_len(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

#[track_caller]
pub(super) fn location(response: &Response) -> &str {
    response.header("location").unwrap_or_else(|| panic!("no redirect: {} {}", response.status, response.text()))
}
