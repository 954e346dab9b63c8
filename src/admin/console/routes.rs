//! The paths of the console, and the handler of each.

use crate::admin::console::page::{ApiAnswer, Outcome};
use crate::admin::console::pages::cluster;
use crate::admin::console::visit::Visit;

pub(super) async fn respond(visit: &Visit) -> Outcome {
    let segments: Vec<&str> = visit.segments.iter().map(String::as_str).collect();
    match (visit.is_post(), segments.as_slice()) {
        (false, []) => cluster::show(visit).await,
        _ => Err(ApiAnswer::not_found()),
    }
}
