//! Writes access log lines in their format.
//!
//! Text from clients is escaped as in nginx, so that no request can forge a log line.

use std::io::Write;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::Version;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::listen::access_log::format::{Escaping, LogFormat, Part};
use crate::listen::access_log::line::{AccessDetails, BorrowedLine, UpstreamTry};
use crate::listen::access_log::values::LineValues;
use crate::listen::access_log::variable::LineVariable;
use crate::listen::address_text::write_address;

/// Formatter of log lines. Caches the formatted time, because most lines fall into the same second as the line before.
#[derive(Debug)]
pub(super) struct Formatter {
    format: LogFormat,
    zone: TimeZone,
    /// The second for which the stamps were formatted.
    second: Range<SystemTime>,
    /// The time as `$time_local` and `$time_iso8601`.
    stamps: [String; 2],
}

impl Formatter {
    pub(super) fn new(format: LogFormat, zone: TimeZone) -> Self {
        Self { format, zone, second: UNIX_EPOCH..UNIX_EPOCH, stamps: Default::default() }
    }

    /// Appends a line and a newline.
    pub(super) fn append(&mut self, out: &mut Vec<u8>, line: &BorrowedLine<'_>, more: Option<&LineValues>) {
        if !self.second.contains(&line.time) {
            self.update_stamps(line.time);
        }
        let escaping = self.format.escaping;
        for part in &*self.format.parts {
            let mut values = ValueWriter { out: &mut *out, escaping };
            match part {
                Part::Text(text) => out.extend_from_slice(text.as_bytes()),
                Part::Variable(variable) => self.append_variable(*variable, line, more, &mut values),
                Part::Value(position) => values.text(more.and_then(|more| more.values.get(*position)?.as_deref())),
                Part::Header(position) => {
                    let value = line.details.and_then(|details| details.headers.get(*position)?.as_ref());
                    values.text(value.map(|value| value.as_bytes()));
                }
            }
        }
        out.push(b'\n');
    }

    fn append_variable(
        &self,
        variable: LineVariable,
        line: &BorrowedLine<'_>,
        more: Option<&LineValues>,
        values: &mut ValueWriter<'_>,
    ) {
        let details = line.details;
        let path_len = || line.target.iter().position(|&byte| byte == b'?');
        match variable {
            LineVariable::RemoteAddr => write_address(values.out, line.client_ip),
            LineVariable::RemoteUser => values.text(more.and_then(|more| more.remote_user.as_deref())),
            LineVariable::TimeLocal => values.plain(&self.stamps[0]),
            LineVariable::TimeIso8601 => values.plain(&self.stamps[1]),
            LineVariable::Msec => values.seconds(line.time.duration_since(UNIX_EPOCH).unwrap_or_default()),
            LineVariable::Request => {
                values.plain(line.method.as_str());
                values.plain(" ");
                values.text(Some(line.target));
                values.plain(" ");
                values.plain(version(line.version));
            }
            LineVariable::RequestMethod => values.plain(line.method.as_str()),
            LineVariable::RequestUri => values.text(Some(line.target)),
            LineVariable::Uri => values.text(Some(&line.target[..path_len().unwrap_or(line.target.len())])),
            LineVariable::Args => values.text(path_len().map(|length| &line.target[length + 1..])),
            LineVariable::ServerProtocol => values.plain(version(line.version)),
            LineVariable::Status => values.number(Some(line.status)),
            LineVariable::BodyBytesSent => values.number(Some(line.body_bytes)),
            LineVariable::Referer => values.text(line.referer),
            LineVariable::UserAgent => values.text(line.user_agent),
            LineVariable::RequestId => values.text(Some(line.request_id)),
            LineVariable::RemotePort => values.number(details.map(|details| details.remote_port)),
            LineVariable::ServerPort => values.number(details.map(|details| details.server_port)),
            LineVariable::Scheme => values.text(details.map(|details| details.scheme.as_bytes())),
            LineVariable::Host => values.text(details.map(|details| details.host.as_bytes())),
            LineVariable::BytesSent => values.number(details.map(|details| details.response_bytes)),
            LineVariable::RequestLength => values.number(details.map(|details| details.request_bytes)),
            LineVariable::RequestTime => values.seconds(details.map(|details| details.duration).unwrap_or_default()),
            LineVariable::UpstreamAddr => values.tries(details, |tried| tried.address.to_string()),
            LineVariable::UpstreamStatus => values.tries(details, |tried| tried.status.to_string()),
            LineVariable::UpstreamResponseTime => {
                values.tries(details, |tried| format!("{:.3}", tried.duration.as_secs_f64()));
            }
            LineVariable::TraceId => values.text(details.and_then(|details| Some(&details.trace_id.as_ref()?[..]))),
            LineVariable::RouteName => values.name(details.and_then(|details| details.route.as_deref())),
            LineVariable::ServiceName => values.name(details.and_then(|details| details.service.as_deref())),
            LineVariable::Consumer => values.name(details.and_then(|details| details.consumer.as_deref())),
        }
    }

