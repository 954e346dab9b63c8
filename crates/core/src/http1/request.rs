//! Parses request heads.

use std::sync::OnceLock;

use bytes::Bytes;
use http::header::HeaderMap;
use http::{Method, Version};
use httparse::Status;
use memchr::{memchr, memchr_iter};

use crate::http1::field_list::FieldList;
use crate::http1::head_fields::{HeadFields, HeadFieldsMut};
use crate::http1::head_memory::{HeadMemory, clear_map, is_small};
use crate::http1::spelling::Spelling;
use crate::http1::target::RequestTarget;
use crate::http1::usual_head::{self, RequestLine};
use crate::http1::{FIELDS_MAX, HeadLimits, InvalidHead, ParsedHead, is_token};

/// Number of field lines for which the first parse has room, on the stack. A head with more lines is parsed a second
/// time, with room for `FIELDS_MAX`.
const FIRST_PARSE_FIELDS: usize = 64;

/// The head of a request as the client sent it. The proxy reuses one value for successive requests: moving a head costs
/// more than parsing one.
#[derive(Clone, Debug, Default)]
pub struct RequestHead {
    pub method: Method,
    pub target: RequestTarget,
    pub version: Version,
    /// After `parse_lazily`, this map is empty until `fill_map` is called. `fields` and `header_map` always have all.
    pub headers: HeaderMap,
    /// Set by `parse`.
    pub spelling: Spelling,
    /// The fields after `parse_lazily`.
    pub(crate) list: FieldList,
    /// The result of `header_map` while `headers` is not filled.
    requested_map: OnceLock<HeaderMap>,
    memory: HeadMemory,
}

/// Progress of the search for the end of a head that arrives in several reads. Each byte is examined once, so a client
/// that sends single bytes costs no more than one that sends the whole head at once.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeadScan {
    /// Number of bytes that were searched.
    scanned: usize,
    /// Start of the last, incomplete line.
    line_start: usize,
}

impl RequestHead {
    /// Whether the head needs so little memory that it can be kept for another request.
    #[inline]
    pub fn is_small(&self) -> bool {
        self.list.is_small() && is_small(&self.headers)
    }

    /// Clears the head for the next request. Frees memory that an unusually large head needed.
    #[inline]
    pub fn clear(&mut self) {
        self.clear_maps();
        self.list.clear();
        self.target.clear();
        if self.spelling.0.has_head() {
            self.spelling.0.clear();
        }
    }

    #[inline]
    fn clear_maps(&mut self) {
        clear_map(&mut self.headers);
        self.requested_map.take();
    }

