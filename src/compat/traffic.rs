//! The released names in `tidegate::traffic`.

pub use tidegate_core::traffic::Traffic;

pub mod cause {
    pub use tidegate_core::traffic::cause::{RequestCause, Responder, ShownTry, message_in};
}
pub mod connection_waits {
    pub use tidegate_core::traffic::connection_waits::ConnectionWaits;
}
pub mod durations {
    pub use tidegate_core::traffic::durations::{BUCKETS, Durations, bucket};
}
pub mod failures {
    pub use tidegate_core::traffic::failures::{FailureClass, FailureQuery, RecentFailures};
}
pub mod history {
    pub use tidegate_core::traffic::history::{
        HistoryRecorder, RouteTraffic, SECONDS_MAX, Timeline, TimelineStep, TrafficHistory,
    };
}
pub mod key_uses {
    pub use tidegate_core::traffic::key_uses::{HOUR_S, KEY_USES, KeyUses, UseMark, decode_file, encode_file, hour_of};
}
pub mod models {
    pub use tidegate_core::traffic::models::{
        HOURS_MAX, ModelCall, ModelHistory, ModelTotals, ModelUse, TokenCounts, quarter_tokens,
    };
}
pub mod redaction {
    pub use tidegate_core::traffic::redaction::{ADDRESSED_BY_SECRET, REDACTED, admin_path, proxy_path};
}
pub mod requests {
    pub use tidegate_core::traffic::requests::{
        FeedEvent, FinishedRequest, NamedId, ReportedRequest, RequestEvent, RequestFeed, RequestFilter, ShownRequest,
        WATCHERS_MAX,
    };
}
pub mod streams {
    pub use tidegate_core::traffic::streams::{SessionCounts, StreamTraffic};
}
