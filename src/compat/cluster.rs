//! The released names in `tidegate::cluster`.

pub mod core {
    pub use tidegate_cluster::core::{count_book, problems, rights, tally};

    pub mod calls {
        pub use tidegate_cluster::core::calls::{CallTable, Handlers, read_answer};
    }
    pub mod clock_sync {
        pub use tidegate_cluster::core::clock_sync::{ClockClaim, ClockSync, OFFSET_MAX_MS};
    }
    pub mod cluster_id {
        pub use tidegate_cluster::core::cluster_id::{CLUSTER_ID, is_replaced_by};
    }
    pub mod database_distance {
        pub use tidegate_cluster::core::database_distance::{Candidate, keepers, route, to_publish};
    }
    pub mod databases {
        pub use tidegate_cluster::core::databases::{DatabaseRelation, INSTANCES_MAX, OwnDatabase, ReadStatus};
    }
    pub mod hybrid_clock {
        pub use tidegate_cluster::core::hybrid_clock::{
            AHEAD_MAX_MS, HybridClock, TIMESTAMP_MAX, timestamp_at, unix_ms_of,
        };
    }
    pub mod members {
        pub use tidegate_cluster::core::members::{
            ClockSample, DEAD_MS, MemberEvent, Members, PEERS_MAX, RELAY_REQUEST, SUSPECT_MS,
        };
    }
    pub mod plausibility {
        pub use tidegate_cluster::core::plausibility::{
            AHEAD_MAX_MS, COUNT_MAX, RETRY_MS, heartbeat_violation, remove_future_records, remove_future_spans,
            span_violation, spans_frame_violation, spans_violation, vector_violation,
        };
    }
    pub mod plugin_lists {
        pub use tidegate_cluster::core::plugin_lists::{
            BASE_PLUGINS, HASHED_KEYS, KEY, PeerPluginLists, lacking_hashes, published_form, some_nodes,
        };
    }
    pub mod refusal {
        pub use tidegate_cluster::core::refusal::{HandshakeRefusal, RefusalCause};
    }
    pub mod registers {
        pub use tidegate_cluster::core::registers::{
            AdoptionPlan, Presence, RegisterEntry, Registers, TOMBSTONE_AGE_MS, TOMBSTONES_MAX,
        };
    }
    pub mod replica {
        pub use tidegate_cluster::core::replica::{PULL_NUMBER, Replica, ReplicaInput, ReplicaOutput};
    }
    pub mod replica_storage {
        pub use tidegate_cluster::core::replica_storage::ReplicaStorage;
    }
    pub mod retired_origins {
        pub use tidegate_cluster::core::retired_origins::{
            KIND, ORIGINS_KEPT, RetiredOrigins, SUM, can_apply, choose, document, parse,
        };
    }
    pub mod rollout {
        pub mod guard {
            pub use tidegate_cluster::core::rollout::guard::{
                ByRoute, Cohort, GuardFinding, GuardVerdict, RolloutGuard,
            };
        }
        pub mod node {
            pub use tidegate_cluster::core::rollout::node::{
                COMMIT_WITHIN_MS, HOLD_MS, RolloutDuty, RolloutNode, RolloutTime, ServedStage,
            };
        }
        pub mod survey {
            pub use tidegate_cluster::core::rollout::survey::{RolloutSurvey, StageProgress};
        }
    }
    pub mod single_node {
        pub use tidegate_cluster::core::single_node::SingleNodeCluster;
    }
    pub mod view {
        pub use tidegate_cluster::core::view::{
            Cluster, ClusterChanges, ClusterStats, ClusterView, CounterUsage, HOSTNAME, LimitStats, Member,
            MemberState, PeerAnswer, QueryResponder, Reachability, Reports, keep_most_used,
        };
    }
    pub mod weights_entity {
        pub use tidegate_cluster::core::weights_entity::{read, write};
    }
    pub mod writer {
        pub use tidegate_cluster::core::writer::{Writer, WriterComparison, is_origin_of, origin_of, successor};
    }
}
pub mod driver {
    pub use crate::compat::cluster_start::{ClusterOptions, start, start_with_rights};

    pub mod rights_handle {
        pub use tidegate_cluster::driver::escrow_handle::RightsHandle;
    }
    pub mod strict {
        pub use tidegate_cluster::driver::strict::{
            StandaloneRights, StrictConfig, StrictOptions, as_millis, config_inputs, load, log_status, persist,
            run_standalone, write_file,
        };
    }
}
pub mod membership {
    pub use tidegate_cluster::membership::Membership;

    pub mod seeds {
        pub use tidegate_cluster::membership::seeds::{Seeds, look_up};
    }
}
pub mod transport {
    pub use tidegate_cluster::transport::{EventSenders, Identity, Mesh, MeshEvent, MeshOptions};

    pub mod auth {
        pub mod identity {
            pub use tidegate_cluster::transport::auth::identity::{
                CertificateName, Credentials, Identity, LeafCertificate, certificate_name, counter_key,
                crypto_provider, ticket_secret,
            };
        }
        pub mod secret {
            pub use tidegate_cluster::transport::auth::secret::{ClusterSecret, is_weak};
        }
    }
    pub mod identity {
        pub use tidegate_cluster::transport::identity::{
            CertificateName, Credentials, Identity, LeafCertificate, certificate_name, counter_key, crypto_provider,
            ticket_secret,
        };
    }
    pub mod secret {
        pub use tidegate_cluster::transport::secret::{ClusterSecret, is_weak};
    }
}
