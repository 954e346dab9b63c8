//! Options for the resolution of host names, with Kong's defaults.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use hickory_resolver::proto::rr::RecordType;
use smallvec::SmallVec;

/// Options for the resolution of host names, the same for all workers of a node.
#[derive(Clone, Debug)]
pub struct DnsOptions {
    /// Name servers to use instead of those in `/etc/resolv.conf`.
    pub servers: Vec<SocketAddr>,
    /// File with the addresses of host names that are never queried.
    pub hosts_file: PathBuf,
    pub order: RecordOrder,
    pub cache_times: CacheTimes,
}

/// Times for which results are cached.
#[derive(Clone, Copy, Debug)]
pub struct CacheTimes {
    /// Replaces the TTL of every response.
    pub valid: Option<Duration>,
    /// Time after its TTL for which a response is used while the name service fails.
    pub stale: Duration,
    /// Maximum time after which a name that has never existed is queried again. It is a quarter of the time for which
    /// the name has been missing, but at least `error`.
    pub not_found: Duration,
    /// Time after which a name is queried again after any other failure, or after it has disappeared.
    pub error: Duration,
}

impl Default for DnsOptions {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            hosts_file: "/etc/hosts".into(),
            order: RecordOrder::default(),
            cache_times: CacheTimes::default(),
        }
    }
}

impl Default for CacheTimes {
    fn default() -> Self {
        let [stale, not_found, error] = [3600, 30, 1].map(Duration::from_secs);
        Self { valid: None, stale, not_found, error }
    }
}

/// The order in which the record types of a name are queried (`dns_order`), until one has an address.
#[derive(Clone, Debug)]
pub struct RecordOrder(Vec<OrderEntry>);

/// An entry of `dns_order`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderEntry {
    /// The record type that had an address when the name was last resolved.
    Last,
    Type(RecordType),
}

impl OrderEntry {
    /// Parses `LAST`, `SRV`, `A`, `AAAA` or `CNAME`.
    pub fn parse(text: &str) -> Option<Self> {
        let types = [RecordType::SRV, RecordType::A, RecordType::AAAA, RecordType::CNAME];
        let named = |known: &RecordType| text.eq_ignore_ascii_case(&known.to_string());
        if text.eq_ignore_ascii_case("LAST") { Some(Self::Last) } else { types.into_iter().find(named).map(Self::Type) }
    }
}

impl Default for RecordOrder {
    fn default() -> Self {
        Self::new([OrderEntry::Last, OrderEntry::Type(RecordType::SRV), OrderEntry::Type(RecordType::A)])
    }
}

impl RecordOrder {
    /// Creates an order from the entries of the setting. CNAME is left out, because queries for addresses follow
    /// aliases. Unlike in Kong, AAAA is always queried last if it is not listed, because some private networks, such as
    /// Fly's, have only IPv6 addresses.
    pub fn new(entries: impl IntoIterator<Item = OrderEntry>) -> Self {
        let is_queried = |entry: &OrderEntry| *entry != OrderEntry::Type(RecordType::CNAME);
        let last_resort = OrderEntry::Type(RecordType::AAAA);
        Self(entries.into_iter().filter(is_queried).chain([last_resort]).collect())
    }

    /// Returns the types to query. `last`: the type that had an address last time.
    pub fn types(&self, last: Option<RecordType>) -> SmallVec<[RecordType; 4]> {
        let mut types = SmallVec::new();
        for entry in &self.0 {
            let next = match entry {
                OrderEntry::Last => last,
                OrderEntry::Type(next) => Some(*next),
            };
            types.extend(next.filter(|next| !types.contains(next)));
        }
        types
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn types_are_queried_once_in_the_configured_order() {
        let check = |order: &str, last: Option<RecordType>, expected: &str| {
            let order = RecordOrder::new(order.split(',').map(|entry| OrderEntry::parse(entry).unwrap()));
            let types: Vec<_> = order.types(last).iter().map(RecordType::to_string).collect();
            assert_eq!(types.join(","), expected, "{order:?} {last:?}");
        };
        check("LAST,SRV,A,CNAME", None, "SRV,A,AAAA");
        check("LAST,SRV,A,CNAME", Some(RecordType::A), "A,SRV,AAAA");
        check("last,srv,a,cname", Some(RecordType::AAAA), "AAAA,SRV,A");
        check("SRV,A", Some(RecordType::A), "SRV,A,AAAA");
        check("AAAA,A", None, "AAAA,A");
        assert_eq!(OrderEntry::parse("MX"), None);
    }
}
