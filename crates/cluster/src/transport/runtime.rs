//! quinn's runtime for tokio, with timers that do not wake the thread at a cancelled deadline.
//!
//! When a tokio timer is postponed, it stays in the timer wheel until its old deadline. QUIC sets a loss timer for each
//! packet and postpones it with the acknowledgement, so each heartbeat would wake an idle node once more for nothing.

use std::io;
use std::net::UdpSocket;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures_util::future::BoxFuture;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use tokio::time::{Sleep, sleep_until};

/// `TokioRuntime` with other timers.
#[derive(Debug)]
pub struct QuicRuntime;

/// A timer that is replaced instead of reset. quinn polls it after each reset, which registers the waker again.
#[derive(Debug)]
struct ReplacedTimer(Pin<Box<Sleep>>);

impl Runtime for QuicRuntime {
    fn new_timer(&self, deadline: Instant) -> Pin<Box<dyn AsyncTimer>> {
        Box::pin(ReplacedTimer(Box::pin(sleep_until(deadline.into()))))
    }

    fn spawn(&self, future: BoxFuture<'static, ()>) {
        TokioRuntime.spawn(future);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

impl AsyncTimer for ReplacedTimer {
    fn reset(mut self: Pin<&mut Self>, deadline: Instant) {
        self.0.set(sleep_until(deadline.into()));
    }

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Future::poll(self.0.as_mut(), context)
    }
}
