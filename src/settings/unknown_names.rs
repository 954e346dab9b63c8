//! Decides what to say about a name that is not a setting. Kong ignores such names, so a typo can turn off a guard.

use crate::entity::syntax::misspelling;
use crate::settings::table::PROPERTIES;

/// Settings whose absence gives more access.
const RESTRICTING: [&str; 16] = [
    "admin_token",
    "admin_token_readonly",
    "admin_listen",
    "nginx_admin_ssl_verify_client",
    "nginx_proxy_ssl_verify_client",
    "nginx_proxy_proxy_ssl_verify",
    "cluster_secret",
    "cluster_ca_cert",
    "pg_ssl",
    "pg_ssl_verify",
    "pg_ssl_required",
    "ssl_cipher_suite",
    "trusted_ips",
    "real_ip_header",
    "untrusted_lua",
    "nginx_admin_deny",
];

/// Maximum number of wrong letters in a name that prevents the start.
const TYPOS_MAX: usize = 2;

/// What to say about a name.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NameVerdict {
    /// The name is close to this setting, which restricts access. The node must not start.
    Refuse(&'static str),
    /// The name is reported, with the nearest setting if there is one.
    Warn(Option<&'static str>),
    /// The name belongs to another program.
    Foreign,
}

/// Judges a name in lower case and without a prefix. `is_shared`: other programs use names with the same prefix, as
/// with `KONG_`.
pub(super) fn judge(name: &str, is_shared: bool) -> NameVerdict {
    let name = name.strip_suffix("_file").unwrap_or(name);
    if is_of_kubernetes(name) {
        return NameVerdict::Foreign;
    }
    let nearest = misspelling::nearest(name, PROPERTIES.iter().map(|property| property.name).chain(RESTRICTING));
    let is_typo = |known: &&str| misspelling::distance(name, known) <= TYPOS_MAX.min(known.len() / 4);
    let is_variant = |known: &&str| {
        let has_word = |word| name.split('_').any(|own| own.starts_with(word));
        !is_shared && !name.starts_with("nginx_") && known.split('_').all(has_word)
    };
    let restricting = nearest.filter(|nearest| RESTRICTING.contains(nearest)).filter(is_typo);
    match restricting.or_else(|| RESTRICTING.into_iter().find(is_variant).filter(|_| !nearest.iter().any(is_typo))) {
        Some(setting) => NameVerdict::Refuse(setting),
        None if is_shared && nearest.is_none() => NameVerdict::Foreign,
        None => NameVerdict::Warn(nearest),
    }
}

/// Whether Kubernetes sets the variable for a service with a name such as `kong-admin`.
fn is_of_kubernetes(name: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_link = |pair: &[&str]| matches!(pair, ["service", "host" | "port"] | [_, "tcp" | "udp"]);
    words.last() == Some(&"port") || words.windows(2).any(is_link)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_near_a_restriction_are_refused_and_others_reported() {
        use NameVerdict::{Foreign, Refuse, Warn};
        for (name, is_shared, expected) in [
            ("admin_tokn", true, Refuse("admin_token")),
            ("admintoken", false, Refuse("admin_token")),
            ("admin_tokn_file", false, Refuse("admin_token")),
            ("admin_api_token", false, Refuse("admin_token")),
            ("admin_token_read_only", false, Refuse("admin_token_readonly")),
            ("pg_sslmode", false, Refuse("pg_ssl")),
            ("trusted_ip", true, Refuse("trusted_ips")),
            ("nginx_admin_ssl_verify_clients", true, Refuse("nginx_admin_ssl_verify_client")),
            ("loglevel", true, Warn(Some("log_level"))),
            ("pg_ssl_versoin", false, Warn(Some("pg_ssl_version"))),
            ("future_thing", false, Warn(None)),
            ("version", true, Foreign),
            ("admin_port", false, Foreign),
            ("admin_service_host", false, Foreign),
            ("proxy_port_8000_tcp_addr", true, Foreign),
        ] {
            assert_eq!(judge(name, is_shared), expected, "{name}");
        }
    }
}
