//! Settings of the form `nginx_CONTEXT_DIRECTIVE`, which Kong passes to nginx.
//!
//! A directive that tidegate has a setting for is another spelling of that setting. A directive that restricts access,
//! or shields a service or a client, and has no setting prevents the start. All others have no effect.

use std::collections::BTreeMap;

use tidegate_base::order::Order;

/// Contexts whose directives apply to the proxy, from the outermost to the innermost.
const PROXY_CONTEXTS: [&str; 3] = ["http", "proxy", "location"];
/// Contexts of the listeners for HTTP.
const SERVED_CONTEXTS: [&str; 5] = ["http", "proxy", "location", "admin", "status"];
/// Contexts of the listeners for streams. Their directives protect nothing if the node has none.
const STREAM_CONTEXTS: [&str; 2] = ["stream", "sproxy"];

/// Directives of the proxy whose setting has the same name, with the prefix `nginx_http_` or `nginx_proxy_` or none.
const PREFIXES: [&str; 3] = ["", "nginx_http_", "nginx_proxy_"];
/// Settings without a prefix that are also directives of nginx.
const PLAIN_DIRECTIVES: [&str; 9] = [
    "real_ip_header",
    "real_ip_recursive",
    "underscores_in_headers",
    "client_max_body_size",
    "ssl_protocols",
    "ssl_ciphers",
    "ssl_prefer_server_ciphers",
    "ssl_session_tickets",
    "lua_ssl_trusted_certificate",
];
/// Directives of the proxy whose setting has another name.
const RENAMED: [(&str, &str); 3] =
    [("set_real_ip_from", "trusted_ips"), ("ssl_certificate", "ssl_cert"), ("ssl_certificate_key", "ssl_cert_key")];
/// Directives of other contexts that have a setting.
const OF_OTHER_CONTEXTS: [(&str, &str); 5] = [
    ("nginx_main_worker_processes", "nginx_worker_processes"),
    ("nginx_upstream_keepalive", "upstream_keepalive_pool_size"),
    ("nginx_upstream_keepalive_requests", "upstream_keepalive_max_requests"),
    ("nginx_admin_ssl_certificate", "admin_ssl_cert"),
    ("nginx_admin_ssl_certificate_key", "admin_ssl_cert_key"),
];

/// Directives that restrict access, and what to use instead. A name that ends with `*` stands for all that begin so.
const RESTRICTIONS: [(&[&str], &str); 11] = [
    (
        &["allow", "deny"],
        "use the plugin ip-restriction for the proxy, and admin_listen or admin_token for the Admin API",
    ),
    (
        &["ssl_verify_client", "ssl_crl", "ssl_ocsp", "ssl_reject_handshake"],
        "only the Admin API verifies client certificates, with nginx_admin_ssl_verify_client; verify others in front of \
         tidegate",
    ),
    (
        &[
            "auth_*",
            "access_by_lua*",
            "preread_by_lua*",
            "rewrite_by_lua*",
            "server_rewrite_by_lua*",
            "ssl_client_hello_by_lua*",
            "ssl_certificate_by_lua*",
            "js_access",
            "rewrite",
            "secure_link*",
            "limit_except",
            "valid_referers",
            "return",
            "internal",
        ],
        "use a plugin for the proxy, and admin_token for the Admin API",
    ),
    (&["limit_req", "limit_conn"], "use the plugin rate-limiting, or connection-limiting for streams"),
    (&["modsecurity", "app_protect_enable"], "run the firewall in front of tidegate"),
    (
        &[
            "proxy_set_header",
            "grpc_set_header",
            "more_set_input_headers",
            "more_clear_input_headers",
            "proxy_pass_request_headers",
            "proxy_pass_request_body",
            "proxy_set_body",
            "proxy_method",
        ],
        "change the request with the plugin request-transformer or pre-function",
    ),
    (
        &[
            "proxy_hide_header",
            "grpc_hide_header",
            "more_clear_headers",
            "more_set_headers",
            "proxy_cookie_flags",
            "proxy_cookie_path",
            "proxy_cookie_domain",
            "proxy_intercept_errors",
            "grpc_intercept_errors",
            "sub_filter",
            "header_filter_by_lua*",
            "body_filter_by_lua*",
            "js_header_filter",
            "js_body_filter",
        ],
        "change the response with the plugin response-transformer or post-function, or with the setting headers",
    ),
    (&["underscores_in_headers"], "use the setting underscores_in_headers, which applies only to the proxy"),
    (&["grpc_ssl_verify"], "set nginx_proxy_proxy_ssl_verify, which also applies to gRPC"),
    (&["proxy_ssl_crl", "grpc_ssl_crl"], "tidegate reads no revocation lists; trust only a current authority"),
    (&["ssl_protocols"], "set ssl_cipher_suite = modern, which requires TLS 1.3 on all listeners"),
];
/// Restrictions that have a setting. In an included file they have no effect.
const ONLY_AS_SETTINGS: [&str; 3] = ["client_max_body_size", "proxy_ssl_verify", "real_ip_header"];

