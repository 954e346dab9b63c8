//! The fields of a schema, and plausible values for them.
//!
//! No value may make a node call a server or write a file that is not the test's. So an address never returns to its
//! default, and the fields that lead to the credentials of a cloud stay as they are.

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_entity::Kind;
use tidegate_entity::kinds::setting_tags;

use crate::chains::choices::Mostly;
use crate::chains::plugins::HOST;
use crate::rollouts::random_changes::configuration::{AMPLE, CUSTOMER_NETWORK, Configuration, Entity};
use crate::rollouts::random_changes::servers::Servers;

/// The fields whose names contain one of these texts are never changed.
const FIXED: &[&str] = &["created_at", "updated_at", "aws_", "azure_", "gcp_", "redis", "memcache", "socket"];
const LUA_PHASES: &[&str] = &["certificate", "rewrite", "access", "header_filter", "body_filter", "log"];
const LUA: &[&str] = &[
    "local unused = 1",
    "error('a mistake')",
    "return kong.ctx.shared.missing.member",
    "kong.response.exit(422)",
    "kong.response.exit(200)",
    "ngx.sleep(30)",
    "if kong.request.get_method() == 'POST' then error('a mistake') end",
];

pub struct Field {
    /// The names of the enclosing records, and its own. `0` stands for the first element of a list.
    pub path: Vec<String>,
    schema: Value,
}

/// The source of values for the fields of one entity.
pub struct Values<'a> {
    pub entity: &'a Entity,
    pub configuration: &'a Configuration,
    pub servers: &'a Servers,
}

impl Field {
    /// Returns the fields of a record at `path`. Of a list or map of records, those of the first element in `document`.
    pub fn all_of(record: &Value, document: &Value, path: &[String]) -> Vec<Self> {
        let mut fields = Vec::new();
        for (name, schema) in record["fields"].as_array().into_iter().flatten().flat_map(|it| it.as_object().unwrap()) {
            if name == "id" || FIXED.iter().any(|text| name.contains(text)) {
                continue;
            }
            let mut path = path.to_vec();
            path.push(name.clone());
            let value = &document[name];

            if schema["type"] == "record" {
                fields.extend(Self::all_of(schema, value, &path));
            } else if schema["elements"]["type"] == "record" {
                path.push("0".to_owned());
                fields
                    .extend(value.get(0).into_iter().flat_map(|first| Self::all_of(&schema["elements"], first, &path)));
            } else if schema["values"]["type"] != "record" {
                fields.push(Self { path, schema: schema.clone() });
            } else if let Some((key, first)) = value.as_object().and_then(|map| map.iter().next()) {
                path.push(key.clone());
                fields.extend(Self::all_of(&schema["values"], first, &path));
            }
        }
        fields
    }

    pub fn read<'d>(&self, document: &'d Value) -> &'d Value {
        document.pointer(&format!("/{}", self.path.join("/"))).unwrap_or(&Value::Null)
    }

    pub fn write(&self, document: &mut Value, value: Value) {
        let place = self.path.iter().fold(document, |it, name| if it.is_array() { &mut it[0] } else { &mut it[name] });
        *place = value;
    }

    /// Whether the field decides where requests go, which code they run, or whether strangers pass.
    pub fn is_delicate(&self) -> bool {
        ["port", "target", "access", "header_filter", "body_filter", "anonymous"].contains(&self.name())
    }

    pub fn is_reference(&self) -> bool {
        self.schema["type"] == "foreign"
    }

    fn name(&self) -> &str {
        self.path.last().unwrap()
    }
}

