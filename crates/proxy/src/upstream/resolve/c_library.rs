//! Resolves names with `getaddrinfo`, for systems without a valid `/etc/resolv.conf`.
//!
//! IPv6 addresses are used only for names without an IPv4 address. With both kinds together, half of the tries would
//! fail on a machine without IPv6.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tidegate_core::listen::socket_budget::{SOCKETS, SocketUse};

use crate::upstream::resolve::name_service::{
    NameService, RecordSource, ResolveError, ResolveResult, ResolvedAddresses,
};

/// TTL of the addresses, because `getaddrinfo` returns none.
const GETADDRINFO_TTL: Duration = Duration::from_secs(10);

/// The C library as a name service.
pub(super) struct CLibrary;

impl NameService for CLibrary {
    fn lookup<'a>(&'a self, name: &'a str, _: Option<&'a RecordSource>) -> LocalBoxFuture<'a, ResolveResult> {
        async move {
            let _permit = SOCKETS.wait(SocketUse::NameQuery).await;
            let found = tokio::net::lookup_host((name, 0)).await.map_err(|error| {
                let reason = error.to_string();
                if is_missing_name(&reason) { ResolveError::NotFound } else { ResolveError::Failed(reason.into()) }
            })?;
            let (v4, v6): (Vec<IpAddr>, Vec<IpAddr>) =
                found.map(|address| address.ip()).partition(|address| address.is_ipv4());
            let chosen = if v4.is_empty() { v6 } else { v4 };
            if chosen.is_empty() {
                return Err(ResolveError::NotFound);
            }
            Ok(ResolvedAddresses::new(chosen, GETADDRINFO_TTL))
        }
        .boxed_local()
    }
}

/// Whether a message of `getaddrinfo` says that the name has no address. The standard library drops the error's code.
fn is_missing_name(message: &str) -> bool {
    message.contains("not known") || message.contains("No address")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn localhost_is_resolved() {
        let addresses = CLibrary.lookup("localhost", None).await.unwrap().addresses;
        assert!(addresses.iter().all(|address| address.ip.is_loopback()) && !addresses.is_empty());
    }
}
