//! Named formats of strings, such as host names and paths, with Kong's error texts.
//!
//! The declarations of kinds and plugins share these formats. A string with several faults gets the error text of the
//! first failed test, so the order of the tests is the same as in Kong.
//!
//! Formats are not regular expressions, because each fault needs its own error text.

use std::net::Ipv6Addr;

use crate::declare::StringFormat;
use crate::syntax::bounded_regex::route::{RouteRegex, RouteRegexError};
use crate::syntax::bounded_regex::template::RegexTemplate;
use crate::syntax::path;
use crate::syntax::url::UrlParts;

/// A host name or IP address without a port.
pub static HOST: StringFormat = StringFormat { name: "host", check: host };
/// A host name or IP address with an optional port.
pub static HOST_WITH_OPTIONAL_PORT: StringFormat =
    StringFormat { name: "host_with_optional_port", check: host_with_optional_port };
/// A host name that can begin or end with `*`.
pub static WILDCARD_HOST: StringFormat = StringFormat { name: "wildcard_host", check: wildcard_host };
/// A host name. Not an IP address, and without a wildcard.
pub static SNI: StringFormat = StringFormat { name: "sni", check: sni };
/// The name of an upstream: a host name without a port, which services use as their host.
pub static UPSTREAM_NAME: StringFormat = StringFormat { name: "upstream_name", check: upstream_name };
pub static COOKIE_NAME: StringFormat = StringFormat { name: "cookie_name", check: cookie_name };
/// An element of a route's `hosts`: the port is optional, and the first or last label can be `*`.
pub static ROUTE_HOST: StringFormat = StringFormat { name: "route_host", check: route_host };
/// An absolute URL path.
pub static PATH: StringFormat = StringFormat { name: "path", check: path };
/// An element of a route's `paths`: a normalised path prefix, or `~` followed by a regular expression.
pub static ROUTER_PATH: StringFormat = StringFormat { name: "router_path", check: router_path };
pub static UTF8_NAME: StringFormat = StringFormat { name: "utf8_name", check: utf8_name };
pub static TAG: StringFormat = StringFormat { name: "tag", check: tag };
pub static HTTP_METHOD: StringFormat = StringFormat { name: "http_method", check: http_method };
pub static HEADER_NAME: StringFormat = StringFormat { name: "header_name", check: header_name };
/// As `HEADER_NAME`, but without `Host`, for which routes have the field `hosts`.
pub static ROUTE_HEADER_NAME: StringFormat = StringFormat { name: "header_name", check: route_header_name };
/// A URL with a scheme and a host.
pub static URL: StringFormat = StringFormat { name: "url", check: url };
pub static IP_OR_CIDR: StringFormat = StringFormat { name: "ip_or_cidr", check: ip_or_cidr };

#[derive(Clone, Copy, PartialEq, Eq)]
enum HostType {
    Ip,
    Name,
}

fn host(text: &str) -> Result<(), String> {
    match parse_host(text) {
        Err(HostError::Syntax(_)) => Err(format!("invalid value: {text}")),
        Err(HostError::Port) | Ok((_, true)) => Err("must not have a port".to_owned()),
        Ok(_) => Ok(()),
    }
}

fn host_with_optional_port(text: &str) -> Result<(), String> {
    parse_host(text).map(drop).map_err(|error| match error {
        HostError::Syntax(what) => format!("invalid {what}: {text}"),
        HostError::Port => "invalid port number".to_owned(),
    })
}

fn wildcard_host(text: &str) -> Result<(), String> {
    let Some(at) = text.find('*') else { return sni(text) };
    if at != 0 && at + 1 != text.len() {
        return Err("wildcard must be leftmost or rightmost character".to_owned());
    }
    if text.matches('*').count() > 1 {
        return Err("only one wildcard must be specified".to_owned());
    }
    // As in Kong, the error text shows the value with this word in place of the `*`.
    sni(&text.replace('*', "wildcard"))
}

