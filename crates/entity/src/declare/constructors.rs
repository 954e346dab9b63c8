//! Constructors and builder methods for the declarations in `static` tables.

use std::sync::LazyLock;

use serde_json::Value;
use uuid::Uuid;

use crate::declare::{
    Auto, Check, Declaration, DocumentRule, Field, FieldDeprecation, FieldMatch, FieldType, Literal, Nesting, OnDelete,
    OnKeyConflict, PluginFields, RecordSchema, Replacement, Shorthand, Variants,
};

impl Declaration {
    /// A declaration without fields or options, for struct update syntax.
    pub const EMPTY: Declaration = Declaration {
        name: "",
        path: None,
        nested_path: "",
        endpoint_key: None,
        nested_key: None,
        lookup: &[],
        plugin: None,
        fields: &[],
        shorthands: &[],
        rules: &[],
        unique_together: &[],
        cache_key: &[],
        ttl: false,
        variants: Variants::None,
        rewrite: None,
        cross_entity_check: None,
        from_older_format: None,
        on_key_conflict: OnKeyConflict::Exclude,
        child_lists: &[],
        linked: None,
        endpoints: &[],
        extended: None,
        nesting: Nesting::Ordinary,
        parent_endpoints: true,
        exported: true,
        hash_secrets: None,
        deletion_check: None,
        notices: None,
        tag_warnings: None,
        unsupported: None,
        file_aliases: &[],
        kong_tables: &[],
    };

    /// Returns the names of the fields that depend on the declaration of a plugin. `None` for all kinds except
    /// `plugins`.
    pub fn plugin_fields(&self) -> Option<&'static PluginFields> {
        match self.variants {
            Variants::ByPlugin(fields) => Some(fields),
            Variants::None | Variants::BySet { .. } | Variants::Known { .. } => None,
        }
    }

    pub fn field(&self, name: &str) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.name == name)
    }
}

impl Shorthand {
    /// Declares `name` as the deprecated name of the field at `path`. Kong removes such names in version 4.0.
    pub const fn alias(
        name: &'static str,
        field_type: FieldType,
        path: &'static [&'static str],
        deprecation: &'static str,
    ) -> Self {
        Self { name, field_type, replacement: Replacement::Alias { path, deprecation, removal: "4.0", checks: &[] } }
    }

    /// Sets the checks of an alias.
    pub const fn checks(mut self, checks: &'static [Check]) -> Self {
        if let Replacement::Alias { checks: present, .. } = &mut self.replacement {
            *present = checks;
        }
        self
    }
}

impl RecordSchema {
    /// A record without members, for struct update syntax.
    pub const EMPTY: Self = Self { fields: &[], shorthands: &[], rules: &[] };

    pub const fn of(fields: &'static [Field]) -> Self {
        Self { fields, ..Self::EMPTY }
    }
}

impl Literal {
    /// Returns the literal as JSON.
    pub fn value(&self) -> Value {
        match *self {
            Self::Str(text) => text.into(),
            Self::Int(number) => number.into(),
            Self::Float(number) => float(number),
            Self::Bool(flag) => flag.into(),
            Self::Strs(texts) => texts.into(),
            Self::Ints(numbers) => numbers.into(),
            Self::Floats(numbers) => numbers.iter().copied().map(float).collect(),
            Self::Record(members) => record(members),
            Self::Records(records) => records.iter().map(|members| record(members)).collect(),
            Self::ProcessSecret => PROCESS_SECRET.as_str().into(),
        }
    }
}

/// Returns a number without a fraction as an integer, as Kong does.
fn float(number: f64) -> Value {
    if number.fract() == 0.0 { (number as i64).into() } else { number.into() }
}

fn record(members: &[(&str, Literal)]) -> Value {
    members.iter().map(|(name, value)| ((*name).to_owned(), value.value())).collect()
}

/// The value of `Literal::ProcessSecret`: 44 hexadecimal digits with 170 random bits.
static PROCESS_SECRET: LazyLock<String> = LazyLock::new(|| {
    let mut digits = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
    digits.truncate(44);
    digits
});

impl DocumentRule {
    /// Returns a `Conditional` rule with the standard error text.
    pub const fn when(if_field: &'static str, matches: FieldMatch, then_field: &'static str, then: FieldMatch) -> Self {
        Self::Conditional { if_field, matches, then_field, then, message: None }
    }
}

impl Field {
    const fn new(name: &'static str, field_type: FieldType) -> Self {
        Self {
            name,
            field_type,
            required: false,
            default: None,
            auto: None,
            unique: false,
            checks: &[],
            referenceable: false,
            encrypted: false,
            deprecation: None,
            tidegate_only: false,
        }
    }

    pub const fn string(name: &'static str) -> Self {
        Self::new(name, FieldType::String)
    }

    pub const fn integer(name: &'static str) -> Self {
        Self::new(name, FieldType::Integer)
    }

    pub const fn number(name: &'static str) -> Self {
        Self::new(name, FieldType::Number)
    }

    pub const fn boolean(name: &'static str) -> Self {
        Self::new(name, FieldType::Boolean)
    }

    pub const fn array(name: &'static str, elements: &'static Field) -> Self {
        Self::new(name, FieldType::Array(elements))
    }

    pub const fn set(name: &'static str, elements: &'static Field) -> Self {
        Self::new(name, FieldType::Set(elements))
    }

    pub const fn map(name: &'static str, keys: &'static Field, values: &'static Field) -> Self {
        Self::new(name, FieldType::Map { keys, values })
    }

    pub const fn record(name: &'static str, record: &'static RecordSchema) -> Self {
        Self::new(name, FieldType::Record(record))
    }

    pub const fn foreign(name: &'static str, kind: &'static str, on_delete: OnDelete) -> Self {
        Self::new(name, FieldType::Foreign { kind, on_delete })
    }

    pub const fn required(mut self) -> Self {
        self.required = true;
        self
    }

    pub const fn unique(mut self) -> Self {
        self.unique = true;
        self
    }

    /// The value may be a reference to a secret in a vault: `{vault://env/NAME}`.
    pub const fn referenceable(mut self) -> Self {
        self.referenceable = true;
        self
    }

    pub const fn encrypted(mut self) -> Self {
        self.encrypted = true;
        self
    }

    pub const fn deprecated(mut self, message: &'static str, old_default: Literal) -> Self {
        self.deprecation = Some(FieldDeprecation { message, old_default });
        self
    }

    pub const fn tidegate_only(mut self) -> Self {
        self.tidegate_only = true;
        self
    }

    pub const fn auto(mut self, auto: Auto) -> Self {
        self.auto = Some(auto);
        self
    }

    pub const fn default(mut self, default: Literal) -> Self {
        self.default = Some(default);
        self
    }

    pub const fn checks(mut self, checks: &'static [Check]) -> Self {
        self.checks = checks;
        self
    }
}
