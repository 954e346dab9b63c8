//! HTTP/1 client connections.
//!
//! One task per connection reads a request head, runs the exchange, sends the response, and repeats.

mod codec;
mod outcome;
mod relay;
mod respond;
mod unread_body;

use std::future::Future;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Context;

use bytes::Bytes;

use crate::client::client_stream::{ClientStream, Transport};
use crate::client::http1::codec::Http1Client;
use crate::client::http1::outcome::{AfterResponse, NextRequest};
use crate::exchange::connection::ClientConnection;
use crate::exchange::request::admission::InvalidRequest;
use crate::exchange::{self, ReceivedRequest};
use crate::shedding::cpu::meter::StepMeter;

/// Serves requests until the connection closes. `prefix`: bytes that were already read from `stream`; `rejection`: if
/// set, every request gets the error response for this reason.
pub async fn serve<S>(connection: Rc<ClientConnection>, stream: S, prefix: Bytes, rejection: Option<InvalidRequest>)
where
    S: Transport,
{
    let mut shutdown = pin!(connection.worker.shutdown.requested());
    let mut is_registered = false;
    // Polled once, when the connection is first idle: this registers the task to be woken at shutdown. `next_request`
    // then reads the shutdown flag.
    let mut register = |cx: &mut Context<'_>| {
        if !std::mem::replace(&mut is_registered, true) {
            let _ = shutdown.as_mut().poll(cx);
        }
    };
    let stream = ClientStream::new(stream, prefix, connection.worker.options.client_timeouts.send);
    let mut client = Http1Client::new(Rc::clone(&connection), stream);
    loop {
        let after_response = match client.next_request(&mut register).await {
            NextRequest::Received(ReceivedRequest { head, fields }) => {
                let fields = rejection.map_or(fields, Err);
                {
                    let mut exchange =
                        pin!(exchange::serve(&mut client, &connection, ReceivedRequest { head, fields }));
                    let mut meter = StepMeter::default();
                    poll_fn(|cx| meter.poll(cx, &connection.worker.turns, exchange.as_mut())).await;
                }
                client.after_response()
            }
            NextRequest::Close => AfterResponse::Close,
            NextRequest::Abort => AfterResponse::Abort,
        };
        match after_response {
            AfterResponse::KeepAlive => client.release_memory(),
            // Boxed, because this future is rarely needed and would enlarge that of every connection.
            AfterResponse::DiscardBody if Box::pin(client.discard_body()).await => client.release_memory(),
            AfterResponse::Close => return client.close().await,
            AfterResponse::DiscardBody | AfterResponse::Abort => return,
        }
    }
}
