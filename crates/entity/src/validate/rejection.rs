//! `Rejection`: the reasons for which entities cannot be read or written, with Kong's error codes, messages and JSON
//! bodies.
//!
//! The Admin API adds the HTTP status. The bodies are created here because declarative configurations and the command
//! `tidegate config` report the same errors without HTTP.

use std::borrow::Cow;

use serde_json::{Value, json};
use uuid::Uuid;

use crate::declare::violations::{Violations, with_count};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::syntax::excerpt::{shorten, shorten_tree};
use crate::syntax::lua_table::line;

/// The `field` that marks an `InvalidKey` as `Rejection::insufficient_memory`. No entity has such a field. It is not a
/// variant, because programs match the enum exhaustively.
const MEMORY: &str = "@memory";

/// The reason why an entity could not be read or written. The number in each variant's comment is Kong's error `code`.
#[derive(Clone, Debug, PartialEq)]
pub enum Rejection {
    /// 1: the id is not a UUID.
    InvalidPrimaryKey,
    /// 2: the document breaks rules of its kind.
    Schema(Violations),
    /// 3: an entity with this id exists.
    PrimaryKeyTaken { id: Uuid },
    /// 4: the foreign key `field` refers to an entity of `kind` that does not exist.
    DanglingReference { field: &'static str, kind: &'static str, id: Uuid },
    /// 4: the entity of `kind` cannot be deleted, because an entity of the kind `by` refers to it.
    StillReferenced { kind: Kind, by: Kind },
    /// 5: another entity has the same unique key. `key` has the fields of the unique key and their values.
    UniqueTaken { key: Doc },
    /// 6: no entity has this key. `key` has one field: `id`, or the kind's endpoint key such as `name`.
    NotFound { key: Doc },
    /// 7: the `offset` of a page is invalid.
    InvalidOffset { offset: String, why: String },
    /// 9: the `size` of a page is invalid.
    InvalidSize { message: String },
    /// 10: a path segment is not a valid value of `field`, the kind's endpoint key.
    InvalidKey { field: &'static str, message: String },
    /// 11: name and error text of each invalid option, such as `ttl`.
    InvalidOptions(Vec<(&'static str, String)>),
    /// 12: the operation is not available.
    Unsupported { message: String },
    /// 19: the entity cannot be deleted, because others refer to it by id without a foreign key.
    ReferencedByOthers { message: String },
    /// 13: no entity matches a foreign key that was given by name: (foreign key, its member, error text).
    Unresolved(Vec<(&'static str, String, String)>),
}

impl Rejection {
    /// The `code` of [`Self::Schema`].
    pub const SCHEMA_CODE: u8 = 2;
    /// The `code` of [`Self::UniqueTaken`].
    pub const UNIQUE_CODE: u8 = 5;

    /// 8: a node could not hold the configuration with this write.
    pub fn insufficient_memory(message: String) -> Self {
        Self::InvalidKey { field: MEMORY, message }
    }

    pub fn is_insufficient_memory(&self) -> bool {
        matches!(self, Self::InvalidKey { field: MEMORY, .. })
    }

    /// Returns the `code` of the error body.
    pub fn code(&self) -> u8 {
        match self {
            Self::InvalidPrimaryKey => 1,
            Self::Schema(_) => Self::SCHEMA_CODE,
            Self::PrimaryKeyTaken { .. } => 3,
            Self::DanglingReference { .. } | Self::StillReferenced { .. } => 4,
            Self::UniqueTaken { .. } => Self::UNIQUE_CODE,
            Self::NotFound { .. } => 6,
            Self::InvalidOffset { .. } => 7,
            Self::InvalidKey { field: MEMORY, .. } => 8,
            Self::InvalidSize { .. } => 9,
            Self::InvalidKey { .. } => 10,
            Self::InvalidOptions(_) => 11,
            Self::Unsupported { .. } => 12,
            Self::Unresolved(_) => 13,
            Self::ReferencedByOthers { .. } => 19,
        }
    }

    /// Returns the `name` of the error body.
    pub fn name(&self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::InvalidPrimaryKey => "invalid primary key",
            Self::Schema(_) => "schema violation",
            Self::PrimaryKeyTaken { .. } => "primary key violation",
            Self::DanglingReference { .. } | Self::StillReferenced { .. } => "foreign key violation",
            Self::UniqueTaken { .. } => "unique constraint violation",
            Self::NotFound { .. } => "not found",
            Self::InvalidOffset { .. } => "invalid offset",
            Self::InvalidSize { .. } => "invalid size",
            Self::InvalidKey { field: MEMORY, .. } => "insufficient memory",
            Self::InvalidKey { field, .. } => return Cow::Owned(format!("invalid unique {field}")),
            Self::InvalidOptions(_) => "invalid options",
            Self::Unsupported { .. } => "operation unsupported",
            Self::Unresolved(_) => "foreign keys unresolved",
            Self::ReferencedByOthers { .. } => "referenced by others",
        })
    }

    /// Returns the `message` of the error body. Long values are shortened.
    pub fn message(&self) -> String {
        let text = match self {
            Self::InvalidPrimaryKey => r#"invalid primary key: '{id="expected a valid UUID"}'"#.to_owned(),
            Self::Schema(violations) => return violations.message(),
            Self::PrimaryKeyTaken { id } => format!("primary key violation on key '{}'", id_literal(id)),
            Self::DanglingReference { kind, id, .. } => {
                format!("the foreign key '{}' does not reference an existing '{kind}' entity.", id_literal(id))
            }
            Self::StillReferenced { kind, by } => format!("an existing '{by}' entity references this '{kind}' entity"),
            Self::UniqueTaken { key } => format!("UNIQUE violation detected on '{}'", doc_line(key)),
            Self::NotFound { key } => {
                let by = if key.contains_key("id") { "primary key " } else { "" };
                format!("could not find the entity with {by}'{}'", doc_line(key))
            }
            Self::InvalidOffset { offset, why } => format!("'{offset}' is not a valid offset: {why}"),
            Self::InvalidSize { message }
            | Self::InvalidKey { message, .. }
            | Self::Unsupported { message }
            | Self::ReferencedByOthers { message } => message.clone(),
            Self::InvalidOptions(options) => {
                let items = options.iter().map(|(name, text)| format!("{name}: {text}")).collect();
                with_count(items, "invalid option", "option violations")
            }
            Self::Unresolved(names) => {
                let items = names.iter().map(|(field, sub, text)| format!("{field}.{sub}: {text}")).collect();
                with_count(items, "foreign key unresolved", "foreign keys unresolved")
            }
        };
        shorten(&text).into()
    }

    /// Returns the error body: `code`, `name`, `message` and, depending on the error, `fields` or `options`.
    pub fn body(&self) -> Doc {
        let mut body = Doc::new();
        body.insert("message".to_owned(), self.message().into());
        body.insert("name".to_owned(), self.name().into());
        if let Some((member, details)) = self.details() {
            let mut details = Value::Object(details);
            shorten_tree(&mut details);
            body.insert(member.to_owned(), details);
        }
        body.insert("code".to_owned(), self.code().into());
        body
    }

    /// Returns the member `fields` or `options` of the error body.
    fn details(&self) -> Option<(&'static str, Doc)> {
        let details = match self {
            Self::InvalidPrimaryKey => one("id", "expected a valid UUID"),
            Self::Schema(violations) => violations.excerpt().into_doc(),
            Self::PrimaryKeyTaken { id } => one("id", id.to_string()),
            Self::DanglingReference { field, id, .. } => one(field, json!({"id": id.to_string()})),
            Self::StillReferenced { by, .. } => one("@referenced_by", by.name),
            Self::UniqueTaken { key } | Self::NotFound { key } => key.clone(),
            Self::InvalidOptions(options) => {
                let options = options.iter().map(|(name, text)| ((*name).to_owned(), text.as_str().into()));
                return Some(("options", options.collect()));
            }
            Self::Unresolved(names) => {
                let mut fields = Doc::new();
                for (field, sub, text) in names {
                    let entry = fields.entry(*field).or_insert_with(|| Value::Object(Doc::new()));
                    entry[sub.as_str()] = text.as_str().into();
                }
                fields
            }
            Self::InvalidOffset { .. }
            | Self::InvalidSize { .. }
            | Self::InvalidKey { .. }
            | Self::Unsupported { .. }
            | Self::ReferencedByOthers { .. } => return None,
        };
        Some(("fields", details))
    }
}

/// Returns a document with one member.
fn one(name: &str, value: impl Into<Value>) -> Doc {
    Doc::from_iter([(name.to_owned(), value.into())])
}

fn id_literal(id: &Uuid) -> String {
    line(&json!({"id": id.to_string()}))
}

fn doc_line(doc: &Doc) -> String {
    line(&Value::Object(doc.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Uuid = Uuid::from_u128(0x0123_4567_89ab_4cde_8f01_2345_6789_abcd);

    fn check(rejection: Rejection, expected: Value) {
        assert_eq!(Value::Object(rejection.body()), expected);
    }

    fn violations(entity: &[&str], fields: Value) -> Rejection {
        let Value::Object(fields) = fields else { panic!("not an object") };
        Rejection::Schema(Violations { entity: entity.iter().map(|&text| text.to_owned()).collect(), fields })
    }

    #[test]
    fn errors_of_primary_keys_and_endpoint_keys_have_kongs_bodies() {
        let id = ID.to_string();
        check(
            Rejection::InvalidPrimaryKey,
            json!({"code": 1, "name": "invalid primary key", "fields": {"id": "expected a valid UUID"},
                "message": "invalid primary key: '{id=\"expected a valid UUID\"}'"}),
        );
        check(
            Rejection::PrimaryKeyTaken { id: ID },
            json!({"code": 3, "name": "primary key violation", "fields": {"id": id},
                "message": format!("primary key violation on key '{{id=\"{id}\"}}'")}),
        );
        check(
            Rejection::NotFound { key: one("id", id.as_str()) },
            json!({"code": 6, "name": "not found", "fields": {"id": id},
                "message": format!("could not find the entity with primary key '{{id=\"{id}\"}}'")}),
        );
        check(
            Rejection::NotFound { key: one("username", "bob") },
            json!({"code": 6, "name": "not found", "fields": {"username": "bob"},
                "message": "could not find the entity with '{username=\"bob\"}'"}),
        );
        check(
            Rejection::InvalidKey { field: "name", message: "bad".to_owned() },
            json!({"code": 10, "name": "invalid unique name", "message": "bad"}),
        );
    }

    #[test]
    fn errors_of_foreign_keys_have_kongs_bodies() {
        let id = ID.to_string();
        check(
            Rejection::DanglingReference { field: "service", kind: "services", id: ID },
            json!({"code": 4, "name": "foreign key violation", "fields": {"service": {"id": id}},
                "message": format!("the foreign key '{{id=\"{id}\"}}' does not reference an existing 'services' entity.")}),
        );
        check(
            Rejection::StillReferenced { kind: Kind::SERVICES, by: Kind::ROUTES },
            json!({"code": 4, "name": "foreign key violation", "fields": {"@referenced_by": "routes"},
                "message": "an existing 'routes' entity references this 'services' entity"}),
        );
        let text = "the foreign key cannot be resolved with '{name=\"x\"}' for an existing 'services' entity";
        check(
            Rejection::Unresolved(vec![("service", "name".to_owned(), text.to_owned())]),
            json!({"code": 13, "name": "foreign keys unresolved", "fields": {"service": {"name": text}},
                "message": format!("foreign key unresolved (service.name: {text})")}),
        );
    }

    #[test]
    fn errors_of_unique_keys_and_options_have_kongs_bodies() {
        let Value::Object(key) = json!({"name": "cors", "route": null, "service": {"id": "s"}, "consumer": null})
        else {
            unreachable!()
        };
        check(
            Rejection::UniqueTaken { key: key.clone() },
            json!({"code": 5, "name": "unique constraint violation", "fields": key,
                "message": "UNIQUE violation detected on '{consumer=null,name=\"cors\",route=null,service={id=\"s\"}}'"}),
        );
        check(
            Rejection::InvalidOptions(vec![("ttl", "must be an integer between 0 and 100000000".to_owned())]),
            json!({"code": 11, "name": "invalid options",
                "options": {"ttl": "must be an integer between 0 and 100000000"},
                "message": "invalid option (ttl: must be an integer between 0 and 100000000)"}),
        );
        let two = Rejection::InvalidOptions(vec![("a", "x".to_owned()), ("b", "y".to_owned())]);
        assert_eq!(two.message(), "2 option violations (a: x; b: y)");
    }

    #[test]
    fn schema_violations_are_counted_and_flattened_by_one_level() {
        let rows = [
            (
                violations(&[], json!({"host": "required field missing"})),
                "schema violation (host: required field missing)",
            ),
            (
                violations(&["rule"], json!({"port": "b", "colour": "a"})),
                "3 schema violations (rule; colour: a; port: b)",
            ),
            (violations(&[], json!({"paths": [null, "bad"]})), "schema violation (paths.2: bad)"),
            (violations(&[], json!({"service": {"id": "x"}})), "schema violation (service.id: x)"),
            (
                violations(&[], json!({"config": {"redis": {"foo": "unknown field", "port": "expected an integer"}}})),
                "schema violation (config.redis: {\n  foo = \"unknown field\",\n  port = \"expected an integer\"\n})",
            ),
        ];
        for (rejection, expected) in rows {
            assert_eq!(rejection.message(), expected);
        }
        check(
            violations(&["rule"], json!({"a": "b"})),
            json!({"code": 2, "name": "schema violation", "message": "2 schema violations (rule; a: b)",
                "fields": {"a": "b", "@entity": ["rule"]}}),
        );
    }
}
