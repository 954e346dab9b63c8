//! The model of a form: the control with which each declared field is edited.

use serde_json::Value;
use tidegate_access::secret_fields::is_secret;
use tidegate_entity::declare::rules::is_vault_reference;
use tidegate_entity::declare::{Auto, Check, Field, FieldType, Literal, Variants};
use tidegate_entity::descriptions::{has_effect_in_kind, of_kind};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kinds::credentials::keyauth_credential::{HASH_KEY, NAME};
use tidegate_entity::{Doc, Kind};
use tidegate_plugins::descriptions::{has_effect_in_plugin, of_plugin};
use tidegate_plugins::installed;

/// Names of fields whose texts usually have several lines: keys, code, schemas and prompts.
const LONG_NAMES: &[&str] = &[
    "api_spec",
    "body",
    "body_schema",
    "cert",
    "cert_alt",
    "condition",
    "content",
    "custom_fields_by_lua",
    "expression",
    "gcp_service_account_json",
    "jwk",
    "key_alt",
    "private_key",
    "prompt",
    "public_key",
    "rsa_public_key",
    "template",
];

/// A field of a form. The form itself is a record with an empty name.
#[derive(Clone, Debug)]
pub(crate) struct FormField {
    pub name: &'static str,
    pub control: FormControl,
    pub description: Option<&'static str>,
    /// False for a field that exists only because Kong has it.
    pub has_effect: bool,
    /// False for a field of a long config that few users need.
    pub is_main: bool,
    pub deprecation: Option<&'static str>,
    /// Null if the field has no default.
    pub default: Value,
    pub is_required: bool,
    /// Whether the node generates a value for a new entity that has none.
    pub is_generated: bool,
    /// Whether an entity has no member for the field while it is null, because Kong does not know it.
    pub omits_null: bool,
}

/// How a value is edited.
#[derive(Clone, Debug)]
pub(crate) enum FormControl {
    Text {
        scalar: ScalarType,
        is_long: bool,
    },
    /// A text whose stored value is never sent to the browser.
    Secret {
        is_long: bool,
    },
    /// One of some values.
    Choice(ScalarType, Vec<String>),
    /// True or false.
    Flag,
    /// The name or id of an entity. The documents of forms have this text in place of `{"id": …}`.
    Reference(Kind),
    /// Any number of some strings, in no order.
    Choices(Vec<String>),
    /// A list with one element on each line, and the allowed values if they are few.
    Lines(ScalarType, Vec<String>),
    /// A list with controls of their own for each element.
    Rows(Box<FormField>),
    /// A map; the field describes its values.
    Pairs(Box<FormField>),
    Record(Vec<FormField>),
}

/// The JSON type to which a text is converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScalarType {
    String,
    Number,
    /// A number, which may be entered as a duration.
    Seconds,
    Boolean,
}

/// The declaration that a field belongs to.
#[derive(Clone, Copy)]
enum Owner {
    Kind(Kind),
    Plugin(&'static str),
}

impl FormField {
    /// Returns the form for entities of a kind. For the kind `plugins`, `plugin` is the entity's plugin; without it,
    /// the config is one secret, because nothing declares which of its members are secrets.
    pub(crate) fn of_entity(kind: Kind, plugin: Option<&'static PluginDeclaration>) -> Self {
        let owner = Owner::Kind(kind);
        let is_editable =
            |field: &&Field| field.auto.is_none_or(|auto| auto == Auto::Secret) && field.name != "cert_digest";
        let declared = kind.declaration().fields.iter().filter(is_editable);
        let mut fields: Vec<Self> = declared.map(|field| Self::declared(field, owner, field.name)).collect();
        let added = |name, control| Self { description: of_kind(kind.name, name), ..Self::plain(name, control) };
        let lists = kind.declaration().child_lists.iter();
        fields.extend(lists.map(|list| added(list.field, FormControl::Lines(ScalarType::String, Vec::new()))));
        fields
            .extend(kind.ttl.then(|| added("ttl", FormControl::Text { scalar: ScalarType::Seconds, is_long: false })));
        let hash_key = || Self { default: false.into(), ..added(HASH_KEY, FormControl::Flag) };
        if kind.has_hashable_key() {
            let name = added(NAME, FormControl::Text { scalar: ScalarType::String, is_long: false });
            fields.insert(0, Self { omits_null: true, ..name });
            fields.push(hash_key());
        }
        fields.retain_mut(|field| field.apply_variants(kind, plugin));
        Self { is_required: true, ..Self::plain("", FormControl::Record(fields)) }
    }

