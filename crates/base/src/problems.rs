//! The current problems of a node that need an operator, each with a stable code and a sentence. Any part of the node
//! sets and clears its own codes; the log, `GET /cluster` and the metrics show them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::lock::Lock;

/// Maximum length of a sentence in bytes. Sentences may quote peers and databases.
const SENTENCE_LEN_MAX: usize = 1_000;

/// The current problems by code. Codes are the constants of `problem_codes`, which bounds their number.
#[derive(Debug, Default)]
pub struct ProblemBoard {
    sentences: Mutex<BTreeMap<&'static str, String>>,
}

impl ProblemBoard {
    /// Sets a problem, and logs it if it is new or its sentence has changed. The sentence names the cause and the way
    /// out. Clients without a token can read it.
    pub fn set(&self, code: &'static str, sentence: impl Into<String>) {
        let mut sentence = sentence.into().replace(char::is_control, " ");
        sentence.truncate(sentence.floor_char_boundary(SENTENCE_LEN_MAX));
        let before = self.sentences.locked().insert(code, sentence.clone());
        if before.as_ref() != Some(&sentence) {
            tracing::warn!(problem = code, "{sentence}");
        }
    }

    /// Removes a problem, and logs that if it was set.
    pub fn clear(&self, code: &'static str) {
        let before = self.sentences.locked().remove(code);
        if before.is_some() {
            tracing::info!(problem = code, "the problem has ended");
        }
    }

    /// Sets a problem, or clears it if there is no sentence.
    pub fn update(&self, code: &'static str, sentence: Option<String>) {
        match sentence {
            Some(sentence) => self.set(code, sentence),
            None => self.clear(code),
        }
    }

    /// Returns the problems as (code, sentence), in order of their codes.
    pub fn list(&self) -> Vec<(&'static str, String)> {
        self.sentences.locked().iter().map(|(code, sentence)| (*code, sentence.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_has_its_latest_sentence_until_it_is_cleared() {
        let board = ProblemBoard::default();
        board.set("b", "first");
        board.set("a", "other");
        board.update("b", Some("second".to_owned()));
        assert_eq!(board.list(), [("a", "other".to_owned()), ("b", "second".to_owned())]);
        board.update("a", None);
        board.clear("c");
        assert_eq!(board.list(), [("b", "second".to_owned())]);
    }

    #[test]
    fn a_sentence_is_one_line_of_bounded_length() {
        let board = ProblemBoard::default();
        board.set("a", format!("x\n\u{1b}{}", "ö".repeat(SENTENCE_LEN_MAX)));
        let (_, sentence) = &board.list()[0];
        assert!(sentence.starts_with("x  ö") && sentence.len() == SENTENCE_LEN_MAX - 1, "{sentence}");
    }
}
