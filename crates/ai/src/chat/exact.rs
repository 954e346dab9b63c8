//! Carries numbers through a translation that a `Value` would round, such as an id of 20 digits in a tool call.
//!
//! `decode` puts a stand-in in place of each: an object with one member, which has the digits as a string. `Exact` writes
//! the digits again. Not serde_json's `arbitrary_precision`, because that feature changes the numbers of all crates.

use std::fmt;
use std::ops::Range;
use std::sync::LazyLock;

use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Number, Value};
use tidegate_base::memory::step::{StepMemory, StepShortage};
use tidegate_plugin_kit::decode::json_object::JsonObject;
use tidegate_plugin_kit::decode::tree_memory::{translation_bytes, tree_bytes};
use uuid::Uuid;

/// Memory in bytes of one stand-in, with the copies that a translation makes.
const STAND_IN_BYTES: usize = 2_000;
/// Maximum length in bytes of JSON whose stand-ins need no reservation.
const SHORT_TEXT_BYTES_MAX: usize = 4 << 10;

/// The name of a stand-in's member. It is random, so that no document has it by chance.
static STAND_IN: LazyLock<String> = LazyLock::new(|| Uuid::new_v4().simple().to_string());

/// Writes a value with the numbers for which `decode` has put stand-ins.
pub(crate) struct Exact<'a>(pub &'a Value);

/// Reserves the memory to `decode` each of these texts.
pub(crate) fn reserve_trees(texts: &[&[u8]]) -> Result<StepMemory, StepShortage> {
    StepMemory::reserve(tree_bytes(texts) + stand_in_bytes(texts) / 2)
}

/// Reserves the memory to `decode` a text, and to translate it.
pub(crate) fn reserve_translation(text: &[u8]) -> Result<StepMemory, StepShortage> {
    StepMemory::reserve(translation_bytes(&[text]) + stand_in_bytes(&[text]))
}

/// Parses JSON. A text that is only a number gets no stand-in, so that a parameter such as `temperature` can be compared.
pub(crate) fn decode(text: &[u8]) -> serde_json::Result<Value> {
    let value: Value = serde_json::from_slice(text)?;
    if value.is_number() || !has_float(&value) {
        return Ok(value);
    }

    let mut replaced = Vec::new();
    let mut copied = 0;
    for number in numbers(text).filter(|number| is_rounded(&text[number.clone()])) {
        let before = &text[copied..number.start];
        copied = number.end;
        for part in [before, b"{\"", STAND_IN.as_bytes(), b"\":\"", &text[number], b"\"}"] {
            replaced.extend_from_slice(part);
        }
    }
    if replaced.is_empty() {
        return Ok(value);
    }

    drop(value);
    replaced.extend_from_slice(&text[copied..]);
    serde_json::from_slice(&replaced)
}

/// As `decode`, for the content of a string in a request.
pub(crate) fn decode_embedded(text: &str) -> Result<Option<Value>, StepShortage> {
    let _memory = reserve_translation(text.as_bytes())?;
    Ok(decode(text.as_bytes()).ok())
}

/// Decodes all members of a request. The error names one that is nested too deeply or has invalid escapes.
///
/// Keep the returned reservation until the request is translated. That of the proxy does not cover stand-ins, and has ended
/// before a failover.
pub(crate) fn decode_body(body: &JsonObject) -> Result<(Value, StepMemory), String> {
    let too_many = |shortage| format!("cannot parse the request: {shortage}");
    let texts = Vec::from_iter(body.members().map(|(_, text)| &text[..]));
    let own_bytes = translation_bytes(&texts) + stand_in_bytes(&texts);
    let mut memory = StepMemory::reserve(own_bytes).map_err(too_many)?;

    let members = body.members().map(|(name, text)| {
        let name = String::from_utf8_lossy(name).into_owned();
        let value = decode(text).map_err(|error| format!("'{name}': {error}"))?;
        Ok((name, value))
    });
    let request = Value::Object(members.collect::<Result<_, String>>()?);

    let mut embedded = Vec::new();
    find_embedded(&request, &mut embedded);
    memory.raise_to(own_bytes + stand_in_bytes(&embedded)).map_err(too_many)?;
    Ok((request, memory))
}

