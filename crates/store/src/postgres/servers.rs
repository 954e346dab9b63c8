//! Finds the server to use among the hosts and their addresses, and opens a session on it.
//!
//! From a list of hosts, only a server that accepts writes is used, because a standby's older revision would look like
//! a restore. Among the addresses of a single host such a server is preferred, which costs no round trip: PostgreSQL 14
//! and later report their state when a session starts.

use std::fmt;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_base::lock::Lock;
use tidegate_base::order::Order;
use tidegate_core::listen::resolver;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, Connection, SimpleQueryMessage, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::postgres::error::{PostgresError, while_connecting};
use crate::postgres::options::{PostgresAccess, ServerAddress};
use crate::postgres::tls;

/// A client, and the connection that must be polled for it.
type Session = (Client, Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>);

/// The servers of one database.
pub struct PostgresServers {
    /// The hosts in their given order, with the addresses that need no lookup.
    hosts: Vec<Endpoint>,
    /// The connection parameters without an address.
    config: Config,
    tls: MakeRustlsConnect,
    timeout: Duration,
    /// Whether read-only servers are refused.
    needs_primary: bool,
    /// The endpoint that accepted writes most recently. It is tried first, so a dead host delays only one connection.
    primary: Mutex<Option<Endpoint>>,
}

/// A host with one of its addresses.
#[derive(Clone, PartialEq)]
struct Endpoint {
    server: ServerAddress,
    /// `None` for a Unix socket, and before the lookup.
    ip: Option<IpAddr>,
}

impl PostgresServers {
    /// Checks the hosts and loads the certificates, without connecting.
    pub fn new(access: &PostgresAccess) -> Result<Self, String> {
        let PostgresAccess { options, parameters } = access;
        let servers =
            ServerAddress::parse_list(&options.host, options.port).map_err(|why| format!("pg_host: {why}"))?;
        let endpoint = |(at, server): (usize, _)| Endpoint { server, ip: parameters.host_addresses.get(at).copied() };
        let hosts: Vec<_> = servers.into_iter().enumerate().map(endpoint).collect();
        Ok(Self {
            needs_primary: parameters.needs_primary || hosts.len() > 1,
            hosts,
            config: config(access),
            tls: MakeRustlsConnect::new(tls::client_config(access)?),
            timeout: options.timeout,
            primary: Mutex::default(),
        })
    }

    /// Tries the addresses in turn, each with its own time limit. The error names each address with its reason.
    pub async fn connect(&self) -> Result<Session, PostgresError> {
        let mut endpoints = Vec::new();
        let mut failures = Vec::new();
        for resolved in join_all(self.hosts.iter().map(|host| self.resolve(host))).await {
            match resolved {
                Ok(found) => endpoints.extend(found),
                Err(failure) => failures.push(failure),
            }
        }
        let primary = self.primary.locked().clone();
        endpoints.order_by_key(|endpoint| Some(endpoint) != primary.as_ref());
        let mut standby = None;
        let limit = self.timeout * 2;
        for endpoint in endpoints {
            let failure = match tokio::time::timeout(limit, self.open(&endpoint)).await {
                Ok(Ok((session, true))) => {
                    *self.primary.locked() = Some(endpoint);
                    return Ok(session);
                }
                Ok(Ok((session, false))) if !self.needs_primary => {
                    standby = standby.or(Some(session));
                    continue;
                }
                Ok(Ok(_)) => PostgresError::unavailable("the server is read-only, and the primary is needed"),
                Ok(Err(error)) => while_connecting(error),
                Err(_) => PostgresError::unavailable(format!("no response within {} ms", limit.as_millis())),
            };
            failures.push(failure.reworded(|reason| format!("at {endpoint}: {reason}")));
        }
        // A server without a free connection may be the primary, and the caller retries.
        standby.filter(|_| !failures.iter().any(|failure| failure.is_server_full)).ok_or_else(|| combined(failures))
    }

    /// Returns host and port of the latest primary, or else of the first host.
    pub fn current(&self) -> String {
        self.primary.locked().as_ref().or(self.hosts.first()).map(ToString::to_string).unwrap_or_default()
    }

