//! Renders the bodies of error responses: selects the format and inserts the message, as Kong 3.9 does.

use std::borrow::Cow;

use http::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue};
use tidegate_entity::syntax::json_text::between_quotes;

use crate::error_templates::{ErrorTemplate, ErrorTemplates, TemplateFormat, escape_markup};
use crate::exchange::request::request_id::RequestId;

/// The characters that are escaped in the built-in HTML and XML bodies, where the message is the content of an element.
const ELEMENT_MARKUP: &[char] = &['&', '<', '>'];

/// The part of Kong that generates an error of this kind. It determines how the format is selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorSource {
    /// Kong's own code: the format depends on `Accept` only, and JSON is the default.
    Gateway,
    /// Kong's HTTP server, nginx: without `Accept`, the format depends on the request's `Content-Type`, then on the
    /// setting `error_default_type`.
    Server,
}

/// The format of an error body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorFormat {
    Json,
    Html,
    Xml,
    Plain,
    /// An empty body: gRPC errors are sent in headers.
    Grpc,
}

impl ErrorFormat {
    /// Returns the format for an error. `request`: the request's headers; `default_type`: media type for
    /// `ErrorSource::Server` if the request has neither `Accept` nor `Content-Type`.
    pub fn choose(source: ErrorSource, request: &HeaderMap, default_type: &str) -> Self {
        if let Some(accepted) = preferred(request.get_all(ACCEPT).iter().map(HeaderValue::as_bytes)) {
            return Self::of(accepted);
        }
        if source == ErrorSource::Gateway {
            return Self::Json;
        }
        let stated = request.get(CONTENT_TYPE).into_iter().map(HeaderValue::as_bytes);
        Self::of(preferred(stated).unwrap_or(default_type.as_bytes()))
    }

    /// Returns the format that a `Content-Type` names, if it names one.
    pub(crate) fn stated_by(content_type: &HeaderValue) -> Option<Self> {
        Self::named(preferred([content_type.as_bytes()].into_iter())?)
    }

    pub fn content_type(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Json => "application/json; charset=utf-8",
            Self::Html => "text/html; charset=utf-8",
            Self::Xml => "application/xml; charset=utf-8",
            Self::Plain => "text/plain; charset=utf-8",
            Self::Grpc => "application/grpc",
        })
    }

    /// Returns the operator's template for this format.
    pub(crate) fn template(self, templates: &ErrorTemplates) -> Option<&ErrorTemplate> {
        templates.find(match self {
            Self::Json => TemplateFormat::Json,
            Self::Html => TemplateFormat::Html,
            Self::Xml => TemplateFormat::Xml,
            Self::Plain => TemplateFormat::Plain,
            Self::Grpc => return None,
        })
    }

    /// Returns the built-in body, which is Kong's. In JSON, `message` is escaped only if the body would otherwise be
    /// invalid, so it must not contain client input.
    pub fn render(self, message: &str, id: &RequestId) -> String {
        let id = id.as_str();
        match self {
            Self::Json => json(message, id),
            Self::Html => html(&escape_markup(message, ELEMENT_MARKUP), id),
            Self::Xml => xml(&escape_markup(message, ELEMENT_MARKUP), id),
            Self::Plain => format!("{message}\nrequest_id: {id}\n"),
            Self::Grpc => String::new(),
        }
    }

    fn of(media_type: &[u8]) -> Self {
        Self::named(media_type).unwrap_or(Self::Json)
    }

    fn named(media_type: &[u8]) -> Option<Self> {
        const KNOWN: [(&[u8], ErrorFormat); 6] = [
            (b"application/json", ErrorFormat::Json),
            (b"text/html", ErrorFormat::Html),
            (b"application/xml", ErrorFormat::Xml),
            (b"text/plain", ErrorFormat::Plain),
            (b"text/*", ErrorFormat::Plain),
            (b"application/grpc", ErrorFormat::Grpc),
        ];
        let known = KNOWN.iter().find(|(name, _)| media_type.eq_ignore_ascii_case(name));
        known.map(|(_, format)| *format)
    }
}

/// Returns the message for an error without a specific message.
pub fn default_message(status: u16) -> Cow<'static, str> {
    match DEFAULT_MESSAGES.binary_search_by_key(&status, |(known, _)| *known) {
        Ok(found) => Cow::Borrowed(DEFAULT_MESSAGES[found].1),
        Err(_) => Cow::Owned(format!("The upstream server responded with {status}")),
    }
}

