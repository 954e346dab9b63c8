//! Reserves the budgets of a request.

use std::sync::Arc;
use std::time::Duration;

use crate::counter::Counters;
use crate::counter::budget::{BudgetBalance, BudgetClaim, BudgetShortage, Reservation};
use crate::counter::decision::asking::{Grant, SuccessorWait};
use crate::counter::decision::message::Question;

/// The decision about a reservation, made by the successor process after a zero-downtime restart.
#[derive(Debug)]
pub struct BudgetAnswer {
    /// The reservation, or the shortage. `BudgetShortage::wait` is always `None`, because the successor has already
    /// waited.
    pub reserved: Result<Reservation, BudgetShortage>,
    /// The state of each budget before the decision.
    pub balances: Vec<BudgetBalance>,
}

impl Counters {
    /// Reserves the amounts of all claims, or of none. If the caller gives up after a shortage, it must call `refuse`.
    ///
    /// In a draining process, returns `Err` with a wait for the successor, which waits up to `permit_wait` for permits.
    pub fn decide_budgets(
        self: &Arc<Self>,
        claims: &[BudgetClaim],
        permit_wait: Duration,
        unix_ms: u64,
    ) -> Result<Result<Reservation, BudgetShortage>, SuccessorWait<BudgetAnswer>> {
        if !self.has_successor() {
            let reserved = self.reserve(claims, unix_ms);
            // A restart may have moved the permits to the successor during the call. If so, ask the successor instead.
            if reserved.is_ok() || !self.has_successor() {
                return Ok(reserved);
            }
        }

        let budgets = claims.len();
        let question = Question::Budgets { claims: claims.to_vec(), wait_ms: permit_wait.as_millis() as u64 };
        // If the successor does not answer, report each budget as fully reserved by other requests.
        let unanswered = claims.iter().map(|claim| claim.budget.limit.max_requests());
        let unanswered = Vec::from_iter(unanswered.map(|left| BudgetBalance { left, free: 0, reserved: left }));
        Err(self.ask(question, move |Grant { answer, hold, .. }| {
            if answer.balances.len() != budgets || answer.position >= budgets {
                return BudgetAnswer {
                    reserved: Err(BudgetShortage { position: 0, wait: None }),
                    balances: unanswered,
                };
            }
            let shortage = BudgetShortage { position: answer.position, wait: None };
            let reserved = if answer.is_admitted { Ok(Reservation::of(hold)) } else { Err(shortage) };
            BudgetAnswer { reserved, balances: answer.balances }
        }))
    }
}
