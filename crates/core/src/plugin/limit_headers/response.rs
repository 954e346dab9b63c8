//! Completes the headers of limits when the head of the response is known.

use http::{HeaderValue, StatusCode};

use crate::http1::header_name::StaticHeaderName;
use crate::http1::parse_decimal;
use crate::http1::response::ResponseHead;
use crate::plugin::limit_headers::ietf::{policy_name, state_item};
use crate::plugin::limit_headers::names::{IETF_POLICY, IETF_STATE, LIMIT, REMAINING, RESET, RETRY_AFTER};
use crate::plugin::limit_headers::service::{ServiceLimits, ServiceRoom};
use crate::plugin::limit_headers::state::{LimitHeaders, LimitRefusal, PendingHeaders, remove};

/// The name in `RateLimit` of a limit that the service has stated in other headers.
const SERVICE_POLICY: &str = "upstream";

impl LimitHeaders {
    /// Lowers the room to that in the service's own headers, and writes the IETF fields. Call this before `header_filter`.
    /// `headers`: `Exchange::response_headers`.
    #[inline]
    pub fn fit_to_response(&mut self, headers: &mut PendingHeaders, head: &mut ResponseHead) {
        if self.is_changed {
            self.fit(headers, head);
        }
    }

    #[inline(never)]
    fn fit(&mut self, headers: &mut PendingHeaders, head: &mut ResponseHead) {
        // Later, the head may also have headers that were written here.
        if !self.has_read_service {
            self.has_read_service = true;
            self.service = ServiceLimits::read(head.fields());
        }
        for pair in self.pairs.iter_mut().filter(|pair| pair.of_service.is_none()) {
            let [limit, remaining] = pair.names;
            let room = ServiceRoom::read(head.fields(), &limit.header, &remaining.header);
            pair.of_service = Some(room.as_ref().map_or(f64::INFINITY, |room| room.remaining));
            let Some(room) = room else { continue };

            if room.remaining < pair.remaining {
                remove(headers, &[limit, remaining]);
                pair.remaining = room.remaining;
            }
            if pair.counts_requests {
                self.service.get_or_insert_default().add(room);
            }
        }
        if head.status == StatusCode::TOO_MANY_REQUESTS && self.refusal.is_none() {
            self.add_refusal_of_service(head);
        }

        if self.service.is_some() || self.wait_s > 0 {
            self.rewrite(headers);
            self.remove_unwritten(headers, head);
        }
        if self.ietf.is_some() {
            self.write_ietf_fields(headers, head);
        }
        self.is_changed = false;
    }

    /// Takes a refusal by the service or by Lua code for a limit with nothing left.
    #[cold]
    fn add_refusal_of_service(&mut self, head: &ResponseHead) {
        let Some(wait_s) = head.fields().first(&RETRY_AFTER.header).and_then(parse_decimal) else { return };
        let room = ServiceRoom { limit: None, remaining: 0.0, reset_s: Some(wait_s), is_in_ietf_field: false };
        self.service.get_or_insert_default().add(room);

        // A retry at that time would meet a limit of the gateway.
        if wait_s < self.wait_s {
            self.refusal = Some(LimitRefusal::new(self.is_wait_shown));
        }
    }

    /// Removes from the head those of `RateLimit-*` that are left out on purpose.
    fn remove_unwritten(&self, headers: &PendingHeaders, head: &mut ResponseHead) {
        let Some(tightest) = self.tightest else { return };
        // The service's own statement that nothing is left promises no room.
        let is_service_full = self.service.as_ref().is_some_and(|service| service.is_full());
        if self.room_of_all(tightest.room).is_none() && is_service_full {
            return;
        }
        for name in [&LIMIT, &REMAINING, &RESET] {
            if !headers.iter().any(|(written, _)| std::ptr::eq(*written, name)) {
                head.fields_mut().remove(&name.header);
            }
        }
    }

    /// Writes the IETF fields, after the service's own items.
    #[inline(never)]
    fn write_ietf_fields(&mut self, headers: &mut PendingHeaders, head: &mut ResponseHead) {
        let Some(ietf) = &mut self.ietf else { return };
        // A tighter limit of another instance is listed too, because `RateLimit` names it.
        if self.tightest.zip(ietf.tightest()).is_some_and(|(other, own)| !own.room.is_as_tight_as(&other.room)) {
            ietf.add(self.tightest);
        }
        let Some(tightest) = ietf.tightest() else { return };
        let policies = Vec::from_iter(ietf.policy_items());

        let service = self.service.as_deref();
        let state = self.room_of_all(tightest.room).and_then(|room| {
            match service.and_then(|service| service.tighter_than(room)) {
                None => Some(state_item(&policy_name(&tightest.policy), room.remaining, Some(room.reset_s))),
                Some(tighter) if tighter.is_in_ietf_field => None,
                Some(tighter) => Some(state_item(SERVICE_POLICY, tighter.remaining, tighter.reset_s)),
            }
        });
        let policy_lines = service.map(|service| &service.policy_lines[..]).unwrap_or_default();
        let state_lines = service.map(|service| &service.state_lines[..]).unwrap_or_default();
        write_list(headers, head, &IETF_POLICY, policy_lines, &policies);
        write_list(headers, head, &IETF_STATE, state_lines, state.as_slice());
    }
}

/// Replaces a field by the list of the service's lines and the gateway's items.
fn write_list(
    headers: &mut PendingHeaders,
    head: &mut ResponseHead,
    name: &'static StaticHeaderName,
    lines: &[Vec<u8>],
    items: &[String],
) {
    remove(headers, &[name]);
    let parts = Vec::from_iter(lines.iter().map(Vec::as_slice).chain(items.iter().map(String::as_bytes)));
    match HeaderValue::from_bytes(&parts.join(&b", "[..])) {
        Ok(list) if !list.is_empty() => headers.push((name, list)),
        _ => head.fields_mut().remove(&name.header),
    }
}
