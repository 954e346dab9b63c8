//! The table of nginx's variables, which formats of the access log show and Lua code reads as `ngx.var`.

use std::sync::Arc;

use http::HeaderName;
use tidegate_base::version::VERSION;

use crate::listen::access_log::values::ExchangeValue;
use crate::listen::directive;

/// A variable, by the source of its value.
#[derive(Clone, Debug)]
pub enum NginxVariable {
    Line(LineVariable),
    Constant(ConstantVariable),
    Value(ExchangeValue),
    /// The values of a request header.
    Header(HeaderName),
}

/// The variables that the operator declared with `nginx_proxy_set`: their lower-case names and initial values. Lua code
/// sets them.
#[derive(Clone, Debug, Default)]
pub struct DeclaredVariables(Arc<[(Box<str>, Box<str>)]>);

/// The variables whose values are fields of `AccessLine`, and the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineVariable {
    RemoteAddr,
    RemotePort,
    RemoteUser,
    TimeLocal,
    TimeIso8601,
    Msec,
    Request,
    RequestMethod,
    RequestUri,
    Uri,
    Args,
    ServerProtocol,
    Scheme,
    Host,
    ServerPort,
    Status,
    BodyBytesSent,
    BytesSent,
    RequestLength,
    RequestTime,
    UpstreamAddr,
    UpstreamStatus,
    UpstreamResponseTime,
    Referer,
    UserAgent,
    RequestId,
    TraceId,
    RouteName,
    ServiceName,
    Consumer,
}

/// Names of the variables. `http_NAME` is a request header.
const VARIABLES: &[(&str, LineVariable)] = &[
    ("remote_addr", LineVariable::RemoteAddr),
    ("remote_port", LineVariable::RemotePort),
    ("remote_user", LineVariable::RemoteUser),
    ("time_local", LineVariable::TimeLocal),
    ("time_iso8601", LineVariable::TimeIso8601),
    ("msec", LineVariable::Msec),
    ("request", LineVariable::Request),
    ("request_method", LineVariable::RequestMethod),
    ("request_uri", LineVariable::RequestUri),
    ("uri", LineVariable::Uri),
    ("document_uri", LineVariable::Uri),
    ("args", LineVariable::Args),
    ("query_string", LineVariable::Args),
    ("server_protocol", LineVariable::ServerProtocol),
    ("scheme", LineVariable::Scheme),
    ("host", LineVariable::Host),
    ("server_port", LineVariable::ServerPort),
    ("status", LineVariable::Status),
    ("body_bytes_sent", LineVariable::BodyBytesSent),
    ("bytes_sent", LineVariable::BytesSent),
    ("request_length", LineVariable::RequestLength),
    ("request_time", LineVariable::RequestTime),
    ("upstream_addr", LineVariable::UpstreamAddr),
    ("upstream_status", LineVariable::UpstreamStatus),
    ("upstream_response_time", LineVariable::UpstreamResponseTime),
    ("http_referer", LineVariable::Referer),
    ("http_user_agent", LineVariable::UserAgent),
    ("kong_request_id", LineVariable::RequestId),
    ("request_id", LineVariable::RequestId),
    ("trace_id", LineVariable::TraceId),
    ("route_name", LineVariable::RouteName),
    ("service_name", LineVariable::ServiceName),
    ("consumer", LineVariable::Consumer),
];

/// Returns the value of a variable that is the same in all lines.
pub type ConstantVariable = fn() -> String;

/// The variables that are the same in all lines. `kong` is the name of the server in Kong's nginx configuration.
const CONSTANTS: &[(&str, ConstantVariable)] = &[
    ("hostname", hostname),
    ("pid", || std::process::id().to_string()),
    ("server_name", || "kong".to_owned()),
    ("nginx_version", || VERSION.to_owned()),
];

impl NginxVariable {
    /// Returns the variable with this lower-case name.
    pub fn named(name: &str) -> Option<Self> {
        if let Some((_, variable)) = VARIABLES.iter().find(|(known, _)| *known == name) {
            return Some(Self::Line(*variable));
        }
        if let Some((_, text)) = CONSTANTS.iter().find(|(known, _)| *known == name) {
            return Some(Self::Constant(*text));
        }
        let is_header = matches!(name, "content_type" | "content_length");
        match if is_header { Some(name) } else { name.strip_prefix("http_") } {
            Some(header) => HeaderName::try_from(header.replace('_', "-")).ok().map(Self::Header),
            None => ExchangeValue::named(name).map(Self::Value),
        }
    }

    /// Returns the names of all variables, for error messages.
    pub(super) fn names() -> impl Iterator<Item = String> {
        let headers = ["http_NAME", "content_type", "content_length"].into_iter();
        let fixed = VARIABLES.iter().map(|(name, _)| *name).chain(CONSTANTS.iter().map(|(name, _)| *name));
        headers.chain(fixed).map(str::to_owned).chain(ExchangeValue::names())
    }
}

impl DeclaredVariables {
    /// Parses the arguments of directives `set`, which commas separate: `$tenant none, $secret ""`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let declaration = |text: &str| match &directive::arguments(text)?[..] {
            [name, initial] if name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') => {
                Ok((name.to_ascii_lowercase().into(), initial.as_str().into()))
            }
            _ => Err(format!("expected a variable and its initial value, as in $tenant \"\", not '${text}'")),
        };
        let text = text.trim().strip_prefix('$').ok_or_else(|| format!("'{text}' does not begin with a $variable"))?;
        text.split(", $").map(declaration).collect::<Result<_, String>>().map(Self)
    }

    /// Returns the initial value of the variable with this lower-case name; `None` if it is not declared.
    pub fn initial(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|(declared, _)| **declared == *name).map(|(_, initial)| &**initial)
    }
}

fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
    name.map_or_else(|_| "localhost".to_owned(), |name| name.trim().to_ascii_lowercase())
}

impl LineVariable {
    /// Whether the value is in `AccessLine::details`.
    pub(super) fn needs_details(self) -> bool {
        match self {
            Self::RemoteAddr
            | Self::RemoteUser
            | Self::TimeLocal
            | Self::TimeIso8601
            | Self::Msec
            | Self::Request
            | Self::RequestMethod
            | Self::RequestUri
            | Self::Uri
            | Self::Args
            | Self::ServerProtocol
            | Self::Status
            | Self::BodyBytesSent
            | Self::Referer
            | Self::UserAgent
            | Self::RequestId => false,
            Self::RemotePort
            | Self::Scheme
            | Self::Host
            | Self::ServerPort
            | Self::BytesSent
            | Self::RequestLength
            | Self::RequestTime
            | Self::UpstreamAddr
            | Self::UpstreamStatus
            | Self::UpstreamResponseTime
            | Self::TraceId
            | Self::RouteName
            | Self::ServiceName
            | Self::Consumer => true,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn declarations_have_a_name_and_a_value() {
        let declared = DeclaredVariables::parse("$Tenant none, $secret '', $b \"x, y\"").unwrap();
        let initial = ["tenant", "secret", "b", "c"].map(|name| declared.initial(name));
        assert_eq!(initial, [Some("none"), Some(""), Some("x, y"), None]);
        for text in ["tenant none", "$tenant", "$a-b c", "$a 'b"] {
            assert!(DeclaredVariables::parse(text).is_err(), "{text}");
        }
    }
}
