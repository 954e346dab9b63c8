//! The inquiry about a peer's debt after a lowering, and its answer, as extensions of `RightsRequest` and `RightsGrant`.

use std::collections::BTreeMap;

use tidegate_proto::frame::{RightsGrant, RightsRequest, extension};
use uuid::Uuid;

use crate::counter::AnyPeriod;
use crate::counter::strict::{ConfiguredLimit, Lowering};
use crate::escrow::transfer::family_field::family_in;

/// Extension number of an inquiry in `RightsRequest::extensions`, and of its answer in `RightsGrant::extensions`.
const INQUIRY: u16 = 6;

/// The inquiries of this node about one window.
#[derive(Default)]
pub(super) struct Inquiries {
    /// `Lowering::at_ms`.
    pub lowered_ms: u64,
    /// Time of the next inquiry by peer; `None` if the peer has no debt.
    pub due_ms: BTreeMap<String, Option<u64>>,
}

/// The answer to an inquiry; the number is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DebtAnswer {
    NoDebt = 0,
    /// The peer has requested permits for its debt.
    Collecting = 1,
    /// No node has permits for the debt.
    Insolvent = 2,
    /// The configuration of the peer lacks the limit, which may still arrive.
    OtherLimit = 3,
}

/// Returns the lowering that a request inquires about, if it is an inquiry.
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
