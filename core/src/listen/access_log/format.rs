//! The format of access log lines: text with variables, as in nginx's directive `log_format`.

use std::sync::Arc;

use http::HeaderName;

use crate::listen::access_log::stream_format;
use crate::listen::access_log::values::{ExchangeValue, ValueNeeds};
use crate::listen::directive;
use crate::version::VERSION;

/// Kong's default format.
const KONG: &str = r#"$remote_addr - $remote_user [$time_local] "$request" $status $body_bytes_sent "$http_referer" "$http_user_agent" kong_request_id: "$kong_request_id""#;
/// nginx's predefined format `combined`.
const COMBINED: &str = r#"$remote_addr - $remote_user [$time_local] "$request" $status $body_bytes_sent "$http_referer" "$http_user_agent""#;
/// The format `json`: one object per line.
const JSON: &str = concat!(
    r#"{"time":"$time_iso8601","client_ip":"$remote_addr","method":"$request_method","scheme":"$scheme","#,
    r#""host":"$host","uri":"$request_uri","protocol":"$server_protocol","status":$status,"#,
    r#""request_time":$request_time,"request_bytes":$request_length,"response_bytes":$bytes_sent,"#,
    r#""upstream":"$upstream_addr","upstream_status":"$upstream_status","#,
    r#""upstream_time":"$upstream_response_time","route":"$route_name","service":"$service_name","#,
    r#""consumer":"$consumer","referer":"$http_referer","user_agent":"$http_user_agent","#,
    r#""request_id":"$kong_request_id","trace_id":"$trace_id"}"#
);

/// A parsed format; clones share its parts.
#[derive(Clone, Debug)]
pub struct LogFormat {
    pub(super) parts: Arc<[Part]>,
    pub(super) escaping: Escaping,
    /// The headers whose values `AccessDetails::headers` has, in this order.
    pub headers: Arc<[HeaderName]>,
    /// Whether lines need `AccessLine::details`.
    pub has_details: bool,
    /// Whether the details need the tries.
    pub has_tries: bool,
    /// Whether lines need `LineValues::remote_user`.
    pub has_remote_user: bool,
    /// The variables whose values `LineValues::values` has, in this order.
    pub values: Arc<[ExchangeValue]>,
    /// The data that must be captured for `values`.
    pub needs: ValueNeeds,
}

/// How text from clients is escaped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Escaping {
    /// Quotes, backslashes, control characters and non-ASCII bytes as `\xXX`. Missing values are `-`.
    Default,
    /// As in JSON strings. Missing values are empty.
    Json,
    /// Not at all. Missing values are empty.
    None,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Text(Box<str>),
    Variable(Variable),
    /// The value of a request header: its position in `LogFormat::headers`.
    Header(usize),
    /// A value that the exchange supplies as text: its position in `LogFormat::values`.
    Value(usize),
}

/// The variables whose values are fields of `AccessLine`, and the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variable {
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
const VARIABLES: &[(&str, Variable)] = &[
    ("remote_addr", Variable::RemoteAddr),
    ("remote_port", Variable::RemotePort),
    ("remote_user", Variable::RemoteUser),
    ("time_local", Variable::TimeLocal),
    ("time_iso8601", Variable::TimeIso8601),
    ("msec", Variable::Msec),
    ("request", Variable::Request),
    ("request_method", Variable::RequestMethod),
    ("request_uri", Variable::RequestUri),
    ("uri", Variable::Uri),
    ("document_uri", Variable::Uri),
    ("args", Variable::Args),
    ("query_string", Variable::Args),
    ("server_protocol", Variable::ServerProtocol),
    ("scheme", Variable::Scheme),
    ("host", Variable::Host),
    ("server_port", Variable::ServerPort),
    ("status", Variable::Status),
    ("body_bytes_sent", Variable::BodyBytesSent),
    ("bytes_sent", Variable::BytesSent),
    ("request_length", Variable::RequestLength),
    ("request_time", Variable::RequestTime),
    ("upstream_addr", Variable::UpstreamAddr),
    ("upstream_status", Variable::UpstreamStatus),
    ("upstream_response_time", Variable::UpstreamResponseTime),
    ("http_referer", Variable::Referer),
    ("http_user_agent", Variable::UserAgent),
    ("kong_request_id", Variable::RequestId),
    ("request_id", Variable::RequestId),
    ("trace_id", Variable::TraceId),
    ("route_name", Variable::RouteName),
    ("service_name", Variable::ServiceName),
    ("consumer", Variable::Consumer),
];

