//! Declares the field `model.options.rules`.

use serde_json::Value;
use tidegate_entity::declare::{Check, Field, RecordSchema};
use tidegate_plugin_kit::fields::TEXT;

use crate::chat::reasoning::EFFORTS;
use crate::model_rules::pattern::Version;
use crate::model_rules::rule::BOUNDED_FIELDS;

/// The values of `model.provider`.
pub(crate) const PROVIDERS: &[&str] =
    &["openai", "azure", "anthropic", "cohere", "mistral", "llama2", "gemini", "bedrock", "huggingface"];

/// The number of rules is bounded, because a request that names its model is compared with each of them.
pub(crate) const MODEL_RULES: Field = Field::array("rules", &RULE).tidegate_only().checks(&[Check::LenMax(100)]);

/// The fields of requests that budgets and the reading of answers depend on.
const NEEDED_FIELDS: [&str; 6] = ["model", "messages", "prompt", "stream", "max_tokens", "max_completion_tokens"];

static RULE: Field = Field::record("", &RULE_RECORD).checks(&[Check::Custom(check_rule)]);

static RULE_RECORD: RecordSchema = RecordSchema::of(&[
    Field::set("providers", &PROVIDER).tidegate_only().checks(&[Check::LenMin(1)]),
    Field::array("models", &TEXT).tidegate_only().checks(&[Check::LenMin(1), Check::LenMax(100)]),
    Field::string("from_version").tidegate_only().checks(&[Check::Custom(check_version)]),
    Field::string("vendor").tidegate_only().checks(&[Check::OneOf(&["openai", "anthropic", "other"])]),
    Field::set("efforts", &EFFORT).tidegate_only(),
    Field::set("thinking", &THINKING_CONTROL).tidegate_only(),
    Field::boolean("reasons_by_default").tidegate_only(),
    Field::map("fields", &FIELD_NAME, &FIELD_TREATMENT).tidegate_only().checks(&[Check::LenMax(100)]),
    Field::map("min", &BOUNDED_FIELD, &BOUND).tidegate_only(),
    Field::map("max", &BOUNDED_FIELD, &BOUND).tidegate_only(),
    Field::boolean("temperature_with_top_p").tidegate_only(),
    Field::integer("stop_sequences_max").tidegate_only().checks(&[Check::Between(0, 10_000)]),
    Field::string("max_tokens_field").tidegate_only().checks(&[Check::OneOf(&["max_tokens", "max_completion_tokens"])]),
    Field::boolean("forced_tools").tidegate_only(),
    Field::boolean("strict_tools").tidegate_only(),
    Field::string("effort_with_tools").tidegate_only().checks(&[Check::OneOf(&["any", "none_or_absent", "none"])]),
    Field::boolean("cache_points").tidegate_only(),
    Field::boolean("tool_result_status").tidegate_only(),
    Field::boolean("vertex_call_ids").tidegate_only(),
]);

static PROVIDER: Field = Field::string("").checks(&[Check::OneOf(PROVIDERS)]);
static EFFORT: Field = Field::string("").checks(&[Check::OneOf(&EFFORTS)]);
static THINKING_CONTROL: Field = Field::string("").checks(&[Check::OneOf(&["budget", "adaptive"])]);
static FIELD_NAME: Field = Field::string("").checks(&[Check::Custom(check_field_name)]);
static FIELD_TREATMENT: Field =
    Field::string("").checks(&[Check::OneOf(&["keep", "drop", "drop_while_reasoning", "refuse"])]);
static BOUNDED_FIELD: Field = Field::string("").checks(&[Check::OneOf(&BOUNDED_FIELDS)]);
static BOUND: Field = Field::number("");

fn check_rule(rule: &Value) -> Result<(), String> {
    if !rule["from_version"].is_null() && rule["models"].is_null() {
        return Err("from_version needs models: add a pattern such as 'gpt-*'".to_owned());
    }
    for field in BOUNDED_FIELDS {
        if let (Some(min), Some(max)) = (rule["min"][field].as_f64(), rule["max"][field].as_f64())
            && min > max
        {
            return Err(format!("min.{field} is {min}, and must not be greater than max.{field}, which is {max}"));
        }
    }
    Ok(())
}

fn check_version(version: &Value) -> Result<(), String> {
    Version::try_from(version.as_str().unwrap_or_default().to_owned()).map(drop)
}

fn check_field_name(name: &Value) -> Result<(), String> {
    let name = name.as_str().unwrap_or_default();
    if NEEDED_FIELDS.iter().any(|needed| needed.eq_ignore_ascii_case(name)) {
        return Err(format!("the gateway needs the field '{name}': remove it from the rule"));
    }
    if name.contains('.') {
        return Err(format!("'{name}' is inside another field: name a top-level field of the request"));
    }
    Ok(())
}
