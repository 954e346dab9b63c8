//! Lets a plugin wait for the request's body when it finds that it needs the body.

use tokio::sync::oneshot;

use crate::plugin::exchange::extensions::Extensions;

/// Asks the proxy to read the request's body into `Exchange::body`. The proxy takes the demand out of
/// `Exchange::extensions` when a plugin returns `Step::Wait`, and drops it when it has read the body.
pub struct BodyDemand {
    /// Maximum length of the body in bytes. `Exchange::body` remains `None` for a longer one.
    pub bytes_max: usize,
    waiting: Vec<oneshot::Sender<()>>,
}

impl BodyDemand {
    /// Adds a demand to an exchange for which `ExchangeDetails::may_have_body` is true. The future completes when the
    /// proxy has served it.
    pub fn make(extensions: &mut Extensions, bytes_max: usize) -> impl Future<Output = ()> + use<> {
        let (sender, served) = oneshot::channel();
        let earlier = extensions.remove::<Self>();
        let (earlier_max, mut waiting) = earlier.map_or((0, Vec::new()), |demand| (demand.bytes_max, demand.waiting));
        waiting.push(sender);
        extensions.insert(Self { bytes_max: bytes_max.max(earlier_max), waiting });
        async move { served.await.unwrap_or_default() }
    }
}