    /// Returns the members of a record; none for other controls.
    pub(crate) fn members(&self) -> &[Self] {
        if let FormControl::Record(members) = &self.control { members } else { &[] }
    }

    /// Returns the value with which the field begins in a new entity.
    pub(crate) fn initial(&self) -> Value {
        match self.control {
            FormControl::Record(_) if self.is_required || !self.default.is_null() => self.initial_members(),
            _ => self.default.clone(),
        }
    }

    /// Returns the value with which a record begins when it is set.
    pub(crate) fn initial_members(&self) -> Value {
        let initial = |member: &Self| self.default.get(member.name).cloned().unwrap_or_else(|| member.initial());
        self.record_of(initial)
    }

    /// Returns a value of this record, from those of its members.
    pub(crate) fn record_of(&self, value_of: impl Fn(&Self) -> Value) -> Value {
        let entry = |member: &Self| {
            let value = value_of(member);
            let is_omitted = member.omits_null && value.is_null();
            (!is_omitted).then_some((member.name, value))
        };
        self.members().iter().filter_map(entry).collect()
    }

    /// Whether the user must enter a value.
    pub(crate) fn needs_input(&self) -> bool {
        match &self.control {
            FormControl::Record(members) => self.is_required && members.iter().any(Self::needs_input),
            _ => self.is_required && self.default.is_null() && !self.is_generated,
        }
    }

    /// Whether `value` is masked. A reference to a vault only names a secret.
    pub(crate) fn hides(&self, value: &Value) -> bool {
        matches!(self.control, FormControl::Secret { .. }) && !value.is_null() && !is_vault_reference(value)
    }

    /// Returns the members of the record `after` that differ from those of `before`, as the body of a PATCH.
    pub(crate) fn changes(&self, before: &Value, after: &Value) -> Doc {
        let change = |member: &Self| {
            let before = &before[member.name];
            let after = &after[member.name];
            let is_merged = matches!(member.control, FormControl::Record(_)) && before.is_object() && after.is_object();
            let change = if is_merged { member.changes(before, after).into() } else { after.clone() };
            let is_changed = if is_merged { change != Value::Object(Doc::new()) } else { before != after };
            is_changed.then(|| (member.name.to_owned(), change))
        };
        self.members().iter().filter_map(change).collect()
    }

    pub(crate) fn plain(name: &'static str, control: FormControl) -> Self {
        Self {
            name,
            control,
            description: None,
            has_effect: true,
            is_main: true,
            deprecation: None,
            default: Value::Null,
            is_required: false,
            is_generated: false,
            omits_null: false,
        }
    }

    /// Returns the form of a declared field, or of the elements of the list or map, at the dotted `path`.
    fn declared(field: &Field, owner: Owner, path: &str) -> Self {
        Self {
            name: field.name,
            control: control(field, owner, path),
            has_effect: match owner {
                Owner::Kind(kind) => has_effect_in_kind(kind.name, path),
                Owner::Plugin(name) => has_effect_in_plugin(name, path),
            },
            is_main: match owner {
                Owner::Kind(_) => true,
                Owner::Plugin(plugin) => is_main(installed::facts(plugin).main_fields, path),
            },
            description: match owner {
                Owner::Kind(kind) => of_kind(kind.name, path),
                Owner::Plugin(plugin) => of_plugin(plugin, path),
            },
            deprecation: field.deprecation.map(|deprecation| deprecation.message),
            default: field.default.as_ref().map_or(Value::Null, Literal::value),
            is_required: field.required,
            is_generated: field.auto.is_some(),
            omits_null: field.tidegate_only,
        }
    }

