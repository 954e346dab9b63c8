//! Who sends a request to the Admin API.

use std::net::IpAddr;

use http::HeaderMap;
use http::request::Parts;
use tidegate_core::entity::history::format::HistoryAuthor;

use crate::server::service::ClientIp;

#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub client: Option<IpAddr>,
    pub origin: WriteOrigin,
}

/// What the history records about a request besides its token. It gives no rights.
#[derive(Clone, Debug)]
pub(crate) struct WriteOrigin {
    forwarded_for: Option<IpAddr>,
    consumer: Option<String>,
    /// As `HistoryAuthor::action`.
    pub action: Option<String>,
}

impl Caller {
    pub(crate) const UNKNOWN: Self = Self { client: None, origin: WriteOrigin::NONE };

    pub(crate) fn of(head: &Parts) -> Self {
        let client = head.extensions.get::<ClientIp>().map(|client| client.0);
        Self { client, origin: WriteOrigin::of(client, &head.headers) }
    }

    /// Returns the author of the caller's entries in the history.
    pub(crate) fn author(&self) -> HistoryAuthor {
        let WriteOrigin { forwarded_for, consumer, action } = self.origin.clone();
        HistoryAuthor { client: forwarded_for.or(self.client), consumer, action, ..HistoryAuthor::default() }
    }
}

impl WriteOrigin {
    const NONE: Self = Self { forwarded_for: None, consumer: None, action: None };

    /// Reads the headers that a route of this gateway adds. Only a client on this machine is believed.
    fn of(client: Option<IpAddr>, headers: &HeaderMap) -> Self {
        let is_local = client.is_some_and(|client| client.to_canonical().is_loopback());
        let text = |name: &str| std::str::from_utf8(headers.get(name).filter(|_| is_local)?.as_bytes()).ok();
        let consumer = ["x-consumer-username", "x-consumer-custom-id", "x-consumer-id"].into_iter().find_map(text);
        let forwarded_for = text("x-real-ip").and_then(|address| address.parse().ok());
        Self { forwarded_for, consumer: consumer.map(str::to_owned), action: None }
    }
}
