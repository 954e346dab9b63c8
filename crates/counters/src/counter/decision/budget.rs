//! Reserves the budgets of a request.

use std::sync::Arc;
use std::time::Duration;

use crate::counter::Counters;
use crate::counter::budget::{BudgetBalance, BudgetClaim, BudgetShortage, Reservation};
use crate::counter::decision::asking::{Grant, SuccessorWait};
use crate::counter::decision::message::Question;

/// The decision of the successor.
#[derive(Debug)]
pub struct BudgetAnswer {
    /// A shortage has no wait, because the successor has waited.
    pub reserved: Result<Reservation, BudgetShortage>,
    /// The state of each budget before the decision.
    pub balances: Vec<BudgetBalance>,
}

impl Counters {
    /// Reserves all claims, or none. A request that is given up after a shortage must be passed to `refuse`.
    /// `permit_wait` is the time for which the successor waits for permits.
    pub fn decide_budgets(
        self: &Arc<Self>,
        claims: &[BudgetClaim],
        permit_wait: Duration,
        unix_ms: u64,
    ) -> Result<Result<Reservation, BudgetShortage>, SuccessorWait<BudgetAnswer>> {
        if !self.has_successor() {
            let reserved = self.reserve(claims, unix_ms);
            // The permits may have been saved for the successor while the request was being decided.
            if reserved.is_ok() || !self.has_successor() {
                return Ok(reserved);
            }
        }

        let budgets = claims.len();
        let question = Question::Budgets { claims: claims.to_vec(), wait_ms: permit_wait.as_millis() as u64 };
        // Without an answer, the budgets look as if other requests had reserved them.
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
