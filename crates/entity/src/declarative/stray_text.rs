//! Finds the causes of errors that parsers describe badly: comments in JSON, and characters that only look like a space.

use serde::de::IgnoredAny;
use tidegate_base::pace;

use crate::syntax::invisible;

/// Returns the error for a text that is JSON up to a comment or an invisible character.
pub(super) fn in_json(text: &str) -> Option<String> {
    let error = serde_json::from_reader::<_, IgnoredAny>(pace::yielding_reader(text.as_bytes())).err()?;
    let rest = text.lines().nth(error.line().checked_sub(1)?)?.get(error.column().checked_sub(1)?..)?;
    // In YAML, `[/*]` is a list with a path.
    if rest.starts_with("//") || (rest.starts_with("/*") && text.contains("*/")) {
        return Some(format!("line {} has a comment, which JSON does not allow: remove it", error.line()));
    }
    describe(error.line(), rest.chars().next()?).filter(|_| text.trim_start().starts_with('{'))
}

/// Describes the first invisible character where YAML expects a space: in the indentation, after a dash or a colon, or
/// at the end of a line. Inside of a quoted or literal text it can be intended.
pub(super) fn in_yaml(text: &str) -> Option<String> {
    (1..).zip(text.lines()).filter(|(_, line)| !line.is_ascii()).find_map(|(number, line)| {
        pace::yield_point();
        let content = Some(line.trim_start_matches([' ', '-'])).filter(|content| !content.starts_with('#'))?;
        let value = content.split_once(':').map_or("", |(_, value)| value.trim_start_matches(' '));
        let edges = [content.chars().next(), value.chars().next(), content.trim_end_matches(' ').chars().next_back()];
        edges.into_iter().flatten().find_map(|character| describe(number, character))
    })
}

fn describe(line: usize, character: char) -> Option<String> {
    let name = invisible::name(character)?;
    let code = u32::from(character);
    Some(format!("line {line} has the {name} U+{code:04X}, which does not count as a space: replace or remove it"))
}
