//! Decides what to say about a name that is not a setting. Kong ignores such names, so a typo can turn off a guard.

use tidegate_entity::syntax::misspelling;

use crate::settings::directives;
use crate::settings::table::PROPERTIES;

/// Settings whose absence gives more access.
const RESTRICTING: [&str; 21] = [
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
    "nginx_admin_allow",
    "nginx_admin_deny",
    "nginx_http_allow",
    "nginx_http_deny",
    "nginx_proxy_allow",
    "nginx_proxy_deny",
];

/// Maximum number of wrong letters in a name that prevents the start.
const TYPOS_MAX: usize = 2;

/// Words for a secret or a login.
const SECRET_WORDS: [&str; 12] = [
    "token",
    "tokens",
    "key",
    "apikey",
    "secret",
    "password",
    "passwd",
    "pass",
    "auth",
    "authentication",
    "bearer",
    "credentials",
];

/// Number of words at the start of an invalid line that are searched for a name.
const LINE_WORDS_MAX: usize = 6;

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
    let is_typo = |known: &&str| is_typo_of(name, known);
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

/// Returns what is wrong with a name that is not a setting, if its author meant to protect the Admin API with it:
/// `admin_key`, or a setting for the access control of Kong's Enterprise edition. `is_shared` is as for `judge`.
pub(super) fn admin_attempt(name: &str, is_shared: bool) -> Option<&'static str> {
    let name = name.strip_suffix("_file").unwrap_or(name);
    let words: Vec<&str> = name.split(|c: char| !c.is_alphanumeric()).collect();
    let has_any = |known: &[&str]| words.iter().any(|word| known.contains(word));
    // Docker's links add `ALIAS_ENV_NAME`, and Kong's test tools read `KONG_TEST_NAME`. The keys of TLS are no
    // tokens, and `directives` judges those of nginx.
    if is_of_kubernetes(name) || has_any(&["env", "test", "ssl", "tls", "nginx"]) {
        return None;
    }
    if matches!(name, "enforce_rbac" | "rbac" | "admin_gui_auth") || is_typo_of(name, "enforce_rbac") {
        return Some("tidegate has no users or logins: set admin_token, and create named tokens with roles");
    }
    // Clients of other services keep their secrets in variables such as `KONG_API_KEY`.
    let is_bare =
        !is_shared && words.iter().all(|word| SECRET_WORDS.contains(word) || matches!(*word, "api" | "access"));
    let is_of_admin = has_any(&["admin", "adminapi"]) && !has_any(&["gui"]);
    ((is_bare || is_of_admin) && has_any(&SECRET_WORDS)).then_some("did you mean 'admin_token'?")
}

/// Returns the names that a line may be meant to set although it is not `name = value`: each run of up to three of its
/// first words, in lower case. So `- KONG_ADMIN_TOKEN=T` and `admin token = T` both yield a name of the token.
pub(super) fn names_in_line(line: &str) -> Vec<String> {
    let head = line.split('=').next().unwrap_or_default().to_lowercase();
    let words = head.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty());
    let words: Vec<&str> = words.take(LINE_WORDS_MAX).collect();
    (1..=3).flat_map(|length| words.windows(length)).map(|run| run.join("_")).collect()
}

/// Whether a name is, or is close to, a setting or a directive that restricts access.
pub(super) fn is_restriction(name: &str) -> bool {
    // The first test spares the comparison with all settings.
    let is_near = RESTRICTING.iter().any(|known| is_typo_of(name, known));
    directives::can_restrict(name) || (is_near && matches!(judge(name, true), NameVerdict::Refuse(_)))
}

fn is_typo_of(name: &str, known: &str) -> bool {
    misspelling::distance(name, known) <= TYPOS_MAX.min(known.len() / 4)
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
            ("nginx_admin_alow", true, Refuse("nginx_admin_allow")),
            ("ngnix_proxy_denny", true, Refuse("nginx_proxy_deny")),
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
