//! Characters that look like a space or like nothing. Text that was copied from a web page or a chat often has them.

/// Returns what a character is called, if it is one of these.
pub fn name(character: char) -> Option<&'static str> {
    match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => Some("no-break space"),
        '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => Some("typographic space"),
        '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}' => Some("invisible character"),
        _ => None,
    }
}

/// Returns the text with each of these characters spelt out, as in `<no-break space U+00A0>`.
pub fn reveal(text: &str) -> String {
    let shown = |character| match name(character) {
        Some(name) => format!("<{name} U+{:04X}>", u32::from(character)),
        None => String::from(character),
    };
    text.chars().map(shown).collect()
}