fn sni(text: &str) -> Result<(), String> {
    match parse_host(text) {
        Err(HostError::Syntax(_)) => Err(format!("invalid value: {text}")),
        Ok((HostType::Ip, _)) => Err("must not be an IP".to_owned()),
        Err(HostError::Port) | Ok((HostType::Name, true)) => Err("must not have a port".to_owned()),
        Ok((HostType::Name, false)) => Ok(()),
    }
}

fn upstream_name(text: &str) -> Result<(), String> {
    let reason = match parse_host(text) {
        Err(HostError::Syntax(_)) => "must be a valid hostname",
        Ok((HostType::Ip, _)) => "no ip addresses allowed",
        Err(HostError::Port) | Ok((HostType::Name, true)) => "no port allowed",
        Ok((HostType::Name, false)) => return Ok(()),
    };
    Err(format!("Invalid name ('{text}'); {reason}"))
}

/// Checks that the text is a token (RFC 2616).
fn cookie_name(text: &str) -> Result<(), String> {
    const SEPARATORS: &[u8] = br#" ()<>@,;:\"/?={}[]"#;
    if text.bytes().all(|byte| !byte.is_ascii_control() && !SEPARATORS.contains(&byte)) {
        return Ok(());
    }
    Err("contains one or more invalid characters. ASCII control characters (0-31;127), space, tab and the characters \
         ()<>@,;:\\\"/?={}[] are not allowed."
        .to_owned())
}

fn route_host(text: &str) -> Result<(), String> {
    if text.matches('*').count() > 1 {
        return Err("invalid wildcard: must have at most one wildcard".to_owned());
    }
    if text.contains('*') && !text.starts_with("*.") && !text.ends_with(".*") {
        return Err("invalid wildcard: must be placed at leftmost or rightmost label".to_owned());
    }
    host_with_optional_port(&text.replace('*', "abc"))
}

fn path(text: &str) -> Result<(), String> {
    if !text.starts_with('/') {
        return Err("should start with: /".to_owned());
    }
    check_empty_segments(text)?;
    if !text.bytes().all(is_path_byte) {
        return Err(format!("invalid path: '{text}' (characters outside of the reserved list of RFC 3986 found)"));
    }
    check_percent_encoding(text)
}

fn router_path(text: &str) -> Result<(), String> {
    check_empty_segments(text)?;
    let prefix = text.starts_with('/');
    let regex = text.starts_with("~/");
    if !prefix && !regex {
        return Err("should start with: / (fixed path) or ~/ (regex path)".to_owned());
    }
    // As in Kong, percent-encodings are only checked when the text consists of valid path characters.
    if text.bytes().all(is_path_byte) {
        check_percent_encoding(text)?;
    }
    if regex {
        let pattern = &text[1..];
        if RegexTemplate::parse(pattern).is_some() {
            return Ok(());
        }
        return RouteRegex::path(pattern).map(drop).map_err(|error| match error {
            RouteRegexError::Invalid(reason) => format!("invalid regex: '{pattern}' (PCRE returned: {reason})"),
            RouteRegexError::Unsupported(reason) => {
                format!("invalid regex: '{pattern}' (not supported, simplify it: {reason})")
            }
        });
    }
    let normal = path::normalise(text.as_bytes());
    if *normal != *text.as_bytes() {
        let normal = String::from_utf8_lossy(&normal);
        return Err(format!("non-normalized path, consider use '{normal}' instead"));
    }
    Ok(())
}

fn utf8_name(text: &str) -> Result<(), String> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_~".contains(&byte) || !byte.is_ascii();
    if text.bytes().all(allowed) {
        return Ok(());
    }
    Err(format!("invalid value '{text}': the only accepted ascii characters are alphanumerics or ., -, _, and ~"))
}

fn tag(text: &str) -> Result<(), String> {
    let allowed = |byte: u8| !byte.is_ascii() || ((b' '..=b'~').contains(&byte) && byte != b',' && byte != b'/');
    if text.bytes().all(allowed) {
        return Ok(());
    }
    Err(format!("invalid tag '{text}': expected printable ascii (except `,` and `/`) or valid utf-8 sequences"))
}

