//! Counts the values and names of a JSON text, to estimate the memory of its tree before a plugin parses it.

/// Estimated memory in bytes for each value and name, in the trees before and after a translation.
const TREE_BYTES_PER_VALUE: usize = 224;

/// Reads a text in pieces. It need not be valid, or JSON at all.
#[derive(Default)]
pub struct JsonValues {
    count: usize,
    place: Place,
}

#[derive(Clone, Copy, Default)]
enum Place {
    #[default]
    BetweenValues,
    InString,
    AfterBackslash,
}

impl JsonValues {
    pub fn push(&mut self, piece: &[u8]) {
        for byte in piece {
            match (self.place, byte) {
                (Place::BetweenValues, b'[' | b'{' | b',' | b':') => self.count += 1,
                (Place::BetweenValues, b'"') | (Place::AfterBackslash, _) => self.place = Place::InString,
                (Place::InString, b'"') => self.place = Place::BetweenValues,
                (Place::InString, b'\\') => self.place = Place::AfterBackslash,
                (Place::BetweenValues | Place::InString, _) => {}
            }
        }
    }

    pub fn tree_bytes(&self) -> usize {
        self.count * TREE_BYTES_PER_VALUE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_in_strings_does_not_count_wherever_a_piece_ends() {
        let text = br#"{"a":[1,"x,\":{\\"],"b":2}"#;
        for piece_bytes in 1..text.len() {
            let mut values = JsonValues::default();
            text.chunks(piece_bytes).for_each(|piece| values.push(piece));
            assert_eq!(values.count, 6);
        }
    }
}
