//! The formats and variables of the access log of streams.
//!
//! A stream is logged in an `AccessLine`, like a request. So each variable of streams stands for the variable of
//! requests that shows the same field.

/// nginx's usual format `basic`, which is Kong's default.
pub(super) const BASIC: &str = "$remote_addr [$time_local] $protocol $status $bytes_sent $bytes_received $session_time";
/// The format `json`: one object per line.
pub(super) const JSON: &str = concat!(
    r#"{"time":"$time_iso8601","client_ip":"$remote_addr","protocol":"$protocol","port":$server_port,"#,
    r#""server_name":"$ssl_preread_server_name","status":$status,"session_time":$session_time,"#,
    r#""received_bytes":$bytes_received,"sent_bytes":$bytes_sent,"upstream":"$upstream_addr","#,
    r#""route":"$route_name","service":"$service_name"}"#
);

/// Variables that only streams have, each with the variable of requests that it stands for.
const RENAMED: &[(&str, &str)] = &[
    ("protocol", "scheme"),
    ("bytes_received", "request_length"),
    ("session_time", "request_time"),
    ("upstream_session_time", "upstream_response_time"),
    ("ssl_preread_server_name", "ssl_server_name"),
];

/// Variables that streams and requests have.
const SHARED: &[&str] = &[
    "remote_addr",
    "remote_port",
    "realip_remote_addr",
    "realip_remote_port",
    "proxy_protocol_addr",
    "server_addr",
    "server_port",
    "time_local",
    "time_iso8601",
    "msec",
    "status",
    "bytes_sent",
    "connection",
    "ssl_server_name",
    "ssl_protocol",
    "ssl_cipher",
    "upstream_addr",
    "upstream_bytes_sent",
    "upstream_bytes_received",
    "upstream_connect_time",
    "route_name",
    "service_name",
    "hostname",
    "pid",
    "nginx_version",
];

/// Returns the variable of requests that a variable of streams stands for. The error lists all variables.
pub(super) fn request_variable(name: &str) -> Result<&'static str, String> {
    let all = || RENAMED.iter().copied().chain(SHARED.iter().map(|name| (*name, *name)));
    all().find(|(known, _)| *known == name).map(|(_, variable)| variable).ok_or_else(|| {
        let known: Vec<_> = all().map(|(known, _)| known).collect();
        format!("unknown variable '${name}'. These exist for streams: ${}", known.join(", $"))
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::listen::access_log::LogFormat;

    #[test]
    fn formats_of_streams_have_the_variables_of_streams_only() {
        for name in RENAMED.iter().map(|(name, _)| name).chain(SHARED) {
            assert!(LogFormat::parse_for_streams(&format!("${name}")).is_ok(), "{name}");
        }
        let error = LogFormat::parse_for_streams("$status $request_uri").unwrap_err();
        assert!(error.starts_with("unknown variable '$request_uri'. These exist for streams: $protocol"), "{error}");
        assert!(LogFormat::parse("$session_time").is_err());
    }
}