    async fn resolve(&self, host: &Endpoint) -> Result<Vec<Endpoint>, PostgresError> {
        let Endpoint { server, ip } = host;
        if ip.is_some() || server.is_socket() {
            return Ok(vec![host.clone()]);
        }
        let resolved = tokio::time::timeout(self.timeout, resolver::addresses(&server.host, server.port)).await;
        let addresses = resolved
            .unwrap_or_else(|_| Err("timeout".to_owned()))
            .map_err(|why| PostgresError::unavailable(format!("at {server}: cannot resolve {}: {why}", server.host)))?;
        let endpoints = addresses.into_iter().map(|address| Endpoint {
            server: ServerAddress { host: server.host.clone(), port: address.port() },
            ip: Some(address.ip()),
        });
        Ok(endpoints.collect())
    }

    /// Opens a session, and returns whether the server accepts writes.
    async fn open(&self, endpoint: &Endpoint) -> Result<(Session, bool), tokio_postgres::Error> {
        let mut config = self.config.clone();
        config.host(&endpoint.server.host).port(endpoint.server.port);
        match endpoint.ip {
            Some(ip) => config.hostaddr(ip),
            // PostgreSQL offers no TLS on Unix sockets.
            None => config.ssl_mode(SslMode::Disable),
        };
        let may_omit_tls = config.get_ssl_mode() == SslMode::Prefer;
        let mut session = match config.connect(self.tls.clone()).await {
            // As in libpq, for a `pg_hba.conf` that has only `hostnossl` for this client.
            Err(error) if may_omit_tls && error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) => {
                config.ssl_mode(SslMode::Disable).connect(self.tls.clone()).await.map_err(|_| error)?
            }
            connected => connected?,
        };
        let is_writable = self.is_writable(&mut session).await?;
        Ok((session, is_writable))
    }

    async fn is_writable(&self, (client, connection): &mut Session) -> Result<bool, tokio_postgres::Error> {
        let reported = ["in_hot_standby", "default_transaction_read_only"].map(|name| connection.parameter(name));
        if !self.needs_primary {
            return Ok(!reported.contains(&Some("on")));
        }
        if self.hosts.len() == 1 && reported == [Some("off"); 2] {
            return Ok(true);
        }
        // Not the reported state, because a pooler repeats the one that it saw first, also after a failover.
        let messages = tokio::select! {
            messages = client.simple_query("SHOW transaction_read_only") => messages?,
            ended = &mut *connection => return ended.map(|()| false),
        };
        Ok(messages.iter().any(
            |message| matches!(message, SimpleQueryMessage::Row(row) if matches!(row.try_get(0), Ok(Some("off")))),
        ))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ip.filter(|ip| self.server.host.parse::<IpAddr>().ok() != Some(*ip)) {
            Some(ip) => write!(f, "{} ({ip})", self.server),
            None => write!(f, "{}", self.server),
        }
    }
}

fn config(PostgresAccess { options, parameters }: &PostgresAccess) -> Config {
    let mut config = Config::new();
    config
        .user(&options.user)
        .dbname(&options.database)
        .application_name(parameters.application_name.as_deref().unwrap_or("tidegate"))
        .ssl_mode(match (options.ssl, parameters.prefers_tls) {
            (true, _) => SslMode::Require,
            (false, true) => SslMode::Prefer,
            (false, false) => SslMode::Disable,
        })
        .ssl_negotiation(if parameters.direct_tls { SslNegotiation::Direct } else { SslNegotiation::Postgres })
        .channel_binding(match parameters.channel_binding {
            Some(true) => ChannelBinding::Require,
            Some(false) => ChannelBinding::Disable,
            None => ChannelBinding::Prefer,
        })
        .connect_timeout(options.timeout)
        .tcp_user_timeout(options.timeout * 2)
        .keepalives_idle(Duration::from_secs(30))
        .keepalives_interval(Duration::from_secs(10))
        .keepalives_retries(3);
    if let Some(password) = &options.password {
        config.password(password);
    }
    if let Some(server_options) = &parameters.server_options {
        config.options(server_options);
    }
    config
}

/// Returns one error with the texts of all failures. It is that of a server without a free connection, if there is one.
fn combined(failures: Vec<PostgresError>) -> PostgresError {
    let reasons: Vec<_> = failures.iter().map(|failure| failure.error.to_string()).collect();
    let chosen = failures
        .into_iter()
        .max_by_key(|failure| failure.is_server_full)
        .unwrap_or_else(|| PostgresError::unavailable(""));
    chosen.reworded(|_| format!("cannot connect to the database {}", reasons.join("; ")))
}
