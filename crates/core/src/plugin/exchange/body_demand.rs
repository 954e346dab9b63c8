//! Lets a plugin wait for the request's body when it finds that it needs the body.

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::plugin::exchange::extensions::Extensions;

/// Asks the proxy to receive the request's body. The proxy takes the demand out of `Exchange::extensions` when a plugin
/// returns `Step::Wait`, and drops it when it has served it.
pub struct BodyDemand {
    /// Maximum length of the body in bytes. `Exchange::body` remains `None` for a longer one.
    pub bytes_max: usize,
    pub purpose: BodyPurpose,
    waiting: Vec<oneshot::Sender<BodyOutcome>>,
}

/// What the proxy does with a long body once it is in the buffer. A short one costs no reservation of memory, so it is
/// in `Exchange::body` after any purpose but `Buffer`.
pub enum BodyPurpose {
    /// Waits for memory, and loads the body into `Exchange::body`.
    Load,
    /// Loads the body only if memory is free at once.
    LoadIfRoom,
    /// Passes the pieces of the body to the function, and loads nothing.
    Scan(BodyScanner),
    /// Only buffers the body: the plugin does not read it, and waits until the request can go to its service. On a route
    /// that streams request bodies, the plugin continues at once.
    Buffer,
}

/// Receives the pieces of a body in their order.
pub type BodyScanner = Box<dyn FnMut(&[u8])>;

/// How the proxy has served a demand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BodyOutcome {
    /// The body is in `Exchange::body`, unless it is too long or the purpose was not to load it.
    #[default]
    Served,
    /// The function of `BodyPurpose::Scan` has received the whole body.
    Scanned,
    /// `BodyPurpose::LoadIfRoom` has found no room.
    NoRoom,
}

/// In `Exchange::extensions`: the body is too long to be read before `access`. The chain demands it when the first plugin
/// with a `Phases::request_body_max` has its turn.
pub struct UnreadBody;

/// In `Exchange::extensions`: the body before a plugin added text of the operator to it, for plugins that judge what the
/// client has sent. The proxy drops a long one after `access`.
pub struct UndecoratedBody(pub Bytes);

impl BodyDemand {
    /// Adds a demand to load the body to an exchange for which `ExchangeDetails::may_have_body` is true. The future
    /// completes when the proxy has served it.
    pub fn make(extensions: &mut Extensions, bytes_max: usize) -> impl Future<Output = ()> + use<> {
        let served = Self::make_for(extensions, bytes_max, BodyPurpose::Load);
        async move {
            served.await;
        }
    }

    /// As `make`, with any purpose.
    pub fn make_for(
        extensions: &mut Extensions,
        bytes_max: usize,
        purpose: BodyPurpose,
    ) -> impl Future<Output = BodyOutcome> + use<> {
        let (sender, served) = oneshot::channel();
        let mut demand = Self { bytes_max, purpose, waiting: vec![sender] };
        // Several threads of one Lua plugin can wait for the body.
        if let Some(earlier) = extensions.remove::<Self>() {
            demand.bytes_max = bytes_max.max(earlier.bytes_max);
            demand.waiting.extend(earlier.waiting);
        }
        extensions.insert(demand);
        async move { served.await.unwrap_or_default() }
    }

    /// Ends the demand. Dropping it has the outcome `Served`.
    pub fn conclude(self, outcome: BodyOutcome) {
        for sender in self.waiting {
            // The plugin may have stopped waiting.
            let _ = sender.send(outcome);
        }
    }
}
