//! The period in `RightsRequest` and `RightsGrant` frames.

use tidegate_proto::frame::{Extensions, extension};

use crate::counter::{AnyPeriod, AnyWindow};

/// Extension number, in requests and grants, of `AnyPeriod::code` as 4 bytes little-endian. It is sent only for periods
/// that are not calendar units.
const CODE: u16 = 1;

/// Returns the value for the field `period` of a request or a grant.
pub fn number(period: AnyPeriod) -> u8 {
    period.to_wire(0).0
}

/// Returns the extension that encodes `period`; `None` for a calendar unit, for which the field `period` suffices.
pub fn to_extension(period: AnyPeriod) -> Option<(u16, Vec<u8>)> {
    period.calendar().is_none().then(|| (CODE, period.code().to_le_bytes().to_vec()))
}

/// Returns the window that a frame names; `None` if its period is invalid for a strict limit.
pub fn window_in(period: u8, number: u32, extensions: &Extensions) -> Option<AnyWindow> {
    let code = match extension(extensions, CODE) {
        Some(bytes) => u32::from_le_bytes(bytes.try_into().ok()?),
        None => period.into(),
    };
    let period = AnyPeriod::from_code(code).filter(|period| !period.is_sliding())?;
    Some(AnyWindow { period, number })
}
