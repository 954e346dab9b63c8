//! Fills a cluster with the counters of many client addresses, and reads them back.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use serde_json::json;
use tidegate_bench::{BenchResult, interrupt};

use crate::clients::Clients;
use crate::cluster::CustomerCluster;
use crate::scenario::client::Client;
use crate::workloads::rate_limiting;

/// Number of addresses in 10.0.0.0/8. They appear only in a header.
pub const ADDRESSES_MAX: u64 = 1 << 24;
/// Time within which every node must show all counts.
pub const SETTLE_TIME: Duration = Duration::from_secs(15);

/// The limit of each address in each period.
const LIMIT: u64 = 1000;
const ADDRESS_HEADER: &str = "X-Forwarded-For";
/// Number of requests that run at the same time.
const CONCURRENCY: usize = 48;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Makes nodes that have not started take the client's address from a header.
pub fn trust_header(cluster: &mut CustomerCluster) {
    for node in &mut cluster.fleet.nodes {
        node.change_setting("trusted_ips", "127.0.0.0/8");
        node.change_setting("real_ip_header", ADDRESS_HEADER);
    }
}

/// Adds a service that limits each address in each of `periods`.
pub fn add_service(cluster: &CustomerCluster, periods: &[&str]) -> BenchResult<()> {
    let mut config = json!({"limit_by": "ip"});
    for period in periods {
        config[period] = json!(LIMIT);
    }
    cluster.add_service("addresses", &[rate_limiting(config)])
}

/// Sends one request from each of the first `count` addresses, to the proxies in turn, as fast as they respond.
pub fn send_one_each(proxies: &[SocketAddr], count: usize) -> BenchResult<()> {
    let mut clients = Clients::new(CONCURRENCY)?;
    for number in 0..count {
        let address = address(number);
        let request = format!("GET /addresses HTTP/1.1\r\nHost: bench.test\r\n{ADDRESS_HEADER}: {address}\r\n\r\n");
        clients.send(proxies[number % proxies.len()], &request)?;
    }
    clients.finish()?.require(&[200])
}

/// Sends another request from each address of `sample`. Returns the monthly counts that the node had before them.
pub fn monthly_counts(proxy: SocketAddr, sample: &[usize]) -> BenchResult<Vec<u64>> {
    let mut client = Client::new(proxy, false);
    let mut counts = Vec::new();
    for number in sample {
        interrupt::check()?;
        let headers = [(ADDRESS_HEADER.to_owned(), address(*number).to_string())];
        let response =
            client.request("GET", "/addresses", &headers, b"", RESPONSE_TIMEOUT).map_err(|error| error.text)?;
        let Some(remaining) = response.header("x-ratelimit-remaining-month") else {
            return Err(format!("a response with status {} has no X-RateLimit-Remaining-Month", response.status).into());
        };
        counts.push((LIMIT - 1).saturating_sub(remaining.parse()?));
    }
    Ok(counts)
}

fn address(number: usize) -> Ipv4Addr {
    let [.., b, c, d] = number.to_be_bytes();
    Ipv4Addr::new(10, b, c, d)
}
