//! Encodes inquiries and their answers as extensions of `RightsRequest` and `RightsGrant`.
//!
//! After a limit was lowered, a node that has spent or given more than its new share has a *debt*. An *inquiry* asks a
//! peer whether it has one (`settlement`).

use std::collections::BTreeMap;

use tidegate_proto::frame::{RightsGrant, RightsRequest, extension};
use uuid::Uuid;

use crate::counter::AnyPeriod;
use crate::counter::strict::{ConfiguredLimit, Lowering};
use crate::escrow::transfer::family_field::family_in;

/// Extension number of an inquiry in `RightsRequest::extensions`, and of its answer in `RightsGrant::extensions`.
const INQUIRY: u16 = 6;

/// Which peers still have to confirm that they have not overspent the lowered limit of one window.
#[derive(Default)]
pub(super) struct Inquiries {
    /// Time at which the limit was lowered (`Lowering::at_ms`). Answers about another lowering are ignored.
    pub lowered_ms: u64,
    /// Time of the next inquiry by peer; `None` if the peer has no debt.
    pub due_ms: BTreeMap<String, Option<u64>>,
}

/// A peer's answer to whether it has overspent a lowered limit. The discriminant is the value on the wire.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DebtAnswer {
    NoDebt = 0,
    /// The peer has overspent, and is requesting permits to cover that debt.
    Collecting = 1,
    /// The peer has overspent, and no node has permits left to cover that debt.
    Insolvent = 2,
    /// The peer's configuration does not have the lowered limit yet.
    OtherLimit = 3,
}

/// Returns the lowered limit that a request asks about; `None` if the request is not an inquiry.
pub(super) fn inquiry_in(request: &RightsRequest, period: AnyPeriod) -> Option<Lowering> {
    let (at_ms, rest) = extension(&request.extensions, INQUIRY)?.split_first_chunk()?;
    let (limit, plugin) = rest.split_first_chunk()?;
    let plugin = Uuid::from_slice(plugin).ok()?;
    let limit = u64::from_le_bytes(*limit);
    let to = ConfiguredLimit { plugin, family: family_in(request), period: period.unshifted(), limit };
    Some(Lowering { to, at_ms: u64::from_le_bytes(*at_ms) })
}

pub(super) fn inquiry_extension(Lowering { to, at_ms }: Lowering) -> (u16, Vec<u8>) {
    (INQUIRY, [&at_ms.to_le_bytes()[..], &to.limit.to_le_bytes(), to.plugin.as_bytes()].concat())
}

/// Returns the answer in a grant, and the time of the lowering that it is about.
pub(super) fn answer_in(grant: &RightsGrant) -> Option<(DebtAnswer, u64)> {
    let (at_ms, code) = extension(&grant.extensions, INQUIRY)?.split_first_chunk()?;
    let mut answers =
        [DebtAnswer::NoDebt, DebtAnswer::Collecting, DebtAnswer::Insolvent, DebtAnswer::OtherLimit].into_iter();
    Some((answers.find(|answer| code == [*answer as u8])?, u64::from_le_bytes(*at_ms)))
}

pub(super) fn answer_extension(answer: DebtAnswer, lowering: Lowering) -> (u16, Vec<u8>) {
    (INQUIRY, [&lowering.at_ms.to_le_bytes()[..], &[answer as u8]].concat())
}
