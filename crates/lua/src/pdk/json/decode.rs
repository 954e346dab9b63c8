//! Reads JSON into Lua values. Accepts what `cjson` accepts, and has its error texts.
//!
//! Not `serde_json`, because strings may have any bytes, and code shows or compares the errors. Not recursive,
//! because the client chooses the depth, and the calling code may have used much of the thread's stack.

use std::borrow::Cow;

use mlua::{Lua, Table, Value};

use crate::engine::arguments::{LuaResult, failure, string_of};
use crate::engine::memory::without_limit;
use crate::engine::state::StateData;
use crate::pdk::json::settings::JsonSettings;

/// Length in bytes of the text that is read between two looks at the memory. It makes at most half a megabyte of tables.
const MEASURING_STEP_BYTES: usize = 8 << 10;
/// Number of elements from which the growth of a table is checked against the memory limit.
const LARGE_TABLE_LEN: usize = 16 << 10;

struct JsonDecoder<'a> {
    lua: &'a Lua,
    state: &'a StateData,
    settings: JsonSettings,
    /// The metatable of arrays, if they get one.
    array_metatable: Option<&'a Table>,
    text: &'a [u8],
    at: usize,
    /// Position of the last token, or of the fault in it.
    token_at: usize,
}

/// An array or object whose end is still to be read.
struct OpenTable<'a> {
    table: Table,
    /// In an object, the name of the member that is being read; `None` in an array.
    name: Option<Cow<'a, [u8]>>,
    /// Number of elements or members in `table` so far.
    len: usize,
}

enum JsonToken<'a> {
    /// One of `{}[]:,`.
    Punctuation(u8),
    Text(Cow<'a, [u8]>),
    Number(f64),
    Boolean(bool),
    Null,
    End,
    Invalid(&'static str),
}

/// Returns the value of a text. An invalid text is a `RuntimeError`.
pub(super) fn decode(lua: &Lua, text: &[u8], settings: JsonSettings, array_metatable: &Table) -> LuaResult<Value> {
    let state = &*StateData::of(lua)?;
    state.make_room(lua);
    let array_metatable = settings.array_with_array_mt.then_some(array_metatable);
    let mut decoder = JsonDecoder { lua, state, settings, array_metatable, text, at: 0, token_at: 0 };
    let value = decoder.value()?;
    match decoder.token() {
        JsonToken::End => Ok(value),
        other => Err(decoder.unexpected("the end", &other)),
    }
}

impl<'a> JsonDecoder<'a> {
    /// Reads a value with all that it contains.
    fn value(&mut self) -> LuaResult<Value> {
        let mut open = Vec::<OpenTable<'a>>::new();
        let mut first = self.token();
        let mut measured_at = 0;
        loop {
            if self.at >= measured_at + MEASURING_STEP_BYTES {
                measured_at = self.at;
                self.state.check_size(self.lua)?;
            }
            let mut value = match first {
                JsonToken::Punctuation(bracket @ (b'{' | b'[')) => {
                    let is_object = bracket == b'{';
                    let table = self.table(is_object, open.len() + 1)?;
                    if let Some(token) = self.first_element(if is_object { b'}' } else { b']' }) {
                        let mut entered = OpenTable { table, name: is_object.then(Cow::default), len: 0 };
                        first = self.begin_element(&mut entered, token)?;
                        open.push(entered);
                        continue;
                    }
                    Value::Table(table)
                }
                JsonToken::Text(text) => string_of(self.lua, &text)?,
                JsonToken::Number(number) => Value::Number(number),
                JsonToken::Boolean(boolean) => Value::Boolean(boolean),
                JsonToken::Null => Value::NULL,
                other => return Err(self.unexpected("value", &other)),
            };
            // Each table that ends here is an element of the table around it.
            first = loop {
                let Some(mut around) = open.pop() else { return Ok(value) };
                if let Some(token) = self.end_element(&mut around, value)? {
                    let next = self.begin_element(&mut around, token)?;
                    open.push(around);
                    break next;
                }
                value = Value::Table(around.table);
            };
        }
    }

    /// Returns the table for an array or object. The outermost one has the `depth` 1.
    fn table(&self, is_object: bool, depth: usize) -> LuaResult<Table> {
        if depth > self.settings.decode_max_depth as usize {
            return Err(failure(format!("Found too many nested data structures ({depth}) at character {}", self.at)));
        }
        let table = without_limit(self.lua, || self.lua.create_table())?;
        if !is_object {
            table.set_metatable(self.array_metatable.cloned())?;
        }
        Ok(table)
    }

    /// Returns the first token of the value of an element that begins with `token`. In an object, reads the name before.
    fn begin_element(&mut self, open: &mut OpenTable<'a>, token: JsonToken<'a>) -> LuaResult<JsonToken<'a>> {
        if open.name.is_none() {
            return Ok(token);
        }
        let JsonToken::Text(name) = token else { return Err(self.unexpected("object key string", &token)) };
        open.name = Some(name);
        match self.token() {
            JsonToken::Punctuation(b':') => Ok(self.token()),
            other => Err(self.unexpected("colon", &other)),
        }
    }

    /// Stores the value of an element. Returns the first token of the next element; `None` at the end of the table.
    fn end_element(&mut self, open: &mut OpenTable<'a>, value: Value) -> LuaResult<Option<JsonToken<'a>>> {
        let name = open.name.as_ref().map(|name| string_of(self.lua, name)).transpose()?;
        let store = || match name {
            Some(name) => open.table.raw_set(name, value),
            None => open.table.raw_push(value),
        };
        // The guard of the limit leaves more garbage than a value takes, but a large table grows in large steps.
        if open.len >= LARGE_TABLE_LEN {
            store()?;
        } else {
            without_limit(self.lua, store)?;
        }
        open.len += 1;

        match open.name {
            Some(_) => self.next_element(b'}', "comma or object end"),
            None => self.next_element(b']', "comma or array end"),
        }
    }

    /// Returns the first token in an array or object; `None` if it is empty.
    fn first_element(&mut self, end: u8) -> Option<JsonToken<'a>> {
        Some(self.token()).filter(|token| !matches!(token, JsonToken::Punctuation(found) if *found == end))
    }

    /// Returns the token after the next comma; `None` at the end of the array or object.
    fn next_element(&mut self, end: u8, expected: &str) -> LuaResult<Option<JsonToken<'a>>> {
        match self.token() {
            JsonToken::Punctuation(b',') => Ok(Some(self.token())),
            JsonToken::Punctuation(found) if found == end => Ok(None),
            other => Err(self.unexpected(expected, &other)),
        }
    }

    fn token(&mut self) -> JsonToken<'a> {
        self.at += self.rest().iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r')).count();
        self.token_at = self.at;
        let (token, len) = match self.rest() {
            [] => (JsonToken::End, 0),
            [byte @ (b'{' | b'}' | b'[' | b']' | b':' | b','), ..] => (JsonToken::Punctuation(*byte), 1),
            [b'"', ..] => return self.string().map_or_else(JsonToken::Invalid, JsonToken::Text),
            [b't', b'r', b'u', b'e', ..] => (JsonToken::Boolean(true), 4),
            [b'f', b'a', b'l', b's', b'e', ..] => (JsonToken::Boolean(false), 5),
            [b'n', b'u', b'l', b'l', ..] => (JsonToken::Null, 4),
            rest => number(rest, self.settings.decode_invalid_numbers),
        };
        self.at += len;
        token
    }

    fn string(&mut self) -> Result<Cow<'a, [u8]>, &'static str> {
        let mut unescaped = Vec::new();
        self.at += 1;
        loop {
            let rest = self.rest();
            let (plain, after) = rest.split_at(memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len()));
            self.at += plain.len();
            if after.first() == Some(&b'"') {
                self.at += 1;
                return Ok(if unescaped.is_empty() {
                    Cow::Borrowed(plain)
                } else {
                    [&unescaped[..], plain].concat().into()
                });
            }
            let (character, len) = escape(after).inspect_err(|_| self.token_at = self.at)?;
            unescaped.extend_from_slice(plain);
            unescaped.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            self.at += len;
        }
    }

    fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    fn unexpected(&self, expected: &str, token: &JsonToken<'_>) -> mlua::Error {
        let found = match token {
            JsonToken::Punctuation(b'{') => "T_OBJ_BEGIN",
            JsonToken::Punctuation(b'}') => "T_OBJ_END",
            JsonToken::Punctuation(b'[') => "T_ARR_BEGIN",
            JsonToken::Punctuation(b']') => "T_ARR_END",
            JsonToken::Punctuation(b':') => "T_COLON",
            JsonToken::Punctuation(_) => "T_COMMA",
            JsonToken::Text(_) => "T_STRING",
            JsonToken::Number(_) => "T_NUMBER",
            JsonToken::Boolean(_) => "T_BOOLEAN",
            JsonToken::Null => "T_NULL",
            JsonToken::End => "T_END",
            JsonToken::Invalid(reason) => reason,
        };
        failure(format!("Expected {expected} but found {found} at character {}", self.token_at + 1))
    }
}

