//! The named schemas of the description: those of declared shapes, of entities and of plugins.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_entity::declare::{Field, FieldType, PluginFields, Variants};
use tidegate_entity::descriptions::of_kind;
use tidegate_entity::kind::plugin_declaration::{PluginDeclaration, Plugins};
use tidegate_entity::kind::plugin_facts::labels::Labels;
use tidegate_entity::kinds::credentials::keyauth_credential::{HASH_KEY, KEY_HINT, LAST_USED_AT, NAME};
use tidegate_entity::kinds::plugin::name::label_pattern;
use tidegate_entity::{Doc, Kind};
use tidegate_plugins::descriptions::of_plugin;

use crate::answers::shared::EntityId;
use crate::contract::shape::{EntityForm, JsonMember, JsonShape, shape_of};
use crate::contract::shared::{NEXT_OFFSET, NEXT_PAGE};
use crate::openapi::derived;
use crate::openapi::fields::{self, FieldSchemas, REFERENCE_INPUT, described, integer, list, nullable, reference};

/// Converts shapes to JSON Schema, and collects the named schemas to which the results refer.
pub(crate) struct NamedSchemas<'a> {
    plugins: &'a Plugins,
    pub by_name: BTreeMap<String, Value>,
}

impl<'a> NamedSchemas<'a> {
    pub(crate) fn new(plugins: &'a Plugins) -> Self {
        let foreign_key = json!({
            "type": "object",
            "description": "Identifies an entity by its `id`, or by another unique field such as `name`.",
            "properties": { "id": { "type": "string", "format": "uuid" }, "name": { "type": "string" } },
            "additionalProperties": true,
        });
        let mut schemas = Self { plugins, by_name: BTreeMap::from([(REFERENCE_INPUT.to_owned(), foreign_key)]) };
        schemas.of(shape_of::<EntityId>());
        schemas
    }

    pub(crate) fn of(&mut self, shape: JsonShape) -> Value {
        match shape {
            JsonShape::Any => json!({}),
            JsonShape::Text => json!({ "type": "string" }),
            JsonShape::Uuid => json!({ "type": "string", "format": "uuid" }),
            JsonShape::Integer => integer(),
            JsonShape::Number => json!({ "type": "number" }),
            JsonShape::Boolean => json!({ "type": "boolean" }),
            JsonShape::Word(words) => json!({ "type": "string", "enum": words }),
            JsonShape::Nullable(inner) => nullable(self.of(*inner)),
            JsonShape::Either(shapes) => {
                json!({ "anyOf": shapes.iter().map(|shape| self.of(*shape)).collect::<Value>() })
            }
            JsonShape::List(element) => list(self.of(*element)),
            JsonShape::Map(JsonShape::Any) => json!({ "type": "object", "additionalProperties": true }),
            JsonShape::Map(values) => json!({ "type": "object", "additionalProperties": self.of(*values) }),
            JsonShape::Object(members) => self.object(members),
            JsonShape::Page(element) => self.page(*element),
            JsonShape::Named(name, inner) => self.named(name, |schemas| schemas.of(*inner)),
            JsonShape::Derived(generate) => derived::schema(generate, &mut self.by_name),
            JsonShape::Entity(kind, form) => {
                self.named(&type_name(singular(kind), form), |schemas| schemas.entity(kind, form))
            }
            JsonShape::EntityPage(kind) => {
                let name = type_name(&format!("{}_page", singular(kind)), EntityForm::Shown);
                self.named(&name, |schemas| schemas.page(JsonShape::Entity(kind, EntityForm::Shown)))
            }
            JsonShape::EntityWith(kind, members) => {
                json!({ "allOf": [self.of(JsonShape::Entity(kind, EntityForm::Shown)), self.object(members)] })
            }
        }
    }

    /// Returns a reference to the schema `name`, which `define` returns if it does not exist.
    fn named(&mut self, name: &str, define: impl FnOnce(&mut Self) -> Value) -> Value {
        if !self.by_name.contains_key(name) {
            let schema = define(self);
            self.by_name.insert(name.to_owned(), schema);
        }
        reference(name)
    }

    fn object(&mut self, members: &[JsonMember]) -> Value {
        let properties =
            members.iter().map(|member| (member.name.to_owned(), described(self.of(member.shape), member.text)));
        let properties = properties.collect();
        fields::object(
            properties,
            members.iter().filter(|member| member.is_required).map(|member| member.name).collect(),
        )
    }

