//! Bodies of responses that the console reads.
//!
//! Such a response has its body twice: as JSON for clients, and in its extensions as the value that was serialized. The
//! console uses that value, so the compiler checks each member that a page reads.

use std::any::Any;
use std::sync::Arc;

use http::StatusCode;
use serde::Serialize;
use tidegate_entity::syntax::excerpt::shorten;

use crate::reply::{self, Reply};

/// The value whose JSON is the body of a response.
pub type TypedBody = Arc<dyn Any + Send + Sync>;

/// The error for a query argument with an invalid value.
#[derive(Debug, Serialize)]
pub struct InvalidArgument {
    #[serde(skip)]
    pub name: &'static str,
    pub message: String,
}

impl InvalidArgument {
    /// Creates an error with the message `NAME: REASON`.
    pub fn new(name: &'static str, reason: &str) -> Self {
        Self { name, message: format!("{name}: {}", shorten(reason)) }
    }

    pub fn reply(self) -> Reply {
        json(StatusCode::BAD_REQUEST, self)
    }
}

pub fn ok(body: impl Serialize + Any + Send + Sync) -> Reply {
    json(StatusCode::OK, body)
}

fn json(status: StatusCode, body: impl Serialize + Any + Send + Sync) -> Reply {
    let mut reply = reply::json(status, &body);
    reply.extensions_mut().insert::<TypedBody>(Arc::new(body));
    reply
}