/// Returns the character of the escape with which a text begins, and the length of the escape.
fn escape(text: &[u8]) -> Result<(char, usize), &'static str> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit: u16, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    match text {
        [] => Err("unexpected end of string"),
        [_, b'u', ..] => {
            let character = char::decode_utf16([0, 6].into_iter().map_while(unit)).next().and_then(Result::ok);
            character.map(|character| (character, 6 * character.len_utf16())).ok_or("invalid unicode escape code")
        }
        [_, letter, ..] => {
            let position = b"\"\\/bfnrt".iter().position(|known| known == letter).ok_or("invalid escape code")?;
            Ok((char::from(b"\"\\/\x08\x0c\n\r\t"[position]), 2))
        }
        [_] => Err("invalid escape code"),
    }
}

/// Returns the number with which a text begins, and its length. `is_lenient`: also accepts what JSON lacks and C's
/// `strtod` reads, such as `+1`, `01`, `0x10`, `nan` and `inf`.
fn number(text: &[u8], is_lenient: bool) -> (JsonToken<'static>, usize) {
    let len = text.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
    let word = str::from_utf8(&text[..len]).unwrap_or_default();
    let unsigned = word.strip_prefix('-').unwrap_or(word);
    let is_json = matches!(unsigned.as_bytes(), [b'1'..=b'9', ..] | [b'0'] | [b'0', b'.' | b'e' | b'E', ..]);
    let hexadecimal = || {
        let magnitude =
            u64::from_str_radix(unsigned.strip_prefix("0x").or(unsigned.strip_prefix("0X"))?, 16).ok()? as f64;
        Some(if word.starts_with('-') { -magnitude } else { magnitude })
    };
    match word.parse().ok().or_else(hexadecimal) {
        Some(number) if is_json || is_lenient && !word.starts_with('.') => (JsonToken::Number(number), len),
        _ if matches!(text, [b'-' | b'0'..=b'9', ..]) => (JsonToken::Invalid("invalid number"), 0),
        _ => (JsonToken::Invalid("invalid token"), 0),
    }
}
