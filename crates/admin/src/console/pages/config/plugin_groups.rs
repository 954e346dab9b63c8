//! The purposes by which the console groups the bundled plugins.

use tidegate_entity::rollout::openings::AUTHENTICATION;

/// Headings with their plugins, the most common first.
pub(super) const PLUGIN_GROUPS: &[(&str, &[&str])] = &[
    ("Authentication", AUTHENTICATION),
    (
        "Limits and usage",
        &[
            "rate-limiting",
            "rate-limiting-advanced",
            "quota",
            "metering",
            "concurrency-limiting",
            "connection-limiting",
            "service-protection",
            "response-ratelimiting",
            "request-size-limiting",
        ],
    ),
    ("Security", &["acl", "ip-restriction", "cors", "bot-detection", "session", "standard-webhooks", "acme"]),
    (
        "Requests and responses",
        &[
            "request-transformer",
            "request-transformer-advanced",
            "response-transformer",
            "response-transformer-advanced",
            "proxy-cache",
            "redirect",
            "request-termination",
            "correlation-id",
            "grpc-gateway",
            "grpc-web",
        ],
    ),
    (
        "AI gateway (LLMs)",
        &[
            "ai-proxy",
            "ai-proxy-advanced",
            "ai-rate-limiting-advanced",
            "ai-prompt-guard",
            "ai-prompt-decorator",
            "ai-prompt-template",
            "ai-request-transformer",
            "ai-response-transformer",
        ],
    ),
    ("Metrics and traces", &["prometheus", "opentelemetry", "zipkin", "datadog", "statsd"]),
    ("Logs", &["http-log", "file-log", "tcp-log", "udp-log", "syslog", "loggly"]),
    ("Functions", &["pre-function", "post-function", "aws-lambda", "azure-functions"]),
];

#[cfg(test)]
mod tests {
    use tidegate_plugins::bundled::PLUGINS;

    use super::*;

    #[test]
    fn each_bundled_plugin_is_in_one_group() {
        let mut grouped: Vec<&str> = PLUGIN_GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        let mut bundled: Vec<&str> = PLUGINS.iter().map(|plugin| plugin.declaration.name).collect();
        grouped.sort_unstable();
        bundled.sort_unstable();
        assert_eq!(grouped, bundled, "mend PLUGIN_GROUPS");
    }
}
