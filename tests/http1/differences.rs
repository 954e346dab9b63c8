//! The deliberate differences between `tidegate::http1` and hyper.

use http::Uri;
use tidegate::http1::FIELDS_MAX;

use crate::generate::Case;
use crate::message::{Difference, ReadResult};

/// A deliberate difference between `http1` and hyper.
pub struct KnownDifference {
    pub kind: Difference,
    pub reason: &'static str,
    /// Whether this difference explains a case with a difference of this `kind`.
    pub applies: fn(&DifferingCase<'_>) -> bool,
}

/// A case on which `http1` and hyper differ.
pub struct DifferingCase<'a> {
    case: &'a Case,
    /// The reason why `http1` rejects the message; empty if it accepts.
    http1_error: &'a str,
    /// The reason why hyper rejects the message; empty if it accepts.
    hyper_error: &'a str,
    /// Lines of the head without their line ends, split at each LF. The first is the request line or status line.
    lines: Vec<&'a [u8]>,
    /// All bytes after the head.
    rest: &'a [u8],
}

impl<'a> DifferingCase<'a> {
    pub fn new(case: &'a Case, ours: &'a ReadResult, theirs: &'a ReadResult) -> Self {
        let why = |outcome: &'a ReadResult| outcome.as_ref().err().map_or("", String::as_str);
        let (mut lines, mut rest) = (Vec::new(), &case.bytes[..]);
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let line = rest[..end].strip_suffix(b"\r").unwrap_or(&rest[..end]);
            rest = &rest[end + 1..];
            match line {
                b"" if lines.is_empty() => {}
                b"" if is_interim(lines[0]) => lines.clear(),
                b"" => break,
                line => lines.push(line),
            }
        }
        Self { case, http1_error: why(ours), hyper_error: why(theirs), lines, rest }
    }

    /// Returns all values of a header.
    fn values(&self, name: &str) -> Vec<&'a [u8]> {
        let fields = self.lines.iter().skip(1).filter_map(|line| {
            let colon = line.iter().position(|byte| *byte == b':')?;
            line[..colon].eq_ignore_ascii_case(name.as_bytes()).then(|| line[colon + 1..].trim_ascii())
        });
        fields.collect()
    }

    fn target(&self) -> &'a [u8] {
        self.lines.first().and_then(|line| line.split(|byte| *byte == b' ').nth(1)).unwrap_or_default()
    }

    fn has_unusual_coding(&self) -> bool {
        let codings = self.values("transfer-encoding");
        codings.len() > 1 || codings.iter().any(|coding| !coding.eq_ignore_ascii_case(b"chunked"))
    }

    /// Whether a line or the head is longer than its limit, or the head has too many fields.
    fn exceeds_limits(&self) -> bool {
        let head_bytes = self.case.bytes.len() - self.rest.len();
        self.lines.iter().any(|line| line.len() > self.case.limits.line_bytes)
            || head_bytes > self.case.limits.head_bytes
            || self.lines.len() > FIELDS_MAX
    }

    /// Parses the bytes after the head as a chunked body.
    fn chunks(&self) -> Chunks<'a> {
        Chunks::of(self.rest)
    }
}

/// Whether a status line starts an interim response, which both readers skip.
fn is_interim(line: &[u8]) -> bool {
    matches!(line, [b'H', b'T', b'T', b'P', b'/', b'1', b'.', _, b' ', b'1', tens, ones, ..] if [*tens, *ones] != *b"01")
}

/// Properties of a chunked body, found by a simple parser.
#[derive(Default)]
struct Chunks<'a> {
    /// Maximum number of digits in a chunk size.
    digits: usize,
    /// Total length of chunk extensions and trailers in bytes.
    extra_bytes: usize,
    /// Trailer lines, without the LF but with the CR if there is one.
    trailers: Vec<&'a [u8]>,
}

impl<'a> Chunks<'a> {
    fn of(mut rest: &'a [u8]) -> Self {
        let mut chunks = Self::default();
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let line = &rest[..end];
            let digits = line.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
            chunks.digits = chunks.digits.max(digits);
            chunks.extra_bytes += line.len() - digits;
            let size = std::str::from_utf8(&line[..digits]).ok().and_then(|text| usize::from_str_radix(text, 16).ok());
            rest = &rest[end + 1..];
            match size {
                Some(0) => break,
                Some(size) => rest = rest.get(size.saturating_add(2)..).unwrap_or_default(),
                None => return chunks,
            }
        }
        let lines = rest.split(|byte| *byte == b'\n').take_while(|line| *line != b"\r");
        chunks.trailers = lines.collect();
        chunks.extra_bytes += chunks.trailers.iter().map(|line| line.len() + 1).sum::<usize>() + 2;
        chunks
    }

    fn has_bare_line_end(&self) -> bool {
        self.trailers.iter().any(|line| !line.ends_with(b"\r"))
    }
}

