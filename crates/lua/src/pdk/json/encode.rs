//! Writes Lua values as JSON, with the output and the error texts of `cjson`.
//!
//! Not recursive, because code encodes what clients have sent, and may have used much of the thread's stack.

use std::ops::RangeInclusive;

use mlua::{BString, Table, Value};
use tidegate_base::memory::step::StepMemory;

use crate::engine::arguments::{LuaResult, failure};
use crate::engine::memory::reserve;
use crate::pdk::json::settings::{ARRAY, ARRAY_IF_EMPTY, EMPTY_ARRAY, InvalidNumbers, JsonSettings, has_mark};
use crate::pdk::values::{number_text, type_of};

/// Maximum length of the output in bytes. A few tables that contain each other twice would otherwise fill any memory.
const BYTES_MAX: usize = 32 << 20;
/// Maximum length in bytes of a string whose escapes are not counted before it is written.
const SHORT_STRING_LEN_MAX: usize = 64 << 10;

struct JsonEncoder {
    settings: JsonSettings,
    out: Vec<u8>,
    /// The tables that were begun and not ended, the outermost first.
    open: Vec<(Table, RemainingElements)>,
    /// Least number of bytes that the names in `open` add to the output.
    promised_bytes: usize,
    memory: StepMemory,
}

/// The elements of a table that are still to be written.
enum RemainingElements {
    Positions(RangeInclusive<usize>),
    Names(std::vec::IntoIter<MemberName>),
}

/// The key of a member. Not a `Value`, because a state has only about 8,000 handles for strings and tables.
enum MemberName {
    Text(BString),
    Number(f64),
}

pub(super) fn encode(value: &Value, settings: JsonSettings) -> LuaResult<Vec<u8>> {
    let mut encoder =
        JsonEncoder { settings, out: Vec::new(), open: Vec::new(), promised_bytes: 0, memory: StepMemory::default() };
    encoder.value(value)?;
    while let Some((table, remaining)) = encoder.open.last_mut() {
        let element = match remaining {
            RemainingElements::Positions(positions) => match positions.next() {
                Some(position) => table.raw_get(position)?,
                None => {
                    encoder.close("]");
                    continue;
                }
            },
            RemainingElements::Names(names) => match names.next() {
                Some(name) => {
                    let member = name.member_of(table)?;
                    encoder.promised_bytes -= name.bytes_min();
                    match name {
                        MemberName::Text(text) => encoder.text_name(&text)?,
                        MemberName::Number(number) => encoder.number_name(number)?,
                    }
                    member
                }
                None => {
                    encoder.close("}");
                    continue;
                }
            },
        };
        if !encoder.is_skipped(&element) {
            encoder.value(&element)?;
        }
    }
    encoder.out.pop_if(|last| *last == b',');
    Ok(encoder.out)
}

impl MemberName {
    fn member_of(&self, table: &Table) -> LuaResult<Value> {
        match self {
            Self::Text(text) => table.raw_get(text.clone()),
            Self::Number(number) => table.raw_get(*number),
        }
    }

    fn bytes_min(&self) -> usize {
        r#""":0,"#.len() + if let Self::Text(text) = self { text.len() } else { 1 }
    }
}

impl JsonEncoder {
    /// Writes a value and a comma. Of a table it writes only the beginning, and adds the table to `open`.
    fn value(&mut self, value: &Value) -> LuaResult<()> {
        match value {
            _ if self.out.len() + self.promised_bytes > BYTES_MAX => {
                return Err(failure(format!("Cannot serialise more than {BYTES_MAX} bytes")));
            }
            Value::Table(_) if self.open.len() >= self.settings.encode_max_depth as usize => {
                return Err(failure(format!("Cannot serialise, excessive nesting ({})", self.open.len() + 1)));
            }
            Value::Table(table) => return self.begin(table),
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::Boolean(boolean) => self.write(if *boolean { "true" } else { "false" }),
            Value::LightUserData(EMPTY_ARRAY) => self.write("[]"),
            _ if value.is_nil() || value.is_null() => self.write("null"),
            _ if self.is_skipped(value) => {}
            _ => return Err(refusal(value, "type not supported")),
        }
        self.write(",");
        Ok(())
    }

    fn is_skipped(&self, value: &Value) -> bool {
        self.settings.skip_unsupported_value_types
            && matches!(value, Value::Function(_) | Value::Thread(_) | Value::UserData(_))
    }

