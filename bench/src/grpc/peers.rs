//! A gRPC server and client with little CPU time of their own, and a relay that delays TCP connections.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Request, Response};
use tidegate_bench::BenchResult;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep_until};

/// Size in bytes of a message in a unary call, with its prefix.
pub const MESSAGE_BYTES: usize = 105;
/// Flow-control windows in bytes; large enough never to limit a transfer.
const WINDOW_BYTES: u32 = 64 << 20;
/// The request header with the size of the response in bytes.
const RESPONSE_BYTES: &str = "response-bytes";

/// The source of all bodies. The gateways do not parse messages.
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];

/// A connection of the client.
#[derive(Clone)]
pub struct Client(SendRequest<Bytes>);

impl Client {
    pub async fn connect(address: SocketAddr) -> BenchResult<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
        let (sender, connection) = builder.handshake(stream).await?;
        spawn_local(connection);
        Ok(Self(sender))
    }

    /// Makes one call, and checks the length and the status of its response.
    pub async fn call(&self, request_bytes: usize, response_bytes: usize) -> BenchResult<()> {
        let request = Request::post("http://bench.test/bench.Service/Call")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("user-agent", "grpc-bench/1.0")
            .header(RESPONSE_BYTES, response_bytes);
        let (response, mut sending) = self.0.clone().ready().await?.send_request(request.body(())?, false)?;
        send(&mut sending, request_bytes, true).await?;
        let mut body = response.await?.into_body();
        let (received, trailers) = (receive(&mut body).await?, body.trailers().await?.unwrap_or_default());
        if received != response_bytes || trailers.get("grpc-status").is_none_or(|status| status != "0") {
            return Err(
                format!("a call got {received} of {response_bytes} bytes, and the trailers {trailers:?}").into()
            );
        }
        Ok(())
    }
}

/// Starts the server, and returns its address.
pub async fn server() -> BenchResult<SocketAddr> {
    listen(|stream| async {
        let mut builder = h2::server::Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
        let mut connection = builder.handshake(stream).await?;
        while let Some((request, responder)) = connection.accept().await.transpose()? {
            spawn_local(answer(request, responder));
        }
        Ok(())
    })
    .await
}

/// Starts a relay to `target`, and returns its address.
pub async fn relay(target: SocketAddr, round_trip: Duration) -> BenchResult<SocketAddr> {
    listen(move |near| async move {
        let far = TcpStream::connect(target).await?;
        far.set_nodelay(true)?;
        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
        carry(near_in, far_out, round_trip / 2);
        carry(far_in, near_out, round_trip / 2);
        Ok(())
    })
    .await
}

async fn listen<F>(serve: impl Fn(TcpStream) -> F + 'static) -> BenchResult<SocketAddr>
where
    F: Future<Output = BenchResult<()>> + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    spawn_local(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _ = stream.set_nodelay(true);
            spawn_local(serve(stream));
        }
    });
    Ok(address)
}

/// Copies one direction of a connection, each part after `delay`. The flow control of HTTP/2 bounds the queue.
fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration) {
    let (sender, mut parts) = mpsc::unbounded_channel();
    spawn_local(async move {
        let mut buffer = vec![0; 256 * 1024];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = sender.send((Instant::now() + delay, buffer[..length].to_vec()));
        }
    });
    spawn_local(async move {
        while let Some((due, part)) = parts.recv().await {
            sleep_until(due).await;
            to.write_all(&part).await?;
        }
        to.shutdown().await
    });
}

async fn answer(request: Request<RecvStream>, mut responder: SendResponse<Bytes>) -> BenchResult<()> {
    let length = request.headers().get(RESPONSE_BYTES).ok_or("no size")?.to_str()?.parse()?;
    receive(&mut request.into_body()).await?;
    let response = Response::builder().header("content-type", "application/grpc").body(())?;
    let mut sending = responder.send_response(response, false)?;
    send(&mut sending, length, false).await?;
    Ok(sending.send_trailers(HeaderMap::from_iter([("grpc-status".parse()?, HeaderValue::from_static("0"))]))?)
}

/// Sends a body. Its first part does not wait for capacity, so that a short one leaves together with its head.
async fn send(stream: &mut SendStream<Bytes>, mut left: usize, ends: bool) -> BenchResult<()> {
    loop {
        let length = left.min(ZEROS.len());
        left -= length;
        stream.send_data(Bytes::from_static(&ZEROS[..length]), ends && left == 0)?;
        if left == 0 {
            return Ok(());
        }
        stream.reserve_capacity(ZEROS.len());
        while stream.capacity() == 0 {
            poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or("the stream has ended")??;
        }
    }
}

/// Returns the length of a body.
async fn receive(body: &mut RecvStream) -> BenchResult<usize> {
    let mut length = 0;
    while let Some(data) = body.data().await.transpose()? {
        length += data.len();
        body.flow_control().release_capacity(data.len())?;
    }
    Ok(length)
}
