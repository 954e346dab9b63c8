//! Items of earlier releases that the program no longer uses.

use std::io::Result;
use std::sync::Arc;

use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::traffic::Traffic;
use tidegate_limits::counter::Counters;
use tidegate_snapshot::live::LiveSnapshot;

use crate::options::ProxyOptions;
use crate::{Proxy, ProxyExtras};

#[doc(hidden)]
impl Proxy {
    /// Like `start_with`, with the default options for bodies, and without streams or warm connections.
    pub fn start(
        options: ProxyOptions,
        live: Arc<LiveSnapshot>,
        counters: Arc<Counters>,
        traffic: Arc<Traffic>,
        probe_sharing: Arc<ProbeSharing>,
    ) -> Result<Self> {
        Self::start_with(options, ProxyExtras::default(), live, counters, traffic, probe_sharing)
    }
}
