//! Passes the requests for the routes of `api.lua` from the Admin API to a worker.
//!
//! The first worker runs them all, in the state in which it also runs the handlers. So a route finds what `init_worker`
//! has prepared, as in Kong.

use std::net::IpAddr;
use std::sync::Mutex;

use bytes::Bytes;
use http::{Request, Response};
use tidegate_base::lock::Lock;
use tidegate_entity::Doc;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::custom::admin_route::AdminRoute;
use crate::custom::registry;

/// Maximum number of requests that wait for the worker or run there.
const CALLS_MAX: usize = 64;

static PLACES: Semaphore = Semaphore::const_new(CALLS_MAX);
static WORKER: Mutex<Option<mpsc::Sender<QueuedCall>>> = Mutex::new(None);

/// A request for an `AdminRoute`.
pub struct AdminRouteCall {
    pub route: &'static AdminRoute,
    /// With a `HistoryAuthor` among its extensions, the writes of the code get entries in the history.
    pub request: Request<Bytes>,
    /// The members of the JSON or the form in the body.
    pub members: Doc,
    pub client: IpAddr,
}

/// Why a route has not responded.
#[derive(Debug)]
pub enum AdminRouteFailure {
    /// The text is for the client.
    Unavailable(&'static str),
    /// The text is for the log.
    Code(String),
}

/// A call, and where its response or its error goes.
pub(super) type QueuedCall = (AdminRouteCall, oneshot::Sender<Result<Response<Bytes>, String>>);

/// Returns the routes of all custom plugins.
pub fn routes() -> impl Iterator<Item = &'static AdminRoute> {
    registry::all().iter().copied().flat_map(|plugin| &plugin.admin_routes)
}

/// Returns the route for the path of a request.
pub fn find(path: &str) -> Option<&'static AdminRoute> {
    routes().filter(|route| route.is_match(path)).min_by_key(|route| route.rank())
}

/// Runs a route. If the future is dropped, the code ends at its current wait.
pub async fn call(call: AdminRouteCall) -> Result<Response<Bytes>, AdminRouteFailure> {
    let busy = || AdminRouteFailure::Unavailable("too many requests for the paths of plugins are in progress");
    let stopped = || AdminRouteFailure::Unavailable("the paths of plugins are served only while the proxy runs");
    let _place = PLACES.try_acquire().map_err(|_| busy())?;
    let (sender, response) = oneshot::channel();
    let worker = WORKER.locked().clone().ok_or_else(stopped)?;
    worker.send((call, sender)).await.map_err(|_| stopped())?;
    response.await.map_err(|_| stopped())?.map_err(AdminRouteFailure::Code)
}

/// Returns the queue of all further calls.
#[cfg(feature = "lua")]
pub(super) fn take_over() -> mpsc::Receiver<QueuedCall> {
    let (sender, receiver) = mpsc::channel(CALLS_MAX);
    *WORKER.locked() = Some(sender);
    receiver
}
