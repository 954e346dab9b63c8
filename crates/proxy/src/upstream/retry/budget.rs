//! Shares the retry budget of each service among the workers of a node, and across changes of the service.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use tidegate_base::clock::unix_s;
use tidegate_base::lock::Lock;
use tidegate_core::balancer::retry_budget::RetryBudget;
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_core::traffic::Traffic;
use tidegate_snapshot::plan::{Destination, ServiceBackend};
use uuid::Uuid;

use crate::next_upstream::NextUpstreamOptions;

/// Interval at which a worker adds its requests to a budget. Requests in between take no lock.
const DEPOSIT_INTERVAL: Duration = Duration::from_millis(250);

/// The rules and the budgets for the retries of a node.
#[derive(Default)]
pub(crate) struct NodeRetries {
    pub rules: NextUpstreamOptions,
    /// By the id of the service. A budget lives as long as a worker has an origin for its service.
    budgets: Mutex<HashMap<Uuid, Weak<SharedBudget>>>,
}

/// One worker's access to the budget of a service.
pub(in crate::upstream) struct ServiceBudget {
    shared: Arc<SharedBudget>,
    /// The service's upstream, which shows the retries to operators.
    pool: Option<Arc<SharedPool>>,
    /// Number of requests that were not added to `shared` yet.
    requests: Cell<u32>,
    next_deposit_at: Cell<Instant>,
}

struct SharedBudget {
    /// Second 0 of the budget's clock.
    created_at: Instant,
    budget: Mutex<RetryBudget>,
}

impl NodeRetries {
    pub fn new(rules: NextUpstreamOptions) -> Self {
        Self { rules, ..Self::default() }
    }

    pub(in crate::upstream) fn budget_of(&self, service: &Destination, now: Instant) -> ServiceBudget {
        let mut budgets = self.budgets.locked();
        if budgets.len() == budgets.capacity() {
            budgets.retain(|_, budget| budget.strong_count() > 0);
        }
        let entry = budgets.entry(service.id).or_default();
        let new = || Arc::new(SharedBudget { created_at: now, budget: Mutex::default() });
        let shared = entry.upgrade().unwrap_or_else(new);
        *entry = Arc::downgrade(&shared);

        let pool = match &service.backend {
            ServiceBackend::Group(group) => Some(Arc::clone(&group.pool)),
            ServiceBackend::Host { .. } => None,
        };
        ServiceBudget { shared, pool, requests: Cell::new(0), next_deposit_at: Cell::new(now) }
    }
}

impl ServiceBudget {
    /// Counts a request that begins now.
    #[inline(always)]
    pub fn record_request(&self, now: Instant) {
        self.requests.set(self.requests.get().wrapping_add(1));
        if now >= self.next_deposit_at.get() {
            self.deposit(now);
        }
    }

    /// Takes one retry from the budget. Returns false if none is left.
    pub fn withdraw(&self, now: Instant) -> bool {
        self.deposit(now);
        self.shared.budget.locked().allow_retry(self.age_s(now))
    }

    /// Returns a retry that has succeeded to the budget.
    #[cold]
    pub fn refund(&self) {
        self.shared.budget.locked().refund();
    }

    /// Counts for operators a retry that is made, or one that the budget has refused.
    pub fn report(&self, is_made: bool, traffic: &Traffic, now: Instant) {
        let count = if is_made { &traffic.retries } else { &traffic.refused_retries };
        count.fetch_add(1, Relaxed);
        if let Some(pool) = &self.pool {
            let used = self.shared.budget.locked().used(self.age_s(now));
            pool.retries.locked().add(is_made, used, unix_s().unsigned_abs());
        }
    }

    #[cold]
    fn deposit(&self, now: Instant) {
        self.shared.budget.locked().record_requests(self.requests.take(), self.age_s(now));
        self.next_deposit_at.set(now + DEPOSIT_INTERVAL);
    }

    fn age_s(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.shared.created_at).as_secs()
    }
}
