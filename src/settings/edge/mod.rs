//! Settings of the proxy, the Admin API, the console and the status listener.

pub(super) mod next_upstream;

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use http::HeaderName;
use ipnet::IpNet;
use tidegate_core::http1::HeadLimits;
use tidegate_core::http1::header_name::is_alias;
use tidegate_core::listen::access_log::LogTarget;
use tidegate_core::listen::tls::CertificateSources;
use tidegate_core::listen::tls::options::ServerTlsOptions;
use tidegate_core::plugin::tools::BODY_BUFFER_BYTES;
use tidegate_core::plugin::tools::response_cache::{BODY_BYTES_MAX, ResponseCache};
use tidegate_proxy::charset::ResponseCharset;
use tidegate_proxy::gzip::GzipOptions;
use tidegate_proxy::header_screen::{HeaderScreen, PATH_HEADERS};
use tidegate_proxy::options::{ClientTimeouts, EnabledHeaders};
use tidegate_proxy::upstream::options::{UpstreamOptions, UpstreamTlsDefaults};

use crate::settings::dns::dns_options;
use crate::settings::gzip::gzip_options;
use crate::settings::listen::ListenEntry;
use crate::settings::reader::{SettingsReader, duration, memory, size};
use crate::settings::{log_target, tls};

/// Settings of the proxy.
#[derive(Clone, Debug)]
pub struct ProxySettings {
    pub listen: Vec<ListenEntry>,
    pub certificates: CertificateSources,
    /// TLS options of all listeners, also of the Admin API.
    pub tls: ServerTlsOptions,
    /// The certificate that is presented to upstreams, if any.
    pub client_certificate: CertificateSources,
    /// Addresses of load balancers and proxies that may report the client's address.
    pub trusted_ips: Vec<IpNet>,
    /// Header from which the client's address is read if the request comes from one of `trusted_ips`.
    pub real_ip_header: HeaderName,
    /// Whether the client's address is read from the PROXY protocol instead of a header.
    pub real_ip_from_proxy_protocol: bool,
    /// Whether trusted addresses in `real_ip_header` are skipped, from the last one backwards.
    pub real_ip_recursive: bool,
    /// Headers that the gateway adds to responses.
    pub response_headers: EnabledHeaders,
    /// Whether requests to upstreams have the header `X-Kong-Request-Id`.
    pub request_id_upstream: bool,
    /// Maximum size of a request body in bytes; 0 means no limit.
    pub client_max_body_size: u64,
    /// Maximum length in bytes of the request bodies that `aws-lambda` forwards with `skip_large_bodies`.
    pub body_buffer_bytes: usize,
    /// Pairs of external port and listening port.
    pub port_maps: Vec<(u16, u16)>,
    /// Media type of error responses to requests with neither `Accept` nor `Content-Type`.
    pub error_default_type: String,
    /// Whether clients can request the ids of the route and service in the response, with the header `Kong-Debug`.
    pub allow_debug_header: bool,
    /// Whether the header `fly-replay` of upstreams is forwarded. Fly.io's proxy then sends the request elsewhere.
    pub allow_fly_replay: bool,
    /// Maximum number of requests per client connection; 0 means no limit.
    pub keepalive_requests: u32,
    pub client_timeouts: ClientTimeouts,
    /// Maximum memory in bytes for all client connections. `None`: a part of the memory that the process may use.
    pub client_memory_max: Option<usize>,
    /// Maximum memory in bytes for the streams of one HTTP/2 connection.
    pub connection_memory_max: usize,
    /// Size limits for the heads of requests.
    pub head: HeadLimits,
    pub upstream: UpstreamOptions,
    /// `None`: responses are not compressed.
    pub(crate) gzip: Option<GzipOptions>,
    pub(crate) charset: ResponseCharset,
    pub(crate) header_screen: HeaderScreen,
    /// Maximum memory in bytes of the responses that `proxy-cache` stores, and maximum length of one body.
    pub(crate) cache_sizes: (usize, usize),
    /// Whether `proxy_cache_memory_max` is not set, so that the memory budget may lower it.
    pub(crate) has_default_cache: bool,
}