/// A directive that stands for a setting.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DirectiveSetting {
    pub setting: &'static str,
    /// Whether the directive takes precedence over the setting's own name, as an inner context of nginx does.
    pub overrides: bool,
}

/// Returns the context and the directive in the name of a setting.
fn split(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix("nginx_")?.split_once('_')
}

/// Returns the setting that a directive stands for. `supported` returns the name of a setting that has an effect.
pub(super) fn setting(name: &str, supported: impl Fn(&str) -> Option<&'static str>) -> Option<DirectiveSetting> {
    if let Some((_, setting)) = OF_OTHER_CONTEXTS.iter().find(|(other, _)| *other == name) {
        return Some(DirectiveSetting { setting, overrides: true });
    }
    if let Some(directive) = name.strip_prefix("nginx_stream_") {
        return Some(DirectiveSetting { setting: supported(&format!("nginx_sproxy_{directive}"))?, overrides: false });
    }
    let (context, directive) = split(name).filter(|(context, _)| PROXY_CONTEXTS.contains(context))?;
    let renamed = RENAMED.iter().find(|(other, _)| *other == directive).map(|(_, setting)| *setting);
    let prefixes = PREFIXES.iter().filter(|prefix| !prefix.is_empty() || PLAIN_DIRECTIVES.contains(&directive));
    let setting =
        renamed.or_else(|| prefixes.into_iter().find_map(|prefix| supported(&format!("{prefix}{directive}"))))?;
    Some(DirectiveSetting { setting, overrides: context != "http" })
}

/// Sorts the directives by context (`http`, `proxy`, `location`), so that an inner context overrides an outer one.
pub(super) fn in_order(directives: BTreeMap<String, String>) -> Vec<(String, String)> {
    let mut directives = Vec::from_iter(directives);
    directives.order_by_key(|(name, _)| split(name).map(|(own, _)| PROXY_CONTEXTS.iter().position(|it| *it == own)));
    directives
}

/// Returns the directives of a setting, with their values. Kong writes the value into nginx's configuration as it is,
/// so people add further directives after a semicolon.
pub(super) fn expand(name: &str, value: &str) -> Vec<(String, String)> {
    let Some((context, directive)) = split(name) else { return vec![(name.to_owned(), value.to_owned())] };
    let named = |statement: Statement| (format!("nginx_{context}_{}", statement.directive), statement.value);
    statements(&format!("{directive} {value}")).into_iter().filter(|it| it.applies_to(context)).map(named).collect()
}

