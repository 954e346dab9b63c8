//! Lists a response that has begun while it waits for its service, so that a service which stalls after its head bears
//! its own excess.

use std::rc::Rc;
use std::task::{Context, Poll};

use crate::exchange::connection::open_connections::OpenConnections;
use crate::exchange::record::ExchangeRecord;
use crate::shedding::waiting::Awaited;

/// The entry of one response among the waiting requests of its worker, if it has one.
#[derive(Default)]
pub struct QuietResponse(Option<QuietEntry>);

struct QuietEntry {
    connections: Rc<OpenConnections>,
    key: usize,
}

impl QuietResponse {
    /// Ready when the response is shed. Call it whenever the transfer is pending. `awaited`: `None` if it does not wait
    /// for its service, but for the client.
    pub fn poll_shed(&mut self, cx: &mut Context<'_>, record: &ExchangeRecord, awaited: Option<Awaited>) -> Poll<()> {
        let connections = &record.facts.connection.worker.open_connections;
        if let Some(shortage) = self.0.as_ref().and_then(|entry| connections.waiting.shortage(entry.key)) {
            connections.report_shed(shortage, record.plugins.plan());
            record.cause.breaks_off(&shortage.cause());
            return Poll::Ready(());
        }

        match awaited {
            None => self.0 = None,
            Some(_) if self.0.is_some() => {}
            Some(awaited) => {
                let waiter = record.waiter(record.plugins.plan(), awaited, None);
                let key = connections.waiting.add_quiet(waiter, cx.waker());
                self.0 = Some(QuietEntry { connections: Rc::clone(connections), key });
            }
        }
        Poll::Pending
    }
}

impl Drop for QuietEntry {
    fn drop(&mut self) {
        self.connections.waiting.remove_quiet(self.key);
    }
}
