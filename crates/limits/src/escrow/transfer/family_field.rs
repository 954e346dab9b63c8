//! The extension of a `RightsRequest` that names the counter's *family*: a hash of the scope of its limit. The receiver
//! records the family on its disk before it gives permits.

use tidegate_proto::frame::{RightsRequest, extension};

use crate::counter::AnyPeriod;
use crate::counter::strict::CounterFamily;
use crate::escrow::transfer::period_field::window_in;

/// Extension number in `RightsRequest::extensions` of the family, 8 bytes little-endian.
const FAMILY: u16 = 4;

pub fn to_extension(family: CounterFamily) -> (u16, Vec<u8>) {
    (FAMILY, family.0.to_le_bytes().to_vec())
}

pub fn family_in(request: &RightsRequest) -> CounterFamily {
    let bytes = extension(&request.extensions, FAMILY).and_then(|bytes| bytes.try_into().ok());
    bytes.map(u64::from_le_bytes).map_or(CounterFamily::UNKNOWN, CounterFamily)
}

/// Returns the family and the period of a request; `None` if the period is invalid.
pub fn with_period(request: &RightsRequest) -> Option<(CounterFamily, AnyPeriod)> {
    Some((family_in(request), window_in(request.period, request.window, &request.extensions)?.period))
}
