//! `kong.worker_events` and `kong.cluster_events`. A worker with handlers has a task that receives the events of the
//! node, and runs their handlers one after the other, each like a timer.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use mlua::{Function, IntoLua, IntoLuaMulti, Lua, MultiValue, Value};
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_entity::Entity;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, nil_and, one};
use crate::engine::current::{Origin, Phase, origin, phase, worker_data};
use crate::engine::errors::describe;
use crate::engine::host_function::{HostFunction, plain};
use crate::engine::run::Run;
use crate::engine::timer;
use crate::node::dict::{DictItem, DictValue, DictWrite};
use crate::node::events::{CHANNEL_BYTES_MAX, EVENT_BYTES_MAX, LuaClusterEvent, NodeEvent, QueuedEvent};
use crate::node::mirror::EntityChange;
use crate::node::worker_number;
use crate::pdk::json::NullMembers;
use crate::shared::db;
use crate::shared::values::{decode, encode, node};

/// Maximum number of handlers in a worker. It stops code that registers one with each request.
const HANDLERS_MAX: usize = 512;
/// Time in milliseconds for which further events with the same `unique` are dropped, as in Kong.
const UNIQUE_MS: u64 = 5_000;
/// The sources of Kong's events about entities, and about its caches.
const CRUD: &str = "crud";
const DAO_CRUD: &str = "dao:crud";
const MLCACHE: &str = "mlcache";

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("kong.worker_events.register", register),
    plain("kong.worker_events.unregister", unregister),
    plain("kong.worker_events.post", post),
    plain("kong.worker_events.post_local", post_local),
    plain("kong.worker_events.poll", |lua, _| one(lua, "done")),
    plain("kong.worker_events.configured", |lua, _| one(lua, true)),
    plain("kong.cluster_events.subscribe", subscribe),
    plain("internal.broadcast", broadcast),
];

#[derive(Default)]
struct Handlers {
    all: RefCell<Vec<Handler>>,
    has_task: Cell<bool>,
}

#[derive(Clone)]
struct Handler {
    function: Function,
    interest: Interest,
    origin: Origin,
}

#[derive(Clone, PartialEq, Eq)]
enum Interest {
    /// Events of workers. `None` matches every source, or every name.
    Worker {
        source: Option<String>,
        name: Option<String>,
    },
    Channel(String),
}

fn register(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let function = function(arguments, 0)?;
    for interest in interests(arguments)? {
        if interest.includes_source(CRUD) || interest.includes_source(DAO_CRUD) || interest.includes_source(MLCACHE) {
            node(lua).use_entities();
        }
        add(lua, function, interest)?;
    }
    one(lua, true)
}

fn unregister(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let function = function(arguments, 0)?;
    let interests = interests(arguments)?;
    let handlers = worker_data::<Handlers>(lua);
    let mut all = handlers.all.borrow_mut();
    let before = all.len();
    let is_named = |interest: &Interest| arguments.len() < 2 || interests.contains(interest);
    all.retain(|handler| handler.function != *function || !is_named(&handler.interest));
    one(lua, all.len() < before)
}

fn subscribe(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    add(lua, function(arguments, 2)?, Interest::Channel(arguments.text(1, "channel")?))?;
    one(lua, true)
}

fn post(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let source = arguments.text(0, "source")?;
    let name = arguments.text(1, "event")?;
    let data = encode(lua, arguments.value(2))?;
    let is_unique = !arguments.value(3).is_nil();
    if data.len() > EVENT_BYTES_MAX {
        return nil_and(lua, &too_long("data", data.len(), EVENT_BYTES_MAX));
    }
    if is_unique && is_repeated(lua, &arguments.text(3, "unique")?) {
        return one(lua, "done");
    }
    match node(lua).events.post(NodeEvent::Posted { source, name, data, worker: worker_number(), is_unique }) {
        true => one(lua, "done"),
        false => nil_and(lua, "too many events wait for their handlers"),
    }
}

