//! Variables whose values the exchange supplies as text. They are computed only for formats of the access log that have
//! them, and when Lua code reads them.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use http::HeaderMap;
use http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};

/// The values of one line in addition to `AccessLine`, before escaping. `None`: the exchange has no such value.
#[derive(Debug, Default)]
pub struct LineValues {
    /// The user name in `Authorization: Basic`, whether or not a plugin has verified it.
    pub(crate) remote_user: Option<Vec<u8>>,
    /// The values of `LogFormat::values`.
    pub values: Vec<Option<Vec<u8>>>,
}

/// A variable, named after that of nginx. Names of headers, cookies and arguments are in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExchangeValue {
    Arg(Box<str>),
    Cookie(Box<str>),
    IsArgs,
    RequestBody,
    RequestCompletion,
    Connection,
    ConnectionRequests,
    Pipe,
    Http2,
    Https,
    ServerAddr,
    BinaryRemoteAddr,
    RealipRemoteAddr,
    RealipRemotePort,
    ProxyProtocolAddr,
    ProxyAddXForwardedFor,
    SslProtocol,
    SslCipher,
    SslServerName,
    SslSessionReused,
    SslClientVerify,
    /// A part of the client's certificate, by its name for `ClientCertificate::variable`.
    SslClientCertificate(&'static str),
    /// The header with this name that the gateway adds to the request to the upstream.
    UpstreamAdded(&'static str),
    ProxyHost,
    UpstreamHost,
    UpstreamScheme,
    UpstreamUri,
    UpstreamConnectTime,
    UpstreamHeaderTime,
    UpstreamResponseLength,
    UpstreamBytesSent,
    UpstreamBytesReceived,
    UpstreamHttp(Box<str>),
    UpstreamCookie(Box<str>),
    UpstreamCacheStatus,
    SentHttp(Box<str>),
    GzipRatio,
    /// A variable of `DeclaredVariables`.
    Declared(Box<str>),
}

/// The data that must be captured while an exchange is in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueNeeds {
    /// The requests to the upstream.
    pub(crate) tries: bool,
    pub request_body: bool,
    /// The headers that the gateway adds to the request to the upstream.
    pub added_headers: bool,
    /// The headers of the response as the upstream sent them.
    pub upstream_headers: bool,
    /// The headers of the response as the client received them.
    pub sent_headers: bool,
    /// The sizes of the response's body before filters and compression.
    pub body_sizes: bool,
}

const NAMES: &[(&str, ExchangeValue)] = &[
    ("is_args", ExchangeValue::IsArgs),
    ("request_body", ExchangeValue::RequestBody),
    ("request_completion", ExchangeValue::RequestCompletion),
    ("connection", ExchangeValue::Connection),
    ("connection_requests", ExchangeValue::ConnectionRequests),
    ("pipe", ExchangeValue::Pipe),
    ("http2", ExchangeValue::Http2),
    ("https", ExchangeValue::Https),
    ("server_addr", ExchangeValue::ServerAddr),
    ("binary_remote_addr", ExchangeValue::BinaryRemoteAddr),
    ("realip_remote_addr", ExchangeValue::RealipRemoteAddr),
    ("realip_remote_port", ExchangeValue::RealipRemotePort),
    ("proxy_protocol_addr", ExchangeValue::ProxyProtocolAddr),
    ("proxy_add_x_forwarded_for", ExchangeValue::ProxyAddXForwardedFor),
    ("ssl_protocol", ExchangeValue::SslProtocol),
    ("ssl_cipher", ExchangeValue::SslCipher),
    ("ssl_server_name", ExchangeValue::SslServerName),
    ("ssl_session_reused", ExchangeValue::SslSessionReused),
    ("ssl_client_verify", ExchangeValue::SslClientVerify),
    ("ssl_client_cert", ExchangeValue::SslClientCertificate("cert")),
    ("ssl_client_escaped_cert", ExchangeValue::SslClientCertificate("escaped_cert")),
    ("ssl_client_raw_cert", ExchangeValue::SslClientCertificate("raw_cert")),
    ("ssl_client_fingerprint", ExchangeValue::SslClientCertificate("fingerprint")),
    ("ssl_client_serial", ExchangeValue::SslClientCertificate("serial")),
    ("ssl_client_s_dn", ExchangeValue::SslClientCertificate("s_dn")),
    ("ssl_client_s_dn_legacy", ExchangeValue::SslClientCertificate("s_dn_legacy")),
    ("ssl_client_i_dn", ExchangeValue::SslClientCertificate("i_dn")),
    ("ssl_client_i_dn_legacy", ExchangeValue::SslClientCertificate("i_dn_legacy")),
    ("ssl_client_v_start", ExchangeValue::SslClientCertificate("v_start")),
    ("ssl_client_v_end", ExchangeValue::SslClientCertificate("v_end")),
    ("ssl_client_v_remain", ExchangeValue::SslClientCertificate("v_remain")),
    ("upstream_x_forwarded_for", ExchangeValue::UpstreamAdded("x-forwarded-for")),
    ("upstream_x_forwarded_proto", ExchangeValue::UpstreamAdded("x-forwarded-proto")),
    ("upstream_x_forwarded_host", ExchangeValue::UpstreamAdded("x-forwarded-host")),
    ("upstream_x_forwarded_port", ExchangeValue::UpstreamAdded("x-forwarded-port")),
    ("upstream_x_forwarded_path", ExchangeValue::UpstreamAdded("x-forwarded-path")),
    ("upstream_x_forwarded_prefix", ExchangeValue::UpstreamAdded("x-forwarded-prefix")),
    ("upstream_via", ExchangeValue::UpstreamAdded("via")),
    ("proxy_host", ExchangeValue::ProxyHost),
    ("upstream_host", ExchangeValue::UpstreamHost),
    ("upstream_scheme", ExchangeValue::UpstreamScheme),
    ("upstream_uri", ExchangeValue::UpstreamUri),
    ("upstream_connect_time", ExchangeValue::UpstreamConnectTime),
    ("upstream_header_time", ExchangeValue::UpstreamHeaderTime),
    ("upstream_response_length", ExchangeValue::UpstreamResponseLength),
    ("upstream_bytes_sent", ExchangeValue::UpstreamBytesSent),
    ("upstream_bytes_received", ExchangeValue::UpstreamBytesReceived),
    ("upstream_cache_status", ExchangeValue::UpstreamCacheStatus),
    ("gzip_ratio", ExchangeValue::GzipRatio),
];

