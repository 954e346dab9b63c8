//! One random write: another value of a field, a new entity, or a deletion.

use std::fmt;

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_entity::Kind;

use crate::harness::process::Node;
use crate::rollouts::random_changes::configuration::{Configuration, Entity, Subject};
use crate::rollouts::random_changes::servers::Servers;
use crate::rollouts::random_changes::values::{Field, Values};

/// Maximum number of writes that are drawn to find a valid one.
const DRAWS_MAX: usize = 200;

pub struct Change {
    pub method: &'static str,
    pub path: String,
    pub body: Value,
    /// The header `Warning` of the ordinary write.
    pub warning: String,
    summary: String,
}

impl Change {
    /// Draws changes until `node` accepts one that is no repetition of the present value, and returns that.
    pub fn apply_random(
        random: &mut Random,
        subject: Subject,
        configuration: &Configuration,
        servers: &Servers,
        node: &Node,
    ) -> Self {
        let entity = configuration.withheld.as_ref().unwrap_or_else(|| choose_entity(random, subject, configuration));
        if entity.kind == Kind::CONSUMER_GROUP_CONSUMERS {
            let mut change = Self::of_membership(random, entity);
            assert!(change.apply(node), "{change}");
            return change;
        }

        let is_new = configuration.withheld.is_some();
        let document = if is_new { entity.body.clone() } else { read(entity, node) };
        let fields = fields_of(subject, &document, node);
        let values = Values { entity, configuration, servers };

        let wants_deletion = !is_new && random.chance(subject.deletion_share());
        let mut deletion = Self::deletion(entity);
        if wants_deletion && deletion.apply(node) {
            return deletion;
        }
        for _ in 0..DRAWS_MAX {
            let field = choose_field(random, &fields, entity);
            let value = values.draw(random, field, field.read(&document));
            let setting = describe(field, field.read(&document), &value, &values);
            let mut change = match is_new || random.chance(0.12) {
                true => Self::creation(entity, field, value, &setting),
                false => Self::update(entity, document.clone(), field, value, setting),
            };
            if change.apply(node) && (change.method == "POST" || read(entity, node) != document) {
                return change;
            }
        }
        panic!("no valid change of {document}");
    }

    fn new(method: &'static str, path: String, body: Value, summary: String) -> Self {
        Self { method, path, body, warning: String::new(), summary }
    }

    /// Makes the change by an ordinary write. Returns whether it is valid.
    fn apply(&mut self, node: &Node) -> bool {
        let response = node.admin(self.method, &format!("{}?wait=all", self.path), &self.body).unwrap();
        assert!(response.status < 500, "{self}: {}", response.text());
        self.warning = response.header("warning").unwrap_or_default().to_owned();
        response.status < 300
    }

    fn update(entity: &Entity, mut document: Value, field: &Field, value: Value, summary: String) -> Self {
        field.write(&mut document, value);
        Self::new("PATCH", path_of(entity), only(&field.path, &document), summary)
    }

    /// Creates a copy of an entity that differs in one field.
    fn creation(entity: &Entity, field: &Field, value: Value, setting: &str) -> Self {
        let mut body = entity.body.clone();
        body["id"] = "00000000-0000-4000-8000-ffffffffffff".into();
        if [Kind::SERVICES, Kind::ROUTES].contains(&entity.kind) {
            body["name"] = "copy".into();
        }
        field.write(&mut body, value);
        Self::new("POST", entity.collection.clone(), body, format!("a new one, with {setting}"))
    }

    fn deletion(entity: &Entity) -> Self {
        Self::new("DELETE", path_of(entity), Value::Null, format!("{:.200}", entity.body.to_string()))
    }

    /// A membership has no field that can change.
    fn of_membership(random: &mut Random, entity: &Entity) -> Self {
        if random.chance(0.5) {
            return Self::deletion(entity);
        }
        let body = json!({"consumer": "bob"});
        let summary = body.to_string();
        Self::new("POST", entity.collection.clone(), body, summary)
    }
}

impl fmt::Display for Change {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.method, self.summary)
    }
}

fn path_of(entity: &Entity) -> String {
    format!("{}/{}", entity.collection, entity.id)
}

/// Returns a document without the members beside `path`, some of which each node generates itself. Lists stay whole.
fn only(path: &[String], document: &Value) -> Value {
    match path {
        [name, rest @ ..] if document.is_object() => json!({name: only(rest, &document[name])}),
        _ => document.clone(),
    }
}

/// Returns the stored form of an entity, without the time of its last write.
fn read(entity: &Entity, node: &Node) -> Value {
    let mut document = node.read(&path_of(entity));
    if entity.kind == Kind::CONSUMER_GROUPS {
        document = document["consumer_group"].take();
    }
    document["updated_at"] = Value::Null;
    document
}

fn choose_entity<'c>(random: &mut Random, subject: Subject, configuration: &'c Configuration) -> &'c Entity {
    let entities = Vec::from_iter(configuration.of_kind(subject.kind));
    if subject.kind.gives_access() { random.pick(&entities) } else { entities[0] }
}

fn fields_of(subject: Subject, document: &Value, node: &Node) -> Vec<Field> {
    let fields_at = |path: String| Field::all_of(&node.read(&path), document, &[]);
    let mut fields = fields_at(format!("/schemas/{}", subject.kind.name));
    if let Some(plugin) = subject.plugin {
        // Another name would select another plugin, with its default addresses.
        fields.retain(|field| field.path != ["name"] && field.path != ["config"]);
        fields.extend(fields_at(format!("/schemas/plugins/{plugin}")));
    }
    fields
}

/// Prefers references, delicate fields and those that the configuration sets, because few others affect a status.
fn choose_field<'f>(random: &mut Random, fields: &'f [Field], entity: &Entity) -> &'f Field {
    let preferred = match random.below(10) {
        0..3 => Vec::new(),
        3 => fields.iter().filter(|field| field.is_reference() || field.path == ["enabled"]).collect(),
        4..8 if fields.iter().any(Field::is_delicate) => fields.iter().filter(|field| field.is_delicate()).collect(),
        _ => fields.iter().filter(|field| !field.is_reference() && !field.read(&entity.body).is_null()).collect(),
    };
    if preferred.is_empty() { &fields[random.below(fields.len())] } else { random.pick(&preferred) }
}

fn describe(field: &Field, old: &Value, new: &Value, values: &Values) -> String {
    let name_of = |value: &Value| {
        let body = &values.configuration.entities.iter().find(|entity| value["id"] == entity.id)?.body;
        body.get("name").or(body.get("username"))
    };
    let [old, new] = [old, new].map(|value| name_of(value).unwrap_or(value).to_string());
    let fault = values.servers.faulty_ports.iter().find(|(_, port)| new.contains(&port.to_string()));
    let fault = fault.map(|(fault, _)| format!(", which {fault}")).unwrap_or_default();
    format!("{} from {old:.120} to {new:.200}{fault}", field.path.join("."))
}
