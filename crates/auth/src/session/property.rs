//! The properties of a session that are sent in headers, such as `Session-Id`.

use http::HeaderValue;
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::declare::{Check, Field};

use crate::session::ticket::{SessionTicket, Timeouts};

/// Declares an element of a list: the name of a property.
pub(crate) static SESSION_PROPERTY: Field = Field::string("").checks(&[Check::OneOf(&[
    "id",
    "audience",
    "subject",
    "timeout",
    "idling-timeout",
    "rolling-timeout",
    "absolute-timeout",
])]);

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SessionProperty {
    Id,
    Audience,
    /// The name of the consumer or user.
    Subject,
    /// Time in seconds until the session ends.
    Timeout,
    IdlingTimeout,
    RollingTimeout,
    AbsoluteTimeout,
}

/// The data from which the properties of one session are computed.
pub(crate) struct SessionFacts<'a> {
    pub(crate) ticket: &'a SessionTicket,
    pub(crate) timeouts: &'a Timeouts,
    pub(crate) audience: &'a str,
    pub(crate) subject: Option<&'a HeaderValue>,
    pub(crate) now_s: u64,
}

impl SessionProperty {
    /// Returns the names of the headers for the properties that a config lists.
    pub(crate) fn header_names(listed: &[Value]) -> Vec<&'static str> {
        let properties = listed.iter().filter_map(|name| Self::deserialize(name).ok());
        properties.map(|property| property.header().capitalised).collect()
    }

    pub(crate) fn header(self) -> &'static StaticHeaderName {
        macro_rules! named {
            ($lower:literal) => {{
                static NAME: StaticHeaderName = header_name!($lower);
                &NAME
            }};
        }
        match self {
            Self::Id => named!("session-id"),
            Self::Audience => named!("session-audience"),
            Self::Subject => named!("session-subject"),
            Self::Timeout => named!("session-timeout"),
            Self::IdlingTimeout => named!("session-idling-timeout"),
            Self::RollingTimeout => named!("session-rolling-timeout"),
            Self::AbsoluteTimeout => named!("session-absolute-timeout"),
        }
    }

    /// Returns the value of the header; `None` for a timeout that is unlimited.
    pub(crate) fn value(self, session: &SessionFacts<'_>) -> Option<HeaderValue> {
        let [idling, rolling, absolute] = session.timeouts.remaining(session.ticket, session.now_s);
        let seconds = |time: Option<f64>| Some(HeaderValue::from(time? as u64));
        match self {
            Self::Id => utf8_value(session.ticket.id.simple().to_string()).ok(),
            Self::Audience => utf8_value(session.audience).ok(),
            Self::Subject => session.subject.cloned(),
            Self::Timeout => seconds([idling, rolling, absolute].into_iter().flatten().reduce(f64::min)),
            Self::IdlingTimeout => seconds(idling),
            Self::RollingTimeout => seconds(rolling),
            Self::AbsoluteTimeout => seconds(absolute),
        }
    }
}
