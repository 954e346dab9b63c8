//! Reads the stages in the body of `POST /rollouts/{name}/start`, and checks that stages can try the changes.

use std::sync::Arc;

use serde_json::Value;
use tidegate_admin_http::time;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::kinds::streams::STREAM_PROTOCOLS;
use tidegate_entity::rollout::changes::label;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugins::bundled::strict_limits;
use tidegate_proto::rollout::RolloutStage;

const STAGES_MAX: usize = 20;
const REGIONS_MAX: usize = 100;
const SECONDS_DEFAULT: u32 = 60;
const SECONDS_MAX: u32 = 7 * 86_400;

const EXAMPLE: &str = r#"{"stages": [{"regions": ["fra"], "percent": 10, "seconds": 60}]}"#;

/// The error is the message for the client. The values of a form are texts.
pub(super) fn parse(body: &Doc) -> Result<Vec<RolloutStage>, String> {
    if let Some(name) = body.keys().find(|name| !["stages", "accept"].contains(&name.as_str())) {
        return Err(format!("unknown field '{name}': send a body such as {EXAMPLE}"));
    }
    let stages = body.get("stages").and_then(Value::as_array).filter(|list| (1..=STAGES_MAX).contains(&list.len()));
    let stages = stages.ok_or_else(|| format!("stages must be a list of 1 to {STAGES_MAX} stages, as in {EXAMPLE}"))?;
    let numbered = (1..).zip(stages);
    numbered.map(|(number, value): (usize, _)| stage(value).map_err(|why| format!("stage {number}: {why}"))).collect()
}

/// Returns the error about a change that no stage can try.
pub(super) fn refusal(edits: &[EntityEdit]) -> Option<String> {
    let limits = |state: &Option<Arc<Entity>>| state.as_deref().map(strict_limits).unwrap_or_default();
    let has_new_limit =
        |edit: &&EntityEdit| limits(&edit.after).iter().any(|limit| !limits(&edit.before).contains(limit));
    let edit = edits.iter().filter(|edit| edit.kind == Kind::PLUGINS).find(has_new_limit)?;
    Some(format!(
        "{} gets another strict limit, which all nodes must have at once: commit the rollout without stages",
        label(edit)
    ))
}

/// Returns the warnings about changes that take effect only with the commit.
pub(super) fn warnings(edits: &[EntityEdit]) -> Vec<&'static str> {
    let is_of_stream = |edit: &EntityEdit| {
        let mut states = edit.before.iter().chain(&edit.after);
        [Kind::ROUTES, Kind::SERVICES].contains(&edit.kind)
            && states.any(|it| STREAM_PROTOCOLS.iter().any(|name| it.contains(&format!("\"{name}\""))))
    };
    let has_certificates = edits.iter().any(|edit| [Kind::CERTIFICATES, Kind::SNIS].contains(&edit.kind));
    let found = [
        has_certificates.then_some("clients get the certificates of the rollout only with the commit"),
        edits.iter().any(is_of_stream).then_some("tcp, tls and udp streams get the changes only with the commit"),
    ];
    found.into_iter().flatten().collect()
}

fn stage(value: &Value) -> Result<RolloutStage, String> {
    let members = value.as_object().ok_or_else(|| format!("expected an object, as in {EXAMPLE}"))?;
    if let Some(name) = members.keys().find(|name| !["regions", "percent", "seconds"].contains(&name.as_str())) {
        return Err(format!("unknown field '{name}': a stage has regions, percent and seconds"));
    }
    let regions = match &value["regions"] {
        Value::Null => Some(Vec::new()),
        Value::String(region) => Some(vec![region.clone()]),
        Value::Array(list) if (1..=REGIONS_MAX).contains(&list.len()) => {
            list.iter().map(|region| region.as_str().map(str::to_owned)).collect()
        }
        _ => None,
    };
    let regions = regions.ok_or_else(|| {
        format!(
            "regions must be a list of 1 to {REGIONS_MAX} names, or absent for all regions, not {}",
            value["regions"]
        )
    })?;
    let number = |name: &str, least: u32, most: u32, default: u32| {
        let number = match &value[name] {
            Value::Null => Some(default),
            Value::String(text) if name == "seconds" => time::count(text, time::SECOND),
            Value::String(text) => text.parse().ok(),
            other => other.as_u64().and_then(|number| number.try_into().ok()),
        };
        let number = number.filter(|number| (least..=most).contains(number));
        number.ok_or_else(|| format!("{name} must be a whole number from {least} to {most}, not {}", value[name]))
    };
    let percent = number("percent", 1, 100, 100)? as u8;
    Ok(RolloutStage { regions, percent, seconds: number("seconds", 0, SECONDS_MAX, SECONDS_DEFAULT)? })
}

#[test]
fn stages_get_defaults_and_errors_name_the_value() {
    let parsed = |text: &str| parse(&serde_json::from_str(&format!(r#"{{"stages": {text}}}"#)).unwrap_or_default());
    let stage = |regions: &[&str], percent, seconds| RolloutStage {
        regions: regions.iter().map(|region| (*region).to_owned()).collect(),
        percent,
        seconds,
    };
    let valid = parsed(r#"[{"regions": ["fra"], "percent": "10", "seconds": 0}, {}]"#);
    assert_eq!(valid, Ok(vec![stage(&["fra"], 10, 0), stage(&[], 100, 60)]));
    assert_eq!(parsed(r#"[{"seconds": "1h30m"}]"#), Ok(vec![stage(&[], 100, 5_400)]));
    for (text, expected) in [
        ("[]", "stages must be a list of 1 to 20"),
        (r#"[{}, {"percent": 0}]"#, "stage 2: percent must be a whole number from 1 to 100, not 0"),
        (r#"[{"seconds": -1}]"#, "not -1"),
        (r#"[{"regions": []}]"#, "or absent for all regions, not []"),
        (r#"[{"region": "fra"}]"#, "unknown field 'region'"),
    ] {
        assert!(parsed(text).is_err_and(|error| error.contains(expected)), "{text}: {:?}", parsed(text));
    }
}