/// Settings of the Admin API and of the status listener.
#[derive(Clone, Debug)]
pub struct AdminSettings {
    pub listen: Vec<ListenEntry>,
    pub certificates: CertificateSources,
    pub status_listen: Vec<ListenEntry>,
    pub status_certificates: CertificateSources,
    pub client_certificates: ClientCertificates,
    /// Token that permits all requests. `None`: no token is needed, unless `token_readonly` is set.
    pub token: Option<String>,
    /// Token that permits only reading.
    pub token_readonly: Option<String>,
    /// Maximum size of a request body in bytes.
    pub max_body_size: usize,
    /// Origins of the pages that may use the Admin API from a browser.
    pub gui_origins: Vec<String>,
    /// Further names that `Host` can have on loopback listeners.
    pub hosts: Vec<String>,
}

/// Settings of the listeners that serve only the console.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleSettings {
    pub listen: Vec<ListenEntry>,
    pub certificates: CertificateSources,
    pub access_log: LogTarget,
}

/// Which certificates clients of the Admin API need on its TLS listeners. The text is the source of the trusted
/// certificate authorities: a path, PEM text, or base64-encoded PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCertificates {
    /// Clients need no certificate, and none is verified.
    Ignored,
    /// Clients may connect without a certificate. If they send one, it must be valid.
    Optional(String),
    Required(String),
}

impl ProxySettings {
    pub fn read(reader: &mut SettingsReader) -> Self {
        let real_ip_header = reader.text("real_ip_header").unwrap_or_default();
        let keepalive_timeout = keepalive_timeout(reader);
        let keepalive_requests = reader.whole("nginx_http_keepalive_requests", 0..=u64::from(u32::MAX)).unwrap_or(0);
        Self {
            listen: reader.listeners("proxy_listen"),
            certificates: certificates(reader, "ssl_cert", "ssl_cert_key"),
            tls: tls::server_options(reader),
            client_certificate: match reader.flag("client_ssl") {
                true => certificates(reader, "client_ssl_cert", "client_ssl_cert_key"),
                false => CertificateSources::default(),
            },
            trusted_ips: trusted_ips(reader),
            real_ip_from_proxy_protocol: real_ip_header == "proxy_protocol",
            real_ip_header: reader
                .parsed("real_ip_header", "a header name, or proxy_protocol", |text| text.parse().ok())
                .unwrap_or(HeaderName::from_static("x-real-ip")),
            real_ip_recursive: reader.flag("real_ip_recursive"),
            response_headers: response_headers(reader),
            request_id_upstream: request_id_upstream(reader),
            client_max_body_size: client_max_body_size(reader),
            body_buffer_bytes: reader
                .parsed("nginx_http_client_body_buffer_size", "bytes, as in 8k", memory)
                .unwrap_or(BODY_BUFFER_BYTES),
            port_maps: reader.each(
                "port_maps",
                |item| format!("invalid port mapping (`port_maps`): {item}"),
                |item| {
                    let (external, listening) = item.split_once(':')?;
                    Some((port(external)?, port(listening)?))
                },
            ),
            error_default_type: reader.text("error_default_type").unwrap_or_default(),
            allow_debug_header: reader.flag("allow_debug_header"),
            allow_fly_replay: reader.flag("allow_fly_replay"),
            keepalive_requests: if keepalive_timeout == Some(Duration::ZERO) { 1 } else { keepalive_requests as u32 },
            client_timeouts: client_timeouts(reader, keepalive_timeout),
            client_memory_max: memory_size(reader, "client_memory_max"),
            connection_memory_max: memory_size(reader, "connection_memory_max").unwrap_or(2 << 20),
            head: head_limits(reader),
            upstream: upstream_options(reader),
            gzip: gzip_options(reader),
            charset: charset(reader),
            header_screen: header_screen(reader),
            cache_sizes: cache_sizes(reader),
            has_default_cache: reader.text("proxy_cache_memory_max").is_none(),
        }
    }
}

