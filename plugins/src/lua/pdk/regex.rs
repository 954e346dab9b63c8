//! The search behind the functions of `ngx.re`.
//!
//! Expressions run in linear time, with the bounds of `BoundedRegex`. Departure from OpenResty: look-around and
//! backreferences are errors.

use std::cell::RefCell;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use mlua::{IntoLuaMulti, Lua, Value};
use tidegate_core::entity::syntax::bounded_regex::BoundedRegex;

use crate::lua::call::LuaCall;
use crate::lua::engine::arguments::{LuaArguments, LuaResult, failure, nothing};
use crate::lua::engine::current::worker_data;
use crate::lua::engine::host_function::{HostFunction, function};

/// Maximum number of compiled expressions per worker. When it is reached, all are dropped.
const PATTERNS_MAX: usize = 500;

/// The compiled expressions of one worker, by pattern with its flags.
#[derive(Default)]
pub(super) struct PatternCache(RefCell<HashMap<String, BoundedRegex, RandomState>>);

pub(super) const FUNCTIONS: &[HostFunction] = &[function("internal.search", search)];

/// Searches a text from a position on. The arguments are the text, the pattern, options, the position, and the number
/// of a group. Returns the first and last position of the match, or of the group, a table of all groups, and the position
/// after the match. Positions count from 1.
fn search(lua: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let (text, pattern) = (arguments.bytes(0, "subject")?, arguments.text(1, "regex")?);
    let options = match arguments.value(2) {
        Value::Nil => String::new(),
        _ => arguments.text(2, "options")?,
    };
    let start = match arguments.value(3) {
        Value::Nil => 0,
        _ => (arguments.number(3, "position")? as usize).saturating_sub(1),
    };
    let group = match arguments.value(4) {
        Value::Nil => 0,
        _ => arguments.number(4, "group")? as usize,
    };
    if start > text.len() {
        return nothing();
    }
    let cache = worker_data::<PatternCache>(lua);
    let regex = cache.compiled(&pattern, &options)?;
    let found = regex.captures_at(&text, start, &call.searches);
    if call.searches.is_exceeded() {
        return Err(failure(format!("searching for '{pattern}' takes too long")));
    }
    let Some(found) = found else { return nothing() };
    let groups = lua.create_table()?;
    for (number, name) in regex.regex().capture_names().enumerate() {
        let value = match found.get(number) {
            Some(group) => Value::String(lua.create_string(group.as_bytes())?),
            None => Value::Boolean(false),
        };
        if let Some(name) = name {
            groups.raw_set(name, &value)?;
        }
        groups.raw_set(number, value)?;
    }
    let next = found.get(0).map(|found| found.end() + 1);
    match found.get(group) {
        Some(found) => (found.start() + 1, found.end(), groups, next).into_lua_multi(lua),
        None => (Value::Nil, Value::Nil, groups, next).into_lua_multi(lua),
    }
}

impl PatternCache {
    fn compiled(&self, pattern: &str, options: &str) -> LuaResult<BoundedRegex> {
        // These options are also flags of the crate `regex`, with the same meaning. The options `j` and `o`, which only
        // make PCRE faster, are ignored.
        let flags: String = options.chars().filter(|option| "imsx".contains(*option)).collect();
        let key = if flags.is_empty() { pattern.to_owned() } else { format!("(?{flags}){pattern}") };
        let mut patterns = self.0.borrow_mut();
        if let Some(found) = patterns.get(&key) {
            return Ok(found.clone());
        }
        let compiled = BoundedRegex::compile_unanchored(&key)
            .map_err(|reason| failure(format!("unsupported regular expression '{pattern}': {reason}")))?;
        if patterns.len() >= PATTERNS_MAX {
            patterns.clear();
        }
        patterns.insert(key, compiled.clone());
        Ok(compiled)
    }
}
