//! The locks of `resty.lock`: entries of a dict that are removed when their holder ends.
//!
//! A lock may outlive the call that took it, for example to be passed to a timer. It is released if that call is cut
//! off, because the code then never reaches `unlock`, and when the collector frees it.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use mlua::{Lua, UserData, UserDataMethods};
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;

use crate::engine::arguments::{LuaArguments, LuaResult, nil_and, one};
use crate::engine::current::{Held, hold};
use crate::engine::host_function::{HostFunction, plain};
use crate::node::dict::{DictItem, DictValue, DictWrite, SharedDict};
use crate::shared::dict::{dict, key};
use crate::shared::values::expiry_ms;

pub(super) const FUNCTIONS: &[HostFunction] = &[plain("internal.try_lock", try_lock)];

/// The number of locks that the process has tried to take.
static TRIES: AtomicU64 = AtomicU64::new(0);

struct DictLock {
    dict: Arc<Mutex<SharedDict>>,
    key: Box<[u8]>,
    /// The value of the entry. After the lock has expired, the entry of the next holder has another one.
    token: DictValue,
    is_released: Cell<bool>,
}

struct LockHandle(Rc<DictLock>);

/// Takes a dict, a key and a lifetime. Returns the lock, or nil and `exists` or another reason.
fn try_lock(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let dict = dict(lua, arguments)?;
    let now_ms = unix_ms();
    let key: Box<[u8]> = match key(lua, arguments)? {
        Ok(key) => key.as_bytes().to_vec().into(),
        Err(reason) => return nil_and(lua, reason),
    };
    let token = DictValue::Number(TRIES.fetch_add(1, Ordering::Relaxed) as f64);
    let expires_at_ms = expiry_ms(arguments.number(2, "exptime")?, now_ms);
    let item = DictItem { value: token.clone(), flags: 0, expires_at_ms };
    let added = dict.locked().write(DictWrite::Add, &key, item, now_ms);
    if let Err(reason) = added {
        return nil_and(lua, reason);
    }
    let lock = Rc::new(DictLock { dict, key, token, is_released: Cell::new(false) });
    hold(lock.clone())?;
    one(lua, LockHandle(lock))
}

impl DictLock {
    /// Runs `change` if the entry is still that of this lock.
    fn change<R>(&self, change: impl FnOnce(&mut SharedDict) -> R) -> Option<R> {
        let mut dict = self.dict.locked();
        let is_own = dict.stale(&self.key).ok()??.value == self.token;
        is_own.then(|| change(&mut dict))
    }
}

impl Held for DictLock {
    fn release(&self) {
        if !self.is_released.replace(true) {
            self.change(|dict| dict.delete(&self.key));
        }
    }

    fn is_released(&self) -> bool {
        self.is_released.get()
    }

    fn survives_return(&self) -> bool {
        true
    }
}

impl Drop for DictLock {
    fn drop(&mut self) {
        self.release();
    }
}

impl UserData for LockHandle {
    fn add_methods<M: UserDataMethods<Self>>(methods: &mut M) {
        methods.add_method("release", |_, Self(lock), ()| {
            lock.release();
            Ok(())
        });
        methods.add_method("expire", |_, Self(lock), lifetime_s: f64| {
            Ok(lock.change(|dict| dict.set_expiry(&lock.key, expiry_ms(lifetime_s, unix_ms()))).is_some())
        });
    }
}