/// Returns the media type with the highest quality value; the first one if several are equal.
fn preferred<'a>(values: impl Iterator<Item = &'a [u8]>) -> Option<&'a [u8]> {
    let mut best: Option<(&[u8], u16)> = None;
    for item in values.flat_map(|value| value.split(|&byte| byte == b',')) {
        let mut parts = item.split(|&byte| byte == b';').map(<[u8]>::trim_ascii);
        let media_type = parts.next().unwrap_or_default();
        let quality = parts.find_map(quality).unwrap_or(1000);
        if !media_type.is_empty() && best.is_none_or(|(_, highest)| quality > highest) {
            best = Some((media_type, quality));
        }
    }
    best.map(|(media_type, _)| media_type)
}

/// Returns the quality value in thousandths: 250 for `q=0.25`. `None` for other parameters and invalid values.
fn quality(parameter: &[u8]) -> Option<u16> {
    let number = parameter.strip_prefix(b"q=").or_else(|| parameter.strip_prefix(b"Q="))?;
    let number: f32 = str::from_utf8(number).ok()?.parse().ok()?;
    (0.0..=1.0).contains(&number).then(|| (number * 1000.0).round() as u16)
}

fn json(message: &str, id: &str) -> String {
    format!("{{\n  \"message\":\"{}\",\n  \"request_id\":\"{id}\"\n}}", between_quotes(message))
}

fn html(message: &str, id: &str) -> String {
    format!(
        "<!doctype html>\n<html>\n  <head>\n    <meta charset=\"utf-8\">\n    <title>Error</title>\n  </head>\n  \
         <body>\n    <h1>Error</h1>\n    <p>{message}.</p>\n    <p>request_id: {id}</p>\n  </body>\n</html>\n"
    )
}

fn xml(message: &str, id: &str) -> String {
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<error>\n  <message>{message}</message>\n  \
         <requestid>{id}</requestid>\n</error>\n"
    )
}

