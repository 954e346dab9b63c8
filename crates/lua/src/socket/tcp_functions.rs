//! The operations of TCP sockets as functions for `socket.lua`. The first argument of each is the socket.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use mlua::{AnyUserData, IntoLuaMulti, Lua, Value};
use socket2::SockRef;
use tidegate_core::listen::tls::certified_key;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, one};
use crate::engine::current::{check_may_wait, hold, worker_data};
use crate::engine::host_function::{HostFunction, Wait, plain, waiting};
use crate::engine::state::StateData;
use crate::engine::timer::spawn_task;
use crate::socket::connection::Peer;
use crate::socket::failure::{SocketFailure, results, wait_for, within};
use crate::socket::pattern::ReadPattern;
use crate::socket::pool::PoolOptions;
use crate::socket::tcp::{SocketHome, TcpSocket};
use crate::socket::tls::Handshake;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.tcp.new", |lua, _| {
        check_may_wait()?;
        let options = Arc::clone(&StateData::of(lua)?.options);
        let home = SocketHome { options, totals: worker_data(lua), pools: worker_data(lua), tls: worker_data(lua) };
        one(lua, lua.create_any_userdata(Rc::new(TcpSocket::new(home)))?)
    }),
    waiting("internal.tcp.connect", connect),
    waiting("internal.tcp.start_tls", start_tls),
    waiting("internal.tcp.send", |lua, arguments| {
        let lua = lua.clone();
        let socket = socket::<TcpSocket>(arguments)?;
        let data = arguments.bytes(1, "data")?;
        let limit = milliseconds(arguments, 2)?;
        wait_for(async move { results(&lua, socket.send(&data, limit).await.map(|()| data.len())) })
    }),
    waiting("internal.tcp.receive", receive),
    plain("internal.tcp.keep_alive", |lua, arguments| {
        let socket = socket::<TcpSocket>(arguments)?;
        let size = count(arguments, 2)?.unwrap_or(socket.home.options.socket_pool_size);
        if !socket.home.pools.has_sweeper.replace(true) {
            spawn_task(lua, Rc::clone(&socket.home.pools).close_expired());
        }
        results(lua, socket.keep_alive(milliseconds(arguments, 1)?, size).map(|()| 1))
    }),
    plain("internal.tcp.reuses", |lua, arguments| {
        results(lua, socket::<TcpSocket>(arguments)?.with(|open| open.reuses))
    }),
    plain("internal.tcp.close", |lua, arguments| results(lua, socket::<TcpSocket>(arguments)?.close().map(|()| 1))),
    plain("internal.tcp.option", option),
];

/// Returns the first argument.
pub(super) fn socket<T: 'static>(arguments: &LuaArguments) -> LuaResult<Rc<T>> {
    let found = arguments.value(0).as_userdata().map(AnyUserData::borrow::<Rc<T>>);
    Ok(Rc::clone(&*found.ok_or_else(|| failure("the method of a socket was called without the socket"))??))
}

pub(super) fn milliseconds(arguments: &LuaArguments, position: usize) -> LuaResult<Duration> {
    Ok(Duration::from_millis(u64::from(arguments.number(position, "timeout")? as u32)))
}

/// Returns an argument that is a number or nil.
fn count(arguments: &LuaArguments, position: usize) -> LuaResult<Option<usize>> {
    match arguments.value(position) {
        Value::Nil => Ok(None),
        _ => Ok(Some(arguments.number(position, "size")? as usize)),
    }
}

/// Returns an argument that is a text or nil.
fn optional_text(arguments: &LuaArguments, position: usize, name: &str) -> LuaResult<Option<String>> {
    (!arguments.value(position).is_nil()).then(|| arguments.text(position, name)).transpose()
}

