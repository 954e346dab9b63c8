//! The parts of gRPC that a proxy needs: content type, status and timeout, all of which are header fields.

use std::time::Duration;

use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tidegate_core::http1::parse_decimal;
use tidegate_core::plugin::values::utf8_value::utf8_value;

use crate::header_names::{GRPC_MESSAGE, GRPC_STATUS};

/// The units of `grpc-timeout` with their lengths in nanoseconds, the shortest first.
const TIMEOUT_UNITS: [(u8, u64); 6] =
    [(b'n', 1), (b'u', 1_000), (b'm', 1_000_000), (b'S', SECOND), (b'M', 60 * SECOND), (b'H', 3_600 * SECOND)];
const SECOND: u64 = 1_000_000_000;
/// The greatest number in `grpc-timeout`, which has at most eight digits.
const TIMEOUT_NUMBER_MAX: u64 = 99_999_999;
/// Maximum length in bytes of a text in `grpc-message`. Encoded, it stays far below the 8 KiB of metadata that clients
/// accept.
const MESSAGE_BYTES_MAX: usize = 1024;
/// The ASCII characters that are percent-encoded in `grpc-message`.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// Kong's name of each status.
#[rustfmt::skip]
const STATUS_NAMES: [&str; 17] = [
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists", "PermissionDenied",
    "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal", "Unavailable",
    "DataLoss", "Unauthenticated",
];

/// The result of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrpcStatus(u8);

impl GrpcStatus {
    pub const OK: Self = Self(0);
    pub const CANCELLED: Self = Self(1);
    pub const UNKNOWN: Self = Self(2);
    pub const DEADLINE_EXCEEDED: Self = Self(4);
    pub const PERMISSION_DENIED: Self = Self(7);
    pub const RESOURCE_EXHAUSTED: Self = Self(8);
    pub const INTERNAL: Self = Self(13);
    pub const UNAVAILABLE: Self = Self(14);

    /// Returns the status in trailers, or in the head of a response without a body.
    pub fn of(fields: &HeaderMap) -> Option<Self> {
        let number = parse_decimal(fields.get(&GRPC_STATUS.header)?.as_bytes());
        Some(number.and_then(|number| u8::try_from(number).ok()).map_or(Self::UNKNOWN, Self))
    }

    /// Returns the status for a response of the gateway or a plugin. It is Kong's, except for 413 and 502, where it is
    /// the one that gRPC's libraries use for a long message and an unreachable server.
    pub fn for_http(status: StatusCode) -> Self {
        Self(match status.as_u16() {
            200..300 => 0,
            401 => 16,
            403 => 7,
            404 => 5,
            409 => 6,
            413 | 429 => 8,
            499 => 1,
            400..500 => 3,
            501 => 12,
            502 | 503 => 14,
            504 => 4,
            500..600 => 13,
            _ => 2,
        })
    }

    pub fn name(self) -> &'static str {
        STATUS_NAMES.get(usize::from(self.0)).unwrap_or(&"Unknown")
    }

    /// Returns the value of `grpc-status`.
    pub fn value(self) -> HeaderValue {
        u16::from(self.0).into()
    }

    /// Returns the HTTP status with the same meaning, according to `google.rpc.Code`.
    pub fn http_status(self) -> u16 {
        match self.0 {
            0 => 200,
            1 => 499,
            3 | 9 | 11 => 400,
            4 => 504,
            5 => 404,
            6 | 10 => 409,
            7 => 403,
            8 => 429,
            12 => 501,
            14 => 503,
            16 => 401,
            _ => 500,
        }
    }

    /// Returns the fields that end a call with this status. `message` must be ASCII without `%`.
    pub fn fields(self, message: &'static str) -> HeaderMap {
        HeaderMap::from_iter([
            (GRPC_STATUS.header.clone(), self.value()),
            (GRPC_MESSAGE.header.clone(), HeaderValue::from_static(message)),
        ])
    }
}

/// Whether a message has the content type of gRPC itself, and not that of gRPC-Web.
pub fn is_native(headers: &HeaderMap) -> bool {
    matches!(type_suffix(headers), Some([] | [b'+' | b';' | b' ' | b'\t', ..]))
}

/// Whether a message has a content type of gRPC-Web.
pub fn is_web(headers: &HeaderMap) -> bool {
    type_suffix(headers).and_then(<[u8]>::first_chunk::<4>).is_some_and(|start| start.eq_ignore_ascii_case(b"-web"))
}

