//! What a service asks for with the header `fly-replay`, or with a body of the type `application/vnd.fly.replay+json`.

use std::time::Duration;

use serde_json::{Map, Value};

/// Maximum length of the name of a region, an instance or an app.
const NAME_LEN_MAX: usize = 64;
/// Maximum number of regions in one instruction.
const REGIONS_MAX: usize = 40;

/// An instruction to repeat a request. Its names are short and plain, so messages can repeat them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replay {
    /// Regions or groups of them, the best first. Empty: any region.
    pub regions: Vec<String>,
    pub instance: Option<String>,
    pub prefer_instance: Option<String>,
    pub app: Option<String>,
    /// Whether the instance that asks must not get the request again.
    pub elsewhere: bool,
    /// Time for which the gateway tries to reach an address.
    pub timeout: Option<Duration>,
    pub fallback: Option<Fallback>,
    state: Option<String>,
}

/// Where a request goes whose replay has reached no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    ForceSelf,
    PreferSelf,
}

impl Replay {
    /// Parses a value such as `region="iad,us";state=write`. The error is the cause.
    pub fn from_header(value: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(value).map_err(|_| "the header is not UTF-8")?;
        let mut replay = Self::default();
        let mut is_quoted = false;
        let fields = text.split(|character| {
            is_quoted ^= character == '"';
            character == ';' && !is_quoted
        });
        for field in fields.map(str::trim).filter(|field| !field.is_empty()) {
            let (name, value) = field.split_once('=').ok_or("the header must have fields such as region=iad")?;
            let value = value.trim();
            replay.set(name.trim(), value.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(value))?;
        }
        Ok(replay)
    }

    /// Parses the JSON form. The error is the cause.
    pub fn from_json(body: &[u8]) -> Result<Self, String> {
        let members: Map<String, Value> = serde_json::from_slice(body).map_err(|_| "its body is no JSON object")?;
        let mut replay = Self::default();
        for (name, value) in &members {
            match value {
                Value::Null => {}
                Value::String(text) => replay.set(name, text)?,
                other => replay.set(name, &other.to_string())?,
            }
        }
        Ok(replay)
    }

