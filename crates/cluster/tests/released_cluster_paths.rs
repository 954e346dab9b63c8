//! The released paths of this crate, which need its default feature. See `tests/released_paths.rs` of the workspace.
#![allow(unused_imports)]

use tidegate_cluster as released;

/// Names the methods of a type.
macro_rules! methods {
    ($type:ty: $($method:ident)*) => {
        const _: () = { $(let _ = <$type>::$method;)* };
    };
}

include!("../../../tests/releases/cc4bbc6f/paths/cluster.rs.in");
