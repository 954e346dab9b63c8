//! Connection options for PostgreSQL.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

/// Connection options: Kong's settings `pg_*`.
#[derive(Clone)]
pub struct PostgresOptions {
    /// Host name, address, or the directory of a Unix socket if it begins with `/`. Several servers are separated by
    /// commas, and each may have a port of its own: `a,b:5433,[::1]:5434`.
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Option<String>,
    pub database: String,
    /// Schema of tidegate's tables; `None`: `public`. `migrations bootstrap` creates it if it is missing.
    pub schema: Option<String>,
    /// Time limit for connecting and for each response. The statements of a write have a fixed limit instead.
    pub timeout: Duration,
    /// Whether TLS is required. Without it the connection is not encrypted.
    pub ssl: bool,
    /// Whether the server's certificate is verified.
    pub ssl_verify: bool,
    /// PEM bundles with certificates that are trusted in addition to the system's (`lua_ssl_trusted_certificate`).
    pub roots: Vec<Vec<u8>>,
}

/// Everything that is needed to connect. Programs create it from `PostgresOptions`.
#[derive(Clone)]
pub struct PostgresAccess {
    pub options: PostgresOptions,
    pub parameters: ConnectionParameters,
}

/// The parameters of libpq that `PostgresOptions` cannot express. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConnectionParameters {
    /// `sslmode=prefer`: whether TLS is used where the server offers it, although it is not required.
    pub prefers_tls: bool,
    /// `sslmode=verify-ca`: whether a verified certificate may be for any host.
    pub accepts_any_name: bool,
    /// `sslrootcert`: a PEM file with the only certificates that are trusted.
    pub root_file: Option<PathBuf>,
    /// `sslcert`: a PEM file with the client certificate.
    pub certificate_file: Option<PathBuf>,
    /// `sslkey`; `None`: the key is in `certificate_file`.
    pub key_file: Option<PathBuf>,
    /// `sslnegotiation=direct`: whether the TLS handshake begins without asking the server.
    pub direct_tls: bool,
    /// `channel_binding`: whether it is required or disabled; `None`: it is used where possible.
    pub channel_binding: Option<bool>,
    /// `target_session_attrs=read-write`: whether a read-only server is refused even if it is the only one.
    pub needs_primary: bool,
    /// `hostaddr`: the address of each server, in place of a lookup; empty if there are none.
    pub host_addresses: Vec<IpAddr>,
    pub application_name: Option<String>,
    /// `options`: command-line options for the server's process.
    pub server_options: Option<String>,
}

/// One element of `PostgresOptions::host`.
#[derive(Clone, Debug, PartialEq)]
pub struct ServerAddress {
    /// Host name, address without brackets, or directory.
    pub host: String,
    pub port: u16,
}

impl PostgresOptions {
    /// Returns the address of the database, without secrets. Local snapshots contain it, so that a node does not load
    /// the snapshot of another database.
    pub fn origin(&self) -> String {
        let servers = ServerAddress::parse_list(&self.host, self.port).unwrap_or_default();
        let servers: Vec<_> = servers.iter().map(|server| format!("{}:{}", server.host, server.port)).collect();
        format!("postgres://{}/{}/{}", servers.join(","), self.database, self.schema())
    }

    pub(super) fn schema(&self) -> &str {
        self.schema.as_deref().unwrap_or("public")
    }
}

impl PostgresAccess {
    /// Returns the access to another schema of the same database.
    pub fn with_schema(&self, schema: Option<String>) -> Self {
        Self { options: PostgresOptions { schema, ..self.options.clone() }, parameters: self.parameters.clone() }
    }
}

impl From<PostgresOptions> for PostgresAccess {
    fn from(options: PostgresOptions) -> Self {
        Self { options, parameters: ConnectionParameters::default() }
    }
}

impl ServerAddress {
    /// Parses `PostgresOptions::host`. The error does not quote the text, which could be a URL with a password.
    pub fn parse_list(text: &str, default_port: u16) -> Result<Vec<Self>, String> {
        let servers = text.split(',').map(|item| Self::parse(item.trim(), default_port));
        servers.collect::<Option<_>>().ok_or_else(|| {
            "expected HOST, HOST:PORT, [IPV6]:PORT or the directory of a socket, or several of them with commas between"
                .to_owned()
        })
    }

    fn parse(text: &str, default_port: u16) -> Option<Self> {
        // The directory of a socket can contain colons, as with Google's Cloud SQL.
        let with_port = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
        let (host, port) = with_port.filter(|_| text.parse::<Ipv6Addr>().is_err()).unwrap_or((text, default_port));
        let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        let is_name = !host.is_empty() && host.chars().all(|c| c.is_alphanumeric() || matches!(c, '.' | '-' | '_'));
        let is_valid = is_name || host.starts_with('/') || host.parse::<Ipv6Addr>().is_ok();
        (is_valid && port != 0).then(|| Self { host: host.to_owned(), port })
    }

    pub fn is_socket(&self) -> bool {
        self.host.starts_with('/')
    }
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if self.is_socket() {
            write!(f, "{host}/.s.PGSQL.{port}")
        } else if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// Quotes an SQL identifier.
pub fn quoted(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_names_addresses_or_directories_with_optional_ports() {
        let shown = |text| {
            let servers = ServerAddress::parse_list(text, 5432).ok()?;
            Some(servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
        };
        for (text, expected) in [
            ("db_1.internal", "db_1.internal:5432"),
            ("a, b:5433", "a:5432 b:5433"),
            ("::1,[::1],[fd00::3]:6432,fd00::3:1", "[::1]:5432 [::1]:5432 [fd00::3]:6432 [fd00::3:1]:5432"),
            ("/cloudsql/p:r:i,/run/pg:5433", "/cloudsql/p:r:i/.s.PGSQL.5432 /run/pg/.s.PGSQL.5433"),
        ] {
            assert_eq!(shown(text).as_deref(), Some(expected));
        }
        for text in ["", "a,", "a b", "a:0", "a:65536", "a:", "[::1", "u:p@a", "postgres://a/b"] {
            assert_eq!(shown(text), None, "{text}");
        }
    }
}