/// Returns the value of a variable that is the same in all lines.
type Constant = fn() -> String;

/// The variables that are the same in all lines. `kong` is the name of the server in Kong's nginx configuration.
const CONSTANTS: &[(&str, Constant)] = &[
    ("hostname", hostname),
    ("pid", || std::process::id().to_string()),
    ("server_name", || "kong".to_owned()),
    ("nginx_version", || VERSION.to_owned()),
];

/// Kong's default format.
impl Default for LogFormat {
    fn default() -> Self {
        let mut format = Self::of_parts(ParsedParts::default(), Escaping::Default);
        if let Ok(default) = Self::parse_text(KONG, Escaping::Default) {
            format = default;
        }
        format
    }
}

impl LogFormat {
    /// Parses `json`, `combined`, `kong`, or text with variables. The error names an unknown variable.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "" | "kong" | "kong_log_format" => Self::parse_text(KONG, Escaping::Default),
            "combined" => Self::parse_text(COMBINED, Escaping::Default),
            "json" => Self::parse_text(JSON, Escaping::Json),
            // A line that begins as a JSON object needs the escaping of JSON.
            _ if text.starts_with('{') => Self::parse_text(text, Escaping::Json),
            _ => Self::parse_text(text, Escaping::Default),
        }
    }

    /// Parses a format of the access log of streams: `basic`, `json`, or text with variables.
    pub fn parse_for_streams(text: &str) -> Result<Self, String> {
        let text = match text {
            "basic" => stream_format::BASIC,
            "json" => stream_format::JSON,
            text => text,
        };
        let escaping = if text.starts_with('{') { Escaping::Json } else { Escaping::Default };
        Self::parse_texts(ParsedParts::for_streams(), [text], escaping)
    }

    /// Parses the arguments of nginx's directive `log_format` and returns the name and the format. They are a name,
    /// optionally `escape=default`, `escape=json` or `escape=none`, and one or more texts.
    pub fn parse_directive(arguments: &str) -> Result<(String, Self), String> {
        Self::parse_arguments(ParsedParts::default(), arguments)
    }

    /// As `parse_directive`, with the variables of streams.
    pub fn parse_directive_for_streams(arguments: &str) -> Result<(String, Self), String> {
        Self::parse_arguments(ParsedParts::for_streams(), arguments)
    }

    fn parse_arguments(parsed: ParsedParts, arguments: &str) -> Result<(String, Self), String> {
        let words = directive::arguments(arguments)?;
        let (name, rest) = words.split_first().ok_or("it has no text")?;
        let (escaping, texts) = match rest.first().and_then(|first| first.strip_prefix("escape=")) {
            None => (Escaping::Default, rest),
            Some("default") => (Escaping::Default, &rest[1..]),
            Some("json") => (Escaping::Json, &rest[1..]),
            Some("none") => (Escaping::None, &rest[1..]),
            Some(other) => return Err(format!("unknown escaping '{other}'")),
        };
        if texts.is_empty() {
            return Err("it has no text".to_owned());
        }
        // The end of a text also ends the name of a variable.
        Ok((name.clone(), Self::parse_texts(parsed, texts.iter().map(String::as_str), escaping)?))
    }

    fn parse_text(text: &str, escaping: Escaping) -> Result<Self, String> {
        Self::parse_texts(ParsedParts::default(), [text], escaping)
    }

    fn parse_texts<'a>(
        mut parsed: ParsedParts,
        texts: impl IntoIterator<Item = &'a str>,
        escaping: Escaping,
    ) -> Result<Self, String> {
        texts.into_iter().try_for_each(|text| parsed.add_text(text))?;
        Ok(Self::of_parts(parsed, escaping))
    }

    fn of_parts(ParsedParts { parts, headers, values, .. }: ParsedParts, escaping: Escaping) -> Self {
        let variables = || {
            parts.iter().filter_map(|part| match part {
                Part::Variable(variable) => Some(*variable),
                Part::Text(_) | Part::Header(_) | Part::Value(_) => None,
            })
        };
        let needs = ValueNeeds::of(&values);
        let has_details = !headers.is_empty() || !values.is_empty() || variables().any(Variable::needs_details);
        let has_tries = needs.tries
            || variables().any(|variable| {
                matches!(variable, Variable::UpstreamAddr | Variable::UpstreamStatus | Variable::UpstreamResponseTime)
            });
        let has_remote_user = variables().any(|variable| variable == Variable::RemoteUser);
        let (parts, headers, values) = (parts.into(), headers.into(), values.into());
        Self { parts, escaping, headers, has_details, has_tries, has_remote_user, values, needs }
    }
}