/// Whether a request target contains `://` after an invalid scheme (RFC 3986 section 3.1).
fn has_invalid_scheme(target: &[u8]) -> bool {
    let scheme = target.windows(3).position(|part| part == b"://").map(|end| &target[..end]);
    scheme.is_some_and(|scheme| {
        let is_known = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        !scheme.first().is_some_and(u8::is_ascii_alphabetic) || !scheme.iter().all(is_known)
    })
}

/// Whether httparse or the `http` crate rejects a request target.
fn is_invalid_uri(target: &[u8]) -> bool {
    std::str::from_utf8(target).is_err() || Uri::try_from(target).is_err()
}

/// Limit of hyper and of `http1` for chunk extensions and for trailers, in bytes.
const EXTRA_BYTES: usize = 16 * 1024;

/// Differences in chunked bodies of requests and responses.
pub const CHUNKED: &[KnownDifference] = &[
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "hyper accepts any number of leading zeros in a chunk size; http1 accepts 16 digits in total",
        applies: |case| case.http1_error == "invalid chunk framing" && case.chunks().digits > 16,
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "http1 limits chunk extensions and trailers together to 16 KiB, hyper each of them",
        applies: |case| case.http1_error == "invalid chunk framing" && case.chunks().extra_bytes > EXTRA_BYTES,
    },
    KnownDifference {
        kind: Difference::OnlyHttp1Accepts,
        reason: "http1 accepts 16 KiB of chunk extensions or trailers, hyper one byte less",
        applies: |case| case.hyper_error.contains("over limit") && case.chunks().extra_bytes >= EXTRA_BYTES,
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "hyper accepts LF without CR in trailers and may find another end of the body; http1 rejects it",
        applies: |case| case.http1_error == "invalid chunk framing" && case.chunks().has_bare_line_end(),
    },
    KnownDifference {
        kind: Difference::OnlyHttp1Accepts,
        reason: "http1 ignores invalid trailers, because the body before them is complete and its end is the same",
        applies: |case| {
            // hyper found the end of the body, and then httparse rejected the trailers.
            let faults = ["error: HeaderName }", "error: HeaderValue }", "error: NewLine }"];
            let lines = [&case.chunks().trailers.join(&b'\n')[..], b"\n\r\n"].concat();
            let mut fields = vec![httparse::EMPTY_HEADER; FIELDS_MAX];
            faults.iter().any(|fault| case.hyper_error.contains(fault))
                && httparse::parse_headers(&lines, &mut fields).is_err()
        },
    },
];

/// Differences in requests.
pub const REQUESTS: &[KnownDifference] = &[
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "http1 rejects Content-Length with Transfer-Encoding, as nginx does, because readers may disagree about the end",
        applies: |case| {
            case.http1_error == "both Content-Length and Transfer-Encoding"
                && !case.values("content-length").is_empty()
                && !case.values("transfer-encoding").is_empty()
        },
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "http1 rejects an invalid Content-Length with Transfer-Encoding; hyper ignores it",
        applies: |case| case.http1_error == "invalid Content-Length" && !case.values("transfer-encoding").is_empty(),
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "http1 rejects repeated Content-Length fields, also equal ones, as nginx does",
        applies: |case| case.http1_error == "more than one Content-Length" && case.values("content-length").len() > 1,
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "http1 supports one transfer coding, `chunked`; hyper passes other codings on to the application",
        applies: |case| case.http1_error == "unsupported Transfer-Encoding" && case.has_unusual_coding(),
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "http1 limits the length of lines and heads",
        applies: |case| {
            ["request line too long", "head too large"].contains(&case.http1_error) && case.exceeds_limits()
        },
    },
    KnownDifference {
        kind: Difference::OnlyHttp1Accepts,
        reason: "http1 accepts targets that `http::Uri` rejects, as nginx does: unencoded bytes, and bytes that are not UTF-8",
        applies: |case| case.hyper_error.contains("Parse(Uri)") && is_invalid_uri(case.target()),
    },
    KnownDifference {
        kind: Difference::FirstLine,
        reason: "a scheme is a letter, then letters, digits, `+`, `-`, `.` (RFC 3986 section 3.1); hyper accepts `://h/` as absolute",
        applies: |case| has_invalid_scheme(case.target()),
    },
];

/// Differences in responses.
pub const RESPONSES: &[KnownDifference] = &[
    KnownDifference {
        kind: Difference::Headers,
        reason: "both ignore a Content-Length beside Transfer-Encoding, but only hyper removes it from the head",
        applies: |case| !case.values("content-length").is_empty() && !case.values("transfer-encoding").is_empty(),
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "http1 supports one transfer coding, `chunked`; hyper reads others until the connection ends",
        applies: |case| case.http1_error == "unsupported Transfer-Encoding" && case.has_unusual_coding(),
    },
    KnownDifference {
        kind: Difference::OnlyHyperAccepts,
        reason: "hyper accepts a list of equal lengths in one Content-Length field",
        applies: |case| {
            case.http1_error == "invalid Content-Length"
                && case.values("content-length").iter().any(|value| value.contains(&b','))
        },
    },
];
