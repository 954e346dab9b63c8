//! The operations of UDP sockets as functions for `socket.lua`. The first argument of each is the socket.

use std::cell::RefCell;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::rc::Rc;

use mlua::Lua;
use tokio::net::{UdpSocket, UnixDatagram};
use tokio_util::either::Either;

use crate::engine::arguments::{LuaArguments, LuaResult, one};
use crate::engine::current::{Held, check_may_wait, hold, worker_data};
use crate::engine::host_function::{HostFunction, Wait, plain, waiting};
use crate::socket::connection::{Peer, SocketShare};
use crate::socket::failure::{SocketFailure, SocketResult, results, wait_for, within};
use crate::socket::pool::Pools;
use crate::socket::tcp_functions::{milliseconds, socket};

/// Maximum length in bytes of a received datagram.
const DATAGRAM_BYTES_MAX: usize = 65_536;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.udp.new", |lua, _| {
        check_may_wait()?;
        one(lua, lua.create_any_userdata(Rc::<DatagramSocket>::default())?)
    }),
    waiting("internal.udp.connect", connect),
    waiting("internal.udp.send", |lua, arguments| {
        let lua = lua.clone();
        let open = socket::<DatagramSocket>(arguments)?.open();
        let data = arguments.bytes(1, "data")?;
        let limit = milliseconds(arguments, 2)?;
        wait_for(async move { results(&lua, within(limit, async { open?.send(&data).await }).await.map(|_| 1)) })
    }),
    waiting("internal.udp.receive", |lua, arguments| {
        let lua = lua.clone();
        let open = socket::<DatagramSocket>(arguments)?.open();
        let len = arguments.number(1, "size")? as usize;
        let limit = milliseconds(arguments, 2)?;
        wait_for(async move {
            let received = within(limit, async { open?.receive(len.min(DATAGRAM_BYTES_MAX)).await }).await;
            results(&lua, received.map(mlua::BString::from))
        })
    }),
    plain("internal.udp.close", |lua, arguments| {
        results(lua, socket::<DatagramSocket>(arguments)?.0.take().map(|_| 1).ok_or(SocketFailure::CLOSED))
    }),
];

#[derive(Default)]
struct DatagramSocket(RefCell<Option<Rc<OpenDatagrams>>>);

struct OpenDatagrams {
    socket: Either<UdpSocket, UnixDatagram>,
    _share: SocketShare,
}

/// The further arguments are the host, the port and the timeout.
fn connect(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let lua = lua.clone();
    let socket = socket::<DatagramSocket>(arguments)?;
    let peer = Peer::of(arguments)?;
    let limit = milliseconds(arguments, 3)?;
    hold(Rc::clone(&socket) as _)?;
    wait_for(async move {
        let opened = within(limit, OpenDatagrams::new(&lua, &peer)).await;
        results(&lua, opened.map(|open| socket.0.replace(Some(Rc::new(open)))).map(|_| 1))
    })
}

impl DatagramSocket {
    fn open(&self) -> SocketResult<Rc<OpenDatagrams>> {
        self.0.borrow().clone().ok_or(SocketFailure::CLOSED)
    }
}

impl Held for DatagramSocket {
    fn release(&self) {
        self.0.take();
    }

    fn is_released(&self) -> bool {
        self.0.borrow().is_none()
    }
}

impl OpenDatagrams {
    async fn new(lua: &Lua, peer: &Peer) -> SocketResult<Self> {
        let share = SocketShare::new(worker_data(lua), peer, || worker_data::<Pools>(lua).close_longest_idle()).await?;
        let socket = match peer {
            Peer::Host(..) => {
                let address = *peer.addresses().await?.first().ok_or(SocketFailure::CLOSED)?;
                let any: IpAddr =
                    if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
                let socket = UdpSocket::bind((any, 0)).await?;
                socket.connect(address).await?;
                Either::Left(socket)
            }
            Peer::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                Either::Right(socket)
            }
        };
        Ok(Self { socket, _share: share })
    }

    async fn send(&self, data: &[u8]) -> SocketResult<usize> {
        Ok(match &self.socket {
            Either::Left(udp) => udp.send(data).await?,
            Either::Right(unix) => unix.send(data).await?,
        })
    }

    async fn receive(&self, len_max: usize) -> SocketResult<Vec<u8>> {
        let mut data = vec![0; len_max];
        let len = match &self.socket {
            Either::Left(udp) => udp.recv(&mut data).await?,
            Either::Right(unix) => unix.recv(&mut data).await?,
        };
        data.truncate(len);
        Ok(data)
    }
}
