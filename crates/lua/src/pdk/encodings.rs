//! The functions of `ngx` that encode, decode and hash texts.

use aws_lc_rs::{digest, hmac};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use md5::{Digest, Md5};
use mlua::Value;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use tidegate_base::hex::hex;
use tidegate_base::memory::step::StepMemory;
use tidegate_core::plugin::values::parameter::{ENCODED_ARGUMENT, decode};
use tidegate_plugin_kit::decode::lenient_base64;

use crate::engine::arguments::{LuaArguments, LuaResult, bytes, failure, one, optional_bytes};
use crate::engine::host_function::{HostFunction, plain};
use crate::engine::memory::reserve;
use crate::pdk::list_len::ListKind::QueryArguments;
use crate::pdk::query::{arguments_table, encode_arguments};
use crate::pdk::values::{is_true, scalar_text, type_of};

/// The characters that `ngx.escape_uri` encodes in a whole URI.
const ENCODED_URI: &AsciiSet = &CONTROLS.add(b' ').add(b'#').add(b'%').add(b'?');

/// The memory of a text, of its encoding, and of the copy of that in the state, in multiples of the text.
const BASE64_COPIES: usize = 4;
const QUOTED_COPIES: usize = 5;
const PERCENT_COPIES: usize = 7;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("ngx.encode_base64", |lua, arguments| {
        let engine = if is_true(arguments.value(1)) { &STANDARD_NO_PAD } else { &STANDARD };
        let _memory = reserve_copies(arguments, BASE64_COPIES)?;
        one(lua, engine.encode(text(arguments)?))
    }),
    plain("ngx.decode_base64", |lua, arguments| {
        optional_bytes(
            lua,
            lenient_base64::decode::<[u8; 64]>(&lenient_base64::STANDARD, &encoded(arguments)?).as_deref(),
        )
    }),
    plain("ngx.encode_base64url", |lua, arguments| {
        let _memory = reserve_copies(arguments, BASE64_COPIES)?;
        one(lua, URL_SAFE_NO_PAD.encode(text(arguments)?))
    }),
    plain("ngx.decode_base64url", |lua, arguments| {
        optional_bytes(
            lua,
            lenient_base64::decode::<[u8; 64]>(&lenient_base64::URL_SAFE, &encoded(arguments)?).as_deref(),
        )
    }),
    plain("ngx.escape_uri", |lua, arguments| {
        let is_whole_uri = arguments.number(1, "type").is_ok_and(|kind| kind == 0.0);
        let _memory = reserve_copies(arguments, PERCENT_COPIES)?;
        let text = text(arguments)?;
        one(lua, percent_encode(&text, if is_whole_uri { ENCODED_URI } else { ENCODED_ARGUMENT }).to_string())
    }),
    plain("ngx.unescape_uri", |lua, arguments| bytes(lua, &decode(&text(arguments)?))),
    plain("ngx.encode_args", |lua, arguments| one(lua, encode_arguments(arguments.table(0, "args")?)?)),
    plain("ngx.decode_args", |lua, arguments| {
        arguments_table(lua, &arguments.bytes(0, "str")?, QueryArguments.nginx_maximum(lua, arguments, 1))
    }),
    plain("ngx.quote_sql_str", |lua, arguments| {
        let _memory = reserve_copies(arguments, QUOTED_COPIES)?;
        bytes(lua, &quote_sql(&arguments.bytes(0, "str")?))
    }),
    plain("ngx.md5", |lua, arguments| one(lua, hex(&Md5::digest(text(arguments)?)))),
    plain("ngx.md5_bin", |lua, arguments| bytes(lua, &Md5::digest(text(arguments)?))),
    plain("ngx.sha1_bin", |lua, arguments| {
        bytes(lua, digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, &text(arguments)?).as_ref())
    }),
    plain("ngx.crc32_short", |lua, arguments| one(lua, crc32fast::hash(&arguments.bytes(0, "str")?))),
    plain("ngx.crc32_long", |lua, arguments| one(lua, crc32fast::hash(&arguments.bytes(0, "str")?))),
    plain("ngx.hmac_sha1", |lua, arguments| {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &arguments.bytes(0, "secret_key")?);
        bytes(lua, hmac::sign(&key, &arguments.bytes(1, "str")?).as_ref())
    }),
];

/// Returns the first argument as text; nil is empty.
fn text(arguments: &LuaArguments) -> LuaResult<Vec<u8>> {
    match arguments.value(0) {
        Value::Nil => Ok(Vec::new()),
        value => scalar_text(value).ok_or_else(|| failure(format!("expected a string, got {}", type_of(value)))),
    }
}

/// Reserves the memory for this many copies of the first argument.
fn reserve_copies(arguments: &LuaArguments, copies: usize) -> LuaResult<StepMemory> {
    let mut memory = StepMemory::default();
    reserve(&mut memory, copies * arguments.value(0).as_string().map_or(0, |text| text.as_bytes().len()))?;
    Ok(memory)
}

/// Returns the first argument, which must be a string.
fn encoded(arguments: &LuaArguments) -> LuaResult<mlua::BorrowedBytes> {
    arguments.value(0).as_string().map(|text| text.as_bytes()).ok_or_else(|| failure("string argument only"))
}

/// Returns a text as a string literal of MySQL.
fn quote_sql(text: &[u8]) -> Vec<u8> {
    let mut quoted = vec![b'\''];
    for &byte in text {
        match b"\0\x08\n\r\t\x1a\\'\"".iter().position(|special| *special == byte) {
            Some(position) => quoted.extend([b'\\', b"0bnrtZ\\'\""[position]]),
            None => quoted.push(byte),
        }
    }
    quoted.push(b'\'');
    quoted
}
