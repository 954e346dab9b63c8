-- `kong.constants`: the names that concern plugins.

local subsystems = {
  grpc = "http", grpcs = "http", http = "http", https = "http",
  tcp = "stream", tls = "stream", tls_passthrough = "stream", udp = "stream",
}

return {
  HEADERS = {
    ADMIN_LATENCY = "X-Kong-Admin-Latency",
    ANONYMOUS = "X-Anonymous-Consumer",
    AUTHENTICATED_GROUPS = "X-Authenticated-Groups",
    CONSUMER_CUSTOM_ID = "X-Consumer-Custom-ID",
    CONSUMER_GROUPS = "X-Consumer-Groups",
    CONSUMER_ID = "X-Consumer-ID",
    CONSUMER_USERNAME = "X-Consumer-Username",
    CREDENTIAL_IDENTIFIER = "X-Credential-Identifier",
    FORWARDED_HOST = "X-Forwarded-Host",
    FORWARDED_PATH = "X-Forwarded-Path",
    FORWARDED_PREFIX = "X-Forwarded-Prefix",
    HOST_OVERRIDE = "X-Host-Override",
    PROXY_LATENCY = "X-Kong-Proxy-Latency",
    RATELIMIT_LIMIT = "X-RateLimit-Limit",
    RATELIMIT_REMAINING = "X-RateLimit-Remaining",
    REQUEST_ID = "X-Kong-Request-Id",
    RESPONSE_LATENCY = "X-Kong-Response-Latency",
    SERVER = "Server",
    UPSTREAM_LATENCY = "X-Kong-Upstream-Latency",
    UPSTREAM_STATUS = "X-Kong-Upstream-Status",
    VIA = "Via",
  },
  PROTOCOLS = { "grpc", "grpcs", "http", "https", "tcp", "tls", "tls_passthrough", "udp" },
  PROTOCOLS_WITH_SUBSYSTEM = subsystems,
  RATELIMIT = { PERIODS = { "second", "minute", "hour", "day", "month", "year" } },
}
