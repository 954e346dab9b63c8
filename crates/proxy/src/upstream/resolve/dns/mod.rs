//! Resolves names by querying name servers.
//!
//! Record types are queried in the configured order, each for all names that the search domains allow. hickory-resolver
//! follows aliases (CNAME) and repeats truncated queries over TCP. It gets one server at a time: with several, it
//! returns the first response, even if that server only reports a failure.
//!
//! A name is gone if the query that had its addresses gets NXDOMAIN or no data, and no other query has any. That holds
//! even if the other queries fail, because some servers always fail for a record type or a search domain.
//!
//! A response can have up to 64 KB. So the number of addresses that are kept is limited, and so is the number of hosts
//! in SRV records that are resolved.

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts};
use hickory_resolver::lookup::Lookup;
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use tidegate_core::balancer::resolved_hosts::HostAddress;
use tidegate_core::listen::socket_budget::{SOCKETS, SocketUse};

use crate::upstream::dns_options::{DnsOptions, RecordOrder};
use crate::upstream::resolve::hosts_file::HostsFile;
use crate::upstream::resolve::name_service::{
    NameService, RecordSource, ResolveError, ResolveResult, ResolvedAddresses,
};

/// Maximum number of addresses of a name. Further ones are ignored.
const ADDRESSES_MAX: usize = 1_000;
/// Maximum number of SRV records of a name whose hosts are resolved.
const SERVICES_MAX: usize = 250;
/// Maximum number of hosts in SRV records that are resolved at once.
const SERVICES_AT_ONCE: usize = 16;
/// Maximum time to wait for the response of a server. `timeout` in `/etc/resolv.conf` can only shorten it.
const SERVER_TIMEOUT_MAX: Duration = Duration::from_secs(3);
/// Time after which the next server is queried as well.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(500);
/// Maximum TTL of the result if some hosts in SRV records could not be resolved.
const INCOMPLETE_TTL: Duration = Duration::from_secs(5);
/// TTL of addresses from the hosts file.
const HOSTS_FILE_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// A client of name servers.
pub(super) struct DnsClient {
    hosts: HostsFile,
    servers: Vec<TokioResolver>,
    /// Position of the server that responded last. It is queried first.
    preferred_server: Cell<usize>,
    search_domains: Vec<Name>,
    /// A name with at least this many dots is first queried as it is, then with each search domain. Other names are
    /// queried with the search domains first.
    ndots: usize,
    order: RecordOrder,
}

impl DnsClient {
    /// Creates a client with the system's configuration. `options.servers` replace the servers in it.
    pub(super) fn new(options: &DnsOptions) -> Result<Self, NetError> {
        let system = hickory_resolver::system_conf::read_system_conf();
        let (config, system_options) = match system {
            Err(error) if options.servers.is_empty() => return Err(error),
            system => system.unwrap_or_default(),
        };
        Self::with_system(options, config, &system_options)
    }

    fn with_system(
        options: &DnsOptions,
        config: ResolverConfig,
        system_options: &ResolverOpts,
    ) -> Result<Self, NetError> {
        let (domain, search, system_servers) = config.into_parts();
        let search_domains = if search.is_empty() { domain.into_iter().collect() } else { search };
        let own_servers = options.servers.iter().copied().map(name_server);
        let servers = if options.servers.is_empty() { system_servers } else { own_servers.collect() };
        let ndots = system_options.ndots;
        let resolver = |server| resolver(server, system_options.clone());
        Ok(Self {
            hosts: HostsFile::read(&options.hosts_file),
            servers: servers.into_iter().map(resolver).collect::<Result<_, _>>()?,
            preferred_server: Cell::default(),
            search_domains,
            ndots,
            order: options.order.clone(),
        })
    }

    /// Returns the addresses in the first of `types` that has any. `last`: the query that had them last time.
    async fn resolve(&self, names: &[Name], types: &[RecordType], last: Option<&RecordSource>) -> ResolveResult {
        let mut failure = ResolveError::NotFound;
        let mut is_gone = false;
        for record_type in types {
            let last_name = last.filter(|last| last.record_type == *record_type).map(|last| &last.name);
            let found = match record_type {
                // Boxed, because the hosts of services are resolved by this function too.
                RecordType::SRV => self.services(names, last_name).boxed_local().await,
                _ => self.addresses(names, *record_type, last_name).await,
            };
            match found {
                Err(ResolveError::NotFound) => is_gone |= last_name.is_some(),
                Err(failed) => failure = failed,
                found => return found,
            }
        }
        Err(if is_gone { ResolveError::NotFound } else { failure })
    }