/// Returns the variable for the name of a header, a cookie or an argument.
type Family = fn(Box<str>) -> ExchangeValue;

/// The variables whose name is a prefix and the name of a header, a cookie or an argument.
const PREFIXES: &[(&str, Family)] = &[
    ("arg_", ExchangeValue::Arg),
    ("cookie_", ExchangeValue::Cookie),
    ("sent_http_", ExchangeValue::SentHttp),
    ("upstream_http_", ExchangeValue::UpstreamHttp),
    ("upstream_cookie_", ExchangeValue::UpstreamCookie),
];

/// Decodes base64 as leniently as nginx does. The caller removes the padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::RequireNone),
);

impl LineValues {
    /// Returns the values of a line that has only the user of a request; `None` if there is no user.
    pub fn of_user(request: &HeaderMap) -> Option<Box<Self>> {
        let user = basic_user(request.get(AUTHORIZATION)?.as_bytes())?;
        Some(Box::new(Self { remote_user: Some(user), values: Vec::new() }))
    }
}

impl ExchangeValue {
    /// Returns the variable with this lower-case name.
    pub(super) fn named(name: &str) -> Option<Self> {
        let exact = NAMES.iter().find(|(known, _)| *known == name).map(|(_, value)| value.clone());
        exact.or_else(|| {
            let rest = |prefix: &str| name.strip_prefix(prefix).filter(|rest| !rest.is_empty());
            PREFIXES.iter().find_map(|(prefix, family)| Some(family(rest(prefix)?.into())))
        })
    }

    /// Returns the variables whose names do not contain that of a header, a cookie or an argument.
    pub fn with_fixed_names() -> impl Iterator<Item = &'static Self> {
        NAMES.iter().map(|(_, value)| value)
    }

    /// Returns the names of all variables, for error messages.
    pub(super) fn names() -> impl Iterator<Item = String> {
        let families = PREFIXES.iter().map(|(prefix, _)| format!("{prefix}NAME"));
        NAMES.iter().map(|(name, _)| (*name).to_owned()).chain(families)
    }
}

