//! The messages between a draining process and its successor. A *question* is a forwarded call that needs a decision.
//! The two processes can be of different releases, so members can only be added.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::counter::admission::held::HoldTerm;
use crate::counter::admission::running::RunningAmounts;
use crate::counter::budget::{BudgetBalance, BudgetClaim};
use crate::counter::calendar::AnyWindow;
use crate::counter::limit::{AnyLimit, LimitHit};
use crate::counter::period::Consistency;
use crate::counter::quota::{QuotaLimit, QuotaUse};
use crate::counter::reserved::hold::HoldClaim;
use crate::counter::strict::CounterFamily;
use crate::in_flight::SlotLimit;

/// What the requests of a draining process hold at one moment, and the decisions that they await from the successor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DrainState {
    #[serde(flatten)]
    pub(super) amounts: RunningAmounts,
    /// The calls that await an answer, oldest first. Each has a number that the process uses only once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) questions: Vec<(u64, Question)>,
}

/// The successor's answers to one draining process, by the number of the question.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OwnerAnswers(pub(super) BTreeMap<u64, Answer>);

/// A call that a draining process forwards to its successor, with the arguments. `wait_ms` is the longest wait for
/// permits, or for a slot.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Question {
    Rate {
        hit: LimitHit,
        limits: Vec<AnyLimit>,
        family: CounterFamily,
        wait_ms: u64,
    },
    Quota {
        payer: u64,
        limits: Vec<QuotaLimit>,
        /// The bits of `SharedLimits`.
        shared: u16,
        units: u64,
        is_held: bool,
        is_shadow: bool,
        wait_ms: u64,
    },
    Budgets {
        claims: Vec<BudgetClaim>,
        wait_ms: u64,
    },
    Slot {
        subject: u64,
        limit: SlotLimit,
        wait_ms: u64,
    },
    Usage {
        subject: u64,
        consistency: Consistency,
        limits: Vec<AnyLimit>,
    },
    /// A kind of question that only a later release defines. The request is refused.
    #[serde(other)]
    Unknown,
}

/// The result of one call. Each kind of question uses only some members. The default is a provisional refusal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    pub is_admitted: bool,
    /// Whether a refusal is final, because the counts leave no room for the request.
    pub is_used_up: bool,
    /// The usage of each limit, as in `Verdict::usage`.
    pub usage: Vec<u64>,
    pub at_ms: u64,
    pub uses: Vec<QuotaUse>,
    pub balances: Vec<BudgetBalance>,
    /// Position of the first claim that its budget does not cover, as in `BudgetShortage::position`.
    pub position: usize,
    /// The slots that the node may still fill.
    pub free_slots: u32,
    /// What the admitted request holds from now on.
    pub held: Vec<HeldPart>,
    /// The counts before the decision, from which the draining process computes response headers.
    pub counts: Vec<SharedCounts>,
}

/// The units that a request holds of one counter.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct HeldPart {
    pub claim: HoldClaim,
    pub term: HoldTerm,
    /// The room left in the window, as in `HeldAmount::spare`.
    pub spare: u64,
}

/// The counts of all processes in one shared counter.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct SharedCounts {
    pub subject: u64,
    pub window: AnyWindow,
    pub limit: u64,
    pub previous: u64,
    pub current: u64,
}

impl OwnerAnswers {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Question {
    pub(super) fn wait_ms(&self) -> u64 {
        match *self {
            Self::Rate { wait_ms, .. }
            | Self::Quota { wait_ms, .. }
            | Self::Budgets { wait_ms, .. }
            | Self::Slot { wait_ms, .. } => wait_ms,
            Self::Usage { .. } | Self::Unknown => 0,
        }
    }

    /// Returns the limits of the forwarded call that have `Consistency::Cluster`, each with its subject.
    pub(super) fn shared_limits(&self) -> Vec<(u64, AnyLimit)> {
        let all = match self {
            Self::Rate { hit, limits, .. } => {
                Vec::from_iter(limits.iter().map(|limit| (hit.subject, hit.consistency, *limit)))
            }
            Self::Quota { limits, .. } => {
                Vec::from_iter(limits.iter().map(|it| (it.subject, it.consistency(), it.any())))
            }
            Self::Budgets { claims, .. } => {
                Vec::from_iter(claims.iter().map(|it| (it.budget.subject, it.budget.consistency, it.budget.limit)))
            }
            Self::Slot { .. } | Self::Usage { .. } | Self::Unknown => Vec::new(),
        };
        let shared = all.into_iter().filter(|(_, consistency, _)| *consistency == Consistency::Cluster);
        shared.map(|(subject, _, limit)| (subject, limit)).collect()
    }
}
