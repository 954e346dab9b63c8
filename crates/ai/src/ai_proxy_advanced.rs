//! The plugin `ai-proxy-advanced`: `ai-proxy` with several targets, and failover until the response begins.
//!
//! Departures from Kong: there is no balancing by latency, usage or meaning, and a request tries each target once.

use serde::Deserialize;
use serde_json::Value;
use tidegate_core::balancer::xxhash32::xxhash32;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema, Violation, format};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::{TEXT, flag, null_as_default};

use crate::call::balancer::{BalancedTarget, Balancer, BalancerConfig};
use crate::call::proxy;
use crate::chat::items;
use crate::llm;
use crate::model::target::TargetConfig;
use crate::reach::REACH;

/// The definition of `ai-proxy-advanced`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ai-proxy-advanced`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Ai,
    keywords: "openai chatgpt gpt anthropic claude gemini bedrock mistral ollama azure models chat completions \
               embeddings fallback retry routing",
    main_fields: &[],
    reach: REACH,
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: Some(Forwarding::REPLACES_SERVICE),
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-proxy-advanced",
    priority: 770,
    config: RecordSchema::of(&[
        Field::array("targets", &Field::record("", &TARGET)).required().checks(&[Check::LenMin(1), Check::LenMax(100)]),
        Field::record("balancer", &BALANCER).required(),
        llm::RESPONSE_STREAMING,
        Field::integer("max_request_body_size").default(Literal::Int(1 << 20)).checks(&[Check::GreaterThan(-1)]),
        flag("model_name_header", true),
        llm::LLM_FORMAT,
        Field::string("genai_category").default(Literal::Str("text/generation")),
    ]),
    rules: &[DocumentRule::Custom {
        name: "",
        fields: &["config"],
        check: |plugin| {
            let config = plugin.get("config").unwrap_or_default();
            let targets = config["targets"].as_array().into_iter().flatten();
            let format = config["llm_format"].as_str().unwrap_or("openai");
            targets.filter_map(|target| llm::format_conflict(format, target)).take(1).map(Violation::Entity).collect()
        },
    }],
    notices: &[ConfigNotice {
        field: "balancer.failover_criteria",
        when: FieldMatch::Is(Check::Custom(|criteria| has_idle_status(criteria).then_some(()).ok_or_else(String::new))),
        text: "ai-proxy-advanced: a status in failover_criteria causes a failover only if non_idempotent is listed too",
    }],
    ..PluginDeclaration::EMPTY
};

static TARGET: RecordSchema = RecordSchema {
    fields: &[
        llm::ROUTE_TYPE,
        llm::AUTH,
        llm::ALIASED_MODEL,
        llm::LOGGING,
        Field::integer("weight").default(Literal::Int(100)).checks(&[Check::Between(1, 65_535)]),
        Field::string("description"),
        Field::map("metadata", &TEXT, &TEXT),
    ],
    rules: llm::RULES,
    ..RecordSchema::EMPTY
};

static BALANCER: RecordSchema = RecordSchema::of(&[
    Field::string("algorithm").default(Literal::Str("round-robin")).checks(&[Check::OneOf(&[
        "round-robin",
        "priority",
        "consistent-hashing",
    ])]),
    Field::string("hash_on_header")
        .default(Literal::Str("X-Kong-LLM-Request-ID"))
        .checks(&[Check::Format(&format::HEADER_NAME)]),
    Field::integer("retries").default(Literal::Int(5)).checks(&[Check::Between(0, 32_767)]),
    Field::array(
        "failover_criteria",
        &Field::string("").checks(&[Check::OneOf(&[
            "error",
            "timeout",
            "invalid_header",
            "http_403",
            "http_404",
            "http_429",
            "http_500",
            "http_502",
            "http_503",
            "http_504",
            "non_idempotent",
        ])]),
    )
    .default(Literal::Strs(&["error", "timeout"])),
    Field::integer("max_fails").default(Literal::Int(0)).checks(&[Check::Between(0, 32_767)]),
    duration("fail_timeout", 10_000),
    duration("connect_timeout", 60_000),
    duration("write_timeout", 60_000),
    duration("read_timeout", 60_000),
    Field::integer("slots").default(Literal::Int(10_000)),
    Field::string("latency_strategy").default(Literal::Str("tpot")),
    Field::string("tokens_count_strategy").default(Literal::Str("total-tokens")),
]);

/// Whether `failover_criteria` has a status after which no other target is tried.
fn has_idle_status(criteria: &Value) -> bool {
    let lists = |start: &str| items(criteria).iter().filter_map(Value::as_str).any(|name| name.starts_with(start));
    lists("http_") && !lists("non_idempotent")
}

const fn duration(name: &'static str, default_ms: i64) -> Field {
    Field::integer(name).default(Literal::Int(default_ms)).checks(&[Check::Between(1, 2_147_483_646)])
}

#[derive(Deserialize)]
struct Config {
    targets: Vec<WeightedTarget>,
    #[serde(default, deserialize_with = "null_as_default")]
    balancer: BalancerConfig,
}

#[derive(Deserialize)]
struct WeightedTarget {
    weight: Option<u32>,
    #[serde(flatten)]
    target: TargetConfig,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let mut balanced = Vec::<BalancedTarget>::new();
    let mut targets = Vec::new();
    for WeightedTarget { weight, target } in config.targets {
        let mut identity = xxhash32(target.identity().as_bytes());
        // Such as one model with several keys.
        while balanced.iter().any(|other| other.identity == identity) {
            identity = identity.wrapping_add(1);
        }
        balanced.push(BalancedTarget { weight: weight.unwrap_or(100), identity });
        targets.push(target);
    }
    proxy::build(&build, targets, Some(Balancer::new(config.balancer, &balanced)?))
}
