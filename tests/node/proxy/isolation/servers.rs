//! A healthy server, and servers that hang in different ways. They run until the test's runtime ends.

use std::convert::Infallible;
use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::{Request, Response};
use http_body_util::{BodyExt, Either, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// Sends an endless stream for `/events`. Answers other requests shortly after their body.
    Healthy,
    NeverAnswers,
    NeverAnswersHttp2,
    NeverAccepts,
    NeverReads,
    /// Sends the head of a response and one byte of its body, or accepts a WebSocket and echoes its bytes.
    Stalls,
}

impl Server {
    pub fn start(self) -> SocketAddr {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(if self == Self::NeverAccepts { 1 } else { 4_096 }).unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            if self == Self::NeverAccepts {
                pending::<()>().await;
            }
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(self.serve(stream));
            }
        });
        address
    }

    async fn serve(self, mut stream: TcpStream) {
        match self {
            Self::Healthy => serve_healthy(stream).await,
            Self::NeverAnswers => drop(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await),
            Self::NeverAnswersHttp2 => {
                let hang = service_fn(|request: Request<Incoming>| async move {
                    let _unread = request;
                    pending::<Result<Response<Full<Bytes>>, Infallible>>().await
                });
                let mut builder = http2::Builder::new(TokioExecutor::new());
                builder.max_pending_accept_reset_streams(10_000);
                let _ = builder.serve_connection(TokioIo::new(stream), hang).await;
            }
            Self::NeverAccepts | Self::NeverReads => pending().await,
            Self::Stalls => drop(stall(stream).await),
        }
    }
}

async fn stall(mut stream: TcpStream) -> std::io::Result<u64> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await?);
    }
    let response = match String::from_utf8_lossy(&request).contains("websocket") {
        true => "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\n",
        false => "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n[\r\n",
    };
    stream.write_all(response.as_bytes()).await?;
    let (mut reader, mut writer) = stream.split();
    tokio::io::copy(&mut reader, &mut writer).await
}

async fn serve_healthy(stream: TcpStream) {
    let respond = service_fn(|request: Request<Incoming>| async move {
        if request.uri().path() == "/events" {
            let events = stream::unfold((), |()| async {
                sleep(Duration::from_millis(100)).await;
                Some((Ok::<_, Infallible>(Frame::data(Bytes::from("data: a\n\n"))), ()))
            });
            return Ok(Response::new(Either::Left(StreamBody::new(events))));
        }
        request.collect().await?;
        sleep(Duration::from_millis(20)).await;
        Ok::<_, hyper::Error>(Response::new(Either::Right(Full::new(Bytes::from("ok")))))
    });
    let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), respond).await;
}