fn post_local(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let source = arguments.text(0, "source")?;
    let name = arguments.text(1, "event")?;
    for handler in handlers(lua, |interest| interest.includes(&source, &name)) {
        let arguments = (arguments.value(2), name.as_str(), source.as_str()).into_lua_multi(lua)?;
        if let Err(reason) = timer::spawn(lua, handler.origin, handler.function, arguments) {
            return nil_and(lua, reason);
        }
    }
    one(lua, "done")
}

/// Takes a channel and a text.
fn broadcast(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let event = LuaClusterEvent { channel: arguments.text(0, "channel")?, data: arguments.bytes(1, "data")?.into() };
    for (name, len, max) in
        [("channel", event.channel.len(), CHANNEL_BYTES_MAX), ("data", event.data.len(), EVENT_BYTES_MAX)]
    {
        if len > max {
            return nil_and(lua, &too_long(name, len, max));
        }
    }
    node(lua).broadcast(&event);
    one(lua, true)
}

fn too_long(name: &str, len: usize, max: usize) -> String {
    format!("the {name} of the event has {len} bytes, and may have {max}")
}

/// Whether an event with this `unique` was posted on the node within `UNIQUE_MS`.
fn is_repeated(lua: &Lua, unique: &str) -> bool {
    let key = format!("unique_event:{unique}");
    let now_ms = unix_ms();
    let item = DictItem { value: DictValue::Boolean(true), flags: 0, expires_at_ms: Some(now_ms + UNIQUE_MS) };
    let node = node(lua);
    node.dicts
        .get("kong_locks")
        .is_some_and(|dict| dict.locked().write(DictWrite::Add, key.as_bytes(), item, now_ms).is_err())
}

fn function(arguments: &LuaArguments, position: usize) -> LuaResult<&Function> {
    arguments.value(position).as_function().ok_or_else(|| failure("callback must be a function"))
}

/// Returns what the arguments after the callback name: a source, and any number of events.
fn interests(arguments: &LuaArguments) -> LuaResult<Vec<Interest>> {
    let text = |position, name| match arguments.value(position) {
        Value::Nil => Ok(None),
        _ => arguments.text(position, name).map(|text| Some(text).filter(|text| text != "*")),
    };
    let interest = |position| Ok(Interest::Worker { source: text(1, "source")?, name: text(position, "event")? });
    (2..arguments.len().max(3)).map(interest).collect()
}

fn add(lua: &Lua, function: &Function, interest: Interest) -> LuaResult<()> {
    if phase() == Phase::Init {
        return Err(failure("handlers of events cannot be added while a plugin is loaded; add them in init_worker"));
    }
    let handlers = worker_data::<Handlers>(lua);
    let mut all = handlers.all.borrow_mut();
    if all.iter().any(|handler| handler.function == *function && handler.interest == interest) {
        return Ok(());
    }
    if all.len() >= HANDLERS_MAX {
        return Err(failure(format!(
            "a worker can have {HANDLERS_MAX} handlers of events: register them in init_worker"
        )));
    }
    all.push(Handler { function: function.clone(), interest, origin: origin() });
    if !handlers.has_task.replace(true) {
        timer::spawn_task(lua, receive(lua.clone(), node(lua).events.subscribe()));
    }
    Ok(())
}

fn handlers(lua: &Lua, is_selected: impl Fn(&Interest) -> bool) -> Vec<Handler> {
    worker_data::<Handlers>(lua).all.borrow().iter().filter(|handler| is_selected(&handler.interest)).cloned().collect()
}

async fn receive(lua: Lua, mut events: Receiver<Arc<QueuedEvent>>) {
    let mut has_missed = false;
    loop {
        match events.recv().await {
            Ok(queued) => dispatch(&lua, &queued).await,
            Err(RecvError::Lagged(_)) => {
                if !std::mem::replace(&mut has_missed, true) {
                    tracing::warn!("handlers of Lua code are too slow and miss events; kong.cache is emptied");
                }
                // The missed handlers might have invalidated keys. An event about this would overflow the queue again.
                node(&lua).caches.iter().for_each(|cache| cache.clear());
            }
            Err(RecvError::Closed) => return,
        }
        has_missed &= !events.is_empty();
    }
}

