//! Reads what the headers of a service's response say about its own limits.

use http::{HeaderName, HeaderValue};

use crate::http1::head_fields::HeadFields;
use crate::http1::header_name::NameSet;
use crate::http1::parse_decimal;
use crate::plugin::limit_headers::names::{IETF_POLICY, IETF_STATE, LIMIT, REMAINING, RESET};
use crate::plugin::limit_headers::room::LimitRoom;

/// The headers of GitHub's API, which most frameworks send too. Their `X-RateLimit-Reset` has no agreed unit.
static COMMON_LIMIT: HeaderName = HeaderName::from_static("x-ratelimit-limit");
static COMMON_REMAINING: HeaderName = HeaderName::from_static("x-ratelimit-remaining");

/// A response without any of these headers states no limit.
const TELLING_NAMES: NameSet =
    NameSet::new(&["ratelimit", "ratelimit-policy", "ratelimit-remaining", "x-ratelimit-remaining"]);

#[derive(Default)]
pub(super) struct ServiceLimits {
    tightest: Option<ServiceRoom>,
    /// The service's own lines of `RateLimit-Policy` and of `RateLimit`.
    pub policy_lines: Vec<Vec<u8>>,
    pub state_lines: Vec<Vec<u8>>,
}

/// The room under one limit of the service.
pub(super) struct ServiceRoom {
    pub limit: Option<HeaderValue>,
    pub remaining: f64,
    pub reset_s: Option<u64>,
    /// Whether `state_lines` have it.
    pub is_in_ietf_field: bool,
}

impl ServiceLimits {
    #[inline]
    pub(super) fn read(fields: HeadFields<'_>) -> Option<Box<Self>> {
        let may_have = match fields {
            HeadFields::Listed(_) => fields.may_have_any(&TELLING_NAMES),
            HeadFields::Mapped(_) => fields.lines().any(|line| TELLING_NAMES.contains(line.name, line.bloom_bit)),
        };
        if may_have { Self::read_values(fields) } else { None }
    }

    #[inline(never)]
    fn read_values(fields: HeadFields<'_>) -> Option<Box<Self>> {
        let mut service = Self {
            tightest: None,
            policy_lines: fields.values(&IETF_POLICY.header).map(<[u8]>::to_vec).collect(),
            state_lines: fields.values(&IETF_STATE.header).map(<[u8]>::to_vec).collect(),
        };
        for line in fields.values(&IETF_STATE.header) {
            service.add_ietf_line(line);
        }
        if let Some(room) = ServiceRoom::read(fields, &LIMIT.header, &REMAINING.header) {
            service.add(ServiceRoom { reset_s: fields.first(&RESET.header).and_then(parse_decimal), ..room });
        }
        if let Some(room) = ServiceRoom::read(fields, &COMMON_LIMIT, &COMMON_REMAINING) {
            service.add(room);
        }
        let is_empty = service.tightest.is_none() && service.policy_lines.is_empty() && service.state_lines.is_empty();
        (!is_empty).then(|| Box::new(service))
    }

    /// Reads `"a";r=5;t=9, "b";r=7`, and `limit=9, remaining=5, reset=9` of the drafts before the eighth.
    fn add_ietf_line(&mut self, line: &[u8]) {
        let items = line.split(|byte| *byte == b',').map(|item| (parameter(item, b"r="), parameter(item, b"t=")));
        for (remaining, reset_s) in items.chain([(parameter(line, b"remaining="), parameter(line, b"reset="))]) {
            if let Some(remaining) = remaining {
                self.add(ServiceRoom { limit: None, remaining: remaining as f64, reset_s, is_in_ietf_field: true });
            }
        }
    }

    pub(super) fn add(&mut self, room: ServiceRoom) {
        match &mut self.tightest {
            // Probably the same limit in another form, which may state more about it.
            Some(earlier) if earlier.remaining == room.remaining => {
                earlier.limit = earlier.limit.take().or(room.limit);
                earlier.reset_s = earlier.reset_s.max(room.reset_s);
            }
            Some(earlier) if earlier.remaining < room.remaining => {}
            tightest => *tightest = Some(room),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.tightest.as_ref().is_some_and(|room| room.remaining == 0.0)
    }

    /// Returns the service's tightest limit if it has less room than `own`, or the same room for longer.
    pub(super) fn tighter_than(&self, own: LimitRoom) -> Option<&ServiceRoom> {
        let service = self.tightest.as_ref()?;
        let lasts_longer = service.remaining == own.remaining && service.reset_s > Some(own.reset_s);
        (service.remaining < own.remaining || lasts_longer).then_some(service)
    }
}

impl ServiceRoom {
    /// Returns the room that a pair of headers states. Of several numbers, the least counts.
    #[inline]
    pub(super) fn read(fields: HeadFields<'_>, limit: &HeaderName, remaining: &HeaderName) -> Option<Self> {
        if fields.has(remaining) { Self::read_values(fields, limit, remaining) } else { None }
    }

    #[inline(never)]
    fn read_values(fields: HeadFields<'_>, limit: &HeaderName, remaining: &HeaderName) -> Option<Self> {
        let texts = fields.values(remaining).filter_map(|value| str::from_utf8(value).ok());
        let numbers = texts.flat_map(|text| text.split(',')).filter_map(|text| text.trim().parse::<f64>().ok());
        // Some services send a negative number for "no limit".
        let remaining = numbers.filter(|number| *number >= 0.0).reduce(f64::min)?;
        let limit = fields.first(limit).and_then(|value| HeaderValue::from_bytes(value).ok());
        Some(Self { limit, remaining, reset_s: None, is_in_ietf_field: false })
    }
}

/// Returns the number that follows `start` in a list of parameters.
fn parameter(list: &[u8], start: &[u8]) -> Option<u64> {
    let mut parameters = list.split(|byte| matches!(byte, b';' | b','));
    parameters.find_map(|parameter| parse_decimal(parameter.trim_ascii().strip_prefix(start)?))
}