    /// Adapts a field of an entity to `Declaration::variants`. Returns whether the form has the field.
    fn apply_variants(&mut self, kind: Kind, plugin: Option<&'static PluginDeclaration>) -> bool {
        match (kind.variants, plugin) {
            (Variants::Known { field, values, .. }, _) if field == self.name => {
                self.control = FormControl::Choice(ScalarType::String, owned(values));
                self.default = values.first().copied().into();
            }
            (Variants::ByPlugin(names), _) if names.name == self.name => return false,
            (Variants::ByPlugin(names), None) if names.config == self.name => {
                self.control = FormControl::Secret { is_long: true };
            }
            (Variants::ByPlugin(names), Some(plugin)) if names.config == self.name => {
                self.control = record(plugin.config.fields, Owner::Plugin(plugin.name), "");
                self.description = None;
            }
            (Variants::ByPlugin(names), Some(plugin)) if names.protocols == self.name => {
                self.control = FormControl::Choices(owned(plugin.protocols));
                self.default = plugin.default_protocols.into();
            }
            (Variants::ByPlugin(names), Some(plugin)) if names.scopes.contains(&self.name) => {
                return plugin.scopes.contains(&self.name);
            }
            _ => {}
        }
        true
    }
}

/// Joins two dotted paths, the first of which can be empty.
pub(crate) fn joined(outer: &str, inner: &str) -> String {
    if outer.is_empty() { inner.to_owned() } else { format!("{outer}.{inner}") }
}

/// Only the top level of a config is folded, and only if its plugin names main fields.
fn is_main(main_fields: &[&str], path: &str) -> bool {
    main_fields.is_empty() || main_fields.contains(&path) || path.contains('.')
}

fn control(field: &Field, owner: Owner, path: &str) -> FormControl {
    let element = |element: &Field| {
        Box::new(FormField { description: None, is_required: true, ..FormField::declared(element, owner, path) })
    };
    match field.field_type {
        FieldType::String => text_control(field, owner, path),
        FieldType::Integer | FieldType::Number => match allowed(field) {
            values if values.is_empty() => FormControl::Text { scalar: ScalarType::Number, is_long: false },
            values => FormControl::Choice(ScalarType::Number, values),
        },
        FieldType::Boolean if field.default.is_some() => FormControl::Flag,
        FieldType::Boolean => FormControl::Choice(ScalarType::Boolean, owned(&["true", "false"])),
        FieldType::Foreign { kind, .. } => match Kind::named(kind) {
            Some(kind) => FormControl::Reference(kind),
            None => FormControl::Text { scalar: ScalarType::String, is_long: false },
        },
        FieldType::Record(schema) => record(schema.fields, owner, path),
        FieldType::Map { values, .. } => FormControl::Pairs(element(values)),
        FieldType::Array(inner) | FieldType::Set(inner) => {
            let inner = element(inner);
            let is_set = matches!(field.field_type, FieldType::Set(_));
            match inner.control {
                FormControl::Choice(ScalarType::String, values) if is_set => FormControl::Choices(values),
                FormControl::Choice(scalar, values) => FormControl::Lines(scalar, values),
                FormControl::Text { scalar, is_long: false } => FormControl::Lines(scalar, Vec::new()),
                _ => FormControl::Rows(inner),
            }
        }
    }
}

fn record(fields: &[Field], owner: Owner, path: &str) -> FormControl {
    let member = |field: &Field| FormField::declared(field, owner, &joined(path, field.name));
    FormControl::Record(fields.iter().map(member).collect())
}

fn text_control(field: &Field, owner: Owner, path: &str) -> FormControl {
    let name = path.rsplit('.').next().unwrap_or_default();
    let is_element = field.name.is_empty();
    let (kind, is_code_or_key) = match owner {
        Owner::Kind(kind) => (Some(kind), kind == Kind::CERTIFICATES),
        Owner::Plugin(plugin) => (None, installed::facts(plugin).has_functions()),
    };
    // The lists named `body` have the names of arguments.
    let is_long = (is_code_or_key && name != "tags") || (LONG_NAMES.contains(&name) && !(is_element && name == "body"));
    match allowed(field) {
        _ if is_secret(kind, field, name) => FormControl::Secret { is_long },
        values if values.is_empty() => FormControl::Text { scalar: ScalarType::String, is_long },
        values => FormControl::Choice(ScalarType::String, values),
    }
}

/// Returns the values that a field allows; none if its checks do not list them.
fn allowed(field: &Field) -> Vec<String> {
    let listed = |check: &Check| match *check {
        Check::OneOf(values) => Some(owned(values)),
        Check::OneOfOrNewer(values, newer) => Some([owned(values), owned(newer)].concat()),
        Check::OneOfInt(values) => Some(values.iter().map(i64::to_string).collect()),
        _ => None,
    };
    field.checks.iter().find_map(listed).unwrap_or_default()
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}