    fn update_stamps(&mut self, at: SystemTime) {
        let second = Duration::from_secs(at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
        self.second = UNIX_EPOCH + second..UNIX_EPOCH + second + Duration::from_secs(1);
        let time = Timestamp::try_from(self.second.start)
            .unwrap_or(Timestamp::UNIX_EPOCH)
            .to_zoned_datetime(self.zone.clone());
        self.stamps = ["%d/%b/%Y:%H:%M:%S %z", "%Y-%m-%dT%H:%M:%S%:z"].map(|format| time.strftime(format).to_string());
    }
}

/// Appends the values of variables. Writing to a `Vec` cannot fail.
struct ValueWriter<'a> {
    out: &'a mut Vec<u8>,
    escaping: Escaping,
}

impl ValueWriter<'_> {
    /// Appends a value without escaping it. That is safe for methods, which can contain only token characters.
    fn plain(&mut self, value: &str) {
        self.out.extend_from_slice(value.as_bytes());
    }

    fn number(&mut self, value: Option<impl Into<u64>>) {
        self.plain(itoa::Buffer::new().format(value.map_or(0, Into::into)));
    }

    /// Appends a duration in seconds with milliseconds.
    fn seconds(&mut self, duration: Duration) {
        let _ = write!(self.out, "{}.{:03}", duration.as_secs(), duration.subsec_millis());
    }

    /// Appends text that may come from a client, with escaping. `None`: the request has no such value.
    fn text(&mut self, text: Option<&[u8]>) {
        match (text, self.escaping) {
            (None, Escaping::Default) => self.out.push(b'-'),
            (None, Escaping::Json | Escaping::None) => {}
            (Some(text), Escaping::Default) => escape(self.out, text),
            (Some(text), Escaping::Json) => escape_json(self.out, text),
            (Some(text), Escaping::None) => self.out.extend_from_slice(text),
        }
    }

    fn name(&mut self, name: Option<&str>) {
        self.text(name.map(str::as_bytes));
    }

    /// Appends a value of each try, separated as in nginx.
    fn tries(&mut self, details: Option<&AccessDetails>, value: impl Fn(&UpstreamTry) -> String) {
        let values: Vec<_> = details.into_iter().flat_map(|details| &details.tries).map(value).collect();
        let text = values.join(", ");
        self.text((!text.is_empty()).then_some(text.as_bytes()));
    }
}

fn version(version: Version) -> &'static str {
    match version {
        Version::HTTP_09 => "HTTP/0.9",
        Version::HTTP_10 => "HTTP/1.0",
        Version::HTTP_2 => "HTTP/2.0",
        Version::HTTP_3 => "HTTP/3.0",
        _ => "HTTP/1.1",
    }
}

/// Whether a byte is a quote, a backslash, a control character, or not ASCII.
fn is_escaped(byte: u8) -> bool {
    !(0x20..0x7f).contains(&byte) | (byte == b'"') | (byte == b'\\')
}

fn is_plain(text: &[u8]) -> bool {
    // No early exit: the compiler can then vectorise the loop.
    !text.iter().fold(false, |any, &byte| any | is_escaped(byte))
}

/// Appends `text`, with quotes, backslashes, control characters and non-ASCII bytes written as `\xXX`.
fn escape(out: &mut Vec<u8>, text: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    if is_plain(text) {
        return out.extend_from_slice(text);
    }
    for &byte in text {
        let digit = |nibble: u8| DIGITS[usize::from(nibble)];
        match is_escaped(byte) {
            true => out.extend_from_slice(&[b'\\', b'x', digit(byte >> 4), digit(byte & 0x0f)]),
            false => out.push(byte),
        }
    }
}