/// The parts of a format while it is parsed, with the lists to which their positions refer.
#[derive(Default)]
struct ParsedParts {
    parts: Vec<Part>,
    headers: Vec<HeaderName>,
    values: Vec<ExchangeValue>,
    /// Whether the format has the variables of streams.
    is_for_streams: bool,
}

impl ParsedParts {
    fn for_streams() -> Self {
        Self { is_for_streams: true, ..Self::default() }
    }

    fn add_text(&mut self, text: &str) -> Result<(), String> {
        let mut pieces = text.split('$');
        self.parts.extend(pieces.next().filter(|first| !first.is_empty()).map(|first| Part::Text(first.into())));
        for piece in pieces {
            let (name, rest) = match piece.strip_prefix('{') {
                Some(braced) => braced.split_once('}').ok_or_else(|| format!("'${piece}' lacks a closing brace"))?,
                None => {
                    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
                    piece.split_at(piece.find(|c| !is_name(c)).unwrap_or(piece.len()))
                }
            };
            let lower = name.to_ascii_lowercase();
            let variable = if self.is_for_streams { stream_format::request_variable(&lower)? } else { lower.as_str() };
            let part = self.variable(variable).ok_or_else(|| unknown_variable(name))?;
            self.parts.push(part);
            if !rest.is_empty() {
                self.parts.push(Part::Text(rest.into()));
            }
        }
        Ok(())
    }

    fn variable(&mut self, name: &str) -> Option<Part> {
        if let Some((_, variable)) = VARIABLES.iter().find(|(known, _)| *known == name) {
            return Some(Part::Variable(*variable));
        }
        if let Some((_, text)) = CONSTANTS.iter().find(|(known, _)| *known == name) {
            return Some(Part::Text(text().into()));
        }
        if let Some(value) = ExchangeValue::named(name) {
            self.values.push(value);
            return Some(Part::Value(self.values.len() - 1));
        }
        let is_header = matches!(name, "content_type" | "content_length");
        let header = if is_header { name } else { name.strip_prefix("http_")? };
        self.headers.push(HeaderName::try_from(header.replace('_', "-")).ok()?);
        Some(Part::Header(self.headers.len() - 1))
    }
}

fn unknown_variable(name: &str) -> String {
    let known = VARIABLES.iter().map(|(name, _)| (*name).to_owned());
    let known = known.chain(CONSTANTS.iter().map(|(name, _)| (*name).to_owned())).chain(ExchangeValue::names());
    format!(
        "unknown variable '${name}'. These exist: $http_NAME, $content_type, $content_length, ${}",
        known.collect::<Vec<_>>().join(", $")
    )
}

fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
    name.map_or_else(|_| "localhost".to_owned(), |name| name.trim().to_ascii_lowercase())
}

impl Variable {
    /// Whether the value is in `AccessLine::details`.
    fn needs_details(self) -> bool {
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
    fn only_some_formats_need_details() {
        let needs = |text: &str| LogFormat::parse(text).unwrap().has_details;
        assert_eq!(
            ["", "combined", "$status", "json", "$request_time", "$http_x_a"].map(needs),
            [false, false, false, true, true, true]
        );
    }

    #[test]
    fn only_formats_with_a_variable_need_its_data() {
        let needs = |text: &str| LogFormat::parse(text).unwrap().needs;
        for text in ["", "json", "$cookie_a $arg_b $ssl_cipher $pid $connection $ssl_client_s_dn $request_completion"] {
            assert_eq!(needs(text), ValueNeeds::default(), "{text}");
        }
        assert_eq!(needs("$sent_http_a"), ValueNeeds { sent_headers: true, ..ValueNeeds::default() });
        assert!(!LogFormat::parse("$hostname $pid $remote_user").unwrap().has_details);
    }

    #[test]
    fn directives_have_a_name_and_texts() {
        let (name, format) = LogFormat::parse_directive(r#"short escape=json '$status ' "${http_x_a}b";"#).unwrap();
        let expected =
            [Part::Variable(Variable::Status), Part::Text(" ".into()), Part::Header(0), Part::Text("b".into())];
        assert_eq!((name.as_str(), format.escaping, &*format.parts), ("short", Escaping::Json, &expected[..]));
        for text in ["short", "short escape=json", "short '$status", "short escape=x '$status'", "short '$nothing'"] {
            assert!(LogFormat::parse_directive(text).is_err(), "{text}");
        }
    }
}
