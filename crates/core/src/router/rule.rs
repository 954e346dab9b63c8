//! Input and output types of the router.

use std::fmt;
use std::net::IpAddr;

use http::HeaderMap;
use uuid::Uuid;

/// The match fields of a route entity. An empty list matches every request.
#[derive(Clone, Debug, Default)]
pub struct RouteRule {
    pub id: Uuid,
    pub methods: Vec<String>,
    pub hosts: Vec<String>,
    /// Prefixes, or regexes that begin with `~`.
    pub paths: Vec<String>,
    /// Header names, each with the values that are accepted.
    pub headers: Vec<(String, Vec<String>)>,
    /// TLS server names.
    pub snis: Vec<String>,
    /// Decides between routes with a regex that are otherwise equal: the one with the higher number is tried first.
    pub regex_priority: i64,
}

/// The parts of a request that the router compares.
#[derive(Clone, Copy, Debug)]
pub struct RouteQuery<'a> {
    pub method: &'a str,
    /// The Host header as received, with its port; empty if there is none.
    pub host: &'a str,
    /// Normalised by `entity::syntax::path::normalise`.
    pub path: &'a [u8],
    /// Ignored if `RequestOrigin::headers` returns a map.
    pub headers: &'a HeaderMap,
    /// TLS server name. `None`: the connection has no TLS, and `snis` are not compared. `Some("")`: TLS without a
    /// server name.
    pub sni: Option<&'a str>,
    /// The listening port, mapped by `port_maps`. It is compared if the Host header has no port.
    pub port: u16,
    /// Properties that only expressions compare. `None`: expressions that compare them do not match.
    pub origin: Option<&'a dyn RequestOrigin>,
}

impl<'a> RouteQuery<'a> {
    pub(crate) fn header_map(&self) -> &'a HeaderMap {
        self.origin.and_then(RequestOrigin::headers).unwrap_or(self.headers)
    }
}

/// Properties of a request that few routes compare. Each is determined when a route needs it.
pub trait RequestOrigin {
    /// Returns the headers of a request whose map is built on demand.
    fn headers(&self) -> Option<&HeaderMap> {
        None
    }
    /// Whether the client uses HTTPS.
    fn is_https(&self) -> bool;
    /// Returns the value of `net.protocol`.
    fn protocol(&self) -> &'static str {
        if self.is_https() { "https" } else { "http" }
    }
    /// Returns the address of the client. For a request through trusted proxies this is not the proxy's address.
    fn source_address(&self) -> IpAddr;
    fn source_port(&self) -> u16;
    /// Returns the address that the client connected to; `None` if it is unknown.
    fn destination_address(&self) -> Option<IpAddr>;
    /// Returns the query of the request without the question mark.
    fn query_string(&self) -> &[u8];
}

impl fmt::Debug for dyn RequestOrigin + '_ {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("RequestOrigin")
            .field("is_https", &self.is_https())
            .field("source", &(self.source_address(), self.source_port()))
            .field("destination", &self.destination_address())
            .field("query", &String::from_utf8_lossy(self.query_string()))
            .finish()
    }
}

/// The matching route with the highest priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteMatch {
    /// Position of the rule in the list from which the router was built.
    pub rule: usize,
    /// Number of bytes of the request's path that the route's path matched, which `strip_path` removes; 0 if the route
    /// has no paths.
    pub matched_len: usize,
    /// Position in `RouteRule::paths` of the path that matched. For an expression, the number of the regular expression
    /// that matched the path.
    pub path: Option<usize>,
}

/// The path of a rule that matched, and how much of the request's path it matched.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathHit {
    /// Position in `CompiledRule::paths`; `None` if the rule has no paths.
    pub path: Option<usize>,
    /// Number of bytes matched.
    pub len: usize,
}

/// The error for a rule that could not be compiled.
#[derive(Clone, Debug)]
pub struct RouteRuleError {
    pub id: Uuid,
    pub reason: String,
}
