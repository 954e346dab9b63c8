//! An HTTP/2 client for tests.

use std::net::SocketAddr;

use bytes::Bytes;
use http::{Request, response};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;

/// Sends requests one after another on one connection. Returns head and body of each response; the body is `None` if it
/// was incomplete.
pub fn send_all(address: SocketAddr, requests: Vec<Request<Bytes>>) -> Vec<(response::Parts, Option<Bytes>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let stream = TcpStream::connect(address).await.unwrap();
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        let driving = tokio::spawn(connection);
        let mut responses = Vec::new();
        for request in requests {
            let (head, body) = sender.send_request(request.map(Full::new)).await.unwrap().into_parts();
            responses.push((head, body.collect().await.ok().map(|body| body.to_bytes())));
        }
        drop(sender);
        driving.await.unwrap().unwrap();
        responses
    })
}