impl AdminSettings {
    pub fn read(reader: &mut SettingsReader) -> Self {
        let max_body = reader.parsed("nginx_admin_client_max_body_size", "bytes, as in 10m", memory);
        Self {
            listen: reader.listeners("admin_listen"),
            certificates: certificates(reader, "admin_ssl_cert", "admin_ssl_cert_key"),
            status_listen: reader.listeners("status_listen"),
            status_certificates: certificates(reader, "status_ssl_cert", "status_ssl_cert_key"),
            client_certificates: client_certificates(reader),
            token: reader.text("admin_token"),
            token_readonly: reader.text("admin_token_readonly"),
            max_body_size: max_body.unwrap_or(10 << 20),
            gui_origins: reader.each(
                "admin_gui_url",
                |item| format!("admin_gui_url: invalid URL '{item}': write it as http://HOST:PORT"),
                tidegate_admin::web_origin,
            ),
            hosts: reader.each(
                "admin_hosts",
                |item| format!("admin_hosts: invalid name '{item}': write host names without scheme and port"),
                |item| (!item.contains(['/', ':', '*'])).then(|| item.to_owned()),
            ),
        }
    }

    /// Whether other machines can reach the Admin API without a token.
    pub fn is_open(&self) -> bool {
        self.token.is_none() && self.listen.iter().any(|entry| !entry.is_loopback())
    }
}

impl ConsoleSettings {
    /// Without a listener, the other settings are not read: what is left over from Kong Manager must not stop the start.
    pub(crate) fn read(reader: &mut SettingsReader, prefix: &Path) -> Self {
        let listen = reader.listeners("admin_gui_listen");
        if listen.is_empty() {
            return Self { listen, certificates: CertificateSources::default(), access_log: LogTarget::Off };
        }
        Self {
            listen,
            certificates: certificates(reader, "admin_gui_ssl_cert", "admin_gui_ssl_cert_key"),
            access_log: log_target::read(reader, "admin_gui_access_log", prefix).0,
        }
    }
}

fn client_certificates(reader: &mut SettingsReader) -> ClientCertificates {
    let verify = reader.text("nginx_admin_ssl_verify_client");
    let authorities = reader.text("nginx_admin_ssl_client_certificate");
    match (verify.as_deref(), authorities) {
        (Some("on"), Some(authorities)) => ClientCertificates::Required(authorities),
        (Some("optional"), Some(authorities)) => ClientCertificates::Optional(authorities),
        (Some("on" | "optional"), None) => {
            reader.add_problem("nginx_admin_ssl_client_certificate must be specified".to_owned());
            ClientCertificates::Ignored
        }
        _ => ClientCertificates::Ignored,
    }
}

/// Reads the certificate files and key files of a listener, which must be equal in number. Errors have Kong's wording.
fn certificates(reader: &mut SettingsReader, cert: &str, key: &str) -> CertificateSources {
    let sources = CertificateSources { certs: reader.list(cert), keys: reader.list(key) };
    let certs = sources.certs.len();
    let keys = sources.keys.len();
    match (certs, keys) {
        (0, 0) => {}
        (_, 0) => reader.add_problem(format!("{key} must be specified")),
        (0, _) => reader.add_problem(format!("{cert} must be specified")),
        _ if certs != keys => {
            reader.add_problem(format!("{cert} was specified {certs} times while {key} was specified {keys} times"))
        }
        _ => {}
    }
    sources
}

fn trusted_ips(reader: &mut SettingsReader) -> Vec<IpNet> {
    let complaint = |item: &str| {
        format!(
            "trusted_ips must be a comma separated list in the form of IPv4 or IPv6 address or CIDR block or 'unix:', \
             got '{item}'"
        )
    };
    let parse = |item: &str| match item {
        // Valid in Kong. Tidegate has no Unix socket listeners, so there is nothing to trust.
        "unix:" => Some(None),
        _ => item.parse::<IpNet>().ok().or_else(|| item.parse::<IpAddr>().ok().map(IpNet::from)).map(Some),
    };
    reader.each("trusted_ips", complaint, parse).into_iter().flatten().collect()
}

/// Reads which response headers the setting `headers` enables. `off` disables all.
fn response_headers(reader: &mut SettingsReader) -> EnabledHeaders {
    let none = EnabledHeaders::default();
    let mut headers = none;
    let parse = |item: &str| {
        let token = item.to_ascii_lowercase();
        RESPONSE_TOKENS.iter().find(|(name, _)| *name == token).map(|(_, switch)| *switch)
    };
    for switch in reader.each("headers", |item| format!("headers: invalid entry '{item}'"), parse) {
        switch(&mut headers);
    }
    if reader.list("headers").iter().any(|item| item == "off") { none } else { headers }
}