/// Appends `text` as the content of a JSON string. Invalid UTF-8 is replaced by U+FFFD.
fn escape_json(out: &mut Vec<u8>, text: &[u8]) {
    if is_plain(text) {
        return out.extend_from_slice(text);
    }
    for character in String::from_utf8_lossy(text).chars() {
        let _ = match character {
            '"' | '\\' => write!(out, "\\{character}"),
            '\0'..' ' | '\x7f' => write!(out, "\\u{:04x}", u32::from(character)),
            plain => write!(out, "{plain}"),
        };
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::{HeaderValue, Method};
    use proptest::prelude::*;

    use super::*;
    use crate::listen::access_log::line::AccessLine;

    fn line() -> AccessLine {
        AccessLine {
            client_ip: "203.0.113.7".parse().unwrap(),
            // 24 November 2026, 11:00:00 UTC.
            time: UNIX_EPOCH + Duration::from_millis(1_795_518_000_250),
            method: Method::GET,
            target: "/a/b?c=d".into(),
            version: Version::HTTP_11,
            status: 200,
            body_bytes: 42,
            referer: None,
            user_agent: Some(HeaderValue::from_static("curl/8.7")),
            request_id: *b"0123456789abcdef0123456789abcdef",
            details: None,
        }
    }

    fn detailed(headers: Vec<Option<HeaderValue>>) -> AccessLine {
        let tried = |last: u8, status| UpstreamTry {
            address: ([10, 0, 0, last], 80).into(),
            status,
            duration: Duration::from_millis(1_250),
        };
        let details = AccessDetails {
            remote_port: 4_000,
            server_port: 8_443,
            scheme: "https",
            host: "a.test".to_owned(),
            headers,
            duration: Duration::from_millis(2_001),
            request_bytes: 100,
            response_bytes: 300,
            tries: vec![tried(1, 502), tried(2, 200)],
            trace_id: Some([b'a'; 32]),
            route: Some("r\"1".to_owned()),
            service: None,
            consumer: None,
        };
        AccessLine { details: Some(Box::new(details)), ..line() }
    }

    fn text_in(format: &str, line: &AccessLine) -> String {
        let mut out = Vec::new();
        Formatter::new(LogFormat::parse(format).unwrap(), TimeZone::UTC).append(&mut out, &line.borrowed(), None);
        String::from_utf8(out).unwrap()
    }

    fn text(line: &AccessLine) -> String {
        text_in("", line)
    }

    #[test]
    fn a_line_has_kongs_default_format() {
        assert_eq!(
            text(&line()),
            "203.0.113.7 - - [24/Nov/2026:11:00:00 +0000] \"GET /a/b?c=d HTTP/1.1\" 200 42 \"-\" \"curl/8.7\" \
             kong_request_id: \"0123456789abcdef0123456789abcdef\"\n"
        );
    }

    #[test]
    fn a_json_line_is_an_object() {
        let object: serde_json::Value = serde_json::from_str(&text_in("json", &detailed(Vec::new()))).unwrap();
        let expected = serde_json::json!({
            "time": "2026-11-24T11:00:00+00:00", "client_ip": "203.0.113.7", "method": "GET", "scheme": "https",
            "host": "a.test", "uri": "/a/b?c=d", "protocol": "HTTP/1.1", "status": 200, "request_time": 2.001,
            "request_bytes": 100, "response_bytes": 300, "upstream": "10.0.0.1:80, 10.0.0.2:80",
            "upstream_status": "502, 200", "upstream_time": "1.250, 1.250", "route": "r\"1", "service": "",
            "consumer": "", "referer": "", "user_agent": "curl/8.7", "request_id": "0123456789abcdef0123456789abcdef",
            "trace_id": "a".repeat(32),
        });
        assert_eq!(object, expected);
    }

    #[test]
    fn formats_have_any_variables() {
        let line = detailed(vec![Some(HeaderValue::from_static("v")), None]);
        let format = "$msec $uri $args ${http_x_a}$http_x_b $service_name $remote_port $server_port $host";
        assert_eq!(text_in(format, &line), "1795518000.250 /a/b c=d v- - 4000 8443 a.test\n");
    }

    #[test]
    fn an_http2_request_line_has_path_and_version() {
        let line = AccessLine { version: Version::HTTP_2, target: "/x".into(), ..line() };
        assert!(text(&line).contains("\"GET /x HTTP/2.0\""), "{}", text(&line));
    }

    #[test]
    fn the_time_is_local_and_updated_each_second() {
        let zone = TimeZone::fixed(jiff::tz::offset(-5));
        let mut formatter = Formatter::new(LogFormat::default(), zone);
        let mut out = Vec::new();
        formatter.append(&mut out, &line().borrowed(), None);
        formatter.append(
            &mut out,
            &AccessLine { time: line().time + Duration::from_secs(1), ..line() }.borrowed(),
            None,
        );
        let out = String::from_utf8(out).unwrap();
        assert!(out.contains("[24/Nov/2026:06:00:00 -0500]") && out.contains("[24/Nov/2026:06:00:01 -0500]"), "{out}");
    }

    #[test]
    fn quotes_and_non_ascii_bytes_are_escaped() {
        let agent = HeaderValue::from_bytes(b"a\"b\\c\td\xff").unwrap();
        let line = AccessLine { user_agent: Some(agent), referer: Some(HeaderValue::from_static("")), ..line() };
        assert!(text(&line).contains(r#" "" "a\x22b\x5Cc\x09d\xFF" kong"#), "{}", text(&line));
        assert_eq!(text_in("{$http_user_agent", &line), "{a\\\"b\\\\c\\u0009d\u{fffd}\n");
    }

    proptest! {
        #[test]
        fn escaped_text_has_no_quotes_and_no_control_characters(agent in proptest::collection::vec(any::<u8>(), 0..64)) {
            let mut out = Vec::new();
            escape(&mut out, &agent);
            prop_assert!(out.iter().all(|byte| (0x20..0x7f).contains(byte) && *byte != b'"'));
        }
    }
}
