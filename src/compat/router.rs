//! The released names in `tidegate::router`.

pub use tidegate_core::router::{RequestOrigin, RouteMatch, RouteQuery, RouteRule, RouteRuleError, Router};

pub mod chunked_vec {
    pub use tidegate_core::router::chunked_vec::ChunkedVec;
}
pub mod compiled {
    pub use tidegate_core::router::compiled::{CompiledRule, PathCaptures, compile};
}
pub mod explain {
    pub use tidegate_core::router::explain::ExplainedRule;
}
pub mod expression {
    pub use tidegate_core::router::expression::validate;

    pub mod compile {
        pub use tidegate_core::router::expression::compile::{ExpressionRule, compile, restrict};
    }
}
pub mod flavor {
    pub use tidegate_core::router::flavor::RouterFlavor;
}
pub mod ranked_paths {
    pub use tidegate_core::router::ranked_paths::{RankedPath, of_rule};
}
pub mod stream {
    pub use tidegate_core::router::stream::{StreamProtocol, StreamQuery, StreamRouter, StreamRule};
}
