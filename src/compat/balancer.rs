//! The released names in `tidegate::balancer`.

pub use tidegate_core::balancer::{AddressSequence, RoundRobin};

pub mod address_health {
    pub use tidegate_core::balancer::address_health::AddressHealth;
}
pub mod capacity_queue {
    pub use tidegate_core::balancer::capacity_queue::{CapacityQueue, QueuePlace};
}
pub mod checks {
    pub use tidegate_core::balancer::checks::{CheckRules, GRPC_PROBE_HEADER, ProbeKind, ProbeOptions, StatusSet};
}
pub mod circuit_breaker {
    pub use tidegate_core::balancer::circuit_breaker::CircuitBreaker;
}
pub mod health {
    pub use tidegate_core::balancer::health::{HealthEvent, HealthLimits, HealthState, HealthStatus};
}
pub mod manual_health {
    pub use tidegate_core::balancer::manual_health::ManualHealth;
}
pub mod places {
    pub use tidegate_core::balancer::places::{AppPlaces, Place};
}
pub mod pool {
    pub use tidegate_core::balancer::pool::{
        AddressPool, Algorithm, Locality, PoolAddress, PoolOptions, PoolTarget, TargetResolution, UNUSED,
    };
}
pub mod probe_schedule {
    pub use tidegate_core::balancer::probe_schedule::{ProbeSchedule, ProbedAddress};
}
pub mod probe_sharing {
    pub use tidegate_core::balancer::probe_sharing::{ProbeFailure, ProbeSharing};
}
pub mod region {
    pub use tidegate_core::balancer::region::region_of;
}
pub mod replay {
    pub use tidegate_core::balancer::replay::{ReplayChain, ReplayPlan};
}
pub mod resolved_hosts {
    pub use tidegate_core::balancer::resolved_hosts::{HostAddress, HostResult};
}
pub mod retry_budget {
    pub use tidegate_core::balancer::retry_budget::{RetryBudget, RetryRecord};
}
pub mod selector {
    pub use tidegate_core::balancer::selector::{AddressFull, ChoiceInput, Selector, TargetLease, WorkerAddress};
}
pub mod shared_pool {
    pub use tidegate_core::balancer::shared_pool::SharedPool;
}
pub mod wheel {
    pub use tidegate_core::balancer::wheel::turns;
}
pub mod xxhash32 {
    pub use tidegate_core::balancer::xxhash32::xxhash32;
}
