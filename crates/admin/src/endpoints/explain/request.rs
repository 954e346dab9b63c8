//! The request that `/debug/match` explains, from the query arguments or from the body.

use std::net::{IpAddr, Ipv4Addr};

use http::header::HOST;
use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderName, Uri};
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::typed::InvalidArgument;
use tidegate_core::http1::target::RequestTarget;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::router::{RequestOrigin, RouteQuery};
use tidegate_entity::syntax::path;
use tidegate_entity::syntax::path_readings::request_path;

use crate::answers::route_probes::RouteProbe;

/// The request to explain. It is never sent.
#[derive(Debug)]
pub(super) struct ExplainedRequest {
    pub method: String,
    /// As in the Host header; empty if the URL has no host.
    pub host: String,
    /// The normalised path.
    pub path: Vec<u8>,
    pub query: Option<String>,
    pub headers: HeaderMap,
    pub client_ip: IpAddr,
    pub is_https: bool,
    /// The port of the listener; `None`: that of the scheme.
    port: Option<u16>,
    /// TLS server name; `None` for HTTP.
    pub server_name: Option<String>,
    /// Id or username of the consumer; `None`: the request has none.
    pub consumer: Option<String>,
}

impl ExplainedRequest {
    /// Parses `url`, and optionally `method`, `header`, `client_ip`, `sni` and `consumer`.
    pub(super) fn parse(arguments: &QueryArguments) -> Result<Self, InvalidArgument> {
        let invalid_url = |reason: &str| InvalidArgument::new("url", reason);
        let url = arguments.first("url").ok_or_else(|| invalid_url("required, as in ?url=https://example.com/path"))?;
        let advice = if url.contains("://") { "" } else { "; begin with http://, https:// or /" };
        let uri: Uri = url.parse().map_err(|error| invalid_url(&format!("'{url}' is not valid: {error}{advice}")))?;
        if let Some(scheme) = uri.scheme_str().filter(|scheme| ["tcp", "tls", "udp"].contains(scheme)) {
            let reason = format!("streams ({scheme}://) cannot be explained: give the URL of an HTTP request");
            return Err(invalid_url(&reason));
        }
        let is_https = uri.scheme() == Some(&Scheme::HTTPS);
        let path = if uri.path().is_empty() { "/" } else { uri.path() };
        if !path.starts_with('/') || path::is_rejected(path.as_bytes()) {
            return Err(invalid_url(&format!("the gateway rejects the path '{path}' with status 400")));
        }
        let mut headers = HeaderMap::new();
        for line in arguments.all("header") {
            let invalid = |reason: String| InvalidArgument::new("header", &reason);
            let (name, value) = line.split_once(':').ok_or_else(|| invalid(format!("'{line}' has no colon")))?;
            let name = HeaderName::try_from(name.trim()).map_err(|error| invalid(format!("'{name}': {error}")))?;
            let value = utf8_value(value.trim()).map_err(|error| invalid(format!("'{line}': {error}")))?;
            headers.append(name, value);
        }
        let sent_host = headers.get("host").and_then(|host| host.to_str().ok()).map(str::to_owned);
        let host = sent_host.unwrap_or_else(|| uri.authority().map(ToString::to_string).unwrap_or_default());
        let ip = arguments.first("client_ip").unwrap_or("127.0.0.1");
        let client_ip =
            ip.parse().map_err(|_| InvalidArgument::new("client_ip", &format!("'{ip}' is not an IP address")))?;
        let server_name = arguments.first("sni").or_else(|| uri.host()).unwrap_or_default().to_owned();
        Ok(Self {
            method: arguments.first("method").unwrap_or("GET").to_ascii_uppercase(),
            path: request_path(path.as_bytes()).into_owned(),
            query: uri.query().map(str::to_owned),
            headers,
            client_ip,
            is_https,
            port: None,
            server_name: is_https.then_some(server_name),
            consumer: arguments.first("consumer").map(str::to_owned),
            host,
        })
    }

    /// Returns `None` if the gateway rejects the target or a header with status 400.
    pub(super) fn of_probe(probe: RouteProbe) -> Option<Self> {
        let is_valid =
            probe.target.starts_with('/') && !probe.target.bytes().any(|it| it == b' ' || it.is_ascii_control());
        let target =
            RequestTarget::parse(probe.target.into()).filter(|it| is_valid && !path::is_rejected(it.path()))?;

        let mut headers = HeaderMap::new();
        for line in &probe.headers {
            let (name, value) = line.split_once(':')?;
            headers.try_append(HeaderName::try_from(name.trim()).ok()?, utf8_value(value.trim()).ok()?).ok()?;
        }
        headers.try_insert(HOST, utf8_value(&probe.host).ok()?).ok()?;

        let server_name =
            || probe.host.parse::<Authority>().map(|it| it.host().to_ascii_lowercase()).unwrap_or_default();
        Some(Self {
            server_name: probe.https.then(server_name),
            method: probe.method,
            host: probe.host,
            path: request_path(target.path()).into_owned(),
            query: target.query().map(|query| String::from_utf8_lossy(query).into_owned()),
            headers,
            client_ip: probe.client_ip.unwrap_or(Ipv4Addr::LOCALHOST.into()),
            is_https: probe.https,
            port: probe.port,
            consumer: None,
        })
    }

    /// Returns the parts that the router compares.
    pub(super) fn route_query(&self) -> RouteQuery<'_> {
        RouteQuery {
            method: &self.method,
            host: &self.host,
            path: &self.path,
            headers: &self.headers,
            sni: self.server_name.as_deref(),
            port: self.port.unwrap_or(if self.is_https { 443 } else { 80 }),
            origin: Some(self),
        }
    }
}

/// The addresses of the connection are unknown, except that of the client.
impl RequestOrigin for ExplainedRequest {
    fn is_https(&self) -> bool {
        self.is_https
    }

    fn source_address(&self) -> IpAddr {
        self.client_ip
    }

    fn source_port(&self) -> u16 {
        0
    }

    fn destination_address(&self) -> Option<IpAddr> {
        None
    }

    fn query_string(&self) -> &[u8] {
        self.query.as_deref().unwrap_or_default().as_bytes()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Result<ExplainedRequest, InvalidArgument> {
        ExplainedRequest::parse(&QueryArguments::parse(Some(query)).unwrap())
    }

    #[test]
    fn parts_have_defaults() {
        let request = parse("url=https://a.test:8443/x/../y?z=1&header=X-A: 1&header=X-A:2").unwrap();
        assert_eq!(
            (request.host.as_str(), &request.path[..], request.method.as_str()),
            ("a.test:8443", &b"/y"[..], "GET")
        );
        assert_eq!(
            (request.server_name.as_deref(), request.headers.get_all("x-a").iter().count()),
            (Some("a.test"), 2)
        );
        assert_eq!(parse("url=/x&method=post").unwrap().method, "POST");
    }

    #[test]
    fn mistakes_are_named() {
        let check = |query: &str, start: &str| {
            let error = parse(query).unwrap_err().message;
            assert!(error.starts_with(start), "{query}: {error}");
        };
        check("", "url: required");
        check("url=http://", "url: 'http://' is not valid");
        check("url=tcp://a:1", "url: streams (tcp://) cannot be explained");
        check("url=/../..", "url: the gateway rejects the path");
        check("url=/&header=x", "header: 'x' has no colon");
        check("url=/&client_ip=x", "client_ip: 'x' is not an IP address");
    }
}
