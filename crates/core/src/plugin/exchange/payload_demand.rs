//! Lets a plugin wait for the memory of a long payload before it builds a call.

use std::any::Any;

use tokio::sync::oneshot;

use crate::plugin::exchange::extensions::Extensions;

/// Asks the proxy for memory. The proxy takes the demand out of `Exchange::extensions` when a plugin returns `Step::Wait`,
/// and ends the exchange if the memory is not free in time.
pub struct PayloadDemand {
    pub bytes: usize,
    /// The part of `bytes` that the plugin keeps for the log, until the exchange ends.
    pub logged_bytes: usize,
    waiting: oneshot::Sender<PayloadMemory>,
}

/// Memory that stays reserved until the value is dropped. The default reserves nothing.
#[derive(Default)]
pub struct PayloadMemory {
    _reservation: Option<Box<dyn Any>>,
}

impl PayloadDemand {
    /// Asks for `bytes` of memory. The future completes when the proxy has reserved them.
    pub fn make(
        extensions: &mut Extensions,
        bytes: usize,
        logged_bytes: usize,
    ) -> impl Future<Output = PayloadMemory> + use<> {
        let (waiting, granted) = oneshot::channel();
        extensions.insert(Self { bytes, logged_bytes, waiting });
        async move { granted.await.unwrap_or_default() }
    }

    /// Wakes the plugin and hands it the reservation, which ends when the plugin drops it.
    pub fn grant(self, reservation: impl Any) {
        // The plugin may have stopped waiting.
        let _ = self.waiting.send(PayloadMemory { _reservation: Some(Box::new(reservation)) });
    }
}
