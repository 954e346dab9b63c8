//! Resources of the listeners that are opened when the node starts and reopened on SIGHUP: TLS certificates and access
//! logs. Also builds the options of the proxy and of the Admin API from the settings.

use std::sync::Arc;
use std::time::Duration;

use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use tidegate_base::memory::{CLIENT_LOAN, MemoryShare};
use tidegate_core::listen::access_log::{ADMIN_QUEUE_LINES, AccessLog, LogFormat, LogTarget, PROXY_QUEUE_LINES};
use tidegate_core::listen::bind::ListenAddress;
use tidegate_core::listen::tls::{self, Certificates, client_verifier};
use tidegate_proxy::ProxyExtras;
use tidegate_proxy::options::{BodyOptions, ClientLimits, ProxyOptions};
use tidegate_proxy::reply_memory::ReplyMemory;
use tidegate_proxy::stream::options::StreamOptions;
use tidegate_proxy::upstream::options::{UpstreamOptions, UpstreamTlsDefaults};

use crate::node::process::identity;
use crate::node::process::process_limits::{ConnectionShares, has_limited_address_space};
use crate::settings::Settings;
use crate::settings::edge::ClientCertificates;
use crate::settings::listen::ListenEntry;
use crate::settings::streams::StreamEntry;

/// Certificates and access logs of all listeners, and the access to the proxy's memory for the calls of plugins.
#[derive(Clone)]
pub struct ListenerResources {
    proxy_certificates: Option<Arc<Certificates>>,
    admin_certificates: Option<Arc<Certificates>>,
    console_certificates: Option<Arc<Certificates>>,
    status_certificates: Option<Arc<Certificates>>,
    /// The certificate that the proxy presents to upstreams.
    client_certificate: Option<Arc<CertifiedKey>>,
    /// Verifies the certificates of clients of the Admin API. `None`: clients need no certificate.
    admin_clients: Option<Arc<dyn ClientCertVerifier>>,
    proxy_log: AccessLog,
    stream_log: AccessLog,
    admin_log: AccessLog,
    console_log: AccessLog,
    status_log: AccessLog,
    pub(crate) reply_memory: ReplyMemory,
}

impl ListenerResources {
    /// Loads the certificates of TLS listeners and opens the access logs.
    pub fn open(settings: &Settings) -> Result<Self, String> {
        let logs = &settings.logs;
        let prefix = settings.node.prefix.as_path();
        let proxy = &settings.proxy;
        let admin = &settings.admin;
        let console = &settings.console;
        let log = |target: &LogTarget, format, lines_max| {
            AccessLog::open(target.clone(), format, lines_max).map_err(|error| error.to_string())
        };
        let certificates = |listen: &[ListenEntry], sources, name| {
            let load = || Certificates::load(sources, prefix, name, &proxy.tls);
            listen.iter().any(ListenEntry::ssl).then(load).transpose()
        };
        let streams = settings.streams.as_ref();
        let of_streams = streams.iter().flat_map(|streams| &streams.listen).map(|stream| &stream.entry);
        let proxy_listen = Vec::from_iter(proxy.listen.iter().chain(of_streams).cloned());
        Ok(Self {
            proxy_certificates: certificates(&proxy_listen, &proxy.certificates, "proxy")?,
            admin_certificates: certificates(&admin.listen, &admin.certificates, "admin")?,
            console_certificates: certificates(&console.listen, &console.certificates, "admin_gui")?,
            status_certificates: certificates(&admin.status_listen, &admin.status_certificates, "status")?,
            client_certificate: tls::load_first(&proxy.client_certificate, "client_")?,
            admin_clients: admin_clients(&admin.client_certificates)?,
            proxy_log: log(&logs.proxy_access, logs.proxy_format.clone(), PROXY_QUEUE_LINES)?,
            stream_log: match streams {
                Some(streams) => log(&streams.access_log, streams.log_format.clone(), PROXY_QUEUE_LINES)?,
                None => log(&LogTarget::Off, LogFormat::default(), 0)?,
            },
            admin_log: log(&logs.admin_access, LogFormat::default(), ADMIN_QUEUE_LINES)?,
            console_log: log(&console.access_log, LogFormat::default(), ADMIN_QUEUE_LINES)?,
            status_log: log(&logs.status_access, LogFormat::default(), ADMIN_QUEUE_LINES)?,
            reply_memory: ReplyMemory::default(),
        })
    }

    /// Returns the certificates of the proxy, if it has a TLS listener.
    pub fn proxy_certificates(&self) -> Option<Arc<Certificates>> {
        self.proxy_certificates.clone()
    }