fn http_method(text: &str) -> Result<(), String> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_uppercase()) {
        return Ok(());
    }
    Err(format!("invalid value: {text}"))
}

fn header_name(text: &str) -> Result<(), String> {
    if text.is_empty() {
        return Err("no header name provided".to_owned());
    }
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-') {
        return Ok(());
    }
    Err(format!("bad header name '{text}', allowed characters are A-Z, a-z, 0-9, '_', and '-'"))
}

fn route_header_name(text: &str) -> Result<(), String> {
    if text.eq_ignore_ascii_case("host") {
        return Err("cannot contain 'host' header, which must be specified in the 'hosts' attribute".to_owned());
    }
    header_name(text)
}

fn url(text: &str) -> Result<(), String> {
    let parts = UrlParts::split(text);
    match (parts.host, parts.scheme) {
        (None, _) => Err("missing host in url".to_owned()),
        (Some(_), None) => Err("missing scheme in url".to_owned()),
        (Some(_), Some(_)) => Ok(()),
    }
}

fn ip_or_cidr(text: &str) -> Result<(), String> {
    if text.parse::<std::net::IpAddr>().is_ok() || text.parse::<ipnet::IpNet>().is_ok() {
        return Ok(());
    }
    Err(format!("invalid ip or cidr range: '{text}'"))
}

fn check_empty_segments(text: &str) -> Result<(), String> {
    if text.contains("//") {
        return Err("must not have empty segments".to_owned());
    }
    Ok(())
}

fn is_path_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b".-_~/%:@!$&'()*+,;=".contains(&byte)
}

/// Rejects a `%` that is not followed by two hexadecimal digits. `text` must be ASCII.
fn check_percent_encoding(text: &str) -> Result<(), String> {
    for (at, _) in text.match_indices('%') {
        let escape = &text[at..text.len().min(at + 3)];
        if escape.len() < 3 || !escape[1..].bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(format!("invalid url-encoded value: '{escape}'"));
        }
    }
    Ok(())
}

/// The reason why a text is not a host with an optional port.
enum HostError {
    /// The text is not a valid `hostname`, `ipv4 address` or `ipv6 address`.
    Syntax(&'static str),
    /// The port is not a number up to 65535.
    Port,
}

/// Parses a host name or IP address with an optional port. Returns the type, and whether the text has a port.
fn parse_host(text: &str) -> Result<(HostType, bool), HostError> {
    if text.matches(':').count() > 1 {
        return ipv6(text);
    }
    // As in Kong, a text of digits and dots is an IPv4 address, even `123`.
    let numeric = |byte: u8| byte.is_ascii_digit() || byte == b'.' || byte == b':';
    if text.bytes().all(numeric) && text.bytes().any(|byte| byte != b':') {
        return ipv4(text);
    }
    hostname(text)
}

fn ipv6(text: &str) -> Result<(HostType, bool), HostError> {
    const INVALID: HostError = HostError::Syntax("ipv6 address");
    let (inside, port) = match text.strip_prefix('[') {
        None => (text, None),
        Some(rest) => match rest.split_once(']').ok_or(INVALID)? {
            (inside, "") => (inside, None),
            (inside, tail) => (inside, Some(tail.strip_prefix(':').ok_or(INVALID)?)),
        },
    };
    // Kong does not accept IPv6 addresses that contain an IPv4 address, such as `::1.2.3.4`.
    if inside.contains('.') || inside.parse::<Ipv6Addr>().is_err() {
        return Err(INVALID);
    }
    if let Some(port) = port {
        check_port(port)?;
    }
    Ok((HostType::Ip, port.is_some()))
}

fn ipv4(text: &str) -> Result<(HostType, bool), HostError> {
    const INVALID: HostError = HostError::Syntax("ipv4 address");
    let (ip, port) = match text.split_once(':') {
        Some((ip, port)) => (ip, Some(port)),
        None => (text, None),
    };
    // As in Kong, numbers with leading zeros are decimal.
    let octet = |part: &str| matches!(part.len(), 1..=3) && part.parse::<u8>().is_ok();
    if ip.split('.').count() != 4 || !ip.split('.').all(octet) || port == Some("") {
        return Err(INVALID);
    }
    if let Some(port) = port {
        check_port(port)?;
    }
    Ok((HostType::Ip, port.is_some()))
}

fn hostname(text: &str) -> Result<(HostType, bool), HostError> {
    const INVALID: HostError = HostError::Syntax("hostname");
    let (name, port) = match text.split_once(':') {
        Some((name, port)) if !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) => (name, Some(port)),
        _ => (text, None),
    };
    if let Some(port) = port {
        check_port(port)?;
    }
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    if name.is_empty() || !name.bytes().all(allowed) {
        return Err(INVALID);
    }
    // A final dot is allowed. All other labels must not be empty.
    let labels = name.strip_suffix('.').unwrap_or(name);
    if labels.split('.').any(|label| label.is_empty() || label.ends_with('-')) {
        return Err(INVALID);
    }
    Ok((HostType::Name, port.is_some()))
}