    /// Returns the addresses in the records of one type, A or AAAA.
    async fn addresses(&self, names: &[Name], record_type: RecordType, last_name: Option<&Name>) -> ResolveResult {
        let (lookup, source) = self.query(names, record_type, last_name).await?;
        let records = lookup.answers().iter().filter(|record| record.record_type() == record_type);
        let addresses = records.filter_map(|record| Some(record.data.ip_addr()?.into()));
        result(addresses.collect(), ttl(lookup.answers()), source)
    }

    /// Returns the addresses of the hosts in SRV records. Hosts that cannot be resolved are left out.
    async fn services(&self, names: &[Name], last_name: Option<&Name>) -> ResolveResult {
        let (lookup, source) = self.query(names, RecordType::SRV, last_name).await?;
        let hosts = preferred_services(lookup.answers()).into_iter().map(|service| async move {
            let host = std::slice::from_ref(&service.target);
            (service, self.resolve(host, &[RecordType::A, RecordType::AAAA], None).await)
        });
        let mut hosts = stream::iter(hosts).buffer_unordered(SERVICES_AT_ONCE);
        let mut all = Vec::new();
        let mut shortest_ttl = ttl(lookup.answers());
        let mut failure = ResolveError::NotFound;
        while let Some((service, found)) = hosts.next().await {
            match found {
                Ok(found) => {
                    shortest_ttl = shortest_ttl.min(found.ttl);
                    let name: Arc<str> = service.target.to_ascii().trim_end_matches('.').into();
                    all.extend(found.addresses.iter().map(|address| HostAddress {
                        ip: address.ip,
                        port: Some(service.port).filter(|port| *port > 0),
                        weight: Some(u32::from(service.weight.max(1))),
                        srv_name: Some(Arc::clone(&name)),
                    }));
                }
                Err(reason) => {
                    shortest_ttl = shortest_ttl.min(INCOMPLETE_TTL);
                    if reason != ResolveError::NotFound {
                        failure = reason;
                    }
                }
            }
        }
        if all.is_empty() { Err(failure) } else { result(all, shortest_ttl, source) }
    }

    /// Queries the names one after another. Returns the first response with a record of this type. `last_name`: the one
    /// that had such a record last time.
    async fn query(
        &self,
        names: &[Name],
        record_type: RecordType,
        last_name: Option<&Name>,
    ) -> Result<(Lookup, RecordSource), ResolveError> {
        let mut failure = ResolveError::NotFound;
        let mut is_gone = false;
        for name in names {
            match self.query_servers(name, record_type).await {
                Ok(lookup) if lookup.answers().iter().any(|record| record.record_type() == record_type) => {
                    return Ok((lookup, RecordSource { name: name.clone(), record_type }));
                }
                Err(error) if !error.is_no_records_found() => {
                    failure = ResolveError::Failed(error.to_string().into());
                    // Queries for the other names would time out too.
                    if matches!(error, NetError::Timeout) {
                        break;
                    }
                }
                Ok(_) | Err(_) => is_gone |= last_name == Some(name),
            }
        }
        Err(if is_gone { ResolveError::NotFound } else { failure })
    }

    /// Returns the first response that is not a failure. The next server is queried when one fails, or does not respond
    /// for some time.
    async fn query_servers(&self, name: &Name, record_type: RecordType) -> Result<Lookup, NetError> {
        let first = self.preferred_server.get();
        let count = self.servers.len();
        let mut positions = (first..first + count).map(|position| position % count);
        let mut queries = FuturesUnordered::new();
        let mut failure = NetError::NoConnections;
        loop {
            queries.extend(positions.next().map(|position| async move {
                let _permit = SOCKETS.wait(SocketUse::NameQuery).await;
                (position, self.servers[position].lookup(name.clone(), record_type).await)
            }));
            let response = match positions.len() {
                0 => queries.next().await,
                _ => match tokio::time::timeout(NEXT_SERVER_DELAY, queries.next()).await {
                    Ok(response) => response,
                    Err(_) => continue,
                },
            };
            match response {
                None => return Err(failure),
                Some((_, Err(error))) if !error.is_no_records_found() => failure = error,
                Some((position, response)) => {
                    self.preferred_server.set(position);
                    return response;
                }
            }
        }
    }
}

