//! Admits the long bodies that plugins make: a response of their own, or another body for the request.
//!
//! Nothing can reserve them in advance. So each is checked before the next request runs, and refused if it has no room.
//! Counting it would not suffice: a connection that is closed for it frees its memory only after all requests that are
//! ready have made theirs.

use tidegate_core::plugin::exchange::response_control::ReplayedResponse;
use uuid::Uuid;

use crate::buffering::loads::LoadKind;
use crate::buffering::request_body::SHORT_BODY_BYTES_MAX;
use crate::exchange::buffering::WorkingMemory;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::local_response::{LocalOrigin, LocalResponse};
use crate::exchange::record::ExchangeRecord;
use crate::shedding::shortage::Shortage;

/// Counts a body for the request, as far as the memory that is reserved for plugins does not cover it.
pub(super) fn hold(record: &ExchangeRecord, bytes: usize) -> Result<HeldMemory, EarlyEnd> {
    Ok(HeldMemory::new(&record.facts.connection, admit(record, bytes)?))
}

/// Returns the response, or else its refusal. Until it is sent, it holds back the line in which its source has waited.
/// Otherwise further bodies would be loaded faster than their responses leave.
pub(super) fn admit_response(record: &ExchangeRecord, response: LocalResponse) -> EarlyEnd {
    let bytes = response.given_bytes();
    // The cache counts the bodies that it has stored.
    if bytes <= SHORT_BODY_BYTES_MAX || record.plugins.state().extensions.find::<ReplayedResponse>().is_some() {
        return EarlyEnd::Respond(response);
    }
    if let Err(refusal) = admit(record, bytes) {
        return refusal;
    }

    let unsent = if let LocalOrigin::Function(_) = response.origin {
        Some(record.facts.connection.worker.client_memory.line_of(LoadKind::Reply, Uuid::nil()).unsent(bytes))
    } else {
        record.plugins.state().extensions.find().map(|WorkingMemory { reservation }| reservation.unsent(bytes))
    };
    if let Some(unsent) = unsent {
        record.plugins.keep(unsent);
    }
    EarlyEnd::Respond(response)
}

/// Returns the number of bytes that are not reserved, if they have room.
fn admit(record: &ExchangeRecord, bytes: usize) -> Result<usize, EarlyEnd> {
    let reserved_bytes = record.plugins.state().extensions.find().map(|it: &WorkingMemory| it.reservation.bytes());
    let unreserved_bytes = bytes.saturating_sub(reserved_bytes.unwrap_or(0));
    if !record.facts.connection.open.admits_made_body(unreserved_bytes) {
        return Err(EarlyEnd::Shed(Shortage::Memory));
    }
    Ok(unreserved_bytes)
}
