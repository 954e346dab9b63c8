//! Measures the steps of one exchange while its worker lags, and lets them wait for their turns.

use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use crate::hint::rarely;
use crate::shedding::cpu::turns::{AwaitedTurn, RequestTurns};

#[derive(Default)]
pub struct StepMeter {
    /// `None` until the request has had its first turn.
    client: Option<IpAddr>,
    turn: Option<AwaitedTurn>,
}

impl StepMeter {
    /// Polls an exchange, or a part of it, when its turn has come.
    #[inline(always)]
    pub fn poll<F: Future>(
        &mut self,
        cx: &mut Context<'_>,
        turns: &RequestTurns,
        exchange: Pin<&mut F>,
    ) -> Poll<F::Output> {
        let began = if rarely(turns.lags()) { Some(ready!(self.poll_turn(cx, turns))) } else { None };
        let polled = exchange.poll(cx);
        if self.client.is_none() {
            self.client = turns.take_begun();
        }
        if let Some(began) = began
            && let Some(client) = self.client
        {
            turns.charge(client, began);
        }
        polled
    }

    /// Returns the time at which the step may run.
    #[cold]
    fn poll_turn(&mut self, cx: &mut Context<'_>, turns: &RequestTurns) -> Poll<Instant> {
        if self.turn.is_none() {
            self.turn = self.client.and_then(|client| turns.join_continuing(client));
        }
        if let Some(turn) = &mut self.turn {
            ready!(Pin::new(turn).poll(cx));
            self.turn = None;
        }
        Poll::Ready(Instant::now())
    }
}