/// Returns the error for a directive that restricts access. `read_file` reads the file of an `include`.
pub(super) fn refusal(name: &str, value: &str, read_file: impl Fn(&str) -> Option<String>) -> Option<String> {
    let is_served = |context: &&str| SERVED_CONTEXTS.contains(context) || STREAM_CONTEXTS.contains(context);
    let (context, directive) = split(name).filter(|(context, _)| is_served(context))?;
    let (place, advice) = match directive {
        "include" => {
            let Some(text) = read_file(value) else {
                return Some(format!(
                    "{name} = {value} may restrict access, but cannot be read: name one file by its absolute path, \
                     or remove the setting"
                ));
            };
            let statements = statements(&text).into_iter().filter(|it| it.applies_to(context));
            let restricting = |Statement { directive, value, .. }| {
                let is_setting = ONLY_AS_SETTINGS.contains(&&*directive) && !["0", "off"].contains(&&*value);
                let as_setting = is_setting.then_some("give it as a setting, with the prefix nginx_proxy_");
                Some((advice(&directive, &value).or(as_setting)?, directive))
            };
            let (advice, directive) = statements.into_iter().find_map(restricting)?;
            (format!("{name}: the directive {directive} in {value}"), advice)
        }
        // The value of a header can be a secret.
        _ if directive.contains("_set_") && directive.contains("_header") => {
            let header = words(value).next().unwrap_or_default();
            (format!("{name} for {header}"), advice(directive, value)?)
        }
        _ => (format!("{name} = {value}"), advice(directive, value)?),
    };
    Some(format!("{place} restricts access, but tidegate cannot obey it: {advice}; then remove it"))
}

/// Whether a directive belongs to the proxy of streams. The context `sproxy` differs from that of HTTP by one letter.
pub(super) fn is_of_streams(name: &str) -> bool {
    split(name).is_some_and(|(context, _)| STREAM_CONTEXTS.contains(&context))
}

/// Whether a setting is a directive that restricts access with some values.
pub(super) fn can_restrict(name: &str) -> bool {
    split(name)
        .is_some_and(|(context, directive)| SERVED_CONTEXTS.contains(&context) && advice(directive, "").is_some())
}

/// Returns what to use instead of a directive, if it restricts access.
fn advice(directive: &str, value: &str) -> Option<&'static str> {
    let is_named =
        |name: &&str| name.strip_suffix('*').map_or(*name == directive, |start| directive.starts_with(start));
    if directive == "include" {
        return Some("tidegate does not search the files that a file includes, so copy their directives into it");
    }
    let (_, advice) = RESTRICTIONS.iter().find(|(names, _)| names.iter().any(is_named))?;
    (!is_open(directive, &value.to_lowercase())).then_some(*advice)
}

/// Whether a directive of `RESTRICTIONS` restricts nothing with this value in lower case, or only what tidegate does.
fn is_open(directive: &str, value: &str) -> bool {
    match (directive, &Vec::from_iter(words(value))[..]) {
        ("proxy_pass_request_headers" | "proxy_pass_request_body" | "underscores_in_headers", words) => words == ["on"],
        ("proxy_set_header" | "grpc_set_header", [name, value]) => is_sent_anyway(name, value),
        ("more_set_headers", _) => !clears_a_header(value),
        ("ssl_protocols", versions) => versions.contains(&"tlsv1.2"),
        ("allow", ["all"]) | (_, ["off" | "optional_no_ca"]) => true,
        _ => false,
    }
}

/// Whether a service gets a request header as `proxy_set_header` would send it, or as tidegate itself has set it.
fn is_sent_anyway(name: &str, value: &str) -> bool {
    let is_passed_on = value.strip_prefix("$http_").is_some_and(|variable| variable == name.replace('-', "_"));
    is_passed_on
        || matches!(
            (name, value),
            ("connection" | "keep-alive", _)
                | ("host", "$host" | "$http_host" | "$proxy_host")
                | ("x-real-ip", "$remote_addr")
                | ("x-forwarded-for", "$proxy_add_x_forwarded_for")
                | ("x-forwarded-proto", "$scheme")
                | ("x-forwarded-host", "$host")
                | ("x-forwarded-port", "$server_port")
        )
}

/// Whether `more_set_headers` has a header without a value, which it then removes.
fn clears_a_header(value: &str) -> bool {
    let is_name = |text: &str| text.starts_with(|c: char| c.is_ascii_alphabetic()) && !text.contains([' ', '/']);
    let clears = |header: &str| header.split_once(':').map_or(is_name(header), |(_, rest)| rest.trim().is_empty());
    // The quotes around a single argument were removed.
    match value.chars().find(|c| matches!(c, '"' | '\'')).filter(|_| value.starts_with(['"', '\'', '-'])) {
        Some(quote) => value.split(quote).any(|argument| clears(argument.trim())),
        None => clears(value),
    }
}