    fn page(&mut self, element: JsonShape) -> Value {
        let mut page = self.object(&[NEXT_PAGE, NEXT_OFFSET]);
        page["properties"]["data"] = list(self.of(element));
        page["required"] = json!(["data", NEXT_PAGE.name]);
        page
    }

    fn entity(&mut self, kind: Kind, form: EntityForm) -> Value {
        let kind = self.plugins.declared(kind);
        let Some(names) = kind.plugin_fields() else { return entity(kind, kind.fields, form) };
        // A PATCH need not name the plugin, so nothing selects the schema of its config.
        if form == EntityForm::Patch || self.plugins.iter().next().is_none() {
            return self.any_plugin(kind, names, form);
        }
        let plugins = self.plugins;
        let variants: Vec<_> =
            plugins.iter().map(|plugin| (plugin.name, self.plugin(kind, names, plugin, form))).collect();
        let mapping: Doc = variants.iter().map(|(name, schema)| ((*name).to_owned(), schema["$ref"].clone())).collect();
        let variants: Value = variants.into_iter().map(|(_, schema)| schema).collect();
        let plain = json!({ "oneOf": variants, "discriminator": { "propertyName": names.name, "mapping": mapping } });
        // A discriminator maps whole names, so it cannot select a name with a label.
        match self.labelled_plugin(kind, names, form) {
            Some(labelled) => json!({ "anyOf": [plain, labelled] }),
            None => plain,
        }
    }

    /// Returns a reference to the schema of the entities with a label; `None` if no enabled plugin can have one.
    fn labelled_plugin(&mut self, kind: Kind, names: &PluginFields, form: EntityForm) -> Option<Value> {
        let all = self.plugins.iter().map(|plugin| plugin.name);
        let plugins = Vec::from_iter(all.filter(|name| self.plugins.labels(name) == Labels::Allowed));
        if plugins.is_empty() {
            return None;
        }

        Some(self.named(&type_name("labelled_plugin", form), |schemas| {
            let mut schema = schemas.any_plugin(kind, names, form);
            schema["description"] = "An entity whose name has a label, such as `rate-limiting.login`.".into();
            let pattern = format!(r"^({})\.{}$", plugins.join("|"), label_pattern());
            schema["properties"][names.name]["pattern"] = pattern.into();
            if form == EntityForm::Input {
                schema["required"] = json!([names.name]);
                // The default depends on the plugin.
                remove(&mut schema["properties"][names.protocols], "default");
            }
            schema
        }))
    }

    /// Returns the schema of a plugin entity whose config is any object.
    fn any_plugin(&mut self, kind: Kind, names: &PluginFields, form: EntityForm) -> Value {
        let mut schema = entity(kind, kind.fields, form);
        let text = "Fields of the config of the plugin that the entity names.";
        schema["properties"][names.config] = described(self.of(JsonShape::Map(&JsonShape::Any)), text);
        schema
    }

    /// Returns a reference to the schema of the entities of one plugin.
    fn plugin(&mut self, kind: Kind, names: &PluginFields, plugin: &PluginDeclaration, form: EntityForm) -> Value {
        let base = self.named(&type_name("plugin_base", form), |_| {
            let is_shared = |field: &Field| ![names.name, names.config, names.protocols].contains(&field.name);
            let shared: Vec<Field> = kind.fields.iter().copied().filter(is_shared).collect();
            let mut base = entity(kind, &shared, form);
            remove(&mut base, "additionalProperties");
            base
        });
        let config = self.named(&type_name(&format!("{}_config", plugin.name), form), |_| {
            let describe = |path: &str| of_plugin(plugin.name, path);
            FieldSchemas { form, describe: &describe }.object(plugin.config.fields, plugin.config.shorthands, "")
        });
        let protocols = list(json!({ "type": "string", "enum": plugin.protocols }));
        let mut protocols = described(protocols, of_kind(kind.name, names.protocols).unwrap_or_default());
        let mut required = vec![names.name];
        if form == EntityForm::Shown {
            required.extend([names.config, names.protocols]);
        } else {
            protocols["default"] = plugin.default_protocols.into();
            required.extend(fields::needs_input(&plugin.config).then_some(names.config));
        }
        let name = json!({ "type": "string", "const": plugin.name });
        let own = [(names.name, name), (names.config, config), (names.protocols, protocols)];
        let own = fields::object(own.into_iter().map(|(name, schema)| (name.to_owned(), schema)).collect(), required);
        let text = match plugin.scopes {
            [] => format!("An entity of the plugin `{}`, which is always global.", plugin.name),
            scopes => format!("An entity of the plugin `{}`, which can have a {}.", plugin.name, scopes.join(" or ")),
        };
        let name = type_name(&format!("{}_plugin", plugin.name), form);
        self.named(&name, |_| json!({ "description": text, "allOf": [base, own] }))
    }
}