/// Whether a message has a content type of gRPC or gRPC-Web.
pub fn has_grpc_type(headers: &HeaderMap) -> bool {
    type_suffix(headers).is_some()
}

/// Returns what follows `application/grpc` in the content type.
fn type_suffix(headers: &HeaderMap) -> Option<&[u8]> {
    let (start, suffix) = headers.get(CONTENT_TYPE)?.as_bytes().split_first_chunk::<16>()?;
    start.eq_ignore_ascii_case(b"application/grpc").then_some(suffix)
}

/// Returns the value of `grpc-message` for a text; `None` if that is empty.
pub fn message_value(text: &str) -> Option<HeaderValue> {
    let text = Some(text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)].trim()).filter(|text| !text.is_empty())?;
    utf8_value(utf8_percent_encode(text, ESCAPED).to_string()).ok()
}

/// Whether the head of a response ends a call. Clients accept its status only if no DATA frame follows.
pub fn is_trailers_only(headers: &HeaderMap) -> bool {
    headers.contains_key(&GRPC_STATUS.header) && is_native(headers)
}

/// Parses a value of `grpc-timeout`.
pub fn parse_timeout(value: &HeaderValue) -> Option<Duration> {
    let (unit, digits) = value.as_bytes().split_last()?;
    let number = parse_decimal(digits).filter(|number| *number <= TIMEOUT_NUMBER_MAX)?;
    let (_, unit_ns) = TIMEOUT_UNITS.iter().find(|(name, _)| name == unit)?;
    Some(Duration::from_nanos(number.saturating_mul(*unit_ns)))
}

/// Returns the value of `grpc-timeout` for a duration, rounded up.
pub fn timeout_value(timeout: Duration) -> Option<HeaderValue> {
    let nanoseconds = u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX);
    let mut numbers = TIMEOUT_UNITS.iter().map(|(unit, unit_ns)| (nanoseconds.div_ceil(*unit_ns), char::from(*unit)));
    let (number, unit) = numbers.find(|(number, _)| *number <= TIMEOUT_NUMBER_MAX)?;
    utf8_value(format!("{number}{unit}")).ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_a_unit_and_at_most_eight_digits() {
        let parse = |text| parse_timeout(&HeaderValue::from_static(text));
        let valid = [("7n", 7), ("7u", 7_000), ("7m", 7_000_000), ("2M", 120 * SECOND), ("99999999H", u64::MAX)];
        for (text, nanoseconds) in valid {
            assert_eq!(parse(text), Some(Duration::from_nanos(nanoseconds)), "{text}");
        }
        for text in ["", "S", "7", "7s", "-7S", "7 S", "100000000n"] {
            assert_eq!(parse(text), None, "{text}");
        }
        for (nanoseconds, text) in
            [(0, "0n"), (99_999_999, "99999999n"), (100_000_001, "100001u"), (u64::MAX, "5124096H")]
        {
            assert_eq!(timeout_value(Duration::from_nanos(nanoseconds)).unwrap(), text);
        }
    }

    #[test]
    fn grpc_web_is_not_native() {
        let table = [
            ("application/grpc", true),
            ("application/grpc+proto", true),
            ("application/grpc; charset=utf-8", true),
            ("Application/gRPC ;a=b", true),
            ("application/grpc-web+proto", false),
            ("text/plain", false),
        ];
        for (content_type, expected) in table {
            let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
            assert_eq!(is_native(&headers), expected, "{content_type}");
        }
    }

    #[test]
    fn a_message_is_encoded_and_cut_between_characters() {
        assert_eq!(message_value(" 100% ä\r\nx: y\n").unwrap(), "100%25 %C3%A4%0D%0Ax: y");
        assert_eq!(message_value(&"€".repeat(1_000)).unwrap(), &"%E2%82%AC".repeat(341));
        assert_eq!(message_value("\n"), None);
    }

    #[test]
    fn an_invalid_status_is_a_server_error() {
        for (text, expected) in [("0", 200), ("5", 404), ("14", 503), ("17", 500), ("256", 500), ("ok", 500)] {
            let fields = HeaderMap::from_iter([(GRPC_STATUS.header.clone(), HeaderValue::from_static(text))]);
            assert_eq!(GrpcStatus::of(&fields).unwrap().http_status(), expected, "{text}");
        }
        assert_eq!(GrpcStatus::of(&HeaderMap::new()), None);
    }
}
