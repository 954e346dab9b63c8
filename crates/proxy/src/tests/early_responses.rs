//! HTTP/2 responses that are complete before the client has sent the whole body of its request.

use std::future::poll_fn;

use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Reason, SendStream};
use http::Request;
use serde_json::json;
use tokio::net::TcpStream;

use crate::tests::gateway::Gateway;

/// Runs `exchange` on a connection to a gateway that responds to each request with 404 at once.
fn with_client<F: Future<Output = ()>>(exchange: impl FnOnce(SendRequest<Bytes>) -> F) {
    let gateway = Gateway::with("127.0.0.1:1".parse().unwrap(), json!({}), json!({"hosts": ["a.test"]}), |options| {
        options.listen[0].http2 = true;
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let stream = TcpStream::connect(gateway.address()).await.unwrap();
        let (sender, connection) = h2::client::handshake(stream).await.unwrap();
        let driving = tokio::spawn(connection);
        exchange(sender).await;
        driving.await.unwrap().unwrap();
    });
}

/// Starts an upload and reads the complete response. Returns the stream of the upload.
async fn refused_upload(sender: &mut SendRequest<Bytes>) -> SendStream<Bytes> {
    poll_fn(|cx| sender.poll_ready(cx)).await.unwrap();
    let request = Request::post("http://b.test/").body(()).unwrap();
    let (response, mut upload) = sender.send_request(request, false).unwrap();
    send(&mut upload, 10_000).await.unwrap();
    let (head, mut body) = response.await.unwrap().into_parts();
    assert_eq!(head.status, 404);
    while let Some(data) = body.data().await {
        body.flow_control().release_capacity(data.unwrap().len()).unwrap();
    }
    upload
}

/// Sends `length` bytes of a body as fast as the flow control allows. Returns `None` if the stream was reset.
async fn send(upload: &mut SendStream<Bytes>, mut length: usize) -> Option<()> {
    while length > 0 {
        upload.reserve_capacity(length.min(16 * 1024));
        let capacity = poll_fn(|cx| upload.poll_capacity(cx)).await?.ok()?;
        upload.send_data(vec![b'x'; capacity].into(), false).ok()?;
        length -= capacity;
    }
    Some(())
}

#[test]
fn an_upload_may_end_after_its_response() {
    with_client(async |mut sender| {
        // Together, the uploads exceed the flow-control window of the connection.
        for _ in 0..8 {
            let mut upload = refused_upload(&mut sender).await;
            send(&mut upload, 300_000).await.unwrap();
            upload.send_data(Bytes::new(), true).unwrap();
        }
    });
}

#[test]
fn an_upload_that_continues_after_its_response_is_stopped_without_an_error() {
    with_client(async |mut sender| {
        let mut upload = refused_upload(&mut sender).await;
        assert_eq!(send(&mut upload, usize::MAX).await, None);
        assert_eq!(poll_fn(|cx| upload.poll_reset(cx)).await.unwrap(), Reason::NO_ERROR);
        refused_upload(&mut sender).await.send_data(Bytes::new(), true).unwrap();
    });
}