/// Returns the members of a request that are not null.
pub(crate) fn encode_body(request: &Value) -> JsonObject {
    let mut body = JsonObject::default();
    for (name, value) in request.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        body.set(name, Exact(value));
    }
    body
}

impl Serialize for Exact<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(number) = number_of_stand_in(self.0) {
            return number.serialize(serializer);
        }
        match self.0 {
            Value::Array(elements) => serializer.collect_seq(elements.iter().map(Exact)),
            Value::Object(members) => serializer.collect_map(members.iter().map(|(name, value)| (name, Exact(value)))),
            scalar => scalar.serialize(serializer),
        }
    }
}

impl fmt::Display for Exact<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

/// Returns nothing but a number, so that a forged stand-in can add no text to a request that a guard has checked.
fn number_of_stand_in(value: &Value) -> Option<&RawValue> {
    let (_, digits) = value.as_object()?.iter().next().filter(|(name, _)| **name == *STAND_IN)?;
    let digits = digits.as_str().filter(|digits| digits.bytes().all(is_in_number))?;
    serde_json::from_str(digits).ok()
}

fn stand_in_bytes(texts: &[&[u8]]) -> usize {
    if texts.iter().map(|text| text.len()).sum::<usize>() <= SHORT_TEXT_BYTES_MAX {
        return 0;
    }
    let count = |text: &&[u8]| numbers(text).filter(|number| is_rounded(&text[number.clone()])).count();
    STAND_IN_BYTES * texts.iter().map(count).sum::<usize>()
}

/// Adds the strings that look like JSON, such as the arguments of a tool.
fn find_embedded<'v>(value: &'v Value, found: &mut Vec<&'v [u8]>) {
    match value {
        Value::Array(elements) => elements.iter().for_each(|element| find_embedded(element, found)),
        Value::Object(members) => members.values().for_each(|member| find_embedded(member, found)),
        Value::String(text) if text.trim_start().starts_with(['{', '[']) => found.push(text.as_bytes()),
        _ => {}
    }
}

fn has_float(value: &Value) -> bool {
    match value {
        Value::Array(elements) => elements.iter().any(has_float),
        Value::Object(members) => members.values().any(has_float),
        scalar => scalar.is_f64(),
    }
}

/// Returns the places of the numbers in JSON.
fn numbers(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    let mut is_in_string = false;
    std::iter::from_fn(move || {
        loop {
            match text.get(at)? {
                b'"' => is_in_string = !is_in_string,
                b'\\' => at += 1,
                b'-' | b'0'..=b'9' if !is_in_string => {
                    let start = at;
                    at += text[at..].iter().take_while(|byte| is_in_number(**byte)).count();
                    return Some(start..at);
                }
                _ => {}
            }
            at += 1;
        }
    })
}

fn is_in_number(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
}

/// Whether a `Value` may have another number. It keeps the value of 15 digits with an exponent of two.
fn is_rounded(number: &[u8]) -> bool {
    let parts = number.split(|byte| matches!(byte, b'e' | b'E'));
    let mut digits = parts.map(|part| part.iter().filter(|byte| byte.is_ascii_digit()).count());
    let is_long = digits.next() > Some(f64::DIGITS as usize) || digits.next() > Some(2);
    is_long && serde_json::from_slice::<Number>(number).is_ok_and(|parsed| parsed.to_string().as_bytes() != number)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn long_numbers_keep_their_digits_and_strings_their_text() {
        for number in ["89014103211118510720", "-9223372036854775809", "0.1234567890123456789012", "1E-400", "0.5"] {
            let text = format!(r#"{{"{number}":[{number},true,"\"{number}\\",{{"é":{number}}}],"b":1.5}}"#);
            assert_eq!(Exact(&decode(text.as_bytes()).unwrap()).to_string(), text);
        }
    }

    #[test]
    fn parameters_and_counts_remain_numbers() {
        assert_eq!(decode(b"1.3999999999999999").unwrap(), 1.4);
        assert_eq!(decode(b"[1e3,12.0,18446744073709551615]").unwrap(), json!([1_000.0, 12.0, u64::MAX]));
    }

    #[test]
    fn a_stand_in_for_anything_else_is_written_as_it_is() {
        for text in ["\"text\"", "1,2", "1-", ""] {
            let value = json!({STAND_IN.as_str(): text});
            assert_eq!(Exact(&value).to_string(), serde_json::to_string(&value).unwrap());
        }
    }
}
