//! The search behind the functions of `ngx.re`, which `regex.lua` defines.
//!
//! Patterns run in linear time, unless they have look-around or backreferences. Searches count against the time limit
//! of the call.

mod backtracking;
mod pattern;
mod syntax;

use std::cell::RefCell;
use std::rc::Rc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use mlua::{IntoLuaMulti, Lua, Table, Value};
use tidegate_entity::syntax::bounded_regex::pcre::PatternError;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, one};
use crate::engine::current::worker_data;
use crate::engine::host_function::{HostFunction, plain};
use crate::pdk::regex::backtracking::MatchedGroups;
use crate::pdk::regex::pattern::{LuaPattern, OPTIONS};
use crate::pdk::regex::syntax::TextEnd;
use crate::pdk::values::{is_true, optional_string, string};

/// Maximum number of compiled patterns per worker. When it is reached, all are dropped.
const PATTERNS_MAX: usize = 500;
/// The cache is also emptied when its linear patterns take this many bytes. Code can build them from a client's input.
const PATTERN_BYTES_MAX: usize = 16 << 20;

/// The compiled patterns of one worker, by their options and text.
#[derive(Default)]
struct PatternCache(RefCell<HashMap<Vec<u8>, Rc<LuaPattern>, RandomState>>);

pub(super) const FUNCTIONS: &[HostFunction] = &[plain("internal.search", search)];

/// Searches a text. The arguments are the text, the pattern, the options, the first position, and the number of a group
/// or nil. Positions count from 1.
///
/// Returns the first and the last position of the match, followed by a table of all groups, or else by the positions of
/// the group with the number. Returns nil without a match, and nil, nil and the reason if the search is invalid. What
/// PCRE could do and this engine cannot is an error, because code would take it for a text that does not match.
fn search(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let text = string(arguments, 0, "subject")?;
    let source = string(arguments, 1, "regex")?;
    let options = optional_string(arguments, 2, "options")?;
    let options = options.as_deref().unwrap_or_default();
    let shown = || String::from_utf8_lossy(&source);
    let invalid = |reason: String| (Value::Nil, Value::Nil, reason).into_lua_multi(lua);
    let end = if source.contains(&b'$') { TextEnd::of(&text) } else { TextEnd::Plain };
    let pattern = match worker_data::<PatternCache>(lua).compiled(&source, options, end)? {
        Ok(pattern) => pattern,
        Err(PatternError::Invalid) => {
            return invalid(format!("pcre2_compile() failed: invalid pattern \"{}\"", shown()));
        }
        Err(error) => return Err(failure(error.message(&shown(), String::new()))),
    };
    if options.contains(&b'u') && str::from_utf8(&text).is_err() {
        return invalid("pcre_exec() failed: the subject is not UTF-8".to_owned());
    }
    let start = (arguments.number(3, "position").unwrap_or(1.0) as usize).saturating_sub(1);
    let found = if start <= text.len() { pattern.search(lua, &text, start)? } else { None };
    let Some(groups) = found else { return one(lua, Value::Nil) };
    let positions = |number: usize| {
        groups.get(number).map(|group| group.as_ref().map(|group| (group.start + 1, group.end)).unzip())
    };
    let (first, last) = positions(0).unwrap_or_default();
    if !is_true(arguments.value(4)) {
        return (first, last, groups_table(lua, &pattern, &text, &groups)?).into_lua_multi(lua);
    }
    match positions(arguments.number(4, "nth")? as usize) {
        Some((group_first, group_last)) => (first, last, group_first, group_last).into_lua_multi(lua),
        None => invalid("nth out of bound".to_owned()),
    }
}

/// Returns the texts of the groups by number and by name; false for a group that took no part in the match.
fn groups_table(lua: &Lua, pattern: &LuaPattern, text: &[u8], groups: &MatchedGroups) -> LuaResult<Table> {
    let table = lua.create_table_with_capacity(groups.len(), 0)?;
    for (number, (group, name)) in groups.iter().zip(&pattern.names).enumerate() {
        let value = match group {
            Some(group) => Value::String(lua.create_string(&text[group.clone()])?),
            None => Value::Boolean(false),
        };
        if let Some(name) = name {
            table.raw_set(&**name, &value)?;
        }
        table.raw_set(number, value)?;
    }
    Ok(table)
}

impl PatternCache {
    fn compiled(&self, source: &[u8], options: &[u8], end: TextEnd) -> LuaResult<Result<Rc<LuaPattern>, PatternError>> {
        if let Some(unknown) = options.iter().find(|option| !OPTIONS.contains(option)) {
            return Err(failure(format!(
                "unknown flag \"{}\" (flags \"{}\")",
                unknown.escape_ascii(),
                options.escape_ascii()
            )));
        }
        let key = [options, &[end as u8], source].concat();
        let mut patterns = self.0.borrow_mut();
        if let Some(found) = patterns.get(&key) {
            return Ok(Ok(Rc::clone(found)));
        }
        let held_bytes: usize = patterns.values().map(|pattern| pattern.linear_bytes()).sum();
        if patterns.len() >= PATTERNS_MAX || held_bytes >= PATTERN_BYTES_MAX {
            patterns.clear();
        }
        let compiled = LuaPattern::compile(source, options, end).map(Rc::new);
        Ok(compiled.inspect(|compiled| drop(patterns.insert(key, Rc::clone(compiled)))))
    }
}
