//! A mistake in the text of a condition, with its place.

/// Number of characters that a message quotes from the place of the mistake.
const QUOTED_CHARS: usize = 24;

pub(super) struct Mistake {
    /// Offset in the text, in bytes.
    pub at: usize,
    /// What is wrong, and the fix.
    pub reason: String,
}

impl Mistake {
    pub(super) fn message(&self, text: &str) -> String {
        let (before, rest) = text.split_at(text.floor_char_boundary(self.at));
        if rest.trim().is_empty() {
            return format!("at the end: {}", self.reason);
        }
        let quoted = String::from_iter(rest.chars().take_while(|it| !it.is_control()).take(QUOTED_CHARS));
        format!("at character {} (`{}`): {}", before.chars().count() + 1, quoted.trim_end(), self.reason)
    }
}
