//! Rewrites a pattern of PCRE so that the linear engine and the one that backtracks read it as PCRE does in OpenResty.

use std::fmt::Write;

/// The classes that match only ASCII in PCRE, and their names in POSIX.
const CLASSES: [(char, &str); 6] =
    [('d', "digit"), ('D', "^digit"), ('s', "space"), ('S', "^space"), ('w', "word"), ('W', "^word")];

/// How a pattern is read.
#[derive(Clone, Copy)]
pub(super) struct PatternReading {
    /// Whether the characters of the pattern stand for bytes.
    pub(super) is_bytes: bool,
    pub(super) end: TextEnd,
    /// Whether `$` may become a `FINAL_BREAK_GROUP`. That changes the numbers of groups, but needs no look-ahead.
    pub(super) may_add_groups: bool,
}

/// How a text ends. `$` also matches before a final line break.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextEnd {
    Plain,
    /// With its only line break.
    OneLine,
    /// With the last of several line breaks.
    LastLine,
}

/// The beginning of the names of the groups that match the final line break for a `$`. It is no part of the match.
pub(super) const FINAL_BREAK_GROUP: &str = "__final_break";
const BEFORE_FINAL_BREAK: &str = r"(?=\n?\z)";

impl TextEnd {
    pub(super) fn of(text: &[u8]) -> Self {
        match text.strip_suffix(b"\n").map(|lines| memchr::memchr(b'\n', lines)) {
            None => Self::Plain,
            Some(None) => Self::OneLine,
            Some(Some(_)) => Self::LastLine,
        }
    }
}

/// Whether a pattern sets the option `m` itself, as `(?im)` does.
pub(super) fn has_inline_multiline(pattern: &str) -> bool {
    pattern.split("(?").skip(1).any(|rest| rest.chars().take_while(char::is_ascii_alphabetic).any(|flag| flag == 'm'))
}

/// Returns the rewritten pattern, or the part of it that the engines lack.
pub(super) fn rewrite(pattern: &str, reading: PatternReading) -> Result<String, String> {
    let mut out = String::new();
    let mut rest = pattern;
    let mut class_start = None;
    while let Some(first) = rest.chars().next() {
        let is_in_class = class_start.is_some();
        rest = &rest[first.len_utf8()..];
        match first {
            '\\' => rest = rewrite_escape(&mut out, rest, is_in_class, reading)?,
            '[' if !is_in_class => {
                out.push_str(if rest.starts_with('^') { "[^" } else { "[" });
                rest = rest.strip_prefix('^').unwrap_or(rest);
                class_start = Some(out.len());
            }
            '[' if rest.starts_with(':') && rest.contains(":]") => {
                let (name, after) = rest.split_once(":]").unwrap_or_default();
                let _ = write!(out, "[{name}:]");
                rest = after;
            }
            ']' if class_start.is_some_and(|start| start < out.len()) => {
                out.push(']');
                class_start = None;
            }
            '[' | ']' | '&' | '~' | ' ' | '#' if is_in_class => push_literal(&mut out, first, reading),
            '-' if is_in_class && out.ends_with('-') => push_literal(&mut out, first, reading),
            '{' if !is_in_class && !is_repetition(rest) => push_literal(&mut out, first, reading),
            '$' if !is_in_class && reading.end == TextEnd::OneLine => out.push_str("(?m:$)"),
            '$' if !is_in_class && reading.end == TextEnd::LastLine => {
                // What follows the `$` may have to match the line break itself.
                if reading.may_add_groups && matches!(rest.trim_start_matches(')').chars().next(), None | Some('|')) {
                    out.push_str(&format!(r"(?:\z|(?P<{FINAL_BREAK_GROUP}{}>\n)\z)", out.len()));
                } else {
                    out.push_str(BEFORE_FINAL_BREAK);
                }
            }
            '(' if !is_in_class && rest.starts_with('*') => return Err("(*".to_owned()),
            _ if !first.is_ascii() => push_literal(&mut out, first, reading),
            _ => out.push(first),
        }
    }
    Ok(out)
}

/// Rewrites an escape, given the text after its backslash. Returns the text after the escape.
fn rewrite_escape<'p>(
    out: &mut String,
    text: &'p str,
    is_in_class: bool,
    reading: PatternReading,
) -> Result<&'p str, String> {
    let mut characters = text.chars();
    let letter = characters.next();
    let rest = characters.as_str();
    if let Some((_, name)) = CLASSES.iter().find(|(known, _)| Some(*known) == letter) {
        let _ = if is_in_class { write!(out, "[:{name}:]") } else { write!(out, "[[:{name}:]]") };
        return Ok(rest);
    }
    match letter {
        Some('Q') => {
            let (literal, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
            literal.chars().for_each(|character| push_literal(out, character, reading));
            return Ok(after);
        }
        Some(letter @ ('p' | 'P' | 'x')) if rest.starts_with('{') => {
            let (name, after) = rest.split_at(rest.find('}').map_or(rest.len(), |end| end + 1));
            let _ = write!(out, "\\{letter}{name}");
            return Ok(after);
        }
        Some('0'..='7') if is_in_class || !is_backreference(out, text) => {
            let digits = text.chars().take(3).take_while(|digit| digit.is_digit(8)).count();
            let code = u32::from_str_radix(&text[..digits], 8).ok().filter(|code| *code < 256 || !reading.is_bytes);
            push_literal(out, code.and_then(char::from_u32).ok_or_else(|| format!("\\{}", &text[..digits]))?, reading);
            return Ok(&text[digits..]);
        }
        Some('c') if rest.starts_with(|letter: char| letter.is_ascii_graphic()) => {
            push_literal(out, char::from(rest.as_bytes()[0].to_ascii_uppercase() ^ 0x40), reading);
            return Ok(&rest[1..]);
        }
        Some('Z') if !is_in_class => out.push_str(BEFORE_FINAL_BREAK),
        Some('e') => push_literal(out, '\x1b', reading),
        Some('b') if is_in_class => push_literal(out, '\x08', reading),
        Some(letter @ ('C' | 'X' | 'c' | 'g' | 'o')) => return Err(format!("\\{letter}")),
        Some(letter) if letter.is_ascii_alphanumeric() => out.extend(['\\', letter]),
        Some(literal) => push_literal(out, literal, reading),
        None => out.push('\\'),
    }
    Ok(rest)
}

/// Whether the digits with which a text begins are the number of a group, and not the octal code of a character.
/// `before`: the rewritten pattern so far.
fn is_backreference(before: &str, text: &str) -> bool {
    let digits = &text[..text.bytes().take_while(u8::is_ascii_digit).count()];
    let groups = || before.matches('(').count() - before.matches("(?").count();
    !digits.starts_with('0') && digits.parse().is_ok_and(|number: usize| number < 10 || number <= groups())
}

/// Appends a character in a form that has no special meaning anywhere.
fn push_literal(out: &mut String, character: char, reading: PatternReading) {
    if character.is_ascii() || reading.is_bytes {
        let _ = write!(out, "\\x{:02x}", u32::from(character));
    } else {
        out.push(character);
    }
}

/// Whether the text after a `{` continues as that of `{2}`, `{2,}` or `{2,3}` does. PCRE takes other braces literally.
fn is_repetition(text: &str) -> bool {
    let Some((bounds, _)) = text.split_once('}') else { return false };
    let (least, most) = bounds.split_once(',').unwrap_or((bounds, ""));
    !least.is_empty() && least.bytes().chain(most.bytes()).all(|byte| byte.is_ascii_digit())
}