/// The further arguments are the host, the port, the timeout, and the name, size and backlog of the pool.
fn connect(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let lua = lua.clone();
    let socket = socket::<TcpSocket>(arguments)?;
    let peer = Peer::of(arguments)?;
    let limit = milliseconds(arguments, 3)?;
    let name = optional_text(arguments, 4, "pool")?.unwrap_or_else(|| peer.pool_name());
    let pool = PoolOptions { name, size: count(arguments, 5)?, backlog: count(arguments, 6)? };
    hold(Rc::clone(&socket) as _)?;
    wait_for(async move { results(&lua, within(limit, socket.connect(peer, pool)).await.map(|()| 1)) })
}

/// The further arguments are the server name, whether to verify, the timeout, and the client's certificate and key.
fn start_tls(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let lua = lua.clone();
    let socket = socket::<TcpSocket>(arguments)?;
    let limit = milliseconds(arguments, 3)?;
    let server_name = optional_text(arguments, 1, "server_name")?.filter(|name| !name.is_empty());
    let verifies = *arguments.value(2) == Value::Boolean(true);
    let identity = optional_text(arguments, 4, "cert")?.zip(optional_text(arguments, 5, "pkey")?);
    wait_for(async move {
        let handshake = async {
            let identity = identity.map(|(chain, key)| certified_key(chain.as_bytes(), key.as_bytes()).map(Arc::new));
            socket.start_tls(Handshake { server_name, verifies, identity: identity.transpose()? }).await
        };
        results(&lua, within(limit, handshake).await.map(|()| true))
    })
}

/// The further arguments are the timeout, the kind of pattern, a length, a delimiter, and whether that is included.
/// After the data of the kind `until` comes whether it is only a piece.
fn receive(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let lua = lua.clone();
    let socket = socket::<TcpSocket>(arguments)?;
    let limit = milliseconds(arguments, 1)?;
    let len = count(arguments, 3)?.unwrap_or(usize::MAX);
    let pattern = match &*arguments.bytes(2, "pattern")? {
        b"line" => ReadPattern::Line,
        b"all" => ReadPattern::All,
        b"exactly" => ReadPattern::Exactly(len),
        b"any" => ReadPattern::Any(len),
        _ => ReadPattern::Until {
            delimiter: arguments.bytes(4, "pattern")?,
            is_inclusive: *arguments.value(5) == Value::Boolean(true),
            piece_max: len,
        },
    };
    wait_for(async move {
        match socket.receive(&pattern, limit).await {
            Ok(received) if received.is_piece => (lua.create_string(received.bytes)?, true).into_lua_multi(&lua),
            Ok(received) => one(&lua, lua.create_string(received.bytes)?),
            Err((SocketFailure(text), partial)) => {
                (Value::Nil, &*text, partial.map(|bytes| lua.create_string(bytes)).transpose()?).into_lua_multi(&lua)
            }
        }
    })
}

/// Sets the option that the second argument names, if there is a third one. Returns the option's value.
fn option(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let name = arguments.text(1, "option")?;
    let value = count(arguments, 2)?;
    let result = socket::<TcpSocket>(arguments)?.with(|open| {
        let socket = SockRef::from(&*open);
        let set = |set: &dyn Fn(usize) -> std::io::Result<()>| value.map_or(Ok(()), set);
        Ok(match &*name {
            "keepalive" => set(&|on| socket.set_keepalive(on > 0)).and(socket.keepalive())?.into(),
            "reuseaddr" => set(&|on| socket.set_reuse_address(on > 0)).and(socket.reuse_address())?.into(),
            "tcp-nodelay" => set(&|on| socket.set_tcp_nodelay(on > 0)).and(socket.tcp_nodelay())?.into(),
            "sndbuf" => set(&|size| socket.set_send_buffer_size(size)).and(socket.send_buffer_size())?,
            "rcvbuf" => set(&|size| socket.set_recv_buffer_size(size)).and(socket.recv_buffer_size())?,
            _ => return Err(SocketFailure::from(format!("unsupported option: {name}"))),
        })
    });
    results(lua, result.flatten())
}
