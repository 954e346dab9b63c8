//! Names of the headers that the data plane writes or reads and for which the `http` crate has no constant.

use tidegate_core::http1::header_name::{StaticHeaderName, header_name};

macro_rules! names {
    ($($constant:ident = $lower:literal;)*) => {
        $(pub static $constant: StaticHeaderName = header_name!($lower);)*
    };
}

names! {
    AUTHORIZATION = "authorization";
    CONNECTION = "connection";
    KEEP_ALIVE = "keep-alive";
    SERVER = "server";
    TE = "te";
    UPGRADE = "upgrade";
    VIA = "via";
    X_REAL_IP = "x-real-ip";
    X_FORWARDED_FOR = "x-forwarded-for";
    X_FORWARDED_PROTO = "x-forwarded-proto";
    X_FORWARDED_HOST = "x-forwarded-host";
    X_FORWARDED_PORT = "x-forwarded-port";
    X_FORWARDED_PATH = "x-forwarded-path";
    X_FORWARDED_PREFIX = "x-forwarded-prefix";
    X_FORWARDED_SSL = "x-forwarded-ssl";
    FLY_CLIENT_IP = "fly-client-ip";
    FLY_FORWARDED_PORT = "fly-forwarded-port";
    FLY_FORWARDED_PROTO = "fly-forwarded-proto";
    FLY_FORWARDED_SSL = "fly-forwarded-ssl";
    FLY_REPLAY = "fly-replay";
    FLY_REPLAY_SRC = "fly-replay-src";
    FLY_REPLAY_FAILED = "fly-replay-failed";
    FLY_REPLAY_CACHE_STATUS = "fly-replay-cache-status";
    FLY_INSTANCE_UNAVAILABLE = "fly-preferred-instance-unavailable";
    FLY_PREFER_REGION = "fly-prefer-region";
    FLY_PREFER_INSTANCE = "fly-prefer-instance-id";
    FLY_FORCE_REGION = "fly-force-region";
    FLY_FORCE_INSTANCE = "fly-force-instance-id";
    REQUEST_ID = "x-kong-request-id";
    PROXY_LATENCY = "x-kong-proxy-latency";
    UPSTREAM_LATENCY = "x-kong-upstream-latency";
    RESPONSE_LATENCY = "x-kong-response-latency";
    UPSTREAM_STATUS = "x-kong-upstream-status";
    DEBUG = "kong-debug";
    ROUTE_ID = "kong-route-id";
    ROUTE_NAME = "kong-route-name";
    SERVICE_ID = "kong-service-id";
    SERVICE_NAME = "kong-service-name";
    GRPC_STATUS = "grpc-status";
    GRPC_MESSAGE = "grpc-message";
    GRPC_TIMEOUT = "grpc-timeout";
}
