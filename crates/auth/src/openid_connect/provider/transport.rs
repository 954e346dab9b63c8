//! The options of all calls to the provider: TLS, time limits and proxies.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use http::header::{ACCEPT, AUTHORIZATION};
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpProxy, RemoteServer, secret_header_value};

use crate::openid_connect::config::EngineConfig;

/// Time for which an idle connection stays open. Node.js and Apache close theirs after 5 s, and a POST that meets a
/// closing connection cannot be repeated.
const KEEPALIVE: Duration = Duration::from_secs(4);
/// Maximum length in bytes of a response of the provider.
const BODY_MAX: usize = 512 << 10;

#[derive(Clone, PartialEq)]
pub(crate) struct ProviderTransport {
    pub(crate) verifies_certificates: bool,
    pub(crate) timeout: Duration,
    keepalive: Duration,
    http_proxy: Option<Arc<HttpProxy>>,
    https_proxy: Option<Arc<HttpProxy>>,
    /// Hosts that are called without a proxy, as are their subdomains.
    no_proxy: Vec<String>,
}

impl ProviderTransport {
    pub(crate) fn new(config: &EngineConfig) -> Result<Self, String> {
        let no_proxy = config.text("no_proxy").unwrap_or_default().to_ascii_lowercase();
        let timeout_ms = config.limit_s("timeout").unwrap_or(10_000.0);
        Ok(Self {
            verifies_certificates: config.flag("ssl_verify"),
            timeout: Duration::from_secs_f64(timeout_ms / 1_000.0),
            keepalive: if config.flag("keepalive") { KEEPALIVE } else { Duration::ZERO },
            http_proxy: proxy(config, "http_proxy")?,
            https_proxy: proxy(config, "https_proxy")?,
            no_proxy: no_proxy.split(',').map(|host| host.trim().trim_start_matches('.').to_owned()).collect(),
        })
    }

    /// Returns a GET request for a JSON document.
    pub(crate) fn call(&self, url: &str) -> Result<HttpCall, String> {
        let url = HttpUrl::parse(url, self.verifies_certificates)?;
        let remote = RemoteServer { proxy: self.proxy_for(&url.remote), ..url.remote.clone() };
        let mut call = HttpCall::get(remote, url.target());
        call.headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        call.headers.extend(url.authorization.map(|value| (AUTHORIZATION, value)));
        let timeout = self.timeout;
        let keepalive = self.keepalive;
        Ok(HttpCall { connect_timeout: timeout, timeout, keepalive, body_max: BODY_MAX, ..call })
    }

    fn proxy_for(&self, remote: &RemoteServer) -> Option<Arc<HttpProxy>> {
        let host = remote.host.to_ascii_lowercase();
        let covers = |listed: &String| {
            listed == "*"
                || host.strip_suffix(listed.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        };
        let proxy = if remote.is_encrypted() { &self.https_proxy } else { &self.http_proxy };
        proxy.clone().filter(|_| !self.no_proxy.iter().any(covers))
    }
}

fn proxy(config: &EngineConfig, option: &str) -> Result<Option<Arc<HttpProxy>>, String> {
    let Some(url) = config.text(option) else { return Ok(None) };
    let url = HttpUrl::parse(&url, true).map_err(|reason| format!("{option}: {reason}"))?;
    let option = format!("{option}_authorization");
    let authorization = config.text(&option).map(|text| secret_header_value(&option, &text)).transpose()?;
    let authorization = authorization.or(url.authorization);
    Ok(Some(Arc::new(HttpProxy { host: url.remote.host, port: url.remote.port, authorization })))
}