impl ValueNeeds {
    pub(super) fn of(values: &[ExchangeValue]) -> Self {
        let mut needs = Self::default();
        for value in values {
            match value {
                ExchangeValue::RequestBody => (needs.tries, needs.request_body) = (true, true),
                ExchangeValue::UpstreamAdded(_) => (needs.tries, needs.added_headers) = (true, true),
                ExchangeValue::ProxyHost
                | ExchangeValue::UpstreamHost
                | ExchangeValue::UpstreamScheme
                | ExchangeValue::UpstreamConnectTime
                | ExchangeValue::UpstreamHeaderTime
                | ExchangeValue::UpstreamBytesSent => needs.tries = true,
                ExchangeValue::UpstreamResponseLength | ExchangeValue::UpstreamBytesReceived => {
                    needs.tries = true;
                    needs.upstream_headers = true;
                    needs.body_sizes = true;
                }
                ExchangeValue::UpstreamHttp(_) | ExchangeValue::UpstreamCookie(_) => {
                    needs.tries = true;
                    needs.upstream_headers = true;
                }
                ExchangeValue::UpstreamCacheStatus | ExchangeValue::SentHttp(_) => needs.sent_headers = true,
                ExchangeValue::GzipRatio => needs.body_sizes = true,
                ExchangeValue::Arg(_)
                | ExchangeValue::Cookie(_)
                | ExchangeValue::IsArgs
                | ExchangeValue::Connection
                | ExchangeValue::ConnectionRequests
                | ExchangeValue::Pipe
                | ExchangeValue::Http2
                | ExchangeValue::Https
                | ExchangeValue::ServerAddr
                | ExchangeValue::BinaryRemoteAddr
                | ExchangeValue::Declared(_)
                | ExchangeValue::RealipRemoteAddr
                | ExchangeValue::RealipRemotePort
                | ExchangeValue::ProxyProtocolAddr
                | ExchangeValue::ProxyAddXForwardedFor
                | ExchangeValue::SslProtocol
                | ExchangeValue::SslCipher
                | ExchangeValue::SslServerName
                | ExchangeValue::SslSessionReused
                | ExchangeValue::SslClientVerify
                | ExchangeValue::SslClientCertificate(_)
                | ExchangeValue::RequestCompletion
                | ExchangeValue::UpstreamUri => {}
            }
        }
        needs
    }
}

/// Returns the values of all headers with this lower-case name as one list. As in the names of nginx's variables, `-` and
/// `_` are equal.
pub fn joined_header(headers: &HeaderMap, name: &str) -> Option<Vec<u8>> {
    let unified = |byte: u8| if byte == b'_' { b'-' } else { byte };
    let named = headers.iter().filter(|(other, _)| other.as_str().bytes().map(unified).eq(name.bytes().map(unified)));
    let values: Vec<_> = named.map(|(_, value)| value.as_bytes()).collect();
    (!values.is_empty()).then(|| values.join(if name == "cookie" { &b"; "[..] } else { b", " }))
}

/// Returns the value of `$arg_NAME`.
pub fn query_argument(query: &[u8], name: &str) -> Option<Vec<u8>> {
    pair_value(query.split(|byte| *byte == b'&'), name)
}

/// Returns the value of `$cookie_NAME`.
pub fn request_cookie(request: &HeaderMap, name: &str) -> Option<Vec<u8>> {
    pair_value(request.get_all(COOKIE).iter().flat_map(|field| field.as_bytes().split(|byte| *byte == b';')), name)
}

/// Returns the value of `$upstream_cookie_NAME`.
pub fn response_cookie(response: &HeaderMap, name: &str) -> Option<Vec<u8>> {
    let fields = response.get_all(SET_COOKIE).iter();
    pair_value(fields.filter_map(|field| field.as_bytes().split(|byte| *byte == b';').next()), name)
}

/// Returns the value of the first of the pairs `name=value` that has this name, in any letter case. It is not decoded.
fn pair_value<'a>(mut pairs: impl Iterator<Item = &'a [u8]>, name: &str) -> Option<Vec<u8>> {
    pairs.find_map(|pair| {
        let (found, value) = pair.split_at(pair.iter().position(|byte| *byte == b'=')?);
        found.trim_ascii().eq_ignore_ascii_case(name.as_bytes()).then(|| value[1..].trim_ascii_start().to_vec())
    })
}

/// Returns the user name in a value of `Authorization`. Credentials without a colon have none: they may be a token.
pub fn basic_user(authorization: &[u8]) -> Option<Vec<u8>> {
    let (scheme, encoded) = authorization.split_at_checked("Basic ".len())?;
    if !scheme.eq_ignore_ascii_case(b"Basic ") {
        return None;
    }
    let decoded = BASE64.decode(encoded.trim_ascii_start().split(|byte| *byte == b'=').next()?).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':').filter(|colon| *colon > 0)?;
    Some(decoded[..colon].to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_is_the_text_before_the_first_colon() {
        for (authorization, user) in [
            ("Basic YWw6cDpx", Some("al")),
            ("bASIC   YWw6cA", Some("al")),
            ("Basic YWw6cA=====", Some("al")),
            ("Basic YWw6", Some("al")),
            ("Basic dG9rZW4=", None),
            ("Basic OnA=", None),
            ("Basic !", None),
            ("Basic", None),
            ("Bearer YWw6cA==", None),
        ] {
            assert_eq!(basic_user(authorization.as_bytes()).as_deref(), user.map(str::as_bytes), "{authorization}");
        }
    }
}
