//! Interface to a name service, and its results.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use hickory_resolver::proto::rr::{Name, RecordType};
use tidegate_core::balancer::resolved_hosts::HostAddress;

/// Why a name could not be resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResolveError {
    /// The name does not exist or has no address.
    NotFound,
    /// The name service failed. The text is the reason.
    Failed(Arc<str>),
}

/// Result of one lookup.
pub type ResolveResult = Result<ResolvedAddresses, ResolveError>;

/// Addresses of a name.
#[derive(Clone, Debug)]
pub struct ResolvedAddresses {
    /// Never empty.
    pub addresses: Arc<[HostAddress]>,
    /// Time for which the addresses may be cached.
    pub ttl: Duration,
    /// `None` if the addresses do not come from a name server.
    pub source: Option<RecordSource>,
}

/// The query whose response had the addresses of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSource {
    /// The name with its search domain.
    pub name: Name,
    pub record_type: RecordType,
}

impl ResolvedAddresses {
    /// Returns addresses that do not come from a name server.
    pub fn new(addresses: impl IntoIterator<Item = IpAddr>, ttl: Duration) -> Self {
        Self { addresses: addresses.into_iter().map(HostAddress::from).collect(), ttl, source: None }
    }
}

/// A source of addresses for names: the system's resolver, or a fake in tests.
pub trait NameService {
    /// Resolves `name`. `last`: the query that had its addresses last time.
    fn lookup<'a>(&'a self, name: &'a str, last: Option<&'a RecordSource>) -> LocalBoxFuture<'a, ResolveResult>;

    /// Returns the TXT records of a complete name, separated by commas.
    fn text<'a>(&'a self, _name: &'a str) -> LocalBoxFuture<'a, Result<String, ResolveError>> {
        Box::pin(std::future::ready(Err(ResolveError::NotFound)))
    }

    /// Resolves a complete name in the private network of Fly.io, which has IPv6 addresses and no SRV records.
    fn machines<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, ResolveResult> {
        self.lookup(name, None)
    }
}
