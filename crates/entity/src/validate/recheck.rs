//! Validates documents that another node has written, before this node stores them.
//!
//! A stored document has passed `write::prepare` on its node. It is validated again because a faulty or malicious
//! member can send any document. Members and kinds that this version of tidegate does not declare are allowed, since a
//! newer version may have written them.

use serde_json::Value;

use crate::declare::Declaration;
use crate::declare::check::UNKNOWN;
use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::stored::Entity;
use crate::stored::checked::EXPIRES_AT;
use crate::validate::{self, EffectiveSchema};

/// Returns the violations of a stored document. A document whose schema depends on a plugin or variant that this
/// version does not have is not checked.
pub fn recheck(entity: &Entity, plugins: &Plugins) -> Result<(), Violations> {
    let kind = entity.kind();
    if kind.is_unknown() {
        return Ok(());
    }
    let mut doc = entity.doc();
    doc.shift_remove(EXPIRES_AT);
    let has_more_fields = |extended: &&'static Declaration| {
        extended.fields.iter().any(|field| kind.field(field.name).is_none() && doc.contains_key(field.name))
    };
    let kind = kind.extended.filter(has_more_fields).map_or(kind, Kind::of);
    let plugin = kind.plugin_fields().and_then(|fields| plugins.named(doc.get(fields.name)?.as_str()?));
    let Ok(schema) = EffectiveSchema::of(kind, &doc, None, plugin) else { return Ok(()) };
    let (_, mut violations) = validate::merge_and_check(&schema, doc, None, false);
    remove_unknown(&mut violations.fields);
    if violations.is_empty() { Ok(()) } else { Err(violations) }
}

/// Removes the violations that only say that a member is not declared.
fn remove_unknown(fields: &mut Doc) {
    fields.retain(|_, violation| has_declared(violation));
}

/// Removes the violations about undeclared members from a tree. Returns whether other violations remain.
fn has_declared(violation: &mut Value) -> bool {
    match violation {
        Value::Object(members) => {
            remove_unknown(members);
            !members.is_empty()
        }
        Value::Array(elements) => {
            let mut found = false;
            for element in elements {
                found |= has_declared(element);
            }
            found
        }
        Value::String(text) => text != UNKNOWN,
        Value::Null => false,
        Value::Bool(_) | Value::Number(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Whether a stored document is accepted, with the given members in addition to those of a valid one.
    fn accepts(kind: Kind, valid: Value, members: Value) -> bool {
        let mut doc = valid.as_object().unwrap().clone();
        doc.extend(members.as_object().unwrap().clone());
        recheck(&Entity::from_doc(kind, &doc).unwrap(), &Plugins::new([])).is_ok()
    }

    #[test]
    fn documents_of_peers_are_validated() {
        let route = |members| {
            let valid = json!({"id": "44444444-4444-4444-8444-444444444444", "paths": ["/a"], "protocols": ["http"]});
            accepts(Kind::ROUTES, valid, members)
        };
        assert!(route(json!({})) && route(json!({"regex_priority": 7, "tags": ["a"]})));
        assert!(route(json!({"future": {"x": 1}, "service": {"id": "44444444-4444-4444-8444-444444444445"}})));
        let expression = json!({"paths": null, "expression": "net.dst.port == 80", "priority": 1});
        assert!(route(expression), "a peer may have another router flavor");
        assert!(route(json!({"expression": null, "sources": [{"ip": "10.0.0.1", "port": null}]})));
        assert!(route(json!({"protocols": ["future"]})), "a newer version may have another schema for this protocol");
        for invalid in [
            json!({"paths": ["~/("]}),
            json!({"paths": "/a"}),
            json!({"expression": 7}),
            json!({"protocols": ["http", "tcp"]}),
            json!({"name": "a b\u{0}"}),
            json!({"service": {"id": 7}}),
            json!({"regex_priority": "high"}),
        ] {
            assert!(!route(invalid.clone()), "{invalid}");
        }
    }

    #[test]
    fn plugins_that_this_node_does_not_have_are_accepted() {
        let plugin = json!({"id": "44444444-4444-4444-8444-444444444444", "name": "future", "config": {"x": 1}});
        assert!(accepts(Kind::PLUGINS, plugin, json!({})));
    }
}