/// Returns the name of one entity of a kind, such as `key_set`.
pub(super) fn singular(kind: Kind) -> &'static str {
    let name = kind.declaration().name;
    name.strip_suffix('s').unwrap_or(name)
}

/// Returns the name of a schema: `KeySetInput` for `key_set`.
fn type_name(words: &str, form: EntityForm) -> String {
    let suffix = match form {
        EntityForm::Shown => "",
        EntityForm::Input => "Input",
        EntityForm::Patch => "Patch",
    };
    let capitalised = words.split(['_', '-']).flat_map(|word| {
        word.char_indices().map(|(at, letter)| if at == 0 { letter.to_ascii_uppercase() } else { letter })
    });
    capitalised.chain(suffix.chars()).collect()
}

/// Returns the schema of an entity with these fields, and with the members that are not declared as fields.
fn entity(kind: Kind, fields: &[Field], form: EntityForm) -> Value {
    let describe = |path: &str| of_kind(kind.name, path);
    let mut schema = FieldSchemas { form, describe: &describe }.object(fields, kind.shorthands, "");
    let properties = &mut schema["properties"];
    if kind.ttl {
        let text = "The seconds until the entity expires; null if it does not expire.";
        properties["ttl"] = described(nullable(integer()), text);
    }
    if kind.has_hashable_key() {
        let texts = [NAME, KEY_HINT].map(|name| (name, nullable(json!({ "type": "string" }))));
        let others = [(HASH_KEY, json!({ "type": "boolean" })), (LAST_USED_AT, nullable(integer()))];
        for (name, value) in texts.into_iter().chain(others) {
            properties[name] = described(value, describe(name).unwrap_or_default());
        }
        properties[LAST_USED_AT]["readOnly"] = true.into();
    }
    for children in kind.child_lists {
        let names = list(json!({ "type": "string" }));
        let names = if form == EntityForm::Shown { names } else { nullable(names) };
        properties[children.field] = described(names, describe(children.field).unwrap_or_default());
    }
    match kind.variants {
        // Generated clients send defaults, and these do not hold for all variants.
        Variants::BySet { variants, .. } => {
            for changed in variants.iter().flat_map(|variant| variant.overrides) {
                if let Some(property) = properties.get_mut(changed.field) {
                    remove(property, "default");
                }
            }
        }
        Variants::Known { field, values, .. } => properties[field]["enum"] = values.into(),
        Variants::None | Variants::ByPlugin(_) => {}
    }
    if form == EntityForm::Input {
        make_path_fields_optional(kind, &mut schema);
    }
    schema
}

/// Makes the required fields optional that a path can provide: the key in a PUT, and the parent of a nested entity.
fn make_path_fields_optional(kind: Kind, schema: &mut Value) {
    let is_in_path = |field: &&Field| {
        [kind.endpoint_key, kind.nested_key].contains(&Some(field.name))
            || matches!(field.field_type, FieldType::Foreign { .. })
    };
    for field in kind.fields.iter().filter(is_in_path) {
        let Some(required) = schema.get_mut("required").and_then(Value::as_array_mut) else { return };
        let Some(at) = required.iter().position(|name| name == field.name) else { continue };
        required.remove(at);
        if required.is_empty() {
            remove(schema, "required");
        }
        let text = format!("{} Required unless the path has it.", of_kind(kind.name, field.name).unwrap_or_default());
        schema["properties"][field.name]["description"] = text.trim_start().into();
    }
}

fn remove(schema: &mut Value, keyword: &str) {
    if let Value::Object(keywords) = schema {
        keywords.shift_remove(keyword);
    }
}