/// Enables the response headers that an item of the setting `headers` names.
type Switch = fn(&mut EnabledHeaders);

/// The items that the setting `headers` can have, in lower case.
static RESPONSE_TOKENS: &[(&str, Switch)] = &[
    ("off", |_| {}),
    ("server_tokens", |headers| {
        headers.server = true;
        headers.via = true;
    }),
    ("latency_tokens", |headers| {
        headers.proxy_latency = true;
        headers.response_latency = true;
        headers.upstream_latency = true;
        headers.admin_latency = true;
    }),
    ("server", |headers| headers.server = true),
    ("via", |headers| headers.via = true),
    ("x-kong-proxy-latency", |headers| headers.proxy_latency = true),
    ("x-kong-response-latency", |headers| headers.response_latency = true),
    ("x-kong-upstream-latency", |headers| headers.upstream_latency = true),
    ("x-kong-admin-latency", |headers| headers.admin_latency = true),
    ("x-kong-upstream-status", |headers| headers.upstream_status = true),
    ("x-kong-request-id", |headers| headers.request_id = true),
];

/// Whether the setting `headers_upstream` adds `X-Kong-Request-Id` to requests to upstreams.
fn request_id_upstream(reader: &mut SettingsReader) -> bool {
    let parse = |item: &str| match item.to_ascii_lowercase().as_str() {
        "x-kong-request-id" => Some(true),
        "off" => Some(false),
        _ => None,
    };
    let switches = reader.each("headers_upstream", |item| format!("headers_upstream: invalid entry '{item}'"), parse);
    !switches.is_empty() && switches.into_iter().all(|on| on)
}

fn header_screen(reader: &mut SettingsReader) -> HeaderScreen {
    let allowed = reader.each(
        "allow_path_headers",
        |item| format!("allow_path_headers has an invalid value '{item}': use any of {}", PATH_HEADERS.join(", ")),
        |item| PATH_HEADERS.into_iter().find(|name| is_alias(item, name)),
    );
    HeaderScreen::new(&allowed, reader.flag("underscores_in_headers"))
}

/// Reads the charset of text responses. A value that only nginx can evaluate is no error, because Kong starts with it.
fn charset(reader: &mut SettingsReader) -> ResponseCharset {
    const NAME: &str = "nginx_http_charset";
    let Some(text) = reader.text(NAME) else { return ResponseCharset::default() };
    ResponseCharset::parse(text.trim_matches(['"', '\''])).unwrap_or_else(|| {
        reader.warnings.push(format!("{NAME}: '{text}' has no effect: give off, or a charset such as UTF-8"));
        ResponseCharset::default()
    })
}

/// Reads the body limit. The setting without the prefix `nginx_http_` takes precedence.
fn client_max_body_size(reader: &mut SettingsReader) -> u64 {
    const ALLOWED: &str = "bytes, as in 10m; 0: no limit";
    reader
        .parsed("client_max_body_size", ALLOWED, size)
        .or_else(|| reader.parsed("nginx_http_client_max_body_size", ALLOWED, size))
        .unwrap_or(0)
}

/// Reads an amount of memory. Less than 128 KiB would not suffice for a single request.
fn memory_size(reader: &mut SettingsReader, name: &str) -> Option<usize> {
    reader.parsed(name, "at least 128k bytes, as in 64m", |text| memory(text).filter(|bytes| *bytes >= 128 << 10))
}

fn cache_sizes(reader: &mut SettingsReader) -> (usize, usize) {
    let total = memory_size(reader, "proxy_cache_memory_max").unwrap_or_else(ResponseCache::default_bytes);
    let expected = format!("1 to {} bytes, which is half of proxy_cache_memory_max", total / 2);
    let fits = |bytes: &usize| (1..=total / 2).contains(bytes);
    let body = reader.parsed("proxy_cache_body_max", &expected, |text| memory(text).filter(fits));
    (total, body.unwrap_or(BODY_BYTES_MAX))
}