fn check_port(digits: &str) -> Result<(), HostError> {
    let digits = if digits.bytes().all(|byte| byte.is_ascii_digit()) { digits } else { "" };
    digits.parse::<u16>().map(drop).map_err(|_| HostError::Port)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(format: &StringFormat, text: &str, expected: &str) {
        let error = (format.check)(text).err().unwrap_or_default();
        assert_eq!(error, expected, "{} of {text:?}", format.name);
    }

    #[test]
    fn host_is_a_name_or_address_without_a_port() {
        for good in ["a", "a.test", "a.test.", "a_b", "-a", "1.2.3.4", "010.0.0.1", "::1", "[::1]", "2001:DB8::1"] {
            check(&HOST, good, "");
        }
        for bad in
            ["http://a", "a b", "a-.b", "a..b", ".a", "1.2.3", "1.2.3.256", "1:2:3", "[::1", "::1.2.3.4", "", "ü"]
        {
            check(&HOST, bad, &format!("invalid value: {bad}"));
        }
        for port in ["a:80", "a:70000", "1.2.3.4:80", "[::1]:80", "[::1]:70000"] {
            check(&HOST, port, "must not have a port");
        }
    }

    #[test]
    fn error_of_a_host_with_optional_port_names_the_invalid_part() {
        let rows = [
            ("a:80", ""),
            ("[::1]:80", ""),
            ("1.2.3.4:0", ""),
            ("a b", "invalid hostname: a b"),
            ("1.2.3", "invalid ipv4 address: 1.2.3"),
            ("1::2::3", "invalid ipv6 address: 1::2::3"),
            ("a:65536", "invalid port number"),
            ("a:", "invalid hostname: a:"),
            (":", "invalid hostname: :"),
        ];
        for (text, expected) in rows {
            check(&HOST_WITH_OPTIONAL_PORT, text, expected);
        }
    }

    #[test]
    fn server_name_can_have_one_wildcard_at_either_end() {
        let rows = [
            ("a.test", ""),
            ("*.test", ""),
            ("test.*", ""),
            ("*", ""),
            ("a.*.b", "wildcard must be leftmost or rightmost character"),
            ("*.*", "only one wildcard must be specified"),
            ("1.2.3.4", "must not be an IP"),
            ("::1", "must not be an IP"),
            ("a:80", "must not have a port"),
            ("a,b", "invalid value: a,b"),
        ];
        for (text, expected) in rows {
            check(&WILDCARD_HOST, text, expected);
        }
        check(&SNI, "*.test", "invalid value: *.test");
    }

    #[test]
    fn invalid_names_of_upstreams_and_cookies_have_kongs_errors() {
        let rows = [
            ("a.test", ""),
            ("1.2.3.4", "Invalid name ('1.2.3.4'); no ip addresses allowed"),
            ("::1", "Invalid name ('::1'); no ip addresses allowed"),
            ("a b", "Invalid name ('a b'); must be a valid hostname"),
            ("a:80", "Invalid name ('a:80'); no port allowed"),
        ];
        for (text, expected) in rows {
            check(&UPSTREAM_NAME, text, expected);
        }
        check(&COOKIE_NAME, "session-id_1", "");
        for bad in ["a b", "a=b", "a;", "a\t", "a\\"] {
            let text = "contains one or more invalid characters. ASCII control characters (0-31;127), space, tab and \
                        the characters ()<>@,;:\\\"/?={}[] are not allowed.";
            check(&COOKIE_NAME, bad, text);
        }
    }

    #[test]
    fn host_of_a_route_can_have_a_wildcard_as_first_or_last_label() {
        let rows = [
            ("*.a.test", ""),
            ("a.*", ""),
            ("a.test:80", ""),
            ("*.a.test:80", ""),
            ("*.a.*", "invalid wildcard: must have at most one wildcard"),
            ("a.*.test", "invalid wildcard: must be placed at leftmost or rightmost label"),
            ("x*.test", "invalid wildcard: must be placed at leftmost or rightmost label"),
            ("*", "invalid wildcard: must be placed at leftmost or rightmost label"),
            ("*.a b", "invalid hostname: abc.a b"),
        ];
        for (text, expected) in rows {
            check(&ROUTE_HOST, text, expected);
        }
    }

    #[test]
    fn path_must_be_absolute_and_correctly_encoded() {
        let rows = [
            ("/", ""),
            ("/a%20b;c=d", ""),
            ("base", "should start with: /"),
            ("/a//b", "must not have empty segments"),
            ("/a b", "invalid path: '/a b' (characters outside of the reserved list of RFC 3986 found)"),
            ("/a?b", "invalid path: '/a?b' (characters outside of the reserved list of RFC 3986 found)"),
            ("/a%2", "invalid url-encoded value: '%2'"),
            ("/a%zzz", "invalid url-encoded value: '%zz'"),
        ];
        for (text, expected) in rows {
            check(&PATH, text, expected);
        }
    }

    #[test]
    fn path_of_a_route_must_be_normalised_or_a_valid_regex() {
        let rows = [
            ("/", ""),
            ("/a b", ""),
            ("/é", ""),
            (r"~/a/(?<id>\d+)$", ""),
            ("x", "should start with: / (fixed path) or ~/ (regex path)"),
            ("~x", "should start with: / (fixed path) or ~/ (regex path)"),
            ("x//", "must not have empty segments"),
            ("/a%zz", "invalid url-encoded value: '%zz'"),
            ("/a/../b", "non-normalized path, consider use '/b' instead"),
            ("/%61", "non-normalized path, consider use '/a' instead"),
        ];
        for (text, expected) in rows {
            check(&ROUTER_PATH, text, expected);
        }
        let error = (ROUTER_PATH.check)("~/a(").err().unwrap_or_default();
        assert!(error.starts_with("invalid regex: '/a(' (PCRE returned: "), "{error}");
    }

    #[test]
    fn invalid_names_tags_methods_headers_and_ip_ranges_have_kongs_errors() {
        check(&UTF8_NAME, "a.-_~日本", "");
        let text = "invalid value 'a b': the only accepted ascii characters are alphanumerics or ., -, _, and ~";
        check(&UTF8_NAME, "a b", text);
        check(&TAG, "a b é", "");
        let text = "invalid tag 'a,b': expected printable ascii (except `,` and `/`) or valid utf-8 sequences";
        check(&TAG, "a,b", text);
        check(&HTTP_METHOD, "PURGE", "");
        check(&HTTP_METHOD, "get", "invalid value: get");
        check(&HEADER_NAME, "", "no header name provided");
        let text = "bad header name 'a,b', allowed characters are A-Z, a-z, 0-9, '_', and '-'";
        check(&HEADER_NAME, "a,b", text);
        let text = "cannot contain 'host' header, which must be specified in the 'hosts' attribute";
        check(&ROUTE_HEADER_NAME, "HoSt", text);
        check(&IP_OR_CIDR, "10.0.0.0/8", "");
        check(&IP_OR_CIDR, "::1", "");
        check(&IP_OR_CIDR, "10.0.0.300", "invalid ip or cidr range: '10.0.0.300'");
    }
}