/// Default messages in ascending order of status.
#[rustfmt::skip]
static DEFAULT_MESSAGES: &[(u16, &str)] = &[
    (400, "Bad request"),
    (401, "Unauthorized"),
    (402, "Payment required"),
    (403, "Forbidden"),
    (404, "Not found"),
    (405, "Method not allowed"),
    (406, "Not acceptable"),
    (407, "Proxy authentication required"),
    (408, "Request timeout"),
    (409, "Conflict"),
    (410, "Gone"),
    (411, "Length required"),
    (412, "Precondition failed"),
    (413, "Payload too large"),
    (414, "URI too long"),
    (415, "Unsupported media type"),
    (416, "Range not satisfiable"),
    (417, "Expectation failed"),
    (418, "I'm a teapot"),
    (421, "Misdirected request"),
    (422, "Unprocessable entity"),
    (423, "Locked"),
    (424, "Failed dependency"),
    (425, "Too early"),
    (426, "Upgrade required"),
    (428, "Precondition required"),
    (429, "Too many requests"),
    (431, "Request header fields too large"),
    (451, "Unavailable for legal reasons"),
    (494, "Request header or cookie too large"),
    (500, "An unexpected error occurred"),
    (501, "Not implemented"),
    (502, "An invalid response was received from the upstream server"),
    (503, "The upstream server is currently unavailable"),
    (504, "The upstream server is timing out"),
    (505, "HTTP version not supported"),
    (506, "Variant also negotiates"),
    (507, "Insufficient storage"),
    (508, "Loop detected"),
    (510, "Not extended"),
    (511, "Network authentication required"),
];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const ID: RequestId = RequestId(*b"0123456789abcdef0123456789abcdef");

    fn check(source: ErrorSource, accept: &[&str], content_type: Option<&str>, expected: ErrorFormat) {
        let mut headers = HeaderMap::new();
        for line in accept {
            headers.append(ACCEPT, line.parse().unwrap());
        }
        if let Some(stated) = content_type {
            headers.insert(CONTENT_TYPE, stated.parse().unwrap());
        }
        let chosen = ErrorFormat::choose(source, &headers, "text/plain");
        assert_eq!(chosen, expected, "{source:?} {accept:?} {content_type:?}");
    }

    #[test]
    fn gateway_errors_depend_on_accept_only() {
        check(ErrorSource::Gateway, &[], None, ErrorFormat::Json);
        check(ErrorSource::Gateway, &[], Some("text/html"), ErrorFormat::Json);
        for (accept, expected) in [
            ("application/json", ErrorFormat::Json),
            ("application/*", ErrorFormat::Json),
            ("*/*", ErrorFormat::Json),
            ("text/xml", ErrorFormat::Json),
            ("nonsense", ErrorFormat::Json),
            ("TEXT/html", ErrorFormat::Html),
            ("application/xml", ErrorFormat::Xml),
            ("text/plain", ErrorFormat::Plain),
            ("text/*", ErrorFormat::Plain),
            ("application/grpc", ErrorFormat::Grpc),
        ] {
            check(ErrorSource::Gateway, &[accept], None, expected);
        }
    }

    #[test]
    fn server_errors_also_depend_on_content_type_and_default() {
        check(ErrorSource::Server, &[], None, ErrorFormat::Plain);
        check(ErrorSource::Server, &[], Some("application/json"), ErrorFormat::Json);
        check(ErrorSource::Server, &[], Some("application/xml"), ErrorFormat::Xml);
        check(ErrorSource::Server, &[], Some("text/html; charset=x"), ErrorFormat::Html);
        check(ErrorSource::Server, &["text/plain"], Some("text/html"), ErrorFormat::Plain);
        check(ErrorSource::Server, &["*/*"], None, ErrorFormat::Json);
    }

    #[test]
    fn highest_quality_wins_and_the_first_of_equal_ones() {
        let three_types = "text/html;q=0.3, text/plain;q=0.9, application/json;q=0.5";
        check(ErrorSource::Gateway, &[three_types], None, ErrorFormat::Plain);
        check(ErrorSource::Gateway, &["text/html, application/xml;q=0.9, */*;q=0.8"], None, ErrorFormat::Html);
        check(ErrorSource::Gateway, &["application/json;q=0.1, application/xml"], None, ErrorFormat::Xml);
        check(ErrorSource::Gateway, &["text/plain;q=0.2", "text/html;q=0.6"], None, ErrorFormat::Html);
        check(ErrorSource::Gateway, &["text/html;q=0.5,text/plain;q=0.5"], None, ErrorFormat::Html);
        check(ErrorSource::Gateway, &["text/html;q=7, text/plain;q=x"], None, ErrorFormat::Html);
    }

    #[test]
    fn bodies_are_identical_to_kongs() {
        let body = |format: ErrorFormat| format.render("no Route", &ID);
        let id = ID.as_str();
        assert_eq!(body(ErrorFormat::Json), format!("{{\n  \"message\":\"no Route\",\n  \"request_id\":\"{id}\"\n}}"));
        assert_eq!(body(ErrorFormat::Plain), format!("no Route\nrequest_id: {id}\n"));
        assert_eq!(
            body(ErrorFormat::Xml),
            format!(
                "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<error>\n  <message>no Route</message>\n  <requestid>{id}</requestid>\n</error>\n"
            )
        );
        assert!(
            body(ErrorFormat::Html).starts_with("<!doctype html>\n<html>\n  <head>\n    <meta charset=\"utf-8\">\n")
        );
        assert!(body(ErrorFormat::Html).ends_with(&format!("<p>request_id: {id}</p>\n  </body>\n</html>\n")));
        assert!(body(ErrorFormat::Html).contains("    <p>no Route.</p>\n"));
    }

    #[test]
    fn a_message_is_escaped_unless_the_json_is_valid_as_it_stands() {
        for (message, expected) in [
            (r#"Plan "free" is used up"#, r#"Plan "free" is used up"#),
            ("two\nlines in C:\\", "two\nlines in C:\\"),
            (r#"Plan \"free\"\nis used up"#, "Plan \"free\"\nis used up"),
            (r#"slow down","code":"quota"#, "slow down"),
        ] {
            let body: serde_json::Value = serde_json::from_str(&ErrorFormat::Json.render(message, &ID)).unwrap();
            assert_eq!((body["message"].as_str(), body["request_id"].as_str()), (Some(expected), Some(ID.as_str())));
        }
    }

    #[test]
    fn a_message_adds_no_markup() {
        for format in [ErrorFormat::Html, ErrorFormat::Xml] {
            assert!(format.render("<b>'Q&A'</b>", &ID).contains(">&lt;b&gt;'Q&amp;A'&lt;/b&gt;"));
        }
    }

    #[test]
    fn every_status_has_a_message() {
        assert!(DEFAULT_MESSAGES.is_sorted_by_key(|(status, _)| *status));
        assert_eq!(default_message(494), "Request header or cookie too large");
        assert_eq!(default_message(404), "Not found");
        assert_eq!(default_message(599), "The upstream server responded with 599");
    }
}
