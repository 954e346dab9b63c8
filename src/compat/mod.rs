//! The paths under which earlier releases offered the modules that are now in libraries.

pub mod entity;
pub mod plugin;

#[doc(hidden)]
pub use tidegate_core::{balancer, counter, http1, listen, pace, router, traffic};
#[doc(hidden)]
pub use {
    tidegate_admin as admin, tidegate_cluster as cluster, tidegate_proxy as proxy, tidegate_snapshot as snapshot,
    tidegate_store as store,
};
