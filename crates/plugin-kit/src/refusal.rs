//! The text of a server's refusal for the error log, without the secrets of the request. Error pages often repeat them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::CONTENT_TYPE;
use tidegate_core::plugin::tools::outbound::{HttpCall, SHOWN_BYTES_MAX};
use tidegate_core::traffic::redaction::REDACTED;

/// Length in bytes below which a part of a request is not hidden, because it would match ordinary words and numbers.
const SECRET_LEN_MIN: usize = 4;
/// The same for the segments of the path, which are words such as `traces` unless they are tokens.
const SEGMENT_LEN_MIN: usize = 10;

/// Returns the beginning of `text` without the path, the query and the values of the headers of `call`.
pub fn shown_text(text: &[u8], call: &HttpCall) -> String {
    let values = call.headers.iter().filter(|(name, _)| **name != CONTENT_TYPE).map(|(_, value)| value.as_bytes());
    let (path, query) = call.target.split_once('?').unwrap_or((&call.target, ""));
    let mut sent: Vec<String> = query.split('&').map(str::to_owned).collect();
    for value in values.map(String::from_utf8_lossy) {
        let user = value.strip_prefix("Basic ").and_then(|encoded| STANDARD.decode(encoded).ok());
        sent.extend(user.map(|user| String::from_utf8_lossy(&user).into_owned()));
        sent.push(value.into_owned());
    }
    let longest = sent.iter().map(String::len).max().unwrap_or_default().max(path.len());
    let mut shown = String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES_MAX + longest)]).into_owned();
    // A server may repeat only a word, such as the token of `Bearer TOKEN`.
    let words = sent.iter().flat_map(|sent| sent.split(['/', ':', ';', ',', ' '])).map(without_name);
    let parts = sent.iter().map(String::as_str).chain(words).filter(|part| part.len() >= SECRET_LEN_MIN);
    let segments = path.split('/').filter(|segment| segment.len() >= SEGMENT_LEN_MIN);
    for part in [path].into_iter().filter(|path| path.len() > 1).chain(segments).chain(parts) {
        // The length stays, so that a secret that was cut remains beyond the limit.
        shown = shown.replace(part, &"*".repeat(part.len()));
    }
    shown.truncate(shown.floor_char_boundary(SHOWN_BYTES_MAX));
    shown
}

/// Returns `text` without these secrets.
pub fn without_secrets<'a>(text: &str, secrets: impl IntoIterator<Item = &'a str>) -> String {
    let secrets = secrets.into_iter().filter(|secret| secret.len() >= SECRET_LEN_MIN);
    secrets.fold(text.to_owned(), |text, secret| text.replace(secret, REDACTED))
}

/// Returns the value of `NAME=VALUE`. Other text stays, such as base64 with padding.
fn without_name(word: &str) -> &str {
    word.split_once('=').map(|(_, value)| value).filter(|value| !value.trim_matches('=').is_empty()).unwrap_or(word)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use tidegate_core::plugin::tools::outbound::RemoteServer;

    use super::*;

    #[test]
    fn secrets_of_the_request_are_hidden() {
        let mut call = HttpCall::post(RemoteServer::plain("h.test", 80), "/logs/PATH-TOKEN?token=QUERY", "");
        call.headers.insert("x-token", HeaderValue::from_static("Splunk TOKEN"));
        // `user:WORD`
        call.headers.insert("authorization", HeaderValue::from_static("Basic dXNlcjpXT1JE"));
        let shown = shown_text(b"logs: bad token PATH-TOKEN, QUERY, TOKEN, WORD, dXNlcjpXT1JE", &call);
        assert_eq!(shown, "logs: bad token **********, *****, *****, ****, ************");
        assert!(!shown_text("TOKEN, ".repeat(200).as_bytes(), &call).contains('T'));
    }
}
