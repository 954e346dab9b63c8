//! The operations on the node's caches, from which `cache.lua` builds `kong.cache`. The first argument of most is the
//! number of the cache, from 1, and the second one the key.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mlua::{BorrowedBytes, IntoLuaMulti, Lua, MultiValue, UserData, UserDataMethods, Value};
use tidegate_base::clock::unix_ms;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, nothing, one};
use crate::engine::current::{Held, check_may_wait, hold};
use crate::engine::host_function::{HostFunction, Wait, plain, waiting};
use crate::node::cache::{CacheLoad, NodeCache};
use crate::node::events::{EVENT_BYTES_MAX, LuaClusterEvent};
use crate::shared::values::{decode, encode, expiry_ms, node, remaining_s};

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.cache.defaults", defaults),
    plain("internal.cache.find", find),
    plain("internal.cache.begin_load", begin_load),
    plain("internal.cache.may_wait", |lua, _| one(lua, check_may_wait().is_ok())),
    waiting("internal.cache.wait_for_load", wait_for_load),
    plain("internal.cache.invalidate_local", invalidate_local),
    plain("internal.cache.invalidate", invalidate),
    plain("internal.cache.purge", purge),
];

/// A load, until it has stored its value or its call ends.
struct HeldLoad(RefCell<Option<CacheLoad>>);

struct LoadHandle(Rc<HeldLoad>);

/// Returns the defaults of `ttl`, `neg_ttl` and `resurrect_ttl`.
fn defaults(lua: &Lua, _: &LuaArguments) -> LuaResult {
    let options = &node(lua).options;
    (options.ttl.as_secs_f64(), options.neg_ttl.as_secs_f64(), options.resurrect_ttl.as_secs_f64()).into_lua_multi(lua)
}

/// Returns the version of a key (0 if it is absent), the rest of its lifetime, and whether it was resurrected. Unless
/// the version is the third argument, the value and its size follow.
fn find(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let Some(found) = cache(lua, arguments)?.find(&key(arguments)?) else { return one(lua, 0) };
    let version = found.version as f64;
    let ttl_s = remaining_s(found.expires_at_ms, unix_ms());
    let is_known = arguments.number(2, "version").is_ok_and(|known| known as u64 == found.version);
    let (value, bytes) = match found.encoded.filter(|_| !is_known) {
        Some(encoded) => (decode(lua, &encoded)?, encoded.len()),
        None => (Value::Nil, 0),
    };
    (version, ttl_s, found.is_resurrected, value, bytes).into_lua_multi(lua)
}

/// Returns a load, or nil if another one runs or the key no longer has the version in the third argument.
fn begin_load(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let seen = arguments.number(2, "version")? as u64;
    let Some(load) = cache(lua, arguments)?.begin_load(&key(arguments)?, seen, unix_ms()) else { return nothing() };
    let load = Rc::new(HeldLoad(RefCell::new(Some(load))));
    hold(load.clone())?;
    one(lua, LoadHandle(load))
}

/// Waits for the end of a running load, for at most the seconds in the third argument.
fn wait_for_load(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let Some(end) = cache(lua, arguments)?.end_of_load(&key(arguments)?) else {
        return Ok(Wait::Ready(MultiValue::new()));
    };
    let limit = Duration::try_from_secs_f64(arguments.number(2, "timeout")?).unwrap_or_default();
    Wait::until(async move {
        let _ = tokio::time::timeout(limit, end).await;
        nothing()
    })
}

fn invalidate_local(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    node(lua).invalidate(&*cache(lua, arguments)?, Bytes::copy_from_slice(&key(arguments)?));
    nothing()
}

fn invalidate(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let node = node(lua);
    let cache = cache(lua, arguments)?;
    let key = Bytes::copy_from_slice(&key(arguments)?);
    node.invalidate(&cache, key.clone());
    node.broadcast(&LuaClusterEvent { channel: cache.channel.to_owned(), data: key });
    nothing()
}

fn purge(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    node(lua).purge(&*cache(lua, arguments)?);
    nothing()
}

fn cache(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Arc<NodeCache>> {
    let index = (arguments.number(0, "cache")? as usize).wrapping_sub(1);
    node(lua).caches.get(index).cloned().ok_or_else(|| failure("no such cache"))
}

fn key(arguments: &LuaArguments) -> LuaResult<BorrowedBytes> {
    match arguments.value(1).as_string().map(mlua::LuaString::as_bytes) {
        Some(key) if key.len() <= EVENT_BYTES_MAX => Ok(key),
        Some(key) => Err(failure(format!("key has {} bytes, and may have {EVENT_BYTES_MAX}: use a hash", key.len()))),
        None => Err(failure("key must be a string")),
    }
}

impl Held for HeldLoad {
    fn release(&self) {
        self.0.take();
    }

    fn is_released(&self) -> bool {
        self.0.borrow().is_none()
    }
}

impl UserData for LoadHandle {
    fn add_methods<M: UserDataMethods<Self>>(methods: &mut M) {
        // Returns the version and the size of the stored value; the version is nil if it was not stored.
        methods.add_method("store", |lua, Self(held), (value, ttl_s, is_resurrected): (Value, f64, bool)| {
            let load = held.0.take();
            let encoded = if value.is_nil() { None } else { Some(encode(lua, &value)?) };
            let bytes = encoded.as_ref().map_or(0, Bytes::len);
            let version = load.and_then(|load| load.store(encoded, expiry_ms(ttl_s, unix_ms()), is_resurrected));
            Ok((version.map(|version| version as f64), bytes))
        });
        methods.add_method("release", |_, Self(held), ()| {
            held.release();
            Ok(())
        });
    }
}
