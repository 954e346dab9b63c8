//! The names of the headers that describe all limits together.

use crate::http1::header_name::{StaticHeaderName, header_name};

pub(super) static LIMIT: StaticHeaderName = header_name!(exactly "RateLimit-Limit");
pub(super) static REMAINING: StaticHeaderName = header_name!(exactly "RateLimit-Remaining");
pub(super) static RESET: StaticHeaderName = header_name!(exactly "RateLimit-Reset");
pub(super) static IETF_POLICY: StaticHeaderName = header_name!(exactly "RateLimit-Policy");
pub(super) static IETF_STATE: StaticHeaderName = header_name!(exactly "RateLimit");
pub(super) static RETRY_AFTER: StaticHeaderName = header_name!("retry-after");
/// The libraries of OpenAI and Anthropic obey this header.
pub(super) static SHOULD_RETRY: StaticHeaderName = header_name!("x-should-retry");
