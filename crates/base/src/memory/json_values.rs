//! Counts the values and names of a JSON text, to estimate the memory of its tree before a plugin parses it.

/// Memory in bytes of the trees before and after a translation.
const TRANSLATED: TreeCost = TreeCost { value: 224, list: 320, object: 960 };
/// Memory in bytes of the tables of Lua, or of the members that another plugin lists.
const PARSED: TreeCost = TreeCost { value: 64, list: 64, object: 64 };
/// Memory in bytes for a control character of a text that is written as a JSON string: two copies of its escape.
const CONTROL_BYTES: usize = 12;

/// Reads a text in pieces. It need not be valid, or JSON at all.
#[derive(Default)]
pub struct JsonValues {
    own: TreeParts,
    /// Those in strings that look like JSON, such as the arguments of a tool.
    in_strings: TreeParts,
    controls: usize,
    /// `None` between values.
    string: Option<StringKind>,
    escape: Escape,
}

#[derive(Default)]
struct TreeParts {
    /// The names count too.
    values: usize,
    lists: usize,
    objects: usize,
}

/// The bytes of each value or name, and the further ones of each list and of each object.
struct TreeCost {
    value: usize,
    list: usize,
    object: usize,
}

#[derive(Clone, Copy)]
enum StringKind {
    /// It has only blanks so far.
    Unknown,
    Json,
    Text,
}

#[derive(Clone, Copy, Default)]
enum Escape {
    #[default]
    None,
    AfterBackslash,
    Unicode {
        digits: u8,
        code: u32,
    },
}

impl JsonValues {
    pub fn push(&mut self, piece: &[u8]) {
        for byte in piece.iter().copied() {
            self.controls += usize::from(byte.is_ascii_control() && !matches!(byte, b'\t' | b'\n' | b'\r'));
            match (self.string, byte) {
                (None, b'"') => self.string = Some(StringKind::Unknown),
                (None, _) => self.own.add(byte),
                (Some(_), b'"') if matches!(self.escape, Escape::None) => self.string = None,
                (Some(kind), _) => {
                    if let Some(character) = self.escape.decode(byte) {
                        self.add_to_string(kind, character);
                    }
                }
            }
        }
    }

    /// Returns the estimated memory in bytes for converting the text to another API, as `ai-proxy` does.
    pub fn translation_bytes(&self) -> usize {
        self.own.bytes(&TRANSLATED)
    }

    /// Returns the further memory that a translation needs if it parses all JSON within strings.
    pub fn embedded_bytes(&self) -> usize {
        self.in_strings.bytes(&TRANSLATED)
    }

    /// Returns the memory that any other plugin may need beyond copies of the text.
    pub fn parsing_bytes(&self) -> usize {
        self.own.bytes(&PARSED) + self.controls * CONTROL_BYTES
    }

    fn add_to_string(&mut self, kind: StringKind, character: u8) {
        match (kind, character) {
            (StringKind::Json, _) | (StringKind::Unknown, b'[' | b'{') => {
                self.string = Some(StringKind::Json);
                self.in_strings.add(character);
            }
            (StringKind::Unknown, _) if !character.is_ascii_whitespace() => self.string = Some(StringKind::Text),
            (StringKind::Unknown | StringKind::Text, _) => {}
        }
    }
}

impl TreeParts {
    fn add(&mut self, byte: u8) {
        self.values += usize::from(matches!(byte, b'[' | b'{' | b',' | b':'));
        self.lists += usize::from(byte == b'[');
        self.objects += usize::from(byte == b'{');
    }

    fn bytes(&self, cost: &TreeCost) -> usize {
        self.values * cost.value + self.lists * cost.list + self.objects * cost.object
    }
}

impl Escape {
    /// Reads the next byte of a string. Returns the character that it completes, which is exact only for blanks and
    /// punctuation.
    fn decode(&mut self, byte: u8) -> Option<u8> {
        match (std::mem::take(self), byte) {
            (Self::None, b'\\') => *self = Self::AfterBackslash,
            (Self::AfterBackslash, b'u') => *self = Self::Unicode { digits: 0, code: 0 },
            (Self::AfterBackslash, b'n' | b'r' | b't') => return Some(b' '),
            (Self::None | Self::AfterBackslash, _) => return Some(byte),
            (Self::Unicode { digits, code }, _) => {
                let code = code << 4 | char::from(byte).to_digit(16).unwrap_or_default();
                if digits == 3 {
                    return Some(u8::try_from(code).unwrap_or(u8::MAX));
                }
                *self = Self::Unicode { digits: digits + 1, code };
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the values outside and within strings, after checking that they do not depend on where a piece ends.
    fn count(text: &[u8]) -> [usize; 2] {
        let in_pieces = |piece_bytes| {
            let mut values = JsonValues::default();
            text.chunks(piece_bytes).for_each(|piece| values.push(piece));
            [values.own.values, values.in_strings.values]
        };
        assert!((1..text.len()).all(|piece_bytes| in_pieces(piece_bytes) == in_pieces(text.len())));
        in_pieces(text.len())
    }

    #[test]
    fn punctuation_in_ordinary_strings_does_not_count() {
        assert_eq!(count(br#"{"a":[1,"x,\":{\\"],"b":2}"#), [6, 0]);
    }

    #[test]
    fn json_in_a_string_counts_however_it_is_escaped() {
        assert_eq!(count(br#"["{\"a\":[1,2]}","a"]"#), [2, 4]);
        assert_eq!(count(br#"["\n\u0020\u007B\"a\"\u003a\u005b1\u002c2]}","a"]"#), [2, 4]);
    }
}
