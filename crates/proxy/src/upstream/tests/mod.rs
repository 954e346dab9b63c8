//! Requests to upstreams over loopback sockets. The backends send and receive raw bytes.
#![allow(clippy::unwrap_used)]

mod backend;
mod bodies;
mod keepalive;
mod retries;
mod tls;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::{HeaderMap, HeaderValue, Method};
use tidegate_core::balancer::pool::PoolTarget;
use tidegate_core::balancer::resolved_hosts::HostAddress;
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::write::write_line;
use tidegate_entity::Kind;
use tidegate_entity::kinds::upstream::Upstream;
use tidegate_plugins::testing::empty_entity;
use tidegate_snapshot::affinity::TargetKey;
use tidegate_snapshot::plan::{Destination, ServiceBackend};
use tidegate_snapshot::upstream_group::{UpstreamGroup, UpstreamSettings};
use tokio::task::LocalSet;
use tokio::time::{Instant, Sleep};

use crate::io::buffer::BufferPool;
use crate::io::deadline::Deadline;
use crate::io::write_buffer::WriteBuffer;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::dns_options::DnsOptions;
use crate::upstream::failure::{ResponseFault, UpstreamFailure};
use crate::upstream::options::{UpstreamOptions, UpstreamTlsDefaults};
use crate::upstream::origin::Origin;
use crate::upstream::resolve::SharedNameCache;
use crate::upstream::resolve::name_service::ResolvedAddresses;
use crate::upstream::tries::{RequestBody, UpstreamRequest, UpstreamResponse, send};
use crate::upstream::upstream_targets::WorkerSelectors;

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(30);
const LONG_MS: u64 = 30_000;
/// Timeout for operations that must time out: long compared with one step on a busy machine, short compared with a
/// whole test.
const SHORT: Duration = Duration::from_millis(SHORT_MS);
const SHORT_MS: u64 = 60;

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async { tokio::time::timeout(LONG, test).await.unwrap() });
}

fn options() -> UpstreamOptions {
    UpstreamOptions {
        connections_max: 1_000,
        keepalive_pool_size: 8,
        keepalive_max_requests: 100,
        keepalive_idle_timeout: LONG,
        trusted_certificates: Vec::new(),
        tls: UpstreamTlsDefaults::default(),
        dns: DnsOptions::default(),
        head_bytes: 64 * 1024,
    }
}

fn connector_with(options: &UpstreamOptions) -> UpstreamConnector {
    UpstreamConnector::new(options, SharedNameCache::default(), Rc::<BufferPool>::default()).unwrap()
}

fn connector() -> UpstreamConnector {
    connector_with(&options())
}

fn destination(address: SocketAddr) -> Destination {
    destination_of(&address.ip().to_string(), address.port())
}

fn destination_of(host: &str, port: u16) -> Destination {
    let id = uuid::Uuid::nil();
    Destination {
        entity: empty_entity(Kind::SERVICES, id),
        id,
        name: None,
        tls: false,
        grpc: false,
        backend: ServiceBackend::Host { host: host.into(), port },
        path: None,
        retries: 0,
        connect_timeout_ms: LONG_MS,
        write_timeout_ms: LONG_MS,
        read_timeout_ms: LONG_MS,
        host_header: None,
        tls_settings: None,
    }
}

/// Returns an upstream with these targets. The name `localhost` is resolved.
fn upstream(targets: &[(&str, u16)]) -> ServiceBackend {
    let target = |(host, port): &(&str, u16)| PoolTarget {
        host: (*host).into(),
        port: *port,
        weight: 100,
        ..PoolTarget::default()
    };
    let (pool, targets): (Arc<SharedPool>, Arc<[PoolTarget]>) = (Arc::default(), targets.iter().map(target).collect());
    let (settings, now) = (UpstreamSettings::new(&Upstream::default(), "fra"), std::time::Instant::now());
    pool.configure(settings.pool.clone(), Arc::clone(&targets), now);
    let loopback = HostAddress::from(IpAddr::from([127, 0, 0, 1]));
    pool.set_addresses(vec![("localhost".into(), Ok([loopback].into()))], now);
    let (id, name) = (uuid::Uuid::nil(), "group".into());
    ServiceBackend::Group(Arc::new(UpstreamGroup { id, name, settings, targets, pool, probe_tls: None }))
}