/// Reads the idle timeout of client connections; zero turns keep-alive off. nginx announces a second time in the header
/// `Keep-Alive`.
fn keepalive_timeout(reader: &mut SettingsReader) -> Option<Duration> {
    const NAME: &str = "nginx_http_keepalive_timeout";
    let parse = |text: &str| match text.split_once(char::is_whitespace) {
        Some((idle, announced)) => duration(announced.trim()).and(Some((duration(idle)?, true))),
        None => Some((duration(text)?, false)),
    };
    let (idle, is_announced) = reader.parsed(NAME, "a time, as in 75s; 0: no keep-alive", parse)?;
    if is_announced {
        reader.warnings.push(format!("{NAME}: the second time has no effect: responses have no header Keep-Alive"));
    }
    Some(idle)
}

/// Reads nginx's timeouts for clients. nginx has separate timeouts for the head of a request and for the idle time
/// before it; here the shorter one applies to both.
fn client_timeouts(reader: &mut SettingsReader, keepalive: Option<Duration>) -> ClientTimeouts {
    let mut timeout =
        |name| reader.parsed(name, "a time above 0, as in 60s", |text| duration(text).filter(|it| !it.is_zero()));
    let default = ClientTimeouts::default();
    let head = [timeout("nginx_http_client_header_timeout"), keepalive.filter(|idle| !idle.is_zero())];
    ClientTimeouts {
        head: head.into_iter().flatten().min().unwrap_or(default.head),
        body: timeout("nginx_http_client_body_timeout").unwrap_or(default.body),
        send: timeout("nginx_http_send_timeout").unwrap_or(default.send),
        ..default
    }
}

/// Reads nginx's limit for the head of a request: the number and the size of its buffers. Each header line must fit
/// into one buffer.
fn head_limits(reader: &mut SettingsReader) -> HeadLimits {
    let parse = |text: &str| {
        let (count, bytes) = text.trim().split_once(char::is_whitespace)?;
        let count: usize = count.parse().ok().filter(|count| (1..=1_024).contains(count))?;
        let line_bytes = memory(bytes.trim()).filter(|bytes| (512..=1 << 20).contains(bytes))?;
        Some(HeadLimits { line_bytes, head_bytes: (count * line_bytes).min(HEAD_BYTES_MAX) })
    };
    let allowed = "a number of buffers and the size of one, as in 8 8k";
    reader.parsed("nginx_http_large_client_header_buffers", allowed, parse).unwrap_or_default()
}

/// Upper bound in bytes for the head size limit that the settings can select.
const HEAD_BYTES_MAX: usize = 4 << 20;

/// Reads the options for connections to upstreams. `ListenerResources` sets the maximum number of connections and the
/// client certificate.
fn upstream_options(reader: &mut SettingsReader) -> UpstreamOptions {
    let tls = UpstreamTlsDefaults {
        verify: reader.flag("nginx_proxy_proxy_ssl_verify"),
        verify_depth: reader.whole("nginx_proxy_proxy_ssl_verify_depth", 0..=64).map(|depth| depth as u32),
        client_certificate: None,
    };
    UpstreamOptions {
        connections_max: usize::MAX,
        keepalive_pool_size: reader.whole("upstream_keepalive_pool_size", 0..=1_000_000).unwrap_or(0) as usize,
        keepalive_max_requests: reader.whole("upstream_keepalive_max_requests", 0..=u64::from(u32::MAX)).unwrap_or(0),
        keepalive_idle_timeout: reader.seconds("upstream_keepalive_idle_timeout").unwrap_or_default(),
        trusted_certificates: reader.trusted_bundles(Some("nginx_proxy_proxy_ssl_trusted_certificate")),
        tls,
        dns: dns_options(reader),
        head_bytes: response_head_bytes(reader),
    }
}

/// Reads the limit for the head of a response. The setting only raises it: nginx's usual values are below the default.
fn response_head_bytes(reader: &mut SettingsReader) -> usize {
    let bytes = reader.parsed("nginx_proxy_proxy_buffer_size", "bytes, as in 160k", size).unwrap_or(0);
    usize::try_from(bytes).unwrap_or(usize::MAX).clamp(HeadLimits::default().head_bytes, HEAD_BYTES_MAX)
}

fn port(text: &str) -> Option<u16> {
    text.trim().parse().ok().filter(|port| *port > 0)
}