    /// Reloads the certificates. Returns an error for each that cannot be loaded; the previous one then stays in use.
    pub fn reload_certificates(&self) -> Vec<String> {
        let all =
            [&self.proxy_certificates, &self.admin_certificates, &self.console_certificates, &self.status_certificates];
        let errors = all.into_iter().flatten().filter_map(|certificates| certificates.reload().err());
        errors.map(|error| format!("cannot reload certificates, keeping the previous ones: {error}")).collect()
    }

    /// Reopens the log files. If one cannot be opened, the previous one stays in use.
    pub fn reopen_logs(&self) {
        for log in self.logs() {
            log.reopen();
        }
    }

    /// Writes all queued lines of the access logs, for at most `limit` per log. Blocks the calling thread.
    pub fn flush(&self, limit: Duration) {
        self.logs().into_iter().for_each(|log| log.flush(limit));
    }

    /// Returns the options of the Admin API. Resolves the host names in `admin_listen` and `status_listen`.
    pub fn admin_options(&self, settings: &Settings, node_id: &str) -> Result<tidegate_admin::AdminOptions, String> {
        let admin = &settings.admin;
        Ok(tidegate_admin::AdminOptions {
            admin_listen: addresses("admin_listen", &admin.listen)?,
            status_listen: addresses("status_listen", &admin.status_listen)?,
            admin_certificates: self.admin_certificates.clone(),
            status_certificates: self.status_certificates.clone(),
            admin_clients: self.admin_clients.clone(),
            admin_access_log: self.admin_log.clone(),
            status_access_log: self.status_log.clone(),
            token: admin.token.clone(),
            token_readonly: admin.token_readonly.clone(),
            server_header: settings.proxy.response_headers.server,
            latency_header: settings.proxy.response_headers.admin_latency,
            max_body_size: admin.max_body_size,
            gui_origins: admin.gui_origins.clone(),
            hosts: admin.hosts.clone(),
            configuration: configuration(settings, node_id),
            node_id: node_id.to_owned(),
            hostname: identity::hostname(),
            warnings: settings.warnings(),
        })
    }

    /// Returns the options of the console's own listeners. Resolves the host names in `admin_gui_listen`.
    pub(crate) fn console_options(&self, settings: &Settings) -> Result<tidegate_admin::ConsoleOptions, String> {
        Ok(tidegate_admin::ConsoleOptions {
            listen: addresses("admin_gui_listen", &settings.console.listen)?,
            certificates: self.console_certificates.clone(),
            access_log: self.console_log.clone(),
        })
    }

    /// Returns the options of the proxy. Resolves the host names in `proxy_listen`.
    pub fn proxy_options(&self, settings: &Settings) -> Result<ProxyOptions, String> {
        let proxy = &settings.proxy;
        let shares = ConnectionShares::of_process();
        let memory_bytes = proxy.client_memory_max.unwrap_or_else(|| MemoryShare::Clients.current_bytes());
        Ok(ProxyOptions {
            listen: addresses("proxy_listen", &proxy.listen)?,
            workers: settings.node.workers,
            certificates: self.proxy_certificates.clone(),
            trusted_ips: proxy.trusted_ips.clone(),
            real_ip_header: proxy.real_ip_header.clone(),
            real_ip_from_proxy_protocol: proxy.real_ip_from_proxy_protocol,
            real_ip_recursive: proxy.real_ip_recursive,
            response_headers: proxy.response_headers,
            request_id_upstream: proxy.request_id_upstream,
            client_max_body_size: proxy.client_max_body_size,
            port_maps: proxy.port_maps.clone(),
            error_default_type: proxy.error_default_type.clone(),
            allow_debug_header: proxy.allow_debug_header,
            allow_fly_replay: proxy.allow_fly_replay,
            keepalive_requests: proxy.keepalive_requests,
            client_timeouts: proxy.client_timeouts,
            client_limits: ClientLimits {
                connections_max: shares.clients,
                memory_bytes,
                connection_memory_bytes: proxy.connection_memory_max,
            },
            head: proxy.head,
            upstream: UpstreamOptions {
                connections_max: shares.upstreams / settings.node.workers.max(1),
                tls: UpstreamTlsDefaults {
                    client_certificate: self.client_certificate.clone(),
                    ..proxy.upstream.tls.clone()
                },
                ..proxy.upstream.clone()
            },
            access_log: self.proxy_log.clone(),
        })
    }