/// Returns a connector whose name cache contains `name` with these addresses.
fn connector_resolving(name: &str, addresses: &[[u8; 4]]) -> UpstreamConnector {
    let names = SharedNameCache::default();
    let addresses: Vec<IpAddr> = addresses.iter().copied().map(IpAddr::from).collect();
    names.insert(name, &Ok(ResolvedAddresses::new(addresses, LONG)));
    UpstreamConnector::new(&options(), names, Rc::default()).unwrap()
}

/// A request to send, and how its body is sent.
struct TestRequest {
    method: Method,
    host: Option<HeaderValue>,
    body: TestBody,
    /// Whether a 101 response is valid.
    upgrade: bool,
}

enum TestBody {
    Empty,
    Whole(Vec<u8>),
    /// A streamed body, with its declared length.
    Stream(TestBodySource, Option<u64>),
}

fn request(method: &str) -> TestRequest {
    TestRequest { method: method.parse().unwrap(), host: None, body: TestBody::Empty, upgrade: false }
}

fn with_body(method: &str, body: TestBody) -> TestRequest {
    TestRequest { body, ..request(method) }
}

fn whole(text: &'static str) -> TestBody {
    TestBody::Whole(text.as_bytes().to_vec())
}

fn stream(pieces: &[&'static str], end: BodyEnd) -> TestBody {
    TestBody::Stream(TestBodySource::new(pieces, end), None)
}

/// A response, and the source of the rest of the request body.
struct TestReply {
    response: UpstreamResponse,
    source: TestBodySource,
}

impl TestReply {
    /// Returns the next piece of the response body, or `None` at its end.
    async fn next(&mut self) -> Result<Option<String>, ResponseFault> {
        let (download, mut deadline) = (&mut self.response.download, Deadline::default());
        std::future::poll_fn(|cx| download.poll_data(cx, &mut self.source, &mut deadline)).await?;
        let mut slices = Slices::new();
        download.slices(&mut slices);
        let piece = text(&slices.concat());
        drop(slices);
        download.consume(piece.len());
        Ok((!piece.is_empty()).then_some(piece))
    }
}

async fn send_request(
    connector: &UpstreamConnector,
    destination: &Destination,
    test_request: TestRequest,
) -> Result<TestReply, UpstreamFailure> {
    send_to_origin(connector, &Origin::new(destination, &WorkerSelectors::default())?, test_request).await
}

async fn send_to_origin(
    connector: &UpstreamConnector,
    origin: &Origin,
    test_request: TestRequest,
) -> Result<TestReply, UpstreamFailure> {
    let TestRequest { method, host, body, upgrade } = test_request;
    let (mut source, length) = match &body {
        TestBody::Whole(bytes) => (TestBodySource::new(&[], BodyEnd::Clean), Some(bytes.len() as u64)),
        TestBody::Empty => (TestBodySource::new(&[], BodyEnd::Clean), None),
        TestBody::Stream(frames, length) => (frames.clone(), *length),
    };
    let pieces: Vec<&[u8]> = match &body {
        TestBody::Whole(bytes) => bytes.chunks(bytes.len() / 3 + 1).collect(),
        TestBody::Empty | TestBody::Stream(..) => Vec::new(),
    };
    let body = match &body {
        TestBody::Empty | TestBody::Whole(_) => RequestBody::Buffered(&pieces),
        TestBody::Stream(_, Some(_)) => RequestBody::Length,
        TestBody::Stream(_, None) => RequestBody::Chunked,
    };
    let write_head = |out: &mut Vec<u8>, host: &HeaderValue| {
        out.extend_from_slice(format!("{method} /path?query HTTP/1.1\r\n").as_bytes());
        write_line(out, b"host", host.as_bytes());
        match length {
            Some(length) => write_line(out, b"content-length", length.to_string().as_bytes()),
            None if matches!(body, RequestBody::Chunked) => write_line(out, b"transfer-encoding", b"chunked"),
            None => {}
        }
        out.extend_from_slice(b"\r\n");
    };
    let request = UpstreamRequest {
        method: &method,
        write_head,
        host: host.as_ref(),
        body,
        wants_upgrade: upgrade,
        key: TargetKey::default(),
    };
    let (mut head_buffer, mut deadline) = (WriteBuffer::default(), Deadline::default());
    let lent = (&mut head_buffer, &mut deadline);
    let mut response = send(connector, origin, &request, &mut source, lent, None).await?;
    let framing = Framing::of_response(&response.head, method == Method::HEAD);
    let framing =
        framing.map_err(|reason| UpstreamFailure::BadResponse { reason: reason.into(), timing: response.timing })?;
    if response.head.status != 101 {
        response.download.begin(framing, (16 * 1024, 64 * 1024));
    }
    Ok(TestReply { response, source })
}

/// Sends a request and returns a one-line summary: status, body and number of tries, or the error.
async fn summary(connector: &UpstreamConnector, destination: &Destination, test_request: TestRequest) -> String {
    summarise(send_request(connector, destination, test_request).await).await
}

async fn summarise(outcome: Result<TestReply, UpstreamFailure>) -> String {
    match outcome {
        Ok(mut reply) => {
            let (status, mut body) = (reply.response.head.status.as_u16(), String::new());
            loop {
                match reply.next().await {
                    Ok(Some(piece)) => body.push_str(&piece),
                    Ok(None) => return format!("{status} {body} tries={}", reply.response.timing.tries),
                    Err(fault) => return format!("{status} {fault:?}"),
                }
            }
        }
        Err(UpstreamFailure::BadResponse { timing, .. }) => format!("bad response tries={}", timing.tries),
        Err(UpstreamFailure::Timeout { timing }) => format!("timeout tries={}", timing.tries),
        Err(other) => format!("{other:?}"),
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A request body that returns these pieces and then ends, fails, or stays pending.
#[derive(Clone)]
struct TestBodySource(Rc<RefCell<BodyState>>);

struct BodyState {
    pieces: VecDeque<&'static [u8]>,
    end: BodyEnd,
    trailers: Option<HeaderMap>,
    /// Delay before each piece and before the end.
    delay: Option<Duration>,
    waiting: Option<Pin<Box<Sleep>>>,
    /// Whether the first piece has arrived, after its delay.
    has_arrived: bool,
}

/// What happens after the last piece of a request body.
#[derive(Clone, Copy, PartialEq)]
enum BodyEnd {
    Clean,
    /// Reading fails.
    Fault,
    /// The body stays incomplete.
    Never,
}

impl TestBodySource {
    fn new(pieces: &[&'static str], end: BodyEnd) -> Self {
        let pieces = pieces.iter().map(|part| part.as_bytes()).collect();
        let state = BodyState { pieces, end, trailers: None, delay: None, waiting: None, has_arrived: false };
        Self(Rc::new(RefCell::new(state)))
    }

    fn with_trailer(self, name: &'static str, value: &'static str) -> Self {
        let mut trailers = HeaderMap::new();
        trailers.insert(name, HeaderValue::from_static(value));
        self.0.borrow_mut().trailers = Some(trailers);
        self
    }

    fn delayed(self, delay: Duration) -> Self {
        self.0.borrow_mut().delay = Some(delay);
        self
    }
}

impl BodySource for TestBodySource {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        let state = &mut *self.0.borrow_mut();
        if let Some(delay) = state.delay.filter(|_| !state.has_arrived) {
            let waiting = state.waiting.get_or_insert_with(|| Box::pin(tokio::time::sleep(delay)));
            ready!(waiting.as_mut().poll(cx));
            state.waiting = None;
        }
        state.has_arrived = true;
        match (state.pieces.is_empty(), state.end) {
            (false, _) | (true, BodyEnd::Clean) => Poll::Ready(Ok(())),
            (true, BodyEnd::Fault) => Poll::Ready(Err(ClientFault::TooLarge)),
            (true, BodyEnd::Never) => Poll::Pending,
        }
    }

    fn ready(&self) -> usize {
        let state = self.0.borrow();
        state.pieces.front().filter(|_| state.has_arrived).map_or(0, |piece| piece.len())
    }

    fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        let state = self.0.borrow();
        into.extend(state.pieces.front().filter(|_| state.has_arrived).copied());
    }

    fn is_last(&self) -> bool {
        false
    }

    fn consume(&mut self, length: usize) {
        let state = &mut *self.0.borrow_mut();
        if let Some(front) = state.pieces.front_mut().filter(|_| length > 0) {
            *front = &front[length..];
            if front.is_empty() {
                state.pieces.pop_front();
                state.has_arrived = false;
            }
        }
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.0.borrow_mut().trailers.take()
    }

    fn fails_at(&mut self) -> Instant {
        Instant::now() + LONG
    }

    fn poll_disconnect(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}