    /// Returns the length of a table that is written as an array.
    fn array_len(&self, table: &Table) -> LuaResult<Option<usize>> {
        let mut len = 0;
        let mut elements = 0;
        if has_mark(table, ARRAY) {
            return Ok(Some(table.raw_len()));
        }
        for pair in table.pairs::<Value, Value>() {
            let Some(position) = pair?.0.as_usize().filter(|position| *position > 0) else { return Ok(None) };
            (len, elements) = (len.max(position), elements + 1_usize);
        }
        let JsonSettings { sparse_convert, sparse_ratio, sparse_safe, empty_table_as_object, .. } = self.settings;
        if sparse_ratio > 0 && len > elements.saturating_mul(sparse_ratio as usize) && len > sparse_safe as usize {
            return if sparse_convert {
                Ok(None)
            } else {
                Err(failure("Cannot serialise table: excessively sparse array"))
            };
        }
        Ok((len > 0 || !empty_table_as_object || has_mark(table, ARRAY_IF_EMPTY)).then_some(len))
    }

    fn begin(&mut self, table: &Table) -> LuaResult<()> {
        let remaining = match self.array_len(table)? {
            Some(len) => {
                self.write("[");
                RemainingElements::Positions(1..=len)
            }
            None => {
                self.write("{");
                RemainingElements::Names(self.first_members(table)?.into_iter())
            }
        };
        self.open.push((table.clone(), remaining));
        Ok(())
    }

    /// Writes the members of an object up to the first one that is a table. Returns the names of the others.
    fn first_members(&mut self, table: &Table) -> LuaResult<Vec<MemberName>> {
        let mut remaining = Vec::new();
        for pair in table.pairs::<Value, Value>() {
            let (name, member) = pair?;
            let is_written = remaining.is_empty() && !member.is_table();
            let name = match name {
                _ if self.is_skipped(&member) => continue,
                Value::String(text) if is_written => {
                    self.text_name(&text.as_bytes())?;
                    self.value(&member)?;
                    continue;
                }
                Value::String(text) => MemberName::Text(text.as_bytes().to_vec().into()),
                Value::Integer(number) => MemberName::Number(number as f64),
                Value::Number(number) => MemberName::Number(number),
                _ => return Err(refusal(&name, "table key must be a number or string")),
            };
            self.promised_bytes += name.bytes_min();
            remaining.push(name);
        }
        Ok(remaining)
    }

    fn text_name(&mut self, name: &[u8]) -> LuaResult<()> {
        self.string(name)?;
        self.write(":");
        Ok(())
    }

    fn number_name(&mut self, name: f64) -> LuaResult<()> {
        self.write("\"");
        self.number(name)?;
        self.write("\":");
        Ok(())
    }

    /// Ends the innermost table, in place of the comma after its last element.
    fn close(&mut self, bracket: &str) {
        self.open.pop();
        self.out.pop_if(|last| *last == b',');
        self.write(bracket);
        self.write(",");
    }

    fn number(&mut self, number: f64) -> LuaResult<()> {
        match (self.settings.encode_invalid_numbers, self.settings.number_precision) {
            (_, Some(digits)) if number.is_finite() => self.write(&number_text(number, digits as usize)),
            (_, None) if number.is_finite() => self.write(&number.to_string()),
            (InvalidNumbers::Refused, _) => {
                return Err(failure("Cannot serialise number: must not be NaN or Infinity"));
            }
            (InvalidNumbers::Written, _) => self.write(&number.to_string().replace("inf", "Infinity")),
            (InvalidNumbers::Null, _) => self.write("null"),
        }
        Ok(())
    }

    /// Writes a string. Bytes that are not UTF-8 stay as they are.
    fn string(&mut self, text: &[u8]) -> LuaResult<()> {
        let counted = if text.len() > SHORT_STRING_LEN_MAX { text } else { &[] };
        let escapes = counted.iter().filter(|byte| byte.is_ascii_control()).count();
        reserve(&mut self.memory, self.out.len() + 2 * (text.len() + escapes * "u0000".len()))?;

        self.write("\"");
        for &byte in text {
            match byte {
                b'"' | b'\\' => self.out.extend([b'\\', byte]),
                b'/' if self.settings.escape_forward_slash => self.write("\\/"),
                b'\x08' => self.write("\\b"),
                b'\t' => self.write("\\t"),
                b'\n' => self.write("\\n"),
                b'\x0c' => self.write("\\f"),
                b'\r' => self.write("\\r"),
                ..b' ' | b'\x7f' => self.write(&format!("\\u{byte:04x}")),
                _ => self.out.push(byte),
            }
        }
        self.write("\"");
        Ok(())
    }

    fn write(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }
}

fn refusal(value: &Value, reason: &str) -> mlua::Error {
    failure(format!("Cannot serialise {}: {reason}", type_of(value)))
}