    /// Sets a field. As caching is only an optimization, its fields are ignored like unknown ones.
    fn set(&mut self, field: &str, value: &str) -> Result<(), String> {
        let invalid = |expected: &str| format!("its field {field} must be {expected}");
        let name = |text: &str| {
            let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
            let is_valid = is_plain && (1..=NAME_LEN_MAX).contains(&text.len());
            is_valid.then(|| text.to_owned()).ok_or_else(|| invalid("1 to 64 letters, digits, '-', '_' and '.'"))
        };
        match field {
            "region" => {
                self.regions = value.split(',').take(REGIONS_MAX).map(str::trim).map(name).collect::<Result<_, _>>()?;
            }
            "instance" => self.instance = Some(name(value)?),
            "prefer_instance" => self.prefer_instance = Some(name(value)?),
            "app" => self.app = Some(name(value)?),
            "elsewhere" => self.elsewhere = value.parse().map_err(|_| invalid("true or false"))?,
            "timeout" => self.timeout = Some(duration(value).ok_or_else(|| invalid("a time such as 10s or 800ms"))?),
            "fallback" if value == "force_self" => self.fallback = Some(Fallback::ForceSelf),
            "fallback" if value == "prefer_self" => self.fallback = Some(Fallback::PreferSelf),
            "fallback" => return Err(invalid("force_self or prefer_self")),
            "state" if value.contains(char::is_control) => return Err(invalid("free of control characters")),
            "state" => self.state = Some(value.to_owned()),
            "transform" if value != "{}" => {
                return Err("only the proxy of Fly.io applies its field transform: use the tag fly-replay:pass".into());
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the value of `fly-replay-src`. `source`: the instance and the region that asked.
    pub fn source_header(&self, (instance, region): (&str, &str), unix_us: u128) -> String {
        let state = self.state.as_ref().map(|state| format!(";state={state}")).unwrap_or_default();
        format!("instance={instance};region={region};t={unix_us}{state}")
    }

    /// Returns the value of `fly-replay-failed`, for the fallback. `source`: the instance that asked.
    pub fn failure_header(&self, source: &str, reason: &str, elapsed: Duration) -> String {
        let regions = (!self.regions.is_empty()).then(|| self.regions.join(","));
        let named = [("instance", &self.instance), ("app", &self.app), ("region", &regions)];
        let named = named.iter().filter_map(|(field, value)| Some(format!("{field}={};", value.as_ref()?)));
        let named: String = named.collect();
        format!("{named}replay_source={source};reason={reason};elapsed_ms={}", elapsed.as_millis())
    }

    /// Describes the targets that fit, as the end of "no target …".
    pub fn wanted(&self) -> String {
        let instance = self.instance.as_ref().map(|instance| format!("with the instance {instance}"));
        let regions = (!self.regions.is_empty()).then(|| format!("in the region {}", self.regions.join(" or ")));
        match (instance, regions) {
            (Some(instance), Some(regions)) => format!("{instance} {regions}"),
            (instance, regions) => instance.or(regions).unwrap_or_else(|| "in any region".to_owned()),
        }
    }
}

/// Returns the JSON form without the member `cache`; `None` if it is no JSON object.
pub fn json_without_caching(body: &[u8]) -> Option<String> {
    let mut members: Map<String, Value> = serde_json::from_slice(body).ok()?;
    members.remove("cache");
    Some(Value::Object(members).to_string())
}

/// Parses a time such as `10s` or `800ms`.
fn duration(text: &str) -> Option<Duration> {
    let (number, unit_s) = [("ms", 0.001), ("s", 1.0), ("m", 60.0)]
        .into_iter()
        .find_map(|(unit, seconds)| Some((text.strip_suffix(unit)?, seconds)))?;
    Duration::try_from_secs_f64(number.parse::<f64>().ok()? * unit_s).ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_mean_the_same() {
        let header = br#"region="iad, us"; state="a;b=c";elsewhere=true;timeout=800ms;fallback=force_self;new=1;"#;
        let json = br#"{"region": "iad,us", "state": "a;b=c", "elsewhere": true, "timeout": "0.8s", "app": null,
            "fallback": "force_self", "cache": {"prefix": "/*", "ttl": 60}}"#;
        let replay = Replay::from_header(header).unwrap();
        assert_eq!(Replay::from_json(json).unwrap(), replay);
        assert_eq!(replay.source_header(("m1", "fra"), 7), "instance=m1;region=fra;t=7;state=a;b=c");
        let failure = replay.failure_header("m1", "timeout", replay.timeout.unwrap());
        assert_eq!(failure, "region=iad,us;replay_source=m1;reason=timeout;elapsed_ms=800");
    }

    #[test]
    fn an_invalid_instruction_names_its_field_but_not_the_value() {
        let long = format!("instance={}", "x".repeat(65));
        for header in ["region=", "region=<b>", &long, "elsewhere=1", "timeout=-1s", "fallback=self", "app=a b"] {
            let (cause, (field, _)) =
                (Replay::from_header(header.as_bytes()).unwrap_err(), header.split_once('=').unwrap());
            assert!(cause.starts_with(&format!("its field {field} must be")) && !cause.contains("<b>"), "{cause}");
        }
        assert!(Replay::from_header(b"iad").unwrap_err().contains("region=iad"));
        for (body, cause) in
            [("[]", "JSON"), (r#"{"state": "\r\n"}"#, "state"), (r#"{"transform": {"path": "/"}}"#, "pass")]
        {
            assert!(Replay::from_json(body.as_bytes()).unwrap_err().contains(cause), "{body}");
        }
    }
}
