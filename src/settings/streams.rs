//! Settings of the proxy for TCP, TLS and UDP streams.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use socket2::TcpKeepalive;
use tidegate_core::listen::access_log::{LogFormat, LogTarget};
use tidegate_entity::kinds::streams::ProxyProtocol;
use tidegate_proxy::stream::options::StreamAddress;
use tidegate_proxy::upstream::options::UpstreamTlsDefaults;

use crate::settings::listen::{self, ListenEntry};
use crate::settings::log_target;
use crate::settings::reader::{SettingsReader, duration};

/// Maximum of the times of `so_keepalive` in Linux.
const KEEPALIVE_MAX: Duration = Duration::from_secs(32_767);

/// Settings of a node that has listeners for streams.
#[derive(Clone, Debug)]
pub(crate) struct StreamSettings {
    pub listen: Vec<StreamEntry>,
    /// The application protocols (ALPN) of the listeners with TLS.
    pub application_protocols: Vec<Vec<u8>>,
    /// The header for services without the tag `proxy-protocol`.
    pub proxy_protocol: ProxyProtocol,
    /// PEM files with CA certificates that are trusted in addition to the system's.
    pub trusted_certificates: Vec<PathBuf>,
    /// Without the client certificate, which is loaded later.
    pub upstream_tls: UpstreamTlsDefaults,
    pub access_log: LogTarget,
    pub log_format: LogFormat,
}

/// One entry of `stream_listen`.
#[derive(Clone, Debug)]
pub(crate) struct StreamEntry {
    pub entry: ListenEntry,
    pub(super) is_udp: bool,
    keepalive: Option<TcpKeepalive>,
}

impl StreamSettings {
    /// Returns `None` if the node has no listeners for streams. The other settings of streams are then not read.
    pub(super) fn read(reader: &mut SettingsReader, prefix: &Path) -> Option<Self> {
        let items = Some(reader.list("stream_listen")).filter(|items| listen::is_on(items))?;
        let entries = items.iter().map(|item| StreamEntry::parse(item));
        let listen = Vec::from_iter(entries.filter_map(|entry| entry.map_err(|why| reader.add_problem(why)).ok()));
        if listen.iter().any(|it| it.entry.proxy_protocol()) && reader.list("trusted_ips").is_empty() {
            let warning = "stream_listen has the flag proxy_protocol, but the addresses in the header are ignored: add \
                           the load balancer to trusted_ips";
            reader.warnings.push(warning.to_owned());
        }
        let (access_log, format_name) = log_target::read(reader, "proxy_stream_access_log", prefix);
        let log_format = log_format(reader.text("nginx_stream_log_format"), format_name.as_deref().unwrap_or("basic"));
        let sends_header = reader.flag("nginx_sproxy_proxy_protocol");
        let names = "names of protocols with at most 255 bytes each, such as 'h2 http/1.1'";
        Some(Self {
            listen,
            application_protocols: reader.parsed("nginx_sproxy_ssl_alpn", names, protocol_names).unwrap_or_default(),
            proxy_protocol: if sends_header { ProxyProtocol::V1 } else { ProxyProtocol::Off },
            trusted_certificates: reader.trusted_bundles(Some("nginx_sproxy_proxy_ssl_trusted_certificate")),
            upstream_tls: UpstreamTlsDefaults {
                verify: reader.flag("nginx_sproxy_proxy_ssl_verify"),
                verify_depth: reader.whole("nginx_sproxy_proxy_ssl_verify_depth", 0..=64).map(|depth| depth as u32),
                client_certificate: None,
            },
            access_log,
            log_format: log_format.map_err(|why| reader.add_problem(why)).unwrap_or_default(),
        })
    }
}

