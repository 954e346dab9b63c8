//! Calls `Check` of the gRPC health service, and states the result as an HTTP status, to which the rules of the health
//! checks apply.

use std::error::Error;

use bytes::Bytes;
use http::Request;
use prost::Message;

use crate::grpc::GrpcStatus;
use crate::upstream::stream::UpstreamStream;

/// Length in bytes of the prefix of a message: a flag for compression, and the length.
const PREFIX_BYTES: usize = 5;
/// Maximum size in bytes of a response's head. Its body is limited by the initial flow-control window.
const HEAD_BYTES_MAX: u32 = 16 * 1024;
/// `HealthCheckResponse::status` of a server that takes calls.
const SERVING: i32 = 1;

#[derive(Message)]
struct HealthCheckRequest {
    /// Empty: the whole server.
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// Returns 200 if `service` is served and 503 if not, or the HTTP status that corresponds to the call's error.
pub(super) async fn status(
    stream: UpstreamStream,
    host: &str,
    service: &str,
    headers: &[(Box<str>, Box<str>)],
) -> Result<u16, Box<dyn Error>> {
    let scheme = if matches!(stream, UpstreamStream::Tls(_)) { "https" } else { "http" };
    let (hosts, others): (Vec<_>, Vec<_>) = headers.iter().partition(|(name, _)| name.eq_ignore_ascii_case("host"));
    let host = hosts.first().map_or(host, |(_, host)| host);
    let request = Request::post(format!("{scheme}://{host}/grpc.health.v1.Health/Check")).header("te", "trailers");
    let request = others.into_iter().fold(request, |request, (name, value)| request.header(&**name, value.as_bytes()));

    let mut builder = h2::client::Builder::new();
    let (mut sender, connection) =
        builder.enable_push(false).max_header_list_size(HEAD_BYTES_MAX).handshake(stream).await?;
    let (response, mut body) = sender.send_request(request.body(())?, false)?;
    let message = HealthCheckRequest { service: service.to_owned() }.encode_to_vec();
    let length = u32::try_from(message.len())?.to_be_bytes();
    body.send_data(Bytes::from([&[0][..], &length, &message].concat()), true)?;
    // The stream reports the failure of its connection.
    let transfer = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        status = read_status(response) => status,
        never = transfer => never,
    }
}

async fn read_status(response: h2::client::ResponseFuture) -> Result<u16, Box<dyn Error>> {
    let (head, mut body) = response.await?.into_parts();
    if head.status != 200 {
        return Ok(head.status.as_u16());
    }
    let mut message = Vec::new();
    while let Some(data) = body.data().await {
        message.extend_from_slice(&data?);
    }
    let fields = body.trailers().await?.unwrap_or(head.headers);
    match GrpcStatus::of(&fields).ok_or("the response has no grpc-status")? {
        GrpcStatus::OK => {
            let response = HealthCheckResponse::decode(message.get(PREFIX_BYTES..).ok_or("the response is empty")?)?;
            Ok(if response.status == SERVING { 200 } else { 503 })
        }
        error => Ok(error.http_status()),
    }
}
