//! Decodes files as editors and shells save them: with a byte order mark, in UTF-16, or with other line ends.

use std::borrow::Cow;

/// Returns the text of a file, without a byte order mark and with `\n` as line end. The error names the line that
/// cannot be decoded.
pub fn read(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let text = decode(bytes)?;
    if !text.contains('\r') {
        return Ok(text);
    }
    // A file that was converted twice has `\r\r\n`.
    Ok(text.replace("\r\r\n", "\n").replace("\r\n", "\n").replace('\r', "\n").into())
}

/// Like `read`, but keeps the line ends.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(format!("the text is UTF-32: {ADVICE}")),
        // Without a byte order mark, UTF-16 shows in the zero bytes of its first characters.
        [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => return utf8(bytes).map(|text| without_marks(text).into()),
    };
    Ok(without_marks(&text).to_owned().into())
}

const ADVICE: &str = "save the file as UTF-8";

/// Removes byte order marks from the start, and the end-of-file character of DOS from the end.
fn without_marks(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim_end_matches('\u{1a}')
}

fn utf8(bytes: &[u8]) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|error| {
        let (valid, rest) = bytes.split_at(error.valid_up_to());
        let line = memchr::memchr_iter(b'\n', valid).count() + 1;
        format!("line {line} is not UTF-8 text (byte {:#04x}): {ADVICE}", rest.first().unwrap_or(&0))
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (units, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(units.len());
    let invalid = |text: &str| format!("line {} is not UTF-16 text: {ADVICE}", text.matches('\n').count() + 1);
    for character in char::decode_utf16(units.iter().copied().map(unit)) {
        let character = character.map_err(|_| invalid(&text))?;
        text.push(character);
    }
    if rest.is_empty() { Ok(text) } else { Err(invalid(&text)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "a = zoë 🌊\nb = 2\n";

    #[test]
    fn all_encodings_and_line_ends_give_the_same_text() {
        for line_end in ["\n", "\r\n", "\r", "\r\r\n"] {
            for mark in ["", "\u{feff}", "\u{feff}\u{feff}"] {
                let text = format!("{mark}{}", CLEAN.replace('\n', line_end));
                let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
                for bytes in [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                    assert_eq!(read(&bytes).as_deref(), Ok(CLEAN), "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn errors_name_the_line_and_the_way_out() {
        let check = |bytes: &[u8], expected: &str| assert_eq!(read(bytes), Err(format!("{expected}: {ADVICE}")));
        check(b"a = 1\nb = zo\xeb\n", "line 2 is not UTF-8 text (byte 0xeb)");
        check(b"\xff\xfea\0\n\0\0\xd8a\0", "line 2 is not UTF-16 text");
        check(b"\xff\xfea\0b", "line 1 is not UTF-16 text");
        check(b"\xff\xfe\0\0a\0\0\0", "the text is UTF-32");
    }
}
