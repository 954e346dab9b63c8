//! Writes Lua values as JSON, with the output and the error texts of `cjson`.

use mlua::{Table, Value};

use crate::lua::engine::arguments::{LuaResult, failure};
use crate::lua::pdk::json::settings::{ARRAY, ARRAY_IF_EMPTY, EMPTY_ARRAY, InvalidNumbers, JsonSettings, has_mark};
use crate::lua::pdk::values::{number_text, type_of};

/// Maximum length of the output in bytes. A few tables that contain each other twice would otherwise fill any memory.
const BYTES_MAX: usize = 32 << 20;

struct JsonEncoder {
    settings: JsonSettings,
    out: Vec<u8>,
}

pub(super) fn encode(value: &Value, settings: JsonSettings) -> LuaResult<Vec<u8>> {
    let mut encoder = JsonEncoder { settings, out: Vec::new() };
    encoder.value(value, 0)?;
    Ok(encoder.out)
}

impl JsonEncoder {
    /// `depth`: the number of tables around the value.
    fn value(&mut self, value: &Value, depth: u32) -> LuaResult<()> {
        match value {
            _ if self.out.len() > BYTES_MAX => {
                return Err(failure(format!("Cannot serialise more than {BYTES_MAX} bytes")));
            }
            Value::Table(_) if depth >= self.settings.encode_max_depth => {
                return Err(failure(format!("Cannot serialise, excessive nesting ({})", depth + 1)));
            }
            Value::Table(table) => match self.array_len(table)? {
                Some(len) => self.array(table, len, depth + 1)?,
                None => self.object(table, depth + 1)?,
            },
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::Boolean(boolean) => self.write(if *boolean { "true" } else { "false" }),
            Value::LightUserData(EMPTY_ARRAY) => self.write("[]"),
            _ if value.is_nil() || value.is_null() => self.write("null"),
            _ if self.is_skipped(value) => {}
            _ => return Err(refusal(value, "type not supported")),
        }
        Ok(())
    }

    fn is_skipped(&self, value: &Value) -> bool {
        self.settings.skip_unsupported_value_types
            && matches!(value, Value::Function(_) | Value::Thread(_) | Value::UserData(_))
    }

    /// Returns the length of a table that is written as an array.
    fn array_len(&self, table: &Table) -> LuaResult<Option<usize>> {
        let (mut len, mut elements) = (0, 0);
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

    fn array(&mut self, table: &Table, len: usize, depth: u32) -> LuaResult<()> {
        self.write("[");
        for position in 1..=len {
            let element = table.raw_get(position)?;
            if !self.is_skipped(&element) {
                self.value(&element, depth)?;
                self.write(",");
            }
        }
        self.close("]");
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: u32) -> LuaResult<()> {
        self.write("{");
        for pair in table.pairs::<Value, Value>() {
            let (name, member) = pair?;
            match &name {
                _ if self.is_skipped(&member) => continue,
                Value::String(name) => self.string(&name.as_bytes()),
                Value::Integer(_) | Value::Number(_) => {
                    self.write("\"");
                    self.value(&name, depth)?;
                    self.write("\"");
                }
                _ => return Err(refusal(&name, "table key must be a number or string")),
            }
            self.write(":");
            self.value(&member, depth)?;
            self.write(",");
        }
        self.close("}");
        Ok(())
    }

    /// Ends an array or an object, in place of the comma after its last element.
    fn close(&mut self, bracket: &str) {
        self.out.pop_if(|last| *last == b',');
        self.write(bracket);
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
    fn string(&mut self, text: &[u8]) {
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
    }

    fn write(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }
}

fn refusal(value: &Value, reason: &str) -> mlua::Error {
    failure(format!("Cannot serialise {}: {reason}", type_of(value)))
}
