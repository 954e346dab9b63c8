//! Resolves host names for all outgoing connections other than those to upstreams: of plugins, to PostgreSQL, and to
//! the seeds of the cluster. The settings `dns_*` apply to them as they do to upstreams.
//!
//! A process has one resolver, as it has one log. `tidegate_proxy::upstream::node_resolver` installs it.

use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;

use futures_util::future::BoxFuture;

/// Returns the addresses of a host name, at least one. They have the given port, unless an SRV record names another.
pub type HostLookup = Box<dyn Fn(&str, u16) -> BoxFuture<'static, Result<Vec<SocketAddr>, String>> + Send + Sync>;

static INSTALLED: OnceLock<HostLookup> = OnceLock::new();

/// Sets the resolver of the process. Only the first call has an effect.
pub fn install(lookup: HostLookup) {
    let _ = INSTALLED.set(lookup);
}

/// Returns the addresses of a host name or IP address, at least one. The error is the reason why there are none.
pub async fn addresses(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    match INSTALLED.get() {
        Some(lookup) => lookup(host, port).await,
        None => of_c_library(host, port).await,
    }
}

/// Resolves a name in a program that uses this crate as a library. IPv4 addresses come first.
async fn of_c_library(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let mut found: Vec<_> = tokio::net::lookup_host((host, port)).await.map_err(|error| error.to_string())?.collect();
    found.sort_by_key(SocketAddr::is_ipv6);
    if found.is_empty() { Err("the name has no address".to_owned()) } else { Ok(found) }
}
