//! Finds the spaces that were typed as `+`.
//!
//! A form encodes a space as `+`, and `curl -d` sends its argument as it is. So `[^/]+` arrives as `[^/] `, which is a
//! valid regular expression that matches no ordinary request.

/// What a regular expression is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternSubject {
    /// A path, a host or an origin. Any space outside brackets is suspect.
    WithoutSpaces,
    /// A header value or a prompt. A space is suspect only in the place of a repetition, as in `^v\d $`.
    FreeText,
}

/// The cause and the fix, for a text that is no regular expression.
pub const TEXT_ADVICE: &str = "curl -d turns + into a space, so send the value with --data-urlencode";

/// Returns the warning about a regular expression, as the rest of a sentence that begins with its name.
pub fn of_regex(pattern: &str, subject: PatternSubject) -> Option<&'static str> {
    has_suspect_space(pattern, subject).then_some(
        "matches only where there is a space: curl -d turns + into a space, so write {1,} for +, or send the value with \
         --data-urlencode; for a real space, write [ ]",
    )
}

/// Returns what has to follow a suggested value that a form would change.
pub fn sending_advice(value: &str) -> &'static str {
    if value.contains(['+', '&', '%']) { " (with curl, use --data-urlencode)" } else { "" }
}

fn has_suspect_space(pattern: &str, subject: PatternSubject) -> bool {
    // With the flag `x`, spaces are layout.
    let flags = pattern.split("(?").skip(1).filter_map(|rest| rest.split_once([')', ':']));
    if flags.map(|(flags, _)| flags).any(|it| it.contains('x') && it.bytes().all(|flag| b"imsuxU".contains(&flag))) {
        return false;
    }

    let mut previous = "";
    let mut rest = pattern;
    while !rest.is_empty() {
        let (atom, after) = rest.split_at(atom_len(rest));
        let is_suspect = match subject {
            PatternSubject::WithoutSpaces => atom == " " || atom == r"\ ",
            PatternSubject::FreeText => atom == " " && stands_for_repetition(previous, after),
        };
        if is_suspect {
            return true;
        }
        previous = atom;
        rest = after;
    }
    false
}

/// Returns the length in bytes of the character, escape or class in brackets with which a pattern begins.
fn atom_len(pattern: &str) -> usize {
    let mut depth = 0_usize;
    let mut is_escaped = false;
    for (at, character) in pattern.char_indices() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth == 0 && !is_escaped {
            return at + character.len_utf8();
        }
    }
    pattern.len()
}

/// Whether a space between an atom and the rest of a pattern follows a wide class, and separates it from no further word.
fn stands_for_repetition(atom: &str, rest: &str) -> bool {
    let is_range = atom.starts_with("[^") || (atom.starts_with('[') && atom.trim_end_matches("-]").contains('-'));
    let is_class = is_range || [".", r"\d", r"\w", r"\S"].contains(&atom);
    let ends_group = rest.strip_prefix(')').is_some_and(|after| !after.starts_with(['*', '+', '?', '{']));
    let ends_word =
        rest.is_empty() || ends_group || ["$", "@", r"\.", "[.]", r"\b"].iter().any(|it| rest.starts_with(it));
    let is_repeated = rest.starts_with(['*', '+', '?', '{']);
    (is_class && ends_word) || (atom == r"\s" && !is_repeated)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(subject: PatternSubject, typed: &[&str], meant: &[&str]) {
        for pattern in typed {
            assert!(!has_suspect_space(pattern, subject), "{pattern}");
            assert!(has_suspect_space(&pattern.replace('+', " "), subject), "{pattern}");
        }
        for pattern in meant {
            assert!(!has_suspect_space(pattern, subject), "{pattern}");
        }
    }

    #[test]
    fn any_bare_space_in_a_path_is_suspect() {
        let typed = ["/orgs/[^/]+/billing", r"/é/(?<x>\d+)$", "/a+", r"/c\+\+", "/[[:alpha:]]+/x", r"/[\]]+"];
        check(
            PatternSubject::WithoutSpaces,
            &typed,
            &["/my[ ]files", "/[^/ ]{1,}", r"/a\sb", "(?x) /a /b", "/[", "\\"],
        );
    }

    #[test]
    fn a_space_in_free_text_is_suspect_only_in_place_of_a_repetition() {
        let typed = [r"^v\d+$", r"Bot/[0-9]+\.[0-9]", r"ignore\s+previous", r"\w+@corp", "^Bearer .+", "(a[^,]+)b"];
        let meant = ["Bad Bot", r"\d{4} \d{4}", r"\d dollars", r"(\d ?){16}", r"(\w ){3}", "[.!?] ", "Mr. X", "^a $"];
        check(PatternSubject::FreeText, &typed, &meant);
    }
}
