//! Warns of the blocks that no plugin can apply, because none finds out who the client is.

use std::cell::LazyCell;
use std::sync::Arc;

use crate::catalog::draft::{Draft, EntityEdit};
use crate::declare::rules::value_at;
use crate::kind::Kind;
use crate::kind::identification::Identification;
use crate::kind::plugin_declaration::Plugins;
use crate::kind::plugin_facts::protection::ProtectionKind;
use crate::stored::Entity;

/// A part of the names by which Lua code sets a client, such as `kong.client.authenticate`.
const LUA_MARKER: &str = "authenticate";

/// Returns the warnings about the blocks that a transaction has written, each once.
pub fn of_edits(edits: &[EntityEdit], draft: &Draft<'_>, plugins: &Plugins) -> Vec<String> {
    let instances = Kind::all().iter().filter(|kind| kind.plugin_fields().is_some());
    let known = LazyCell::new(|| most_known(instances.flat_map(|kind| draft.peek_all(*kind)), plugins));
    let mut warnings = Vec::new();
    for text in edits.iter().filter_map(|edit| warning(edit.after.as_deref()?, || *known)) {
        if !warnings.iter().any(|other| other == text) {
            warnings.push(text.to_owned());
        }
    }
    warnings
}

/// Returns the warning if an entity is a block that needs to know more about a client than `known` returns.
pub(crate) fn warning(entity: &Entity, known: impl FnOnce() -> Identification) -> Option<&'static str> {
    let has = |field| entity.text_member(field).is_some();
    if !entity.kind().denies_access() || has("ip") {
        return None;
    }
    let (needed, text) = if has("issuer") {
        let text = "the block has no effect yet, because no enabled plugin knows the issuer of a user, as jwt and \
                    openid-connect do: leave the issuer out, or block the consumer or the IP address";
        (Identification::UserAndIssuer, text)
    } else if has("subject") {
        let text = "the block has no effect yet, because no enabled plugin names users, as jwt and openid-connect do: \
                    block the consumer or the IP address";
        (Identification::User, text)
    } else {
        let text = "the block has no effect yet, because no enabled plugin identifies consumers, as key-auth does: add \
                    such a plugin, or block the IP address";
        (Identification::Consumer, text)
    };
    (known() < needed).then_some(text)
}

/// Returns the most that any enabled plugin among the entities finds out about a client.
pub(crate) fn most_known<'e>(entities: impl Iterator<Item = &'e Arc<Entity>>, plugins: &Plugins) -> Identification {
    let mut most = Identification::Nobody;
    for found in entities.filter_map(|entity| known_by(entity, plugins)) {
        most = most.max(found);
        if most == Identification::UserAndIssuer {
            break;
        }
    }
    most
}

/// Returns `None` unless the entity is an enabled plugin that may authenticate. Only such a plugin is unpacked.
fn known_by(entity: &Entity, plugins: &Plugins) -> Option<Identification> {
    let fields = entity.kind().plugin_fields()?;
    let name = entity.text_member(fields.name)?;
    let facts = plugins.facts(&name);
    let is_code = match facts.protection_kind()? {
        ProtectionKind::Authentication => false,
        // The code of a custom plugin is not in the entity, and may do anything.
        ProtectionKind::Code if !facts.has_functions() || entity.contains(LUA_MARKER) => true,
        ProtectionKind::Code | ProtectionKind::Restriction | ProtectionKind::Limit => return None,
    };
    let doc = entity.doc();
    if *value_at(&doc, fields.enabled) == false {
        return None;
    }
    Some(if is_code { Identification::User } else { plugins.identification(&name, value_at(&doc, fields.config)) })
}
