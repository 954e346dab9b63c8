//! The released names in `tidegate::admin`.

pub use tidegate_admin::{Admin, AdminHandles, AdminOptions, ConsoleOptions, LogLevel, web_origin};

pub mod audit_log {
    pub use tidegate_admin::audit_log::{AuditEntry, AuditLog};
}
pub mod endpoints {
    pub mod calls {
        pub use tidegate_admin::endpoints::calls::add_handlers;
    }
    pub mod info {
        pub use tidegate_admin::endpoints::info::uuid_of_node;
    }
    pub mod of_custom_plugins {
        pub use tidegate_admin::endpoints::of_custom_plugins::is_built_in_path;
    }
    pub mod usage {
        pub mod credits {
            pub use tidegate_admin::endpoints::usage::credits::store;
        }
    }
}
pub mod handles {
    pub use tidegate_admin::handles::{AdminHandles, LogLevel};

    pub mod audit_log {
        pub use tidegate_admin::handles::audit_log::{AuditEntry, AuditLog};
    }
    pub mod node_queries {
        pub use tidegate_admin::handles::node_queries::NodeQueries;
    }
}
pub mod node_queries {
    pub use tidegate_admin::node_queries::NodeQueries;
}
pub mod readiness {
    pub use tidegate_admin::readiness::Readiness;
}
pub mod rollouts {
    pub mod ending {
        pub use tidegate_admin::rollouts::ending::perform;
    }
}
pub mod status {
    pub use tidegate_admin::status::EMPTY_CONFIGURATION;
}
