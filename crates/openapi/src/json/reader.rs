//! Reads JSON (RFC 8259), and refuses what parsers read differently: a repeated name, half a surrogate pair, a number
//! beyond the range of a double, and any encoding but UTF-8 without a byte order mark (RFC 7493).
//!
//! Not `serde_json`, whose tree for a body of 1 kB costs more than forwarding the request, and which keeps the last of
//! repeated names.

use foldhash::HashSet;

use crate::json::tree::{JsonKind, JsonToken, JsonTree};

/// Number of members up to which a name is compared with each earlier one. Larger objects use a hash set.
const PAIRWISE_MEMBERS_MAX: u32 = 64;
/// Number of characters up to which an integer is surely within the range of a double.
const FINITE_DIGITS: usize = 300;
/// Up to this length in bytes, a text starts with a small list of tokens, because growing that list costs little.
const SHORT_TEXT_BYTES_MAX: usize = 64 << 10;
/// Maximum number of tokens that are allocated in case a text needs them; more than a request may have.
const TOKENS_AHEAD_MAX: usize = 1 << 20;
/// Follows the quote of a string that `write_unescaped` has written. JSON allows this character nowhere.
const UNESCAPED_MARK: char = '\u{1}';

#[derive(Clone, Copy)]
pub(crate) struct JsonBounds {
    /// Maximum number of arrays and objects around a value.
    pub depth_max: usize,
    /// Maximum number of values and names. Each takes 16 bytes.
    pub values_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JsonError {
    pub mistake: JsonMistake,
    /// Offset in bytes.
    pub at: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonMistake {
    Syntax,
    Encoding,
    RepeatedName,
    TooDeep,
    TooManyValues,
}

struct Reader<'t> {
    text: &'t str,
    tokens: Vec<JsonToken>,
    /// What will follow the text in `JsonTree::text`.
    unescaped: String,
    bytes: &'t [u8],
    values_max: usize,
    /// Whether the text is our own, and may have the strings of `write_unescaped`.
    is_own: bool,
}

/// The offset after what was read, or the error.
type Progress = Result<usize, JsonError>;

/// Reads a text of less than 2 GiB.
pub(crate) fn read(bytes: &[u8], bounds: JsonBounds) -> Result<JsonTree<'_>, JsonError> {
    let text = str::from_utf8(bytes).map_err(|error| JsonMistake::Encoding.at(error.valid_up_to()))?;
    read_text(text, bounds, false)
}

/// As `read`, for a text that consists of valid JSON and of the strings of `write_unescaped`.
pub(crate) fn read_own(text: &str, bounds: JsonBounds) -> Result<JsonTree<'_>, JsonError> {
    read_text(text, bounds, true)
}

/// Appends a string for `read_own`: its length, and then its content as it is. With escapes, a text could become six times
/// as long, and reading it would copy it twice more.
pub(crate) fn write_unescaped(string: &str, out: &mut String) {
    out.extend(['"', UNESCAPED_MARK]);
    out.extend([&string.len().to_string(), ":", string]);
}

#[inline(always)]
fn read_text(text: &str, bounds: JsonBounds, is_own: bool) -> Result<JsonTree<'_>, JsonError> {
    let bytes = text.as_bytes();
    let tokens = Vec::with_capacity(token_capacity(bytes.len(), bounds));
    let mut reader = Reader { text, tokens, unescaped: String::new(), bytes, values_max: bounds.values_max, is_own };
    let end = reader.value(reader.skip_blanks(0), bounds.depth_max)?;
    let end = reader.skip_blanks(end);
    if end < bytes.len() {
        return Err(JsonMistake::Syntax.at(end));
    }
    let text = if reader.unescaped.is_empty() { text.into() } else { [text, &reader.unescaped].concat().into() };
    Ok(JsonTree { text, tokens: reader.tokens })
}

/// Returns the number of tokens to allocate for a text of `len` bytes.
#[inline(always)]
fn token_capacity(len: usize, bounds: JsonBounds) -> usize {
    let usual = 1 + (len / 8).min(bounds.values_max);
    if len <= SHORT_TEXT_BYTES_MAX {
        return usual;
    }
    // Allocate for the worst case. Untouched pages are not resident, whereas each reallocation keeps the old buffer
    // resident for a second.
    usual.max((len / 2).min(TOKENS_AHEAD_MAX))
}

impl JsonMistake {
    #[cold]
    fn at(self, at: usize) -> JsonError {
        JsonError { mistake: self, at }
    }
}

