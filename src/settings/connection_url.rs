//! Parser for the connection URLs of libpq: `postgres://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?NAME=VALUE`.
//!
//! Not the parser of tokio-postgres, which refuses `sslmode=verify-full` and `sslrootcert`, nor a general one, which
//! refuses several hosts. A password with a character that is not percent-encoded spills into other parts of the URL.
//! So such a URL is refused, and errors quote only words that cannot be part of the password.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use tidegate_store::postgres::{ConnectionParameters, ServerAddress};

const SCHEMES: [&str; 2] = ["postgres://", "postgresql://"];

/// Parameters with any text as their value. Only these may contain `@`.
const TEXTS: [&str; 9] =
    ["host", "user", "password", "dbname", "application_name", "options", "sslrootcert", "sslcert", "sslkey"];

/// Parameters whose values `parse` checks.
const CHECKED: [&str; 3] = ["port", "hostaddr", "connect_timeout"];

/// Parameters with the values that are supported.
const CHOICES: [(&str, &[&str]); 7] = [
    ("sslmode", &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"]),
    ("sslnegotiation", &["postgres", "direct"]),
    ("channel_binding", &["disable", "prefer", "require"]),
    ("target_session_attrs", &["any", "read-write", "primary"]),
    ("ssl", &["true"]),
    ("gssencmode", &["disable", "prefer"]),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2"]),
];

/// Parameters without effect, none of which restricts access. Supabase adds the last four for other clients.
const IGNORED: [&str; 14] = [
    "client_encoding",
    "fallback_application_name",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "sslcompression",
    "sslsni",
    "tcp_user_timeout",
    "connection_limit",
    "pgbouncer",
    "pool_timeout",
    "supa",
];

const STRAY: &str = "the user name or password seems to contain '/', '?' or '@': write them as %2F, %3F and %40";

/// The content of a URL. `None`: the URL does not name that part.
#[derive(Default)]
pub(super) struct ConnectionUrl {
    /// In the form of `pg_host`.
    pub host: Option<String>,
    /// The port of all hosts.
    pub port: Option<u16>,
    pub user: Option<String>,
    pub password: Option<String>,
    pub database: Option<String>,
    pub timeout_s: Option<u32>,
    pub requires_tls: bool,
    pub verifies: bool,
    pub parameters: ConnectionParameters,
}

/// The decoded parts of a URL under the names that libpq gives them.
type UrlParts = BTreeMap<String, String>;

/// Whether the text begins like a URL of PostgreSQL.
pub(super) fn has_scheme(text: &str) -> bool {
    SCHEMES.iter().any(|scheme| text.starts_with(scheme))
}

/// Parses a URL. The error contains no part of the password.
pub(super) fn parse(text: &str) -> Result<ConnectionUrl, String> {
    let mut parts = split(text)?;
    parts.retain(|_, value| !value.is_empty());
    let part = |name: &str| parts.get(name).cloned();
    let timeout_s = part("connect_timeout").map(|text| text.parse::<i32>()).transpose();
    let timeout_s = timeout_s.map_err(|_| "connect_timeout is not a whole number of seconds")?;
    let mut url = ConnectionUrl {
        user: part("user"),
        password: part("password"),
        database: part("dbname").or_else(|| part("user")),
        timeout_s: timeout_s.filter(|seconds| *seconds > 0).map(|seconds| seconds.unsigned_abs().min(3_600)),
        parameters: ConnectionParameters {
            needs_primary: part("target_session_attrs").is_some_and(|wanted| wanted != "any"),
            application_name: part("application_name"),
            server_options: part("options"),
            ..ConnectionParameters::default()
        },
        ..ConnectionUrl::default()
    };
    url.read_servers(&parts)?;
    url.read_tls(&parts)?;
    Ok(url)
}

impl ConnectionUrl {
    fn read_servers(&mut self, parts: &UrlParts) -> Result<(), String> {
        let list = |name: &str| parts.get(name).map_or(Vec::new(), |text| text.split(',').collect::<Vec<_>>());
        let addresses = list("hostaddr").into_iter().map(str::parse::<IpAddr>).collect::<Result<Vec<_>, _>>();
        let addresses = addresses.map_err(|_| "hostaddr is not a list of IP addresses")?;
        let hosts = if parts.contains_key("host") { list("host") } else { list("hostaddr") };
        let port = |text: &str| match text.parse::<u16>() {
            Ok(port @ 1..) => Ok(Some(port)),
            _ if text.is_empty() => Ok(None),
            _ => Err("a port is not a number from 1 to 65535"),
        };
        let ports = list("port").into_iter().map(port).collect::<Result<Vec<_>, _>>()?;
        if (ports.len() > 1 && ports.len() != hosts.len()) || ![0, hosts.len()].contains(&addresses.len()) {
            return Err(format!("the number of ports or addresses differs from that of the hosts, {}", hosts.len()));
        }
        let with_port = |(at, host): (usize, &&str)| match ports.get(at).filter(|_| ports.len() > 1) {
            Some(Some(port)) if host.contains(':') => format!("[{host}]:{port}"),
            Some(Some(port)) => format!("{host}:{port}"),
            _ => (*host).to_owned(),
        };
        if !hosts.is_empty() {
            let host = hosts.iter().enumerate().map(with_port).collect::<Vec<_>>().join(",");
            ServerAddress::parse_list(&host, 1).map_err(|why| format!("a host is not valid: {why}"))?;
            self.host = Some(host);
        }
        self.port = if let [port] = ports[..] { port } else { None };
        self.parameters.host_addresses = addresses;
        Ok(())
    }

    fn read_tls(&mut self, parts: &UrlParts) -> Result<(), String> {
        let part = |name: &str| parts.get(name).map(String::as_str);
        let trusts_system = part("sslrootcert") == Some("system");
        let root_file = part("sslrootcert").filter(|_| !trusts_system).map(PathBuf::from);
        let mode = match part("sslmode") {
            // As in libpq, a named authority is also checked with `require`.
            Some("require") if root_file.is_some() => "verify-ca",
            Some(mode) => mode,
            None if trusts_system => "verify-full",
            None => "prefer",
        };
        if trusts_system && mode != "verify-full" {
            return Err(format!("sslrootcert=system needs sslmode=verify-full, not {mode}"));
        }
        self.verifies = matches!(mode, "verify-ca" | "verify-full");
        self.requires_tls = self.verifies || mode == "require";
        let parameters = &mut self.parameters;
        parameters.prefers_tls = matches!(mode, "allow" | "prefer");
        parameters.accepts_any_name = mode == "verify-ca";
        parameters.root_file = root_file;
        parameters.certificate_file = part("sslcert").map(PathBuf::from);
        parameters.key_file = part("sslkey").map(PathBuf::from);
        parameters.direct_tls = part("sslnegotiation") == Some("direct");
        parameters.channel_binding = part("channel_binding").filter(|it| *it != "prefer").map(|it| it == "require");
        if parameters.direct_tls && !self.requires_tls {
            return Err(format!("sslnegotiation=direct needs sslmode=require or a stricter one, not {mode}"));
        }
        Ok(())
    }
}

/// Splits a URL into its parts. A parameter replaces an earlier part with the same name.
fn split(text: &str) -> Result<UrlParts, String> {
    let rest = SCHEMES.iter().find_map(|scheme| text.strip_prefix(scheme));
    let rest = rest.ok_or("expected postgres://USER:PASSWORD@HOST:PORT/DATABASE")?;
    let (credentials, rest) = match rest.split('/').next().unwrap_or_default().rfind('@') {
        Some(at) => (&rest[..at], &rest[at + 1..]),
        None => ("", rest),
    };
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, database) = rest.split_once('/').unwrap_or((rest, ""));
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let is_stray =
        |pair: &str| pair.contains('@') && !pair.split_once('=').is_some_and(|(name, _)| TEXTS.contains(&name));
    if user.contains('?') || database.contains('@') || pairs.clone().any(is_stray) {
        return Err(STRAY.to_owned());
    }
    let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(host_and_port).unzip();
    let hosts = hosts.join(",");
    let ports = ports.join(",");
    let mut parts = UrlParts::new();
    for (name, value) in
        [("user", user), ("password", password), ("host", &*hosts), ("port", &*ports), ("dbname", database)]
    {
        parts.insert(name.to_owned(), decode(name, value)?);
    }
    let mut follows_password = false;
    for pair in pairs {
        let (name, value) = match parameter(pair) {
            Err(_) if follows_password => {
                return Err("a parameter after password is not valid: write '&' as %26".into());
            }
            result => result?,
        };
        follows_password |= name == "password";
        match name.as_str() {
            "ssl" => parts.insert("sslmode".to_owned(), "require".to_owned()),
            _ => parts.insert(name, value),
        };
    }
    Ok(parts)
}

