//! Goes on checking the addresses that DNS no longer lists. Fly.io drops a Machine sooner than checks find it silent,
//! and the requests that wait for it move to another region only then.
//!
//! Such an address may already belong to someone else. So a check only connects: it sends no request and no certificate.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tidegate_core::balancer::pool::AddressPool;
use tidegate_snapshot::upstream_group::UpstreamGroup;

use crate::upstream::monitor::TargetMonitor;
use crate::upstream::monitor::probe::ProbeTarget;

/// Number of checks after which an address that still answers is left alone, and the pause between them.
const CHECKS_MAX: usize = 10;
const PAUSE: Duration = Duration::from_millis(500);

impl TargetMonitor {
    /// Starts the checks of the addresses that the pool had `before`, and no longer has.
    pub(super) fn check_dropped(self: &Rc<Self>, group: &Arc<UpstreamGroup>, before: &Arc<AddressPool>) {
        let pool = group.pool.current();
        let is_checked = group.settings.pool.locality.is_some() && group.settings.probes.interval(true).is_some();
        if !is_checked || Arc::ptr_eq(&pool, before) {
            return;
        }

        for address in before.addresses.iter().filter(|old| pool.addresses.iter().all(|it| it.socket != old.socket)) {
            let target = ProbeTarget {
                group: Arc::clone(group),
                socket: address.socket,
                host: before.targets.get(address.target as usize).map(|target| target.host.clone()).unwrap_or_default(),
                health: Arc::clone(&address.health),
                asks_readiness: false,
                is_dropped: true,
            };
            tokio::task::spawn_local(Rc::clone(self).check_until_silent(target));
        }
    }

    async fn check_until_silent(self: Rc<Self>, target: ProbeTarget) {
        for _ in (0..CHECKS_MAX).take_while(|_| !target.health.is_silent()) {
            Rc::clone(&self).probe(target.clone()).await;
            tokio::time::sleep(PAUSE).await;
        }
    }
}