impl StreamEntry {
    /// Parses an entry such as `0.0.0.0:53 udp reuseport`. The error begins with Kong's wording.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "stream_listen must be of form: [off] | <ip>:<port> [udp] [ssl] [proxy_protocol] [bind] [reuseport] \
                 [backlog=N] [ipv6only=on|off] [so_keepalive=on|off|IDLE:INTERVAL:COUNT], [... next entry ...], got \
                 '{text}'"
            )
        };
        let (udp, words): (Vec<&str>, Vec<&str>) = text.split_whitespace().partition(|word| *word == "udp");
        let is_of_http = words.iter().any(|word| ["http2", "deferred"].contains(word));
        let entry = listen::entry(&words.join(" ")).filter(|_| !is_of_http).ok_or_else(invalid)?;
        let keepalive = match words.iter().rev().find_map(|word| word.strip_prefix("so_keepalive=")) {
            None | Some("off") => None,
            Some(value) => Some(keepalive(value).ok_or_else(invalid)?),
        };
        let is_udp = !udp.is_empty();
        if is_udp && (entry.ssl() || entry.proxy_protocol() || keepalive.is_some()) {
            return Err(format!("stream_listen: '{text}' has udp: remove ssl, proxy_protocol and so_keepalive"));
        }
        Ok(Self { entry, is_udp, keepalive })
    }

    /// Returns the addresses to bind. Resolves a host name.
    pub(crate) fn addresses(&self) -> io::Result<Vec<StreamAddress>> {
        let with_flags = |address| StreamAddress { address, is_udp: self.is_udp, keepalive: self.keepalive.clone() };
        Ok(self.entry.addresses()?.into_iter().map(with_flags).collect())
    }

    /// Returns the entry as Kong's Admin API shows it.
    pub(crate) fn document(&self) -> serde_json::Value {
        let mut document = self.entry.document();
        document["listener"] = self.to_string().into();
        document["udp"] = self.is_udp.into();
        if let Some(members) = document.as_object_mut() {
            members.retain(|name, _| !["http2", "deferred"].contains(&name.as_str()));
        }
        document
    }
}

impl fmt::Display for StreamEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.entry, if self.is_udp { " udp" } else { "" })
    }
}

/// Parses `on` or `IDLE:INTERVAL:COUNT`. An empty part keeps the default of the system.
fn keepalive(value: &str) -> Option<TcpKeepalive> {
    let mut keepalive = TcpKeepalive::new();
    let [idle, interval, count] = value.split(':').collect::<Vec<_>>()[..] else {
        return (value == "on").then_some(keepalive);
    };
    let time = |text| duration(text).filter(|time| (Duration::from_secs(1)..=KEEPALIVE_MAX).contains(time));
    if !idle.is_empty() {
        keepalive = keepalive.with_time(time(idle)?);
    }
    if !interval.is_empty() {
        keepalive = keepalive.with_interval(time(interval)?);
    }
    if !count.is_empty() {
        keepalive = keepalive.with_retries(count.parse().ok().filter(|count| (1..=127).contains(count))?);
    }
    Some(keepalive)
}

/// Parses a list of application protocols, which nginx separates by spaces.
fn protocol_names(text: &str) -> Option<Vec<Vec<u8>>> {
    let names = text.split([' ', '\t', ',', '"', '\'']).filter(|name| !name.is_empty());
    names.map(|name| (name.len() <= usize::from(u8::MAX)).then(|| name.into())).collect()
}

/// Returns the format with this name: a predefined one, or the one that `nginx_stream_log_format` defines.
fn log_format(definition: Option<String>, name: &str) -> Result<LogFormat, String> {
    let defined = definition.map(|text| LogFormat::parse_directive_for_streams(&text)).transpose();
    match defined.map_err(|problem| format!("nginx_stream_log_format: {problem}"))? {
        Some((defined, format)) if defined == name => Ok(format),
        _ if ["basic", "json"].contains(&name) => LogFormat::parse_for_streams(name),
        _ => Err(format!(
            "proxy_stream_access_log: unknown log format '{name}': use basic or json, or define it with \
             nginx_stream_log_format"
        )),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_shown_as_in_kongs_admin_api() {
        let expected = serde_json::json!({
            "listener": "0.0.0.0:53 udp", "ip": "0.0.0.0", "port": 53, "udp": true, "ssl": false, "reuseport": true,
            "proxy_protocol": false, "bind": false,
        });
        assert_eq!(StreamEntry::parse("0.0.0.0:53 udp reuseport").unwrap().document(), expected);
        let entry = StreamEntry::parse("[::]:9443 ssl proxy_protocol backlog=9 so_keepalive=30m::10").unwrap();
        assert!(entry.keepalive.is_some() && entry.to_string() == "[::]:9443 ssl");
    }

    #[test]
    fn invalid_entries_and_formats_are_named() {
        for (text, reason) in [
            ("9000", "must be of form"),
            ("0.0.0.0:1 http2", "must be of form"),
            ("0.0.0.0:1 so_keepalive=x::", "must be of form"),
            ("0.0.0.0:1 so_keepalive=1d::", "must be of form"),
            ("0.0.0.0:1 udp ssl", "has udp"),
            ("0.0.0.0:1 proxy_protocol udp", "has udp"),
        ] {
            let error = StreamEntry::parse(text).unwrap_err();
            assert!(error.contains(reason) && error.contains(text), "{error}");
        }
        assert!(log_format(Some("own '$protocol'".to_owned()), "own").is_ok());
        assert!(log_format(Some("own '$uri'".to_owned()), "basic").unwrap_err().contains("unknown variable '$uri'"));
        assert!(log_format(None, "own").unwrap_err().contains("unknown log format 'own'"));
    }
}