impl Reader<'_> {
    /// Inlined, so that only arrays and objects cost a call.
    #[inline(always)]
    fn value(&mut self, at: usize, depth_left: usize) -> Progress {
        match self.byte(at) {
            b'"' => self.string(at),
            b'-' | b'0'..=b'9' => self.number(at),
            b'{' | b'[' if depth_left == 0 => Err(JsonMistake::TooDeep.at(at)),
            b'{' => self.object(at, depth_left - 1),
            b'[' => self.array(at, depth_left - 1),
            b't' => self.word(at, b"true", JsonKind::True),
            b'f' => self.word(at, b"false", JsonKind::False),
            _ => self.word(at, b"null", JsonKind::Null),
        }
    }

    #[inline(never)]
    fn array(&mut self, start: usize, depth_left: usize) -> Progress {
        let own = self.push(JsonKind::Array, start, 0);
        let mut count = 0;
        let mut at = self.skip_blanks(start + 1);
        while count > 0 || self.byte(at) != b']' {
            at = self.value(at, depth_left)?;
            count += 1;
            at = self.skip_blanks(at);
            match self.byte(at) {
                b',' => at = self.next_entry(at)?,
                b']' => break,
                _ => return Err(JsonMistake::Syntax.at(at)),
            }
        }
        self.close(own, count);
        Ok(at + 1)
    }

    #[inline(never)]
    fn object(&mut self, start: usize, depth_left: usize) -> Progress {
        let own = self.push(JsonKind::Object, start, 0);
        let mut count = 0;
        // A Bloom filter of the names, with which few of them need a comparison.
        let mut seen = 0_u64;
        let mut at = self.skip_blanks(start + 1);
        while count > 0 || self.byte(at) != b'}' {
            if self.byte(at) != b'"' {
                return Err(JsonMistake::Syntax.at(at));
            }
            let name_end = self.string(at)?;
            let bits = self.bits_of_last_name();
            if seen & bits == bits && count < PAIRWISE_MEMBERS_MAX && self.is_last_name_repeated(own) {
                return Err(JsonMistake::RepeatedName.at(at));
            }
            seen |= bits;

            at = self.skip_blanks(name_end);
            if self.byte(at) != b':' {
                return Err(JsonMistake::Syntax.at(at));
            }
            at = self.value(self.skip_blanks(at + 1), depth_left)?;
            count += 1;
            at = self.skip_blanks(at);
            match self.byte(at) {
                b',' => at = self.next_entry(at)?,
                b'}' => break,
                _ => return Err(JsonMistake::Syntax.at(at)),
            }
        }

        self.close(own, count);
        if count > PAIRWISE_MEMBERS_MAX && self.has_repeated_name(own) {
            return Err(JsonMistake::RepeatedName.at(start));
        }
        Ok(at + 1)
    }

    /// Skips the comma between two elements or members.
    #[inline(always)]
    fn next_entry(&self, comma: usize) -> Progress {
        if self.tokens.len() > self.values_max {
            return Err(JsonMistake::TooManyValues.at(comma));
        }
        Ok(self.skip_blanks(comma + 1))
    }

    #[inline(always)]
    fn string(&mut self, quote: usize) -> Progress {
        let end = self.skip_plain(quote + 1);
        if self.byte(end) != b'"' {
            return self.string_with_escapes(quote);
        }
        self.push(JsonKind::String, quote + 1, end - quote - 1);
        Ok(end + 1)
    }

    #[inline(never)]
    fn string_with_escapes(&mut self, quote: usize) -> Progress {
        if self.is_own && self.byte(quote + 1) == UNESCAPED_MARK as u8 {
            return self.unescaped_string(quote + 2);
        }

        let start = self.unescaped.len();
        let mut at = quote + 1;
        loop {
            let end = self.skip_plain(at);
            self.unescaped.push_str(&self.text[at..end]);
            if self.byte(end) == b'"' {
                self.push(JsonKind::String, self.bytes.len() + start, self.unescaped.len() - start);
                return Ok(end + 1);
            }
            let (character, len) = escape(&self.bytes[end..]).ok_or_else(|| JsonMistake::Syntax.at(end))?;
            self.unescaped.push(character);
            at = end + len;
        }
    }

    /// Reads what `write_unescaped` has written, from the digits of its length on.
    fn unescaped_string(&mut self, digits: usize) -> Progress {
        let colon = self.digits(digits)?;
        let len: usize = self.text[digits..colon].parse().map_err(|_| JsonMistake::Syntax.at(digits))?;
        self.push(JsonKind::String, colon + 1, len);
        Ok(colon + 1 + len)
    }

    #[inline(always)]
    fn number(&mut self, start: usize) -> Progress {
        let first = start + usize::from(self.byte(start) == b'-');
        let integer_end = if self.byte(first) == b'0' { first + 1 } else { self.digits(first)? };
        let fraction_end = if self.byte(integer_end) == b'.' { self.digits(integer_end + 1)? } else { integer_end };
        let mut end = fraction_end;
        if matches!(self.byte(end), b'e' | b'E') {
            end = self.digits(end + 1 + usize::from(matches!(self.byte(end + 1), b'+' | b'-')))?;
        }

        let may_overflow = end > fraction_end || end - start > FINITE_DIGITS;
        if may_overflow && !self.text[start..end].parse().is_ok_and(f64::is_finite) {
            return Err(JsonMistake::Syntax.at(start));
        }
        let kind = if end == integer_end { JsonKind::Integer } else { JsonKind::Number };
        self.push(kind, start, end - start);
        Ok(end)
    }

    /// Skips one or more digits.
    #[inline(always)]
    fn digits(&self, start: usize) -> Progress {
        let mut at = start;
        while self.byte(at).is_ascii_digit() {
            at += 1;
        }
        if at > start { Ok(at) } else { Err(JsonMistake::Syntax.at(at)) }
    }

    #[inline(always)]
    fn word(&mut self, at: usize, word: &[u8], kind: JsonKind) -> Progress {
        if !self.bytes.get(at..).is_some_and(|rest| rest.starts_with(word)) {
            return Err(JsonMistake::Syntax.at(at));
        }
        self.push(kind, at, 0);
        Ok(at + word.len())
    }

    /// Returns the offset of the next quote, backslash or control character, or the end of the text.
    #[inline(always)]
    fn skip_plain(&self, mut at: usize) -> usize {
        const ONES: u64 = u64::from_le_bytes([1; 8]);
        while let Some(chunk) = self.bytes.get(at..at + 8).and_then(<[u8]>::as_array) {
            // Subtracting sets the top bit of a byte that is too small. Flipping bit 1 makes the quote the successor of
            // the control characters. A borrow can set bits of later bytes too, so only the first one counts.
            let word = u64::from_le_bytes(*chunk);
            let quote_or_control = (word ^ (ONES * 0x02)).wrapping_sub(ONES * 0x21);
            let backslash = (word ^ (ONES * u64::from(b'\\'))).wrapping_sub(ONES);
            let found = (quote_or_control | backslash) & !word & (ONES * 0x80);
            if found != 0 {
                return at + found.trailing_zeros() as usize / 8;
            }
            at += 8;
        }
        while !matches!(self.byte(at), b'"' | b'\\' | ..0x20) {
            at += 1;
        }
        at
    }

    #[inline(always)]
    fn skip_blanks(&self, mut at: usize) -> usize {
        while self.byte(at) <= b' ' && matches!(self.byte(at), b' ' | b'\n' | b'\r' | b'\t') {
            at += 1;
        }
        at
    }

    /// Returns 0 after the end, which is valid nowhere in JSON.
    #[inline(always)]
    fn byte(&self, at: usize) -> u8 {
        self.bytes.get(at).copied().unwrap_or(0)
    }

    /// Appends the token for `len` bytes of the text from `start`, and returns its index in `tokens`.
    #[inline(always)]
    fn push(&mut self, kind: JsonKind, start: usize, len: usize) -> usize {
        let position = self.tokens.len();
        self.tokens.push(JsonToken { kind, start: start as u32, len: len as u32, next: position as u32 + 1 });
        position
    }

    fn close(&mut self, container: usize, count: u32) {
        let next = self.tokens.len() as u32;
        let token = &mut self.tokens[container];
        token.len = count;
        token.next = next;
    }

    /// Returns two bits that depend only on the text of the last token.
    #[inline(always)]
    fn bits_of_last_name(&self) -> u64 {
        let name = self.tokens.last().map_or(&[][..], |name| self.text_of(*name));
        let (Some(first), Some(last)) = (name.first(), name.last()) else { return 1 };
        let len = name.len() as u32;
        1_u64.rotate_left(u32::from(*first) + 7 * len) | 1_u64.rotate_left(u32::from(*last) * 5 + len)
    }

    #[inline(always)]
    fn text_of(&self, string: JsonToken) -> &[u8] {
        let (start, len) = (string.start as usize, string.len as usize);
        self.bytes
            .get(start..start + len)
            .unwrap_or_else(|| &self.unescaped.as_bytes()[start - self.bytes.len()..][..len])
    }

    #[inline(never)]
    fn is_last_name_repeated(&self, object: usize) -> bool {
        let last = self.tokens.len() - 1;
        let name = self.text_of(self.tokens[last]);
        self.names(object, last).any(|other| other.len as usize == name.len() && self.text_of(other) == name)
    }

    #[inline(never)]
    fn has_repeated_name(&self, object: usize) -> bool {
        let mut seen = HashSet::default();
        self.names(object, self.tokens.len()).any(|name| !seen.insert(self.text_of(name)))
    }

    /// Returns the names of an object before the position `end`.
    fn names(&self, object: usize, end: usize) -> impl Iterator<Item = JsonToken> {
        let tokens = &self.tokens[..end];
        let mut position = object + 1;
        std::iter::from_fn(move || {
            let name = *tokens.get(position)?;
            position = tokens.get(position + 1)?.next as usize;
            Some(name)
        })
    }
}

/// Returns the character for which the escape at the start of `bytes` stands, and the length of the escape.
fn escape(bytes: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = bytes.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)? as u16))
    };
    let character = match bytes.strip_prefix(b"\\")?.first()? {
        same @ (b'"' | b'\\' | b'/') => char::from(*same),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let character = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((character, 2))
}
