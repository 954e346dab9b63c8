//! Body framing: how the end of a message body is found (RFC 9112 §6.3).
//!
//! Contradictory framing in a response is rejected. Otherwise bytes of one response could be taken for the next
//! response on the same connection.

use http::header::{CONTENT_LENGTH, HeaderValue, TRANSFER_ENCODING};
use http::{StatusCode, Version};

use crate::http1::head_fields::{HeadFields, HeadFieldsMut};
use crate::http1::hot_name::HotName;
use crate::http1::parse_decimal;
use crate::http1::response::ResponseHead;

/// How the end of a body is found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Framing {
    /// There is no body.
    #[default]
    None,
    /// The body has this many bytes.
    Length(u64),
    /// The body ends with the last chunk.
    Chunked,
    /// The body ends when the connection is closed.
    UntilClose,
}

impl Framing {
    /// Returns the framing of a response. `to_head`: the request was a HEAD request. The error is the reason, for logs.
    pub fn of_response(head: &ResponseHead, to_head: bool) -> Result<Self, &'static str> {
        if to_head || is_bodiless(head.status) {
            return Ok(Self::None);
        }
        let fields = head.fields();
        if let Some(coding) = fields.first_hot(HotName::TRANSFER_ENCODING) {
            let is_known = coding.eq_ignore_ascii_case(b"chunked")
                && head.version > Version::HTTP_10
                && !fields.is_repeated(&TRANSFER_ENCODING);
            return if is_known { Ok(Self::Chunked) } else { Err("unsupported Transfer-Encoding") };
        }
        let Some(text) = fields.first_hot(HotName::CONTENT_LENGTH) else { return Ok(Self::UntilClose) };
        let length = parse_length(text)?;
        if fields.repeats_hot(HotName::CONTENT_LENGTH) {
            check_lengths(fields, length)?;
        }
        Ok(Self::Length(length))
    }

    /// Makes `Content-Length` agree with this framing: removes the field if the length is not known in advance or the
    /// status forbids it, and replaces repeated fields by one.
    #[inline(always)]
    pub fn correct_length_field(self, status: StatusCode, mut fields: HeadFieldsMut<'_>) {
        match self {
            Self::Chunked | Self::UntilClose => fields.remove(&CONTENT_LENGTH),
            Self::None if status == StatusCode::NO_CONTENT || status.is_informational() => {
                fields.remove(&CONTENT_LENGTH)
            }
            Self::Length(length) if fields.get().repeats_hot(HotName::CONTENT_LENGTH) => {
                fields.set(&CONTENT_LENGTH, &HeaderValue::from(length));
            }
            Self::Length(_) | Self::None => {}
        }
    }
}

#[inline]
fn parse_length(text: &[u8]) -> Result<u64, &'static str> {
    parse_decimal(text).ok_or("invalid Content-Length")
}

/// Checks that each `Content-Length` states this length.
#[cold]
fn check_lengths(fields: HeadFields<'_>, length: u64) -> Result<(), &'static str> {
    for text in fields.values(&CONTENT_LENGTH) {
        if parse_length(text)? != length {
            return Err("conflicting Content-Length");
        }
    }
    Ok(())
}

/// Whether responses with this status never have a body (RFC 9110 §6.4.1).
#[inline]
pub fn is_bodiless(status: StatusCode) -> bool {
    matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::HeaderName;

    use super::*;

    fn framing(status: u16, version: Version, lines: &[(&str, &str)]) -> Result<Framing, &'static str> {
        let mut head = ResponseHead::default();
        (head.status, head.version) = (StatusCode::from_u16(status).unwrap(), version);
        for (name, value) in lines {
            head.headers.append(HeaderName::from_bytes(name.as_bytes()).unwrap(), value.parse().unwrap());
        }
        Framing::of_response(&head, false)
    }

    #[test]
    fn response_framing_follows_from_the_head() {
        let of = |lines: &[(&str, &str)]| framing(200, Version::HTTP_11, lines);
        assert_eq!(of(&[]), Ok(Framing::UntilClose));
        assert_eq!(of(&[("content-length", "12")]), Ok(Framing::Length(12)));
        assert_eq!(of(&[("content-length", "12"), ("content-length", "12")]), Ok(Framing::Length(12)));
        let chunked = ("transfer-encoding", "Chunked");
        assert_eq!(of(&[chunked, ("content-length", "1")]), Ok(Framing::Chunked));
        assert_eq!(framing(304, Version::HTTP_11, &[("content-length", "12")]), Ok(Framing::None));
        for wrong in [
            &[("content-length", "1"), ("content-length", "2")][..],
            &[("content-length", "+1")],
            &[("content-length", "1, 1")],
            &[("content-length", "")],
            &[("content-length", "99999999999999999999")],
            &[("transfer-encoding", "gzip, chunked")],
            &[chunked, chunked],
        ] {
            assert!(of(wrong).is_err(), "{wrong:?}");
        }
        assert!(framing(200, Version::HTTP_10, &[chunked]).is_err());
    }
}
