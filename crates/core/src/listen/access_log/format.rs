//! The format of access log lines: text with variables, as in nginx's directive `log_format`.

use std::sync::Arc;

use http::HeaderName;

use crate::listen::access_log::stream_format;
use crate::listen::access_log::values::{ExchangeValue, ValueNeeds};
use crate::listen::access_log::variable::{DeclaredVariables, LineVariable, NginxVariable};
use crate::listen::directive;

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
    /// The variables that the operator declared, whether or not the format shows them.
    pub declared: DeclaredVariables,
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
    Variable(LineVariable),
    /// The value of a request header: its position in `LogFormat::headers`.
    Header(usize),
    /// A value that the exchange supplies as text: its position in `LogFormat::values`.
    Value(usize),
}

/// Kong's default format.
impl Default for LogFormat {
    fn default() -> Self {
        Self::parse_with("kong", DeclaredVariables::default())
            .unwrap_or_else(|_| Self::of_parts(ParsedParts::default(), Escaping::Default))
    }
}

impl LogFormat {
    /// Parses `json`, `combined`, `kong`, or text with variables. The error names an unknown variable.
    pub fn parse_with(text: &str, declared: DeclaredVariables) -> Result<Self, String> {
        let (text, escaping) = match text {
            "" | "kong" | "kong_log_format" => (KONG, Escaping::Default),
            "combined" => (COMBINED, Escaping::Default),
            "json" => (JSON, Escaping::Json),
            // A line that begins as a JSON object needs the escaping of JSON.
            _ if text.starts_with('{') => (text, Escaping::Json),
            _ => (text, Escaping::Default),
        };
        Self::parse_texts(ParsedParts { declared, ..ParsedParts::default() }, [text], escaping)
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
    pub fn parse_directive_with(arguments: &str, declared: DeclaredVariables) -> Result<(String, Self), String> {
        Self::parse_arguments(ParsedParts { declared, ..ParsedParts::default() }, arguments)
    }

    /// As `parse_directive_with`, with the variables of streams.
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

    fn parse_texts<'a>(
        mut parsed: ParsedParts,
        texts: impl IntoIterator<Item = &'a str>,
        escaping: Escaping,
    ) -> Result<Self, String> {
        texts.into_iter().try_for_each(|text| parsed.add_text(text))?;
        Ok(Self::of_parts(parsed, escaping))
    }

    fn of_parts(ParsedParts { parts, headers, values, declared, .. }: ParsedParts, escaping: Escaping) -> Self {
        let variables = || {
            parts.iter().filter_map(|part| match part {
                Part::Variable(variable) => Some(*variable),
                Part::Text(_) | Part::Header(_) | Part::Value(_) => None,
            })
        };
        let needs = ValueNeeds::of(&values);
        let has_details = !headers.is_empty() || !values.is_empty() || variables().any(LineVariable::needs_details);
        let has_tries = needs.tries
            || variables().any(|variable| {
                matches!(
                    variable,
                    LineVariable::UpstreamAddr | LineVariable::UpstreamStatus | LineVariable::UpstreamResponseTime
                )
            });
        let has_remote_user = variables().any(|variable| variable == LineVariable::RemoteUser);
        let parts = parts.into();
        let headers = headers.into();
        let values = values.into();
        Self { parts, escaping, headers, has_details, has_tries, has_remote_user, values, needs, declared }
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
    declared: DeclaredVariables,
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
            let declared = || self.declared.initial(variable).map(|_| ExchangeValue::Declared(variable.into()));
            let variable = NginxVariable::named(variable).or_else(|| declared().map(NginxVariable::Value));
            let part = self.part(variable.ok_or_else(|| unknown_variable(name))?);
            self.parts.push(part);
            if !rest.is_empty() {
                self.parts.push(Part::Text(rest.into()));
            }
        }
        Ok(())
    }

    fn part(&mut self, variable: NginxVariable) -> Part {
        match variable {
            NginxVariable::Line(variable) => Part::Variable(variable),
            NginxVariable::Constant(text) => Part::Text(text().into()),
            NginxVariable::Value(value) => {
                self.values.push(value);
                Part::Value(self.values.len() - 1)
            }
            NginxVariable::Header(name) => {
                self.headers.push(name);
                Part::Header(self.headers.len() - 1)
            }
        }
    }
}

fn unknown_variable(name: &str) -> String {
    format!("unknown variable '${name}'. These exist: ${}", NginxVariable::names().collect::<Vec<_>>().join(", $"))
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
    fn declared_variables_can_be_shown() {
        let declared = DeclaredVariables::parse("$tenant none").unwrap();
        let format = LogFormat::parse_with("$tenant", declared).unwrap();
        assert_eq!(*format.values, [ExchangeValue::Declared("tenant".into())]);
        assert!(LogFormat::parse("$tenant").is_err());
    }

    #[test]
    fn directives_have_a_name_and_texts() {
        let (name, format) = LogFormat::parse_directive(r#"short escape=json '$status ' "${http_x_a}b";"#).unwrap();
        let expected =
            [Part::Variable(LineVariable::Status), Part::Text(" ".into()), Part::Header(0), Part::Text("b".into())];
        assert_eq!((name.as_str(), format.escaping, &*format.parts), ("short", Escaping::Json, &expected[..]));
        for text in ["short", "short escape=json", "short '$status", "short escape=x '$status'", "short '$nothing'"] {
            assert!(LogFormat::parse_directive(text).is_err(), "{text}");
        }
    }
}