    /// Returns the header fields, without building a map.
    #[inline]
    pub fn fields(&self) -> HeadFields<'_> {
        if self.list.has_head() { HeadFields::Listed(&self.list) } else { HeadFields::Mapped(&self.headers) }
    }

    /// Returns the header fields for changes. After `parse_lazily`, this undoes `fill_map`.
    pub fn fields_mut(&mut self) -> HeadFieldsMut<'_> {
        if !self.list.has_head() {
            return HeadFieldsMut::Mapped(&mut self.headers);
        }
        self.clear_maps();
        HeadFieldsMut::Listed(&mut self.list)
    }

    /// Returns the header fields as a map. Builds one if `headers` is not filled.
    pub fn header_map(&self) -> &HeaderMap {
        if self.lacks_map() { self.requested_map.get_or_init(|| self.list.to_map()) } else { &self.headers }
    }

    /// Fills `headers`, if `parse_lazily` has left it empty.
    pub fn fill_map(&mut self) {
        if !self.lacks_map() {
            return;
        }
        match self.requested_map.take() {
            Some(map) => self.headers = map,
            None => self.list.append_to(&mut self.headers, &self.memory.copy(self.list.text())),
        }
    }

    fn lacks_map(&self) -> bool {
        self.list.has_head() && self.headers.is_empty()
    }

    /// Parses the head at the start of `bytes`. The caller has to remove empty lines before the head first, with
    /// `skip_empty_lines`.
    /// `self` is valid only after `ParsedHead::Complete`. Pass the same `scan` on each call for the same head.
    /// Leaves `headers` empty, which saves most of the cost of each field.
    pub fn parse_lazily(&mut self, bytes: &[u8], limits: &HeadLimits, scan: &mut HeadScan) -> ParsedHead {
        if scan.scanned > 0 && !scan.scan_for_end(bytes) {
            return scan.check_limits(bytes, limits);
        }
        if let Some(line) = usual_head::request_line(bytes)
            && let Some(length) = self.list.read_usual(bytes, line.length)
        {
            return self.set_line(bytes, &line, length, limits);
        }
        match self.parse_unusual(bytes, limits) {
            ParsedHead::Partial => {
                scan.scan_for_end(bytes);
                scan.check_limits(bytes, limits)
            }
            parsed => parsed,
        }
    }

    /// Parses the head with httparse's request parser, which accepts nearly all valid heads.
    #[inline(never)]
    fn parse_unusual(&mut self, bytes: &[u8], limits: &HeadLimits) -> ParsedHead {
        let mut fields = [const { std::mem::MaybeUninit::uninit() }; FIRST_PARSE_FIELDS];
        let mut parsed = httparse::Request::new(&mut []);
        if let Ok(Status::Complete(length)) = parsed.parse_with_uninit_headers(bytes, &mut fields)
            && let (Some(method), Some(target)) = (parsed.method, parsed.path)
        {
            let version = if parsed.version == Some(0) { Version::HTTP_10 } else { Version::HTTP_11 };
            let line = RequestLine { method: method.as_bytes(), target: target.as_bytes(), version, length: 0 };
            return self.fill(bytes, &line, length, parsed.headers, limits);
        }
        self.parse_slow(bytes, limits)
    }

    /// Parses every head that httparse's request parser did not accept: incomplete and invalid heads, heads with many
    /// fields, and targets that are not UTF-8.
    #[cold]
    fn parse_slow(&mut self, bytes: &[u8], limits: &HeadLimits) -> ParsedHead {
        let line = match RequestLine::parse(bytes, limits) {
            Ok(Some(line)) => line,
            Ok(None) => return ParsedHead::Partial,
            Err(invalid) => return ParsedHead::Invalid(invalid),
        };
        let mut fields = vec![httparse::EMPTY_HEADER; FIELDS_MAX];
        match httparse::parse_headers(&bytes[line.length..], &mut fields) {
            Ok(Status::Complete((length, fields))) => self.fill(bytes, &line, line.length + length, fields, limits),
            Ok(Status::Partial) => ParsedHead::Partial,
            Err(httparse::Error::TooManyHeaders) => ParsedHead::Invalid(InvalidHead::TooLarge),
            Err(error) => ParsedHead::Invalid(InvalidHead::of(error)),
        }
    }

    /// Checks the limits and stores the parsed head in `self`.
    fn fill(
        &mut self,
        bytes: &[u8],
        line: &RequestLine<'_>,
        length: usize,
        fields: &[httparse::Header<'_>],
        limits: &HeadLimits,
    ) -> ParsedHead {
        let parsed = self.set_line(bytes, line, length, limits);
        if parsed == ParsedHead::Complete(length) && self.list.read(&bytes[..length], fields).is_none() {
            return ParsedHead::Invalid(InvalidHead::Malformed("invalid header field"));
        }
        parsed
    }

    /// Checks the limits of a head of `length` bytes, and stores its request line in `self`.
    #[inline]
    fn set_line(&mut self, bytes: &[u8], line: &RequestLine<'_>, length: usize, limits: &HeadLimits) -> ParsedHead {
        if let Some(invalid) = exceeded_limit(bytes, line, length, limits) {
            return ParsedHead::Invalid(invalid);
        }
        let Ok(method) = Method::from_bytes(line.method) else {
            return ParsedHead::Invalid(InvalidHead::Malformed("invalid method"));
        };
        if self.target.read(line.target).is_none() {
            return ParsedHead::Invalid(InvalidHead::Malformed("request target without a host"));
        }
        self.clear_maps();
        self.method = method;
        self.version = line.version;
        ParsedHead::Complete(length)
    }

    /// Recovers the usable parts of an invalid request: the request line, `Accept` and `Content-Type`. The error
    /// response depends on these two fields, and the access log shows the request line.
    pub fn salvage(&mut self, bytes: &[u8], limits: &HeadLimits) {
        self.clear();
        self.method = Method::GET;
        self.version = Version::HTTP_11;
        let bytes = &bytes[..bytes.len().min(limits.head_bytes)];
        if let Ok(Some(line)) = RequestLine::parse(bytes, limits) {
            self.method = Method::from_bytes(line.method).unwrap_or(Method::GET);
            self.target = RequestTarget::parse(Bytes::copy_from_slice(line.target)).unwrap_or_default();
            self.version = line.version;
        }
        for line in bytes.split(|byte| *byte == b'\n').skip(1) {
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            let Some(colon) = memchr(b':', line).filter(|_| line.len() <= SALVAGED_LINE_BYTES_MAX) else { continue };
            for name in [http::header::ACCEPT, http::header::CONTENT_TYPE] {
                if line[..colon].eq_ignore_ascii_case(name.as_str().as_bytes())
                    && let Ok(value) = http::HeaderValue::from_bytes(line[colon + 1..].trim_ascii())
                {
                    self.headers.append(name, value);
                }
            }
        }
    }
}

