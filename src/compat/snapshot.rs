//! The released names in `tidegate::snapshot`.

pub mod acme {
    pub use tidegate_snapshot::acme::{AcmeLink, AcmeOrders, ManagedCertificate, NameReport, NameState, OrderRefusal};
}
pub mod affinity {
    pub use tidegate_snapshot::affinity::{
        AffinityRequest, TargetKey, has_affinity, sticky_cookie, stream_key, target_key,
    };
}
pub mod build {
    pub use tidegate_snapshot::build::SnapshotBuilder;

    pub mod candidate {
        pub use tidegate_snapshot::build::candidate::CandidateBuilder;
    }
}
pub mod compile_cache {
    pub use tidegate_snapshot::compile_cache::{CachedEntity, CompileCache, CompileOutput, Recompiled, compile_output};
}
pub mod compiled {
    pub use tidegate_snapshot::compiled::{BuildError, EntityList, MatchedRoute, Snapshot};
}
pub mod evaded_route {
    pub use tidegate_snapshot::evaded_route::REFUSAL;
}
pub mod live {
    pub use tidegate_snapshot::live::{LiveSnapshot, PreviewRequest, SnapshotHandle, SnapshotReader};

    pub mod service_version {
        pub use tidegate_snapshot::live::service_version::ServiceVersion;
    }
}
pub mod plan {
    pub use tidegate_snapshot::plan::{Destination, Protocols, RoutePlan, ServiceBackend};
}
pub mod stream_routes {
    pub use tidegate_snapshot::stream_routes::{StreamPlan, StreamRoutes};
}
pub mod target_groups {
    pub use tidegate_snapshot::target_groups::TargetGroups;
}
pub mod trial {
    pub use tidegate_snapshot::trial::{RolloutMember, Trial};
}
pub mod unrouted {
    pub use tidegate_snapshot::unrouted::matching;
}
pub mod upstream_group {
    pub use tidegate_snapshot::upstream_group::{HashInput, UpstreamGroup, UpstreamSettings};
}
pub mod upstream_path {
    pub use tidegate_snapshot::upstream_path::{RequestPath, UpstreamPath, stripped_prefix};
}
pub mod upstream_tls {
    pub use tidegate_snapshot::upstream_tls::UpstreamTls;
}
