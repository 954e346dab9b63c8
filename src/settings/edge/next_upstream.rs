//! Settings for retries: nginx's directive `proxy_next_upstream` and its relatives.

use tidegate_proxy::next_upstream::{NextUpstream, NextUpstreamOptions};

use crate::settings::reader::{SettingsReader, duration};

const ARGUMENTS: &str = "off, or some of error, timeout, invalid_header, non_idempotent, http_403, http_404, http_429, \
                         http_500, http_502, http_503 and http_504";

pub(in crate::settings) fn read(reader: &mut SettingsReader) -> NextUpstreamOptions {
    let mut options = NextUpstreamOptions::default();
    options.http = for_requests(reader, "nginx_proxy_proxy_next_upstream");
    options.grpc = for_requests(reader, "nginx_proxy_grpc_next_upstream");
    options.streams = for_streams(reader, "nginx_sproxy_proxy_next_upstream");
    options
}

fn for_requests(reader: &mut SettingsReader, name: &str) -> NextUpstream {
    let rules = reader.parsed(name, ARGUMENTS, parse).unwrap_or_default();
    with_limits(rules, reader, name)
}

fn for_streams(reader: &mut SettingsReader, name: &str) -> NextUpstream {
    let rules = if reader.flag(name) { NextUpstream::default() } else { NextUpstream::OFF };
    with_limits(rules, reader, name)
}

/// Adds the settings `NAME_tries` and `NAME_timeout`, for which 0 means no limit.
fn with_limits(mut rules: NextUpstream, reader: &mut SettingsReader, name: &str) -> NextUpstream {
    let tries = reader.whole(&format!("{name}_tries"), 0..=u32::MAX.into());
    rules.tries_max = tries.filter(|tries| *tries > 0).map(|tries| tries as u32);

    let time = reader.parsed(&format!("{name}_timeout"), "a time, as in 10s or 500ms", duration);
    rules.time_max = time.filter(|time| !time.is_zero());
    rules
}

/// Parses the arguments, also if they have commas between them or quotes around them.
fn parse(text: &str) -> Option<NextUpstream> {
    let text = text.to_ascii_lowercase().replace([',', '"', '\''], " ");
    if text.trim().is_empty() {
        return None;
    }
    NextUpstream::parse(text.split_whitespace())
}
