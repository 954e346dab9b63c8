//! The requests of `samples.txt`.

use serde_json::Value;

/// Two requests that differ in one member.
pub(super) struct Sample {
    /// The value of `llm_format`.
    pub format: &'static str,
    pub name: &'static str,
    pub with: Value,
    pub without: Value,
}

/// Returns a sample for each format that has this member. `listed` is its name in the table.
pub(super) fn samples(listed: &'static str) -> Vec<Sample> {
    let name = bare(listed);
    let mut samples = Vec::new();
    for (prefix, format) in [("o:", "openai"), ("a:", "anthropic")] {
        let is_member = |written: &str| written.strip_prefix(prefix).unwrap_or(written) == name;
        if is_member(listed) {
            let mut lines = include_str!("samples.txt").lines().filter_map(|line| line.split_once(' '));
            let found = lines.find(|(written, _)| is_member(written));
            let (_, text) = found.unwrap_or_else(|| panic!("samples.txt lacks {prefix}{name}"));
            samples.push(Sample { format, name, with: choose(text, 0), without: choose(text, 1) });
        }
    }
    samples
}

/// Returns a name of the table without the prefix of its format.
pub(super) fn bare(name: &str) -> &str {
    name.split_once(':').map_or(name, |(_, name)| name)
}

/// Parses a request, with this alternative of each `<A|B>`.
fn choose(text: &str, alternative: usize) -> Value {
    let mut chosen = String::new();
    for piece in text.split('>') {
        let (fixed, alternatives) = piece.split_once('<').unwrap_or((piece, ""));
        chosen += fixed;
        chosen += alternatives.split('|').nth(alternative).unwrap_or_default();
    }
    serde_json::from_str(&chosen).unwrap_or_else(|error| panic!("{chosen}: {error}"))
}
