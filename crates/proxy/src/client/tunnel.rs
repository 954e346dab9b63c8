//! Tunnels between a client and an upstream that have switched protocols, for example to WebSocket.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use tokio::io::AsyncWriteExt;

use crate::client::client_stream::{ClientStream, Transport};
use crate::client::recall;
use crate::exchange::quiet_response::QuietResponse;
use crate::exchange::record::ExchangeRecord;
use crate::io::buffer::Buffer;
use crate::relay::pipe::PipePool;
use crate::relay::{ByteCounts, Relay};
use crate::shedding::waiting::Awaited;
use crate::upstream::download::Download;

/// Sends the response's `head`, and then forwards bytes until the tunnel ends. `received`: what the client has sent after
/// its request.
pub async fn run<S: Transport>(
    client: &mut ClientStream<S>,
    head: Vec<u8>,
    received: Buffer,
    download: Download,
    record: &mut ExchangeRecord,
) {
    let idle_timeout = download.idle_timeout();
    let Some((mut upstream, from_upstream, _permit)) = download.into_tunnel() else { return };
    if client.write_all(&head).await.is_err() || client.flush().await.is_err() {
        return;
    }
    drop(head);
    client.allow_half_close();

    let connection = Rc::clone(&record.facts.connection);
    let to_client = ByteCounts::default();
    let relay = Relay {
        buffers: &connection.worker.buffers,
        // `splice` would bypass the client's send timeout.
        pipes: &PipePool::new(0),
        open: &connection.open,
        upload: &ByteCounts::default(),
        download: &to_client,
        idle_timeout,
    };
    let is_complete = tokio::select! {
        is_complete = relay.run(client, &mut upstream, [received, from_upstream], || {}) => is_complete,
        () = interruption(record) => false,
    };
    record.is_complete = is_complete;
    record.add_response_bytes(usize::try_from(to_client.written.get()).unwrap_or(usize::MAX));
}

/// Returns when the tunnel is recalled or shed.
async fn interruption(record: &mut ExchangeRecord) {
    let mut quiet = QuietResponse::default();
    loop {
        tokio::select! {
            () = recall::of_tunnel(record) => return,
            () = poll_fn(|cx| quiet.poll_shed(cx, record, Some(Awaited::Socket))) => return,
            // A hand-over wakes all quiet responses.
            () = poll_fn(|_| if record.should_drop_customers() { Poll::Ready(()) } else { Poll::Pending }) => {}
        }
        record.drop_customers();
    }
}
