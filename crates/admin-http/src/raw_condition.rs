//! Refuses a form whose `condition` was not URL-encoded, if decoding would change what the condition means.
//!
//! `curl -d` sends its argument as it is. The first half of `a && b` is a valid condition, and so is a pattern in which
//! `+` has become a space.

/// What some encoders write, besides letters and digits.
const ENCODED_BYTES: &[u8] = b"-_.~*!'()%+";

pub(crate) fn check(form: &[u8]) -> Result<(), String> {
    let mut end = 0;
    for argument in form.split(|byte| *byte == b'&') {
        end += argument.len();
        if let Some(value) = argument.strip_prefix(b"condition=")
            && let Some(damage) = damage(value, &form[end..])
        {
            return Err(format!("condition: a form {damage}: with curl, send it with --data-urlencode instead of -d"));
        }
        end += 1;
    }
    Ok(())
}

/// `rest`: the part of the form that follows the value.
fn damage(value: &[u8], rest: &[u8]) -> Option<&'static str> {
    let has_raw_byte = value.iter().any(|byte| !byte.is_ascii_alphanumeric() && !ENCODED_BYTES.contains(byte));
    let is_raw = has_raw_byte || (value.contains(&b'\'') && !value.contains(&b'%'));
    let is_cut_in_text = is_raw && !rest.is_empty() && ends_within_quotes(value);
    if rest.starts_with(b"&&") || rest.starts_with(b"& ") || is_cut_in_text {
        return Some("ends the value at the first &");
    }
    (is_raw && value.contains(&b'+')).then_some("turns + into a space")
}

fn ends_within_quotes(value: &[u8]) -> bool {
    let mut quote = None;
    let mut is_escaped = false;
    for &byte in value {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            _ if quote == Some(byte) => quote = None,
            b'\'' | b'"' if quote.is_none() => quote = Some(byte),
            _ => {}
        }
    }
    quote.is_some()
}
