//! The period in `RightsRequest` and `RightsGrant` frames.

use tidegate_proto::frame::{Extensions, extension};

use crate::counter::{AnyPeriod, AnyWindow};

/// Extension number in both frames of the code of a period that is not one of the calendar, 4 bytes little-endian.
const CODE: u16 = 1;

/// Returns the value of the field `period`.
pub fn number(period: AnyPeriod) -> u8 {
    period.to_wire(0).0
}

/// Returns the extension that a period needs in addition to the field.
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
