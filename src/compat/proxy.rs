//! The released names in `tidegate::proxy`.

pub use tidegate_proxy::{Proxy, ProxyExtras};

pub mod benchmark {
    pub use tidegate_proxy::benchmark::HeadRewriter;
}
pub mod gzip {
    pub use tidegate_proxy::gzip::{GzipOptions, ProxiedCondition, mark_compressed};
}
pub mod options {
    pub use tidegate_proxy::options::{BodyOptions, ClientLimits, ClientTimeouts, EnabledHeaders, ProxyOptions};
}
pub mod stream {
    pub mod options {
        pub use tidegate_proxy::stream::options::{StreamAddress, StreamOptions};
    }
}
pub mod upstream {
    pub use tidegate_proxy::upstream::SharedNameCache;

    pub mod body_source {
        pub use tidegate_proxy::upstream::body_source::{BodySource, ClientFault};
    }
    pub mod connection_count {
        pub use tidegate_proxy::upstream::connection_count::UpstreamPermit;
    }
    pub mod connector {
        pub use tidegate_proxy::upstream::connector::UpstreamConnector;
    }
    pub mod dns_options {
        pub use tidegate_proxy::upstream::dns_options::{CacheTimes, DnsOptions, OrderEntry, RecordOrder};
    }
    pub mod download {
        pub use tidegate_proxy::upstream::download::Download;
    }
    pub mod edited_destinations {
        pub use tidegate_proxy::upstream::edited_destinations::EditedDestinations;
    }
    pub mod failure {
        pub use tidegate_proxy::upstream::failure::{ResponseFault, UpstreamFailure, UpstreamTiming};
    }
    pub mod monitor {
        pub use tidegate_proxy::upstream::monitor::start;
    }
    pub mod node_resolver {
        pub use tidegate_proxy::upstream::node_resolver::install;
    }
    pub mod options {
        pub use tidegate_proxy::upstream::options::{UpstreamOptions, UpstreamTlsDefaults};
    }
    pub mod origin {
        pub use tidegate_proxy::upstream::origin::{IoTimeouts, Origin, OriginCache, OriginTarget, TargetUse};
    }
    pub mod stream {
        pub use tidegate_proxy::upstream::stream::UpstreamStream;
    }
    pub mod tries {
        pub use tidegate_proxy::upstream::tries::{RequestBody, UpstreamRequest, UpstreamResponse, send};
    }
    pub mod upstream_targets {
        pub use tidegate_proxy::upstream::upstream_targets::WorkerSelectors;
    }
}
