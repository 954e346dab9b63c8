//! Settings for the resolution of host names. Kong has two clients with separate settings; here, both sets apply.

use std::net::{IpAddr, SocketAddr};

use tidegate_proxy::upstream::dns_options::{CacheTimes, DnsOptions, OrderEntry, RecordOrder};

use crate::settings::reader::SettingsReader;

/// Reads the settings `dns_*` and `resolver_*`.
pub fn dns_options(reader: &mut SettingsReader) -> DnsOptions {
    let (default, default_times) = (DnsOptions::default(), CacheTimes::default());
    let mut servers = name_servers(reader, "dns_resolver");
    servers.extend(name_servers(reader, "resolver_address"));
    let order = reader.each("dns_order", |item| format!("dns_order: invalid entry '{item}'"), OrderEntry::parse);
    let mut seconds = |names: &[&str]| names.iter().find_map(|name| reader.seconds(name));
    let cache_times = CacheTimes {
        valid: seconds(&["dns_valid_ttl", "resolver_valid_ttl"]),
        stale: seconds(&["resolver_stale_ttl", "dns_stale_ttl"]).unwrap_or(default_times.stale),
        not_found: seconds(&["dns_not_found_ttl"]).unwrap_or(default_times.not_found),
        error: seconds(&["resolver_error_ttl", "dns_error_ttl"]).unwrap_or(default_times.error),
    };
    let hosts_file = ["resolver_hosts_file", "dns_hostsfile"].into_iter().find_map(|name| reader.text(name));
    DnsOptions {
        servers,
        hosts_file: hosts_file.map_or(default.hosts_file, Into::into),
        order: RecordOrder::new(order),
        cache_times,
    }
}

/// Reads a list of name servers. Their default port is 53.
fn name_servers(reader: &mut SettingsReader, name: &str) -> Vec<SocketAddr> {
    let complaint = |item: &str| {
        format!("{name} must be a comma separated list in the form of IPv4/6 or IPv4/6:port, got '{item}'")
    };
    let parse = |item: &str| {
        let bare = item.trim_start_matches('[').trim_end_matches(']');
        item.parse().ok().or_else(|| bare.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, 53)))
    };
    reader.each(name, complaint, parse)
}
