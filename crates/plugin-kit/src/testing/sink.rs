//! A log server for tests, which collects the lines that it receives over TCP on a loopback port, and an `Outbound`
//! that can send to it.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound, OutboundError, TcpCall, TcpSend, UdpSend};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

/// Implements TCP calls with a new connection for each; other calls fail.
pub struct TcpOnly;

impl Outbound for TcpOnly {
    fn http(&self, _: HttpCall) -> BoxFuture<'static, Result<HttpReply, OutboundError>> {
        Box::pin(async { Err(OutboundError::Stopped("only TCP")) })
    }

    fn tcp(&self, send: TcpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Box::pin(async move {
            let mut stream = TcpStream::connect((&*send.remote.host, send.remote.port)).await.unwrap();
            stream.write_all(&send.data).await.unwrap();
            stream.shutdown().await.unwrap();
            Ok(())
        })
    }

    fn call(&self, _: TcpCall) -> BoxFuture<'static, Result<Bytes, OutboundError>> {
        Box::pin(async { Err(OutboundError::Stopped("only TCP")) })
    }

    fn udp(&self, _: UdpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Box::pin(async { Err(OutboundError::Stopped("only TCP")) })
    }
}

/// A TCP server that listens until it is dropped; then its port refuses connections, and open connections are closed.
pub struct LogServer {
    pub address: SocketAddr,
    lines: watch::Receiver<Vec<String>>,
    _accepting: AbortOnDropHandle<()>,
}

impl LogServer {
    /// Starts the server on a free port.
    pub async fn start() -> Self {
        Self::start_at((Ipv4Addr::LOCALHOST, 0).into()).await
    }

    /// Starts the server on this port, which an earlier server may have used.
    pub async fn start_at(address: SocketAddr) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(address).unwrap();
        let listener = socket.listen(64).unwrap();
        let address = listener.local_addr().unwrap();
        let (collected, lines) = watch::channel(Vec::new());
        let accepting = AbortOnDropHandle::new(tokio::spawn(accept(listener, Arc::new(collected))));
        Self { address, lines, _accepting: accepting }
    }

    /// Waits until `count` lines were received. Returns all lines, in the order in which they arrived.
    pub async fn lines(&self, count: usize) -> Vec<String> {
        self.lines.clone().wait_for(|lines| lines.len() >= count).await.unwrap().clone()
    }
}

async fn accept(listener: TcpListener, collected: Arc<watch::Sender<Vec<String>>>) {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let collected = collected.clone();
        connections.spawn(async move {
            let mut lines = BufReader::new(stream).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                collected.send_modify(|all| all.push(line));
            }
        });
    }
}
