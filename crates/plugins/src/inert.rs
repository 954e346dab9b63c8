//! The fields that bundled plugins have in Kong's Enterprise edition up to version 3.15, and not here.

use tidegate_entity::declare::inert::InertValues::{Any, Declared, Elements, Unset, When};
use tidegate_entity::declare::inert::{InertFields, InertValues, is_blank};

type ConfigPaths = &'static [(&'static str, &'static str)];

/// The records that describe a language model.
const MODELS: ConfigPaths = &[
    ("ai-proxy", "config"),
    ("ai-proxy-advanced", "config.targets[]"),
    ("ai-request-transformer", "config.llm"),
    ("ai-response-transformer", "config.llm"),
];
const REWRITING_MODELS: ConfigPaths = MODELS.split_at(2).1;
const OPENTELEMETRY: ConfigPaths = &[("opentelemetry", "config")];
const LAMBDA: ConfigPaths = &[("aws-lambda", "config")];
const SESSION: ConfigPaths = &[("session", "config")];

pub(crate) static FIELDS: &[InertFields] = &[
    fields(
        &[("pre-function", "config"), ("post-function", "config")],
        &["ws_handshake", "ws_client_frame", "ws_upstream_frame", "ws_close"],
        Unset("the phases of WebSockets; move the code for the handshake to access, and remove the rest"),
    ),
    fields(
        &[("cors", "config")],
        &["allow_origin_absent"],
        When(|value| value == true, "the omission of headers for requests without Origin; set true"),
    ),
    fields(SESSION, &["bind"], Unset("sessions that are bound to a client; remove the field")),
    fields(SESSION, &["hash_subject", "store_metadata"], Unset("metadata of sessions; set false")),
    fields(&[("oauth2", "config")], &["persistent_refresh_token"], Unset("refresh tokens for repeated use; set false")),
    // The scope `cp` stands for the consumers of the gateway itself.
    fields(
        &[("key-auth", "config")],
        &["identity_realms"],
        When(
            |realms| realms.as_array().is_some_and(|realms| realms.iter().all(|realm| realm["scope"] == "cp")),
            "the realms of Konnect; create the consumers here, and remove the field",
        ),
    ),
    fields(
        &[("key-auth", "config"), ("basic-auth", "config")],
        &["principals"],
        When(|record| record.is_object() && is_off(&record["enabled"]), "Kong Identity; set enabled to false"),
    ),
    fields(
        &[("basic-auth", "config")],
        &["brute_force_protection"],
        When(
            |record| record.is_object() && (record["strategy"].is_null() || record["strategy"] == "off"),
            "a delay after failed logins; set strategy to off",
        ),
    ),
    // The default of Kong lists this algorithm. Its signatures are refused.
    fields(
        &[("hmac-auth", "config")],
        &["algorithms"],
        Elements {
            elements: &["hmac-sha224"],
            beside: &["hmac-sha256"],
            lack: "hmac-sha224; let clients sign with hmac-sha256, and list that",
        },
    ),
    // No Redis server is contacted.
    fields(
        &[("rate-limiting", "config"), ("response-ratelimiting", "config"), ("acme", "config.storage_config")],
        &["redis.cloud_authentication"],
        Any,
    ),
    fields(
        MODELS,
        &[
            "auth.azure_use_managed_identity",
            "auth.azure_client_id",
            "auth.azure_client_secret",
            "auth.azure_tenant_id",
        ],
        Unset("the identities of Azure; send an API key with auth.header_name and auth.header_value"),
    ),
    fields(
        MODELS,
        &["auth.gcp_metadata_url", "auth.gcp_oauth_token_url"],
        Unset("other servers for the tokens of Google; remove the field"),
    ),
    fields(
        MODELS,
        &[
            "model.options.bedrock.aws_assume_role_arn",
            "model.options.bedrock.aws_role_session_name",
            "model.options.bedrock.aws_sts_endpoint_url",
        ],
        Unset("a role for each model; give the role to the node, or set auth.aws_access_key_id"),
    ),
    fields(
        MODELS,
        &[
            "model.options.bedrock.batch_bucket_prefix",
            "model.options.bedrock.batch_role_arn",
            "model.options.bedrock.embeddings_normalize",
            "model.options.bedrock.performance_config_latency",
            "model.options.bedrock.video_output_s3_uri",
            "model.options.embeddings_dimensions",
            "model.options.gemini.endpoint_id",
        ],
        Unset("this option of the provider; remove the field"),
    ),
    fields(
        MODELS,
        &[
            "model.options.cache_write_cost_list",
            "model.options.context_window_factor",
            "model.options.service_tier_factor",
        ],
        Unset("prices that depend on the call; remove the field, and set the highest price"),
    ),
    fields(MODELS, &["model.options.cache_read_cost", "model.options.cache_write_cost"], Declared),
    // These options are for providers and route types that are refused.
    fields(MODELS, &["model.options.cohere", "model.options.dashscope", "model.options.databricks"], Any),
    fields(
        MODELS,
        &["model.options.response_streaming"],
        When(|value| value == "allow", "this option here; set config.response_streaming of the proxy"),
    ),
    fields(
        &[("ai-proxy", "config"), ("ai-request-transformer", "config.llm"), ("ai-response-transformer", "config.llm")],
        &["model.model_alias"],
        Unset("an alias in this plugin; use ai-proxy-advanced"),
    ),
    fields(REWRITING_MODELS, &["description", "metadata", "weight"], Any),
    fields(
        &[("ai-proxy", "config")],
        &["genai_category"],
        When(
            |it| it == "text/generation" || it == "text/embeddings",
            "models for other media than text; remove the field",
        ),
    ),
    fields(
        &[("ai-prompt-guard", "config")],
        &["genai_category"],
        When(|category| category == "text/generation", "other categories than text/generation; remove the field"),
    ),
    // Only the algorithm `semantic` reads these, which is refused.
    fields(&[("ai-proxy-advanced", "config")], &["embeddings", "vectordb"], Any),
    fields(&[("ai-proxy-advanced", "config")], &["acls"], Unset("access lists in this plugin; use the plugin acl")),
    fields(
        LAMBDA,
        &["awsgateway_compatible_payload_version"],
        When(|version| version == "1.0", "other versions of the payload than 1.0; set 1.0"),
    ),
    fields(LAMBDA, &["preserve_lambda_api_error_code"], Unset("the status of the Lambda API in responses; set false")),
    fields(&[("aws-lambda", "config"), ("http-log", "config"), ("tcp-log", "config")], &["ssl_verify"], Declared),
    fields(
        &[("http-log", "config")],
        &["client_certificate"],
        Unset("client certificates for the log server; remove the field, and send a token in headers"),
    ),
    fields(
        OPENTELEMETRY,
        &["sampling_strategy"],
        When(|name| name == "parent_drop_probability_fallback", "other strategies than the default; remove the field"),
    ),
    fields(
        OPENTELEMETRY,
        &["metrics"],
        When(|it| it.is_object() && is_blank(&it["endpoint"]), "metrics by OTLP; remove endpoint, and use prometheus"),
    ),
    fields(
        OPENTELEMETRY,
        &["access_logs", "access_logs_endpoint"],
        Unset("access logs by OTLP; remove the field, and use http-log"),
    ),
    // The default of Kong lists these metrics. There is no such cache here.
    fields(
        &[("statsd", "config")],
        &["metrics"],
        Elements {
            elements: &["cache_datastore_hits_total", "cache_datastore_misses_total"],
            beside: &["request_count", "status_count", "latency"],
            lack: "the metrics cache_datastore_*; remove them",
        },
    ),
    fields(&[("prometheus", "config")], &["wasm_metrics"], Any),
    fields(&[("datadog", "config")], &["route_name_tag"], Unset("a tag with the name of the route; remove the field")),
];

const fn fields(places: ConfigPaths, names: &'static [&'static str], accepted: InertValues) -> InertFields {
    InertFields { places, names, accepted }
}

fn is_off(switch: &serde_json::Value) -> bool {
    switch.is_null() || switch == false
}