impl Values<'_> {
    /// Returns a value for a field. It may be invalid, or equal to the present one.
    pub fn draw(&self, random: &mut Random, field: &Field, present: &Value) -> Value {
        if let Some(address) = self.address(random, field, present) {
            return address;
        }
        if !present.is_null() && random.chance(0.15) {
            return Value::Null;
        }
        self.of_type(random, field.name(), &field.schema, present)
    }

    /// Returns a value if the field selects a server or a file.
    fn address(&self, random: &mut Random, field: &Field, present: &Value) -> Option<Value> {
        let port = random.mostly(("works", self.servers.spare_port), 0.85, &self.servers.faulty_ports).1;
        Some(match field.name().rsplit('_').next().unwrap() {
            _ if field.schema["type"] == "boolean" => return None,
            // The test has no second port for UDP.
            "port" if *present == self.servers.ports.udp_logs => present.clone(),
            "port" => port.into(),
            "host" => "unknown.test".into(),
            "target" => format!("{HOST}:{port}").into(),
            "endpoint" | "url" | "issuer" | "discovery" | "proxy" | "location" => {
                format!("http://{HOST}:{port}/").into()
            }
            "provider" => random.pick(&["anthropic", "cohere", "huggingface"]).into(),
            "path" if self.entity.body["name"] == "file-log" => "/dev/null/impossible".into(),
            _ => return None,
        })
    }

    fn of_type(&self, random: &mut Random, name: &str, schema: &Value, present: &Value) -> Value {
        if let Some(choices) = schema["one_of"].as_array() {
            return choices[random.below(choices.len())].clone();
        }
        match schema["type"].as_str().unwrap_or_default() {
            "boolean" => (*present != true).into(),
            "integer" | "number" => self.number(random, name, schema).into(),
            "foreign" => {
                let kind = Kind::named(schema["reference"].as_str().unwrap()).unwrap();
                let entities = Vec::from_iter(self.configuration.of_kind(kind));
                json!({"id": random.pick(&entities).id})
            }
            "array" | "set" => {
                let mut elements = present.as_array().filter(|_| random.chance(0.3)).cloned().unwrap_or_default();
                elements.push(self.of_type(random, name, &schema["elements"], &Value::Null));
                elements.into()
            }
            "map" => json!({"x-other": self.of_type(random, name, &schema["values"], &Value::Null)}),
            _ if name == "tags" => self.tag(random).into(),
            _ => random.pick(texts(name)).into(),
        }
    }

    /// Returns a number so small or so large that neither the speed nor the duration of the traffic decides its effect.
    fn number(&self, random: &mut Random, name: &str, schema: &Value) -> u64 {
        let largest = schema["between"][1].as_u64().unwrap_or(AMPLE).min(AMPLE);
        match name {
            _ if name.contains("status") || name.ends_with("code") => random.pick(&[200, 302, 400, 403, 503]),
            _ if name.contains("timeout") || name == "second" => largest,
            _ if self.entity.body["name"] == "concurrency-limiting" => largest,
            _ => random.pick(&[0, 1, 1, largest / 2]),
        }
    }

    /// Returns a plain tag, or one that is a setting of the entity.
    fn tag(&self, random: &mut Random) -> String {
        let mut tags = vec!["other".to_owned()];
        for tag in setting_tags::ALL.iter().filter(|tag| tag.kinds.contains(&self.entity.kind.name)) {
            tags.extend(tag.effects.iter().map(|(value, _)| format!("{}{value}", tag.prefix)));
        }
        tags.swap_remove(random.below(tags.len()))
    }
}

fn texts(name: &str) -> &'static [&'static str] {
    match name {
        _ if LUA_PHASES.contains(&name) || name.ends_with("_by_lua") => LUA,
        "anonymous" | "default_consumer" => &["guest", "guest", "nobody"],
        "allow" | "deny" => &["staff", "other", "curl", ".*", CUSTOMER_NETWORK, "0.0.0.0/0"],
        "hosts" | "snis" => &["other.test", "busy.test", "quiet.test", "*.test"],
        "methods" | "http_method" => &["GET", "POST"],
        "cert" => &[include_str!("../../../scenarios/pki/otherca.pem")],
        "headers" | "querystring" | "json" | "body" => {
            &["other", "x-other:1", "content-type", "content-type:text/plain"]
        }
        _ if name.contains("path") || name == "uri" || name == "filters" => &["/", "/v1", "/v1/items/a", "/other"],
        _ if name.contains("pattern") => &["Hello", "other", ".*"],
        _ => &["other", "x-other", "OTHER_", "host"],
    }
}