/// Maximum length in bytes of a field line that `salvage` examines.
const SALVAGED_LINE_BYTES_MAX: usize = 1024;

/// Returns the number of bytes of empty lines at the start, which may precede a request line (RFC 9112 §2.2).
#[inline]
pub fn skip_empty_lines(bytes: &[u8]) -> usize {
    let mut skipped = 0;
    loop {
        match &bytes[skipped..] {
            [b'\n', ..] => skipped += 1,
            [b'\r', b'\n', ..] => skipped += 2,
            _ => return skipped,
        }
    }
}

impl HeadScan {
    /// Searches the bytes that arrived since the last call. Returns whether they contain the empty line that ends the
    /// head.
    fn scan_for_end(&mut self, bytes: &[u8]) -> bool {
        let from = self.scanned.min(bytes.len());
        self.scanned = bytes.len();
        let mut found = false;
        for end in memchr_iter(b'\n', &bytes[from..]) {
            let line = &bytes[self.line_start..from + end];
            found |= self.line_start > 0 && matches!(line, b"" | b"\r");
            self.line_start = from + end + 1;
        }
        found
    }

    /// Checks an incomplete head against the limits.
    fn check_limits(&self, bytes: &[u8], limits: &HeadLimits) -> ParsedHead {
        let line_bytes = without_cr(&bytes[self.line_start.min(bytes.len())..]).len();
        match self.line_start {
            0 if line_bytes > limits.line_bytes => ParsedHead::Invalid(InvalidHead::LineTooLong),
            _ if line_bytes > limits.line_bytes || bytes.len() > limits.head_bytes => {
                ParsedHead::Invalid(InvalidHead::TooLarge)
            }
            _ => ParsedHead::Partial,
        }
    }
}

impl<'a> RequestLine<'a> {
    /// Parses the request line at the start of `bytes`. Returns `None` if the line is incomplete.
    fn parse(bytes: &'a [u8], limits: &HeadLimits) -> Result<Option<Self>, InvalidHead> {
        let malformed = |reason| Err(InvalidHead::Malformed(reason));
        let Some(end) = memchr(b'\n', bytes) else {
            // The line is incomplete, but a first byte that no method can start with is rejected at once: the first
            // byte of a TLS handshake, for example.
            let is_possible = bytes.first().is_none_or(|first| is_token(*first) || *first == b'\r');
            return if is_possible { Ok(None) } else { malformed("invalid method") };
        };
        let line = without_cr(&bytes[..end]);
        if line.len() > limits.line_bytes {
            return Err(InvalidHead::LineTooLong);
        }
        let method_len = memchr(b' ', line).unwrap_or(line.len());
        let method = &line[..method_len];
        if method.is_empty() || !method.iter().all(|byte| is_token(*byte)) {
            return malformed("invalid method");
        }
        let Some(rest) = line.get(method_len + 1..) else { return malformed("no request target") };
        let Some(target_len) = memchr(b' ', rest) else { return malformed("no HTTP version") };
        let target = &rest[..target_len];
        // No early exit: the compiler can then vectorise the loop.
        let is_visible = target.iter().fold(true, |all, &byte| all & (byte > b' ') & (byte != 0x7f));
        if target.is_empty() || !is_visible {
            return malformed("invalid request target");
        }
        let version = match &rest[target_len + 1..] {
            b"HTTP/1.1" => Version::HTTP_11,
            b"HTTP/1.0" => Version::HTTP_10,
            b"HTTP/2.0" if method == b"PRI" && target == b"*" => return Err(InvalidHead::Http2Preface),
            _ => return malformed("unsupported HTTP version"),
        };
        Ok(Some(Self { method, target, version, length: end + 1 }))
    }
}

/// Returns the limit that a complete head of `length` bytes exceeds, if any. Counts the bytes as received, including
/// blanks around values, exactly as `HeadScan::check_limits` does. So the result does not depend on how the head was
/// split into reads.
fn exceeded_limit(bytes: &[u8], line: &RequestLine<'_>, length: usize, limits: &HeadLimits) -> Option<InvalidHead> {
    // If the whole head fits into the line limit, so does each line.
    if length <= limits.line_bytes.min(limits.head_bytes) {
        return None;
    }
    if line.method.len() + line.target.len() + "  HTTP/1.1".len() > limits.line_bytes {
        return Some(InvalidHead::LineTooLong);
    }
    let mut lines = bytes[..length].split(|byte| *byte == b'\n');
    let is_too_large = length > limits.head_bytes || lines.any(|line| without_cr(line).len() > limits.line_bytes);
    is_too_large.then_some(InvalidHead::TooLarge)
}

/// Removes the CR before the line's LF.
fn without_cr(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}