impl NameService for DnsClient {
    fn lookup<'a>(&'a self, name: &'a str, last: Option<&'a RecordSource>) -> LocalBoxFuture<'a, ResolveResult> {
        async move {
            if let Some(addresses) = self.hosts.addresses(name) {
                return Ok(ResolvedAddresses::new(addresses, HOSTS_FILE_TTL));
            }
            // Parsed as ASCII first. UTF-8 parsing applies the rules for internationalised names, which forbid
            // underscores; but names with underscores are common in container networks.
            let name = Name::from_ascii(name).or_else(|_| Name::from_utf8(name)).map_err(|_| ResolveError::NotFound)?;
            let names = complete_names(&name, &self.search_domains, self.ndots);
            self.resolve(&names, &self.order.types(last.map(|last| last.record_type)), last).await
        }
        .boxed_local()
    }

    fn text<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, Result<String, ResolveError>> {
        async move {
            let name = Name::from_ascii(name).map_err(|_| ResolveError::NotFound)?;
            let (lookup, _) = self.query(&[name], RecordType::TXT, None).await?;
            let texts = lookup.answers().iter().filter_map(|record| match &record.data {
                // A long text comes in pieces of 255 bytes.
                RData::TXT(text) => Some(String::from_utf8_lossy(&text.txt_data.concat()).to_ascii_lowercase()),
                _ => None,
            });
            Ok(texts.collect::<Vec<_>>().join(","))
        }
        .boxed_local()
    }

    fn machines<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, ResolveResult> {
        async move {
            let name = Name::from_ascii(name).map_err(|_| ResolveError::NotFound)?;
            self.resolve(&[name], &[RecordType::AAAA, RecordType::A], None).await
        }
        .boxed_local()
    }
}

fn name_server(address: SocketAddr) -> NameServerConfig {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut server.connections {
        connection.port = address.port();
    }
    server
}

fn resolver(server: NameServerConfig, mut options: ResolverOpts) -> Result<TokioResolver, NetError> {
    // Disabled, because our own cache keeps addresses longer and failures for a shorter time.
    options.cache_size = 0;
    options.use_hosts_file = ResolveHosts::Never;
    // With the records of aliases, hickory-resolver queries the last name again although it has the addresses.
    options.preserve_intermediates = false;
    options.timeout = options.timeout.min(SERVER_TIMEOUT_MAX);
    // Lost datagrams are sent again within the timeout.
    options.attempts = 0;
    let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
    TokioResolver::builder_with_config(config, TokioRuntimeProvider::default()).with_options(options).build()
}

/// Returns the complete names for which `name` may stand, in the order in which they are queried.
fn complete_names(name: &Name, search_domains: &[Name], ndots: usize) -> Vec<Name> {
    let mut absolute = name.clone();
    absolute.set_fqdn(true);
    if name.is_fqdn() || name.is_localhost() {
        return vec![absolute];
    }
    let mut names: Vec<Name> =
        search_domains.iter().filter_map(|domain| name.clone().append_domain(domain).ok()).collect();
    let dots = usize::from(name.num_labels()).saturating_sub(1);
    names.insert(if dots >= ndots { 0 } else { names.len() }, absolute);
    names
}

/// Returns the SRV records with the lowest priority value, which are preferred.
fn preferred_services(records: &[Record]) -> Vec<&SRV> {
    let services = || {
        records.iter().filter_map(|record| match &record.data {
            // A root name as host means that the service does not exist.
            RData::SRV(service) if !service.target.is_root() => Some(service),
            _ => None,
        })
    };
    let priority = services().map(|service| service.priority).min();
    services().filter(|service| Some(service.priority) == priority).take(SERVICES_MAX).collect()
}

/// Returns the TTL of a response: the lowest of its records.
fn ttl(records: &[Record]) -> Duration {
    Duration::from_secs(records.iter().map(|record| u64::from(record.ttl)).min().unwrap_or_default())
}

/// Returns the addresses without duplicates, or `NotFound` if there are none. They are sorted, because name servers
/// change their order in each response.
fn result(mut addresses: Vec<HostAddress>, ttl: Duration, source: RecordSource) -> ResolveResult {
    addresses.sort_unstable();
    addresses.dedup();
    addresses.truncate(ADDRESSES_MAX);
    if addresses.is_empty() {
        return Err(ResolveError::NotFound);
    }
    Ok(ResolvedAddresses { addresses: addresses.into(), ttl, source: Some(source) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
