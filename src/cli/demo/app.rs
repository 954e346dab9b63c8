//! The process of the app in one demo region: the service to which the gateways forward requests. It responds with its
//! region and a description of the request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue};
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::cli::demo::region_node::wait_until_stdin_closed;
use crate::cli::demo::shop;

/// Maximum number of open connections. Further ones wait in the kernel's accept queue.
const CONNECTIONS_MAX: usize = 512;
/// Pause after a failed `accept`, which usually means that no file descriptors are left.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Serves requests until stdin is closed. `region_and_address`: such as `fra@127.0.0.1:8003`.
pub fn run(region_and_address: &str) -> Result<(), String> {
    let failed = |reason: &dyn std::fmt::Display| format!("cannot start the app {region_and_address}: {reason}");
    let (region, address) = region_and_address.split_once('@').ok_or_else(|| failed(&"expected REGION@ADDRESS"))?;
    let address: SocketAddr = address.parse().map_err(|error| failed(&error))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| failed(&error))?;
    runtime.block_on(async {
        let listener = TcpListener::bind(address).await.map_err(|error| failed(&error))?;
        tokio::select! {
            () = accept(listener, region.into()) => {}
            _ = spawn_blocking(wait_until_stdin_closed) => {}
        }
        Ok(())
    })
}

async fn accept(listener: TcpListener, region: Arc<str>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = places.clone().acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_RETRY_PAUSE).await;
            continue;
        };
        let region = region.clone();
        tokio::spawn(async move {
            let _place = place;
            let service = service_fn(|request| respond(&region, request));
            let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

async fn respond(region: &str, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, &'static str> {
    let path = request.uri().path();
    let mut response = response(&describe_request(region, request.method().as_str(), path, request.headers()));
    if let Some(outcome) = shop::outcome(region, path) {
        sleep(outcome.delay).await;
        *response.status_mut() = outcome.status.ok_or("the shop closes some connections on purpose")?;
        // Only a failure on a new connection counts as a failed try, which the console shows.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    Ok(response)
}

/// Returns the response body.
fn describe_request(region: &str, method: &str, path: &str, headers: &HeaderMap) -> Value {
    let consumer = headers.get("x-consumer-username").and_then(|value| value.to_str().ok());
    json!({ "app": region, "request": format!("{method} {path}"), "consumer": consumer })
}

fn response(description: &Value) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(format!("{description}\n")));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_contains_region_and_consumer() {
        let mut headers = HeaderMap::new();
        let check = |headers: &HeaderMap, consumer: Value| {
            let expected = json!({"app": "iad", "request": "GET /a", "consumer": consumer});
            assert_eq!(describe_request("iad", "GET", "/a", headers), expected);
        };
        check(&headers, Value::Null);
        headers.insert("x-consumer-username", HeaderValue::from_static("ann"));
        check(&headers, "ann".into());
    }
}