async fn dispatch(lua: &Lua, queued: &QueuedEvent) {
    match &queued.event {
        NodeEvent::Posted { source, name, data, worker, is_unique } => {
            let handlers = handlers(lua, |interest| interest.includes(source, name));
            if !handlers.is_empty() && (!is_unique || queued.take()) {
                run(lua, handlers, || {
                    (decode(lua, data)?, name.as_str(), source.as_str(), *worker).into_lua_multi(lua)
                })
                .await;
            }
        }
        NodeEvent::Cluster(LuaClusterEvent { channel, data }) => {
            let handlers = handlers(lua, |interest| matches!(interest, Interest::Channel(own) if own == channel));
            if !handlers.is_empty() && queued.take() {
                run(lua, handlers, || one(lua, lua.create_string(data)?)).await;
            }
        }
        NodeEvent::Invalidated { cache, key } => announce_invalidation(lua, cache, key).await,
        NodeEvent::Purged { cache } => {
            announce(lua, MLCACHE, &format!("mlcache:purge:{cache}"), || "".into_lua(lua)).await
        }
        NodeEvent::Entities(changes) => {
            for change in changes {
                announce_change(lua, change).await;
                tokio::task::coop::consume_budget().await;
            }
        }
    }
}

async fn announce_change(lua: &Lua, change: &EntityChange) {
    let (operation, entity, old) = change.parts();
    if !handlers(lua, |interest| interest.includes_source(MLCACHE)).is_empty() {
        for key in change.cache_keys().into_iter().map(Bytes::from) {
            for cache in &node(lua).caches {
                announce_invalidation(lua, cache.name, &key).await;
            }
        }
    }
    let kind = entity.kind();
    let data = || {
        let row = |entity: &Entity| db::row(lua, kind, entity.doc(), NullMembers::Drop);
        let data = lua.create_table_from([("operation", operation)])?;
        data.raw_set("schema", db::schema(lua, kind)?)?;
        data.raw_set("entity", row(entity)?)?;
        data.raw_set("old_entity", old.map(row).transpose()?)?;
        Ok(Value::Table(data))
    };
    for (source, name) in [(DAO_CRUD, operation), (CRUD, kind.name), (CRUD, &format!("{kind}:{operation}"))] {
        announce(lua, source, name, &data).await;
    }
}

async fn announce_invalidation(lua: &Lua, cache: &str, key: &[u8]) {
    let name = format!("mlcache:invalidations:{cache}");
    announce(lua, MLCACHE, &name, || lua.create_string(key).map(Value::String)).await;
}

/// Runs the handlers of an event of the gateway. Each gets its own result of `data`.
async fn announce(lua: &Lua, source: &str, name: &str, data: impl Fn() -> LuaResult<Value>) {
    let handlers = handlers(lua, |interest| interest.includes(source, name));
    run(lua, handlers, || (data()?, name, source).into_lua_multi(lua)).await;
}

async fn run(lua: &Lua, handlers: Vec<Handler>, arguments: impl Fn() -> LuaResult<MultiValue>) {
    for Handler { function, origin, .. } in handlers {
        let call = async {
            let arguments = arguments().map_err(|error| describe(&error))?;
            Run::new(lua, Phase::Timer, origin)?.complete(function, arguments).await
        };
        if let Err(reason) = call.await {
            tracing::error!(plugin = %origin, "the handler of an event failed: {reason}");
        }
        // Requests are served between the handlers of a large change.
        tokio::task::yield_now().await;
    }
}

impl Interest {
    fn includes_source(&self, other: &str) -> bool {
        matches!(self, Self::Worker { source, .. } if source.as_deref().is_none_or(|own| own == other))
    }

    fn includes(&self, source: &str, other: &str) -> bool {
        self.includes_source(source)
            && matches!(self, Self::Worker { name, .. } if name.as_deref().is_none_or(|own| own == other))
    }
}
