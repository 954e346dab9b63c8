//! The console: web pages that show the cluster, its limits, its traffic and its configuration.
//!
//! The node renders the pages, and they work without JavaScript. A request passes `listeners`, then `service`, which
//! checks its `session`, and then `routes`, which selects one of the `pages`. A page gets a `visit`, through which it
//! calls the handlers of the Admin API, so the console has no rights of its own. It receives their answers as typed
//! values (`message::typed`). `layout` puts the page into the frame, and `live` sends it again while a browser shows it.

mod assets;
mod layout;
pub(super) mod listeners;
mod live;
mod page;
mod pages;
mod parts;
mod response;
mod rights;
mod routes;
pub(super) mod service;
mod session;
mod shared_reads;
mod visit;
