//! The parts of limits outside the exchange of counts: those that nodes exchange by calls, and messages about quotas.

pub(super) mod anchors;
pub(super) mod credits;
pub(super) mod in_flight;
pub(super) mod outbox_file;
pub(super) mod thresholds;