    pub(crate) fn proxy_extras(&self, settings: &Settings) -> Result<ProxyExtras, String> {
        let mut extras = ProxyExtras::default();
        (extras.bodies, extras.streams) = (body_options(settings), self.stream_options(settings)?);
        extras.warms_connections = settings.node.warms_connections;
        extras.ignores_cpu_lag = !settings.node.sheds_for_cpu;
        extras.charset = settings.proxy.charset.clone();
        extras.header_screen = settings.proxy.header_screen.clone();
        extras.next_upstream = settings.next_upstream.clone();
        extras.error_templates = Arc::clone(&settings.error_templates);
        extras.reply_memory = self.reply_memory.clone();
        let borrows = settings.proxy.client_memory_max.is_none() && !has_limited_address_space();
        extras.memory_loan = borrows.then_some(&CLIENT_LOAN);
        Ok(extras)
    }

    /// Returns the options of the listeners for streams, if there are any. Resolves the host names in `stream_listen`.
    fn stream_options(&self, settings: &Settings) -> Result<Option<StreamOptions>, String> {
        let Some(streams) = &settings.streams else { return Ok(None) };
        let mut listen = Vec::new();
        for entry in &streams.listen {
            listen.extend(
                entry.addresses().map_err(|error| format!("stream_listen: cannot resolve '{entry}': {error}"))?,
            );
        }
        Ok(Some(StreamOptions {
            listen,
            application_protocols: streams.application_protocols.clone(),
            proxy_protocol: streams.proxy_protocol,
            trusted_certificates: streams.trusted_certificates.clone(),
            upstream_tls: UpstreamTlsDefaults {
                client_certificate: self.client_certificate.clone(),
                ..streams.upstream_tls.clone()
            },
            access_log: self.stream_log.clone(),
        }))
    }

    fn logs(&self) -> [&AccessLog; 5] {
        [&self.proxy_log, &self.stream_log, &self.admin_log, &self.console_log, &self.status_log]
    }
}

/// Returns the proxy's options for bodies. The temporary files have room for the longest body that a client may send.
fn body_options(settings: &Settings) -> BodyOptions {
    BodyOptions {
        spool_folder: settings.node.prefix.clone(),
        spool_bytes_max: BodyOptions::default()
            .spool_bytes_max
            .max(settings.proxy.client_max_body_size.saturating_mul(4)),
        gzip: settings.proxy.gzip.clone(),
    }
}

/// Returns all settings as JSON, with the listeners in Kong's structured form, and with the values that were determined
/// on this machine: node id, region and drain delay.
fn configuration(settings: &Settings, node_id: &str) -> serde_json::Value {
    let mut document = settings.document.clone();
    document["proxy_listeners"] = listeners(&settings.proxy.listen);
    document["stream_listeners"] =
        settings.streams.iter().flat_map(|it| &it.listen).map(StreamEntry::document).collect();
    document["admin_listeners"] = listeners(&settings.admin.listen);
    document["admin_gui_listeners"] = listeners(&settings.console.listen);
    document["status_listeners"] = listeners(&settings.admin.status_listen);
    document["node_id"] = node_id.into();
    document["region"] = settings.node.region.as_str().into();
    document["drain_delay"] = settings.node.drain.delay.as_secs_f64().into();
    document
}

/// Returns listeners in the form that Kong's Admin API shows.
fn listeners(entries: &[ListenEntry]) -> serde_json::Value {
    entries.iter().map(ListenEntry::document).collect()
}

/// Returns listeners for the log.
pub(super) fn listed(entries: &[impl ToString]) -> String {
    let texts: Vec<_> = entries.iter().map(ToString::to_string).collect();
    if texts.is_empty() { "off".to_owned() } else { texts.join(", ") }
}

/// Returns where the console is, for the log.
pub(super) fn console_places(settings: &Settings) -> String {
    match settings.console.listen.is_empty() && !settings.admin.listen.is_empty() {
        true => "/console of the Admin API".to_owned(),
        false => listed(&settings.console.listen),
    }
}

/// Returns the verifier for the certificates of clients of the Admin API. `None` if clients need no certificate.
fn admin_clients(certificates: &ClientCertificates) -> Result<Option<Arc<dyn ClientCertVerifier>>, String> {
    let verifier = match certificates {
        ClientCertificates::Ignored => return Ok(None),
        ClientCertificates::Optional(authorities) => client_verifier(authorities, false),
        ClientCertificates::Required(authorities) => client_verifier(authorities, true),
    };
    verifier.map(Some).map_err(|error| format!("nginx_admin_ssl_client_certificate: {error}"))
}

/// Returns the addresses to bind for the listener setting `name`. Resolves host names.
fn addresses(name: &str, entries: &[ListenEntry]) -> Result<Vec<ListenAddress>, String> {
    let mut all = Vec::new();
    for entry in entries {
        let found = entry.addresses();
        all.extend(found.map_err(|error| format!("{name}: cannot resolve '{entry}': {error}"))?);
    }
    Ok(all)
}