fn host_and_port(server: &str) -> (&str, &str) {
    match server.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':').unwrap_or(rest)),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}

/// Decodes and checks `NAME=VALUE`. An unknown name is an error, because it could be meant to restrict access.
fn parameter(pair: &str) -> Result<(String, String), String> {
    let (name, value) = pair.split_once('=').ok_or("a parameter has no '='")?;
    let name = decode("a parameter", name)?;
    let choices = CHOICES.iter().find(|(known, _)| *known == name).map(|(_, choices)| *choices);
    if choices.is_none() && !TEXTS.iter().chain(&CHECKED).chain(&IGNORED).any(|known| *known == name) {
        return Err(format!("the parameter {} is not supported: correct or remove it", shown(&name)));
    }
    let value = decode(&name, value)?;
    match choices.filter(|choices| !choices.contains(&value.as_str())) {
        Some(choices) => Err(format!("{name} has an unsupported value: {} ({})", shown(&value), choices.join(", "))),
        None => Ok((name, value)),
    }
}

fn decode(name: &str, text: &str) -> Result<String, String> {
    let is_code = |rest: &str| rest.get(..2).is_some_and(|code| code.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let decoded = percent_decode_str(text).decode_utf8().ok().filter(|_| text.split('%').skip(1).all(is_code));
    let decoded = decoded.filter(|decoded| !decoded.contains('\0')).map(Into::into);
    decoded.ok_or_else(|| format!("{name} is not percent-encoded UTF-8 text: write '%' as %25"))
}

/// Quotes the first word of a text. After a wrong separator, the rest could be `password=…`.
fn shown(text: &str) -> String {
    let word = text.split(|c: char| !c.is_ascii_alphanumeric() && !"_-.".contains(c)).next().unwrap_or_default();
    format!("'{word}{}'", if word.len() < text.len() { "…" } else { "" })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns user, password, host, port, database and the use of TLS, with `-` for a missing part.
    fn summary(text: &str) -> String {
        let url = parse(text).unwrap_or_else(|why| panic!("{text}: {why}"));
        let tls = match (url.requires_tls, url.verifies, url.parameters.accepts_any_name) {
            (true, true, false) => "verify-full",
            (true, true, true) => "verify-ca",
            (true, false, _) => "require",
            _ if url.parameters.prefers_tls => "prefer",
            _ => "disable",
        };
        let parts = [url.user, url.password, url.host, url.port.map(|port| port.to_string()), url.database];
        format!("{} {tls}", parts.map(|part| part.unwrap_or_else(|| "-".to_owned())).join(" "))
    }

    #[test]
    fn urls_of_providers_are_read() {
        for (text, expected) in [
            (
                "postgresql://fly-user:pw@pgbouncer.x.flympg.net/fly-db",
                "fly-user pw pgbouncer.x.flympg.net - fly-db prefer",
            ),
            ("postgres://app:pw@db.flycast:5432/app?sslmode=disable", "app pw db.flycast 5432 app disable"),
            ("postgres://postgres:pw@[fdaa:0:1::2]:5432", "postgres pw fdaa:0:1::2 5432 postgres prefer"),
            ("postgres://u1:p2@ec2-1.amazonaws.com:5432/d3", "u1 p2 ec2-1.amazonaws.com 5432 d3 prefer"),
            (
                "postgresql://o:pw@ep-a.neon.tech/neondb?sslmode=require&channel_binding=require&options=endpoint%3Dep-a",
                "o pw ep-a.neon.tech - neondb require",
            ),
            (
                "postgresql://postgres.ab:pw@pooler.supabase.com:6543/postgres?pgbouncer=true&supa=base-pooler.x",
                "postgres.ab pw pooler.supabase.com 6543 postgres prefer",
            ),
            (
                "postgresql://u:pw@r.amazonaws.com/d?sslmode=verify-full&sslrootcert=b.pem",
                "u pw r.amazonaws.com - d verify-full",
            ),
            ("postgresql://u:pw@/d?host=/cloudsql/p:r:i", "u pw /cloudsql/p:r:i - d prefer"),
            ("postgres://h/d?user=me@server&password=a%26b&ssl=true", "me@server a&b h - d require"),
        ] {
            assert_eq!(summary(text), expected);
        }
    }

    #[test]
    fn parts_are_read_like_libpq_does() {
        for (text, expected) in [
            ("postgres://", "- - - - - prefer"),
            ("postgres://u:a+b:c?d#e%40%2f%25%C3%A4@h/d%20b", "u a+b:c?d#e@/%ä h - d b prefer"),
            ("postgres://a:1,b,[::1]:3/d", "- - a:1,b,[::1]:3 - d prefer"),
            ("postgres://x:1/y?host=a,b&port=7&dbname=d", "- - a,b 7 d prefer"),
            ("postgres://%2Frun%2Fpg:5433/d", "- - /run/pg 5433 d prefer"),
            ("postgres:///d?hostaddr=::1", "- - ::1 - d prefer"),
            ("postgres://h?sslmode=require&sslrootcert=a.pem", "- - h - - verify-ca"),
            ("postgres://h?sslrootcert=system", "- - h - - verify-full"),
        ] {
            assert_eq!(summary(text), expected);
        }
    }

    #[test]
    fn errors_name_the_mistake_but_not_the_password() {
        for (text, expected) in [
            ("host=h password=hush", "expected postgres://"),
            ("postgres://u:hush/d", "a port is not a number"),
            ("postgres://u:12/hush@h/d", "%2F"),
            ("postgres://u:a@hush/x?hush=@h/d", "%2F"),
            ("postgres://h?password=hush@x", "%40"),
            ("postgres://u:hush%@h/d", "password is not percent-encoded"),
            ("postgres://u:hush%00@h/d", "password is not percent-encoded"),
            ("postgres://h/d?password=a&hush=b", "%26"),
            ("postgres://h/d?sslmode=require;password=hush", "sslmode has an unsupported value: 'require…'"),
            ("postgres://h/d?sslmode=", "sslmode has an unsupported value"),
            ("postgres://h/d?sslmod=require", "'sslmod' is not supported"),
            ("postgres://h/d?sslcrl=a.crl", "'sslcrl' is not supported"),
            ("postgres://h/d?gssencmode=require", "(disable, prefer)"),
            ("postgres://h/d?target_session_attrs=standby", "(any, read-write, primary)"),
            ("postgres://h/d?sslrootcert=system&sslmode=require", "needs sslmode=verify-full"),
            ("postgres://h/d?sslnegotiation=direct", "needs sslmode=require"),
            ("postgres://a,b/d?port=1,2,3", "the number of ports"),
            ("postgres://a,/d", "a host is not valid"),
        ] {
            let error = parse(text).err().unwrap_or_else(|| panic!("{text} is accepted"));
            assert!(error.contains(expected) && !error.contains("hush"), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn a_password_that_is_not_encoded_reaches_no_other_part(password in "(hush|1|[/?@:&=,%#\\[\\] ä]){1,8}") {
            let shown = match parse(&format!("postgres://u:{password}@h/d?sslmode=require")) {
                Ok(url) => format!("{:?}", (url.user, url.host, url.database, url.parameters)),
                Err(error) => error,
            };
            prop_assert!(!shown.contains("hush"), "{}", shown);
        }

        #[test]
        fn any_encoded_password_is_read(password in "[^\\x00 ]{1,20}") {
            let encoded: String = form_urlencoded::byte_serialize(password.as_bytes()).collect();
            prop_assert_eq!(parse(&format!("postgres://u:{encoded}@h/d")).unwrap().password, Some(password));
        }
    }
}
