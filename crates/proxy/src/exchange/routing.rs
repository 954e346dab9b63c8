//! The request of an exchange as the router sees it.

use std::net::IpAddr;
use std::sync::LazyLock;

use http::HeaderMap;
use tidegate_core::router::{RequestOrigin, RouteQuery};

use crate::exchange::record::ExchangeRecord;
use crate::exchange::request::admission::RequestHost;
use crate::exchange::request::forwarded;

impl RequestOrigin for ExchangeRecord {
    fn headers(&self) -> Option<&HeaderMap> {
        Some(self.head.header_map())
    }

    fn is_https(&self) -> bool {
        forwarded::is_https(self.head.fields(), self.facts.is_peer_trusted, self.facts.connection.is_tls())
    }

    fn source_address(&self) -> IpAddr {
        self.facts.client_ip
    }

    fn source_port(&self) -> u16 {
        self.facts.connection.peer_port
    }

    fn destination_address(&self) -> Option<IpAddr> {
        self.facts.connection.local_ip
    }

    fn query_string(&self) -> &[u8] {
        self.head.target.query().unwrap_or_default()
    }
}

/// Returns the request as the router takes it.
#[inline(always)]
pub fn route_query(record: &ExchangeRecord) -> RouteQuery<'_> {
    // The router asks `origin` for the headers.
    static NO_HEADERS: LazyLock<HeaderMap> = LazyLock::new(HeaderMap::new);
    let connection = &record.facts.connection;
    RouteQuery {
        method: record.head.method.as_str(),
        host: RequestHost::of(&record.head).as_str(),
        path: record.path(),
        headers: &NO_HEADERS,
        sni: connection.tls_session.as_ref().map(|session| &*session.server_name),
        port: connection.listener.port,
        origin: Some(record),
    }
}
