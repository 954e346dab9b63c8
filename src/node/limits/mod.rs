//! The parts of limits that nodes exchange by calls, outside the exchange of counts.

pub(super) mod credits;
pub(super) mod places;