/// Splits the value of a directive at white space and colons, and removes quotes.
fn words(value: &str) -> impl Iterator<Item = &str> {
    let words = value.split(|c: char| c.is_whitespace() || c == ':').filter(|word| !word.is_empty());
    words.map(|word| word.trim_matches(['"', '\'']))
}

/// A directive in nginx's configuration.
struct Statement {
    directive: String,
    value: String,
    /// Number of blocks around the directive.
    depth: usize,
}

impl Statement {
    /// Whether the directive can affect a listener. Blocks in `http` and `stream` are other servers and tables.
    fn applies_to(&self, context: &str) -> bool {
        self.depth == 0 || !["http", "stream"].contains(&context)
    }
}

/// Splits a part of nginx's configuration at the `;`, `{` and `}` outside of quotes, comments and `${variables}`.
fn statements(text: &str) -> Vec<Statement> {
    let mut all = Vec::new();
    let mut words = String::new();
    let mut depth = 0_usize;
    let mut closer = None;
    let mut finish = |words: &mut String, depth| {
        let (directive, value) = words.trim().split_once(char::is_whitespace).unwrap_or((words.trim(), ""));
        if !directive.is_empty() {
            all.push(Statement {
                directive: directive.trim_matches(['"', '\'']).to_owned(),
                value: value.trim().to_owned(),
                depth,
            });
        }
        words.clear();
    };
    for character in text.chars() {
        let begins_word = words.is_empty() || words.ends_with(char::is_whitespace);
        match (closer, character) {
            (Some('\n'), _) => closer = closer.filter(|_| character != '\n'),
            (Some(_), _) => {
                closer = closer.filter(|closer| *closer != character || words.ends_with('\\'));
                words.push(character);
            }
            (None, '#') if begins_word => closer = Some('\n'),
            (None, ';' | '{' | '}') if !words.ends_with('$') => {
                finish(&mut words, depth);
                depth = (depth + usize::from(character == '{')).saturating_sub(usize::from(character == '}'));
            }
            (None, _) => {
                closer = match character {
                    '"' | '\'' if begins_word => Some(character),
                    '{' => Some('}'),
                    _ => None,
                };
                words.push(character);
            }
        }
    }
    finish(&mut words, depth);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_can_hold_further_directives() {
        let check = |name: &str, value: &str, expected: &[&str]| {
            let found: Vec<_> = expand(name, value).iter().map(|(name, value)| format!("{name}={value}")).collect();
            assert_eq!(found, expected);
        };
        check("nginx_admin_allow", "10.0.0.0/8; deny all;", &["nginx_admin_allow=10.0.0.0/8", "nginx_admin_deny=all"]);
        check("nginx_http_log_format", "a '{;} ' ${b}", &["nginx_http_log_format=a '{;} ' ${b}"]);
        check("nginx_proxy_location", "/a { deny all; } # x; y", &["nginx_proxy_location=/a", "nginx_proxy_deny=all"]);
        check("nginx_http_server", "{ deny all; }", &["nginx_http_server="]);
    }

    #[test]
    fn included_files_are_searched_for_restrictions() {
        let refusal = |name, text: &str| refusal(name, "a.conf", |_| Some(text.to_owned()));
        let error = refusal("nginx_proxy_include", "location /a {\n  auth_basic 'x';\n}").unwrap_or_default();
        assert!(error.starts_with("nginx_proxy_include: the directive auth_basic in a.conf restricts"), "{error}");
        assert!(refusal("nginx_proxy_include", "'deny' all;").is_some());
        assert!(refusal("nginx_proxy_include", "include b.conf;").is_some());
        assert!(super::refusal("nginx_proxy_include", "conf.d/*.conf", |_| None).is_some());
        assert_eq!(refusal("nginx_proxy_include", "# deny all;\ngzip on;"), None);
        assert_eq!(refusal("nginx_http_include", "server { deny all; }"), None);
        for text in ["location / { proxy_hide_header A; }", "client_max_body_size 1m;", "proxy_ssl_verify on;"] {
            assert!(refusal("nginx_proxy_include", text).is_some(), "{text}");
        }
        assert_eq!(refusal("nginx_proxy_include", "client_max_body_size 0; proxy_set_header Connection '';"), None);
    }
}
