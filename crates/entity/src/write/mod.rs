//! Conversion of a client's input into a validated entity that can be stored.
//!
//! The steps run in Kong's order, so that an input with several errors gets the same response: `ttl`, inert fields,
//! shorthands, foreign keys given by name, fields and rules. `catalog::draft::Draft` checks unique keys and references afterwards.
//!
//! A `ttl` is stored as the time at which the entity expires, because remaining seconds would need constant updates.

mod as_sent;
pub mod child_list;
pub mod condition;
pub mod foreign;
mod generated;
pub mod idle_blocks;
pub(crate) mod key_hashing;
mod key_name;
pub mod misspellings;
mod omitted_policy;
pub mod placeholders;
pub mod plan_overlaps;
pub mod twins;
pub mod ways_out;

use std::borrow::Cow;
use std::sync::Arc;

use serde_json::Value;
use uuid::Uuid;

use crate::catalog::billing_dates::ANCHORED;
use crate::catalog::draft::Draft;
use crate::declare::check;
use crate::declare::violations::Violations;
use crate::declare::{PluginFields, ProposedWrite};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::{PluginDeclaration, Plugins};
use crate::kinds::credentials::keyauth_credential::{HASH_KEY, KEY_HINT};
use crate::kinds::link_notices::LINK_NOTICES;
use crate::kinds::plugin::CONDITION;
use crate::stored::Entity;
use crate::stored::api_key::stored_hint;
use crate::stored::checked::{Checked, EXPIRES_AT, expires_at};
use crate::syntax::excerpt::shorten;
use crate::validate::recheck::recheck;
use crate::validate::rejection::Rejection;
use crate::validate::shorthand;
use crate::validate::{self, EffectiveSchema};
use crate::write::as_sent::SentValues;
use crate::write::generated::generate_values;
pub use crate::write::generated::random_secret;
use crate::write::key_hashing::KeyHashing;
use crate::write::omitted_policy::OmittedPolicy;

const TTL: &str = "ttl";
const CREATED_AT: &str = "created_at";
const UPDATED_AT: &str = "updated_at";
/// Maximum `ttl` in seconds; the same as Kong's.
const TTL_MAX_S: i64 = 100_000_000;
/// Latest time, in Unix seconds, at which an entity of a declarative document can expire: the end of the year 9999.
const TIME_MAX_S: i64 = 253_402_300_799;

/// Type of a write.
#[derive(Clone, Debug)]
pub enum Intent<'a> {
    /// POST: creates an entity.
    Insert,
    /// PUT: creates or replaces the entity `id`. Absent fields get their defaults. `None` takes the id from the input,
    /// or generates one.
    Replace { id: Option<Uuid> },
    /// PATCH: changes the entity `stored`. Records are merged member by member; other values are replaced.
    Update { stored: &'a Doc },
    /// Creates an entity of a declarative document. Its `ttl` is the time at which it expires, in Unix seconds. In
    /// an export, `hashes_secrets` is false, because the document has the hashes already. There, a `ttl` up to
    /// 100,000,000 is the seconds that remain, and `ttl: 0` is an entity that has expired.
    Document { hashes_secrets: bool },
    /// Creates an entity that was read from Kong's database. Its secrets are already hashed, and the time of its last
    /// update does not change. `Declaration::cross_entity_check` does not run.
    Copy,
}

/// Validates a client's input and returns the entity to store. `draft` provides the other entities, for foreign keys
/// given by name and for rules between entities. `now_s` is the current Unix time in seconds. Rejects enabled plugins
/// that this version cannot run.
pub fn prepare(
    kind: Kind,
    input: Doc,
    intent: Intent<'_>,
    draft: &Draft<'_>,
    plugins: &Plugins,
    now_s: i64,
) -> Result<Checked, Rejection> {
    validate_input(kind, input, &intent, Some(draft), plugins, now_s).and_then(|checked| supported(checked, plugins))
}

/// As [`prepare`], without access to other entities: rules between entities are not checked, and foreign keys must be
/// given by id. For `/schemas/{kind}/validate` and declarative configurations.
pub fn prepare_standalone(
    kind: Kind,
    input: Doc,
    intent: Intent<'_>,
    plugins: &Plugins,
    now_s: i64,
) -> Result<Checked, Rejection> {
    validate_input(kind, input, &intent, None, plugins, now_s)
}

/// Returns `checked`, or an error if it is an enabled plugin that this version cannot run and must not store. Call this
/// after all schema checks, so that clients get Kong's errors first.
pub fn supported(checked: Checked, plugins: &Plugins) -> Result<Checked, Rejection> {
    let Some(fields) = checked.kind().plugin_fields() else { return Ok(checked) };
    let doc = checked.doc();
    let refusal = enabled_plugin(fields, &doc).and_then(|name| plugins.refusal(name));
    refusal.map_or(Ok(checked), |text| Err(Rejection::Schema(Violations::field(fields.name, text))))
}

/// Returns the document in the form of an Admin API response: with the remaining seconds as `ttl`, with the deprecated
/// names of fields, with the inert values that were sent, and without internal members.
pub fn present(kind: Kind, mut doc: Doc, plugins: &Plugins, now_s: i64) -> Doc {
    if let Some(hint) = stored_hint(&doc).map(Value::from) {
        doc.insert(KEY_HINT.to_owned(), hint);
    }
    if kind.ttl {
        // Complete seconds, as in Kong. `now_s` has no fraction, so one second of the difference has already begun.
        let remaining_s = expires_at(&doc).map(|end| end.saturating_sub(now_s).saturating_sub(1).max(0));
        doc.shift_remove(EXPIRES_AT);
        doc.insert(TTL.to_owned(), remaining_s.into());
    }
    shorthand::add_aliases(kind, plugin_of(kind, &doc, None, plugins), &mut doc);
    as_sent::restored(doc)
}

/// Returns the document in the form that declarative documents have: as `present`, but `ttl` is the time at which the
/// entity expires, in Unix seconds.
pub fn present_for_export(kind: Kind, doc: Doc, plugins: &Plugins) -> Doc {
    // A smaller number would be read as the seconds that remain.
    let end = expires_at(&doc).map(|end| end.max(TTL_MAX_S + 1));
    let mut doc = present(kind, doc, plugins, 0);
    if kind.ttl {
        doc.insert(TTL.to_owned(), end.into());
    }
    doc
}

/// Returns all warnings about a valid entity: its `notices`, and those that depend on its values or on the settings.
pub fn warnings(kind: Kind, doc: &Doc, plugins: &Plugins) -> Vec<String> {
    let mut warnings: Vec<String> = notices(kind, doc, plugins).into_iter().map(str::to_owned).collect();
    warnings.extend(plugins.declared(kind).tag_warnings.into_iter().flat_map(|quoting| quoting(doc)));
    warnings.extend(placeholders::warnings(kind, doc));
    if let Some(fields) = kind.plugin_fields()
        && let Some((name, Value::Object(config))) = enabled_plugin(fields, doc).zip(doc.get(fields.config))
    {
        let config_fields = plugins.named(name).map(|plugin| plugin.config.fields).unwrap_or_default();
        warnings.extend(placeholders::of_record(config_fields, config, fields.config));
        warnings.extend(plugins.review(name, config));
        warnings.extend(condition::warnings(doc, plugins.facts(name)));
    }
    warnings.iter().map(|warning| shorten(warning).into()).collect()
}

/// Returns the `ConfigReview::advice` about a valid entity.
pub fn advice(entity: &Entity, plugins: &Plugins) -> Vec<String> {
    let Some(fields) = entity.kind().plugin_fields() else { return Vec::new() };
    let doc = entity.doc();
    match enabled_plugin(fields, &doc).zip(doc.get(fields.config)) {
        Some((name, Value::Object(config))) => plugins.advice(name, config),
        _ => Vec::new(),
    }
}

/// Returns the warnings about the secrets in a client's input that may be stored as a hash, in which `warnings` finds
/// nothing. They are a part of `Checked::input_warnings`.
pub fn input_warnings(kind: Kind, input: &Doc) -> Vec<String> {
    placeholders::warnings(kind, input)
        .filter(|_| kind.hash_secrets.is_some() || input.contains_key(HASH_KEY))
        .collect()
}

/// Returns a warning if a written entity cannot work with its parent, or with one of its children.
pub fn link_warning(entity: &Entity, draft: &Draft<'_>) -> Option<String> {
    let as_parent = LINK_NOTICES.iter().filter(|link| link.parent == entity.kind().name);
    let children = as_parent.filter_map(|link| Some(draft.children(Kind::named(link.child)?, link.field, entity.id())));
    let warning = |child: &Entity| parent_warning(child, |kind, id| draft.get(kind, id));
    warning(entity).or_else(|| children.flatten().find_map(|child| warning(&child)))
}

/// Returns a warning if an entity cannot work with its parent. `find` returns the entity with a kind and an id.
pub(super) fn parent_warning(child: &Entity, find: impl Fn(Kind, Uuid) -> Option<Arc<Entity>>) -> Option<String> {
    LINK_NOTICES
        .iter()
        .filter(|link| link.child == child.kind().name && link.markers.iter().any(|text| child.contains(text)))
        .find_map(|link| {
            let doc = child.doc();
            let parent = find(Kind::named(link.parent)?, check::uuid(doc.get(link.field)?.get("id")?)?)?;
            (link.applies)(&doc, &parent.doc()).then(|| link.text.to_owned())
        })
}

/// Whether `warnings` can return any for this kind. If not, the document need not be unpacked.
pub fn may_have_warnings(kind: Kind) -> bool {
    let is_of_plugin = kind.plugin.is_some() || kind.plugin_fields().is_some();
    kind.notices.is_some() || kind.tag_warnings.is_some() || is_of_plugin || kind.denies_access()
}

/// Returns the warnings with a fixed text about a valid entity.
pub fn notices(kind: Kind, doc: &Doc, plugins: &Plugins) -> Vec<&'static str> {
    let mut notices = plugins.declared(kind).notices.map(|notices| notices(doc)).unwrap_or_default();
    notices.extend(plugins.entity_notices(kind, doc));
    let Some(fields) = kind.plugin_fields() else { return notices };
    notices.extend(enabled_plugin(fields, doc).and_then(|name| plugins.without_effect(name)));
    let config = doc.get(fields.config).and_then(Value::as_object);
    if let Some((plugin, config)) = plugin_of(kind, doc, None, plugins).zip(config) {
        notices.extend(plugin.notices(config));
    }
    notices
}

/// Returns the name of the plugin if the entity is enabled.
fn enabled_plugin<'a>(fields: &PluginFields, doc: &'a Doc) -> Option<&'a str> {
    let is_enabled = doc.get(fields.enabled).and_then(Value::as_bool) != Some(false);
    doc.get(fields.name).and_then(Value::as_str).filter(|_| is_enabled)
}

/// Runs all steps of the module description. Without `draft`, the steps that need other entities are skipped.
fn validate_input(
    kind: Kind,
    mut input: Doc,
    intent: &Intent<'_>,
    draft: Option<&Draft<'_>>,
    plugins: &Plugins,
    now_s: i64,
) -> Result<Checked, Rejection> {
    let stored_kind = kind;
    let kind = plugins.declared(kind);
    if let Some(reason) = kind.unsupported {
        return Err(Rejection::Schema(Violations { entity: vec![reason.to_owned()], fields: Doc::new() }));
    }
    let (stored, updating) = match *intent {
        Intent::Insert | Intent::Document { .. } | Intent::Copy | Intent::Replace { .. } => (None, false),
        Intent::Update { stored } => (Some(stored), true),
    };
    let mut warnings = input_warnings(kind, &input);
    if kind.plugin_fields().is_some() {
        warnings.extend(condition::boolean_warning(&input));
    }
    let expiry = take_expiry(kind, &mut input, stored, intent, now_s)?;
    let hashing = take_key_hashing(kind, &mut input, intent, draft)?;
    let is_copy = matches!(intent, Intent::Copy);
    if !is_copy {
        input.remove(UPDATED_AT);
    }
    if let Some(disabled) = disable_missing_plugin(stored_kind, &input, intent, draft, plugins, now_s) {
        return Ok(disabled);
    }
    if let Some(fields) = kind.plugin_fields()
        && let Some(name) = input.get(fields.name).and_then(Value::as_str)
        && let Some(text) = plugins.absence(name).or_else(|| plugins.label_refusal(name))
    {
        return Err(Rejection::Schema(Violations::field(fields.name, text)));
    }
    let plugin = plugin_of(kind, &input, stored, plugins);
    let stored = stored.map(|stored| merge_base(kind, stored, plugin, plugins));
    let stored = stored.as_deref();
    let omitted_policy = plugin.and_then(|plugin| OmittedPolicy::find(kind, plugin.name, &input, stored, plugins));
    let program = plugin.and_then(|plugin| plugins.program(plugin.name));
    if let Some(program) = program {
        program.expand(&mut input).map_err(Rejection::Schema)?;
    }
    let bundled = plugin.filter(|_| program.is_none());
    let mut as_sent = SentValues::take(kind, bundled, plugins, &mut input).map_err(Rejection::Schema)?;
    stored.inspect(|stored| as_sent.inherit(stored, &input));
    shorthand::expand(kind, plugin, &mut input)
        .map_err(|fields| Rejection::Schema(Violations { entity: Vec::new(), fields }))?;
    if let Some(draft) = draft {
        foreign::resolve(kind, &mut input, draft)?;
    }
    if let Some(rewrite) = kind.rewrite
        && let Err(violations) = rewrite(&mut input, stored)
        && !matches!(intent, Intent::Document { .. } | Intent::Copy)
    {
        // In a document or a copy, the checks of the fields report the value, as in Kong.
        return Err(Rejection::Schema(violations));
    }
    set_id(&mut input, intent);
    if let Some(created_s) = draft.and_then(|draft| kept_creation(kind, &input, intent, draft)) {
        input.insert(CREATED_AT.to_owned(), created_s.into());
    }

    let schema = EffectiveSchema::of(kind, &input, stored, plugin).map_err(Rejection::Schema)?;
    let sent = (kind.cross_entity_check.is_some() || kind.hash_secrets.is_some()).then(|| input.clone());
    let (mut doc, mut violations) = validate::merge_and_check(&schema, input, stored, updating);
    if let Some(changed) = program.and_then(|program| program.check(&doc, updating, &mut violations))
        && violations.is_empty()
    {
        (doc, violations) = validate::merge_and_check(&schema, changed, None, updating);
    }
    if !violations.is_empty() {
        return Err(Rejection::Schema(violations));
    }
    if let Some(plugin) = plugin {
        condition::check(&doc, plugin, plugins.facts(plugin.name)).map_err(Rejection::Schema)?;
    }
    if let (Some(check), Some(sent), Some(draft)) = (kind.cross_entity_check, &sent, draft)
        && !is_copy
    {
        check(&ProposedWrite { sent, doc: &doc, updating, now_s }, draft).map_err(Rejection::Schema)?;
    }
    let updated_at = doc.get(UPDATED_AT).filter(|time| is_copy && !time.is_null()).cloned();
    if kind.has_hashable_key()
        && let Some(key @ Value::Null) = doc.get_mut("key")
    {
        *key = format!("{}{}", plugins.key_prefix(), random_secret()).into();
    }
    generate_values(kind.fields, &mut doc, now_s);
    if let Some(time) = updated_at {
        doc.insert(UPDATED_AT.to_owned(), time);
    }
    if let Some((fields, plugin)) = kind.plugin_fields().zip(plugin)
        && let Some(Value::Object(config)) = doc.get_mut(fields.config)
    {
        generate_values(plugin.config.fields, config, now_s);
    }
    if let Some(hash_secrets) = kind.hash_secrets
        && !matches!(intent, Intent::Document { hashes_secrets: false } | Intent::Copy)
    {
        hash_secrets(&mut doc, &|name| !updating || sent.as_ref().is_some_and(|sent| sent.contains_key(name)));
    }
    if plugin.is_some() {
        as_sent.store_in(&mut doc);
    }
    if let Some(end) = expiry {
        doc.insert(EXPIRES_AT.to_owned(), end.into());
    }
    warnings.extend(omitted_policy.and_then(|omitted| omitted.warning(&doc)));
    let clear_key = hashing.and_then(|hashing| hashing.apply(&mut doc));
    let id = doc.get("id").and_then(check::uuid).ok_or(Rejection::InvalidPrimaryKey)?;
    let entity = Entity::from_doc(stored_kind, &doc).filter(|entity| entity.id() == id);
    // Peers validate the stored document again, and must not reject it.
    debug_assert_eq!(entity.as_ref().map_or(Ok(()), |entity| recheck(entity, plugins)), Ok(()));
    let entity = entity.ok_or(Rejection::InvalidPrimaryKey)?;
    if let (Some(sent), Some(draft)) = (&sent, draft)
        && plugin.is_some()
    {
        warnings.extend(review_condition(&entity, sent, intent, draft)?);
    }
    Ok(Checked::new(entity).with_input_details(clear_key, warnings))
}

/// Checks the condition of a plugin against the stored entities. Returns a warning if a PUT has omitted it.
fn review_condition(
    plugin: &Entity,
    sent: &Doc,
    intent: &Intent<'_>,
    draft: &Draft<'_>,
) -> Result<Option<String>, Rejection> {
    // The other fields stay editable after the route has become a stream route.
    if [CONDITION, "route", "service"].iter().any(|field| sent.contains_key(*field)) {
        condition::check_scope(plugin, &|kind, id| draft.get(kind, id)).map_err(Rejection::Schema)?;
    }

    let Intent::Replace { .. } = intent else { return Ok(None) };
    Ok(draft.get(plugin.kind(), plugin.id()).and_then(|before| condition::omission_warning(&before, plugin)))
}

/// Returns the `created_at` that a PUT without one keeps, because billing periods follow it.
fn kept_creation(kind: Kind, input: &Doc, intent: &Intent<'_>, draft: &Draft<'_>) -> Option<i64> {
    let Intent::Replace { id: Some(id) } = intent else { return None };
    if kind != ANCHORED || input.get(CREATED_AT).is_some_and(|time| !time.is_null()) {
        return None;
    }
    draft.get(kind, *id)?.created_s().filter(|_| draft.has_anchored_plan())
}

/// Removes the members that are no fields from the input of an API key. `None` for other kinds.
fn take_key_hashing(
    kind: Kind,
    input: &mut Doc,
    intent: &Intent<'_>,
    draft: Option<&Draft<'_>>,
) -> Result<Option<KeyHashing>, Rejection> {
    if !kind.has_hashable_key() {
        return Ok(None);
    }
    let existing = match *intent {
        Intent::Update { stored } => Some(stored.clone()),
        Intent::Replace { id: Some(id) } => draft.and_then(|draft| draft.get(kind, id)).map(|entity| entity.doc()),
        Intent::Replace { id: None } | Intent::Insert | Intent::Document { .. } | Intent::Copy => None,
    };
    let patched = existing.as_ref().filter(|_| matches!(intent, Intent::Update { .. }));
    key_name::move_to_tags(input, patched).map_err(Rejection::Schema)?;
    KeyHashing::take(input, existing.as_ref()).map(Some)
}

/// Returns the stored instance of a plugin that this node lacks, disabled, if that is all that a PATCH or PUT changes.
/// Other changes cannot be validated without the plugin's schema.
fn disable_missing_plugin(
    kind: Kind,
    input: &Doc,
    intent: &Intent<'_>,
    draft: Option<&Draft<'_>>,
    plugins: &Plugins,
    now_s: i64,
) -> Option<Checked> {
    let fields = kind.plugin_fields().filter(|fields| input.get(fields.enabled) == Some(&Value::Bool(false)))?;
    let mut doc = match intent {
        Intent::Update { stored } => (*stored).clone(),
        Intent::Replace { id: Some(id) } => draft?.get(kind, *id)?.doc(),
        Intent::Replace { id: None } | Intent::Insert | Intent::Document { .. } | Intent::Copy => return None,
    };
    doc.insert(fields.enabled.to_owned(), false.into());
    let shown = as_sent::restored(doc.clone());
    let is_kept = |(name, value): (&String, &Value)| shown.get(name).unwrap_or(&Value::Null) == value;
    if plugin_of(kind, &doc, None, plugins).is_some() || !input.iter().all(is_kept) {
        return None;
    }
    generate_values(kind.fields, &mut doc, now_s);
    Entity::from_doc(kind, &doc).map(Checked::new)
}

/// Replaces an `id` in the input by the id of the entity that the request path addresses. In Kong the `id` in the body
/// of a PATCH wins, so that the request changes another entity.
fn set_id(input: &mut Doc, intent: &Intent<'_>) {
    match intent {
        Intent::Insert | Intent::Document { .. } | Intent::Copy | Intent::Replace { id: None } => {}
        Intent::Replace { id: Some(id) } => {
            input.insert("id".to_owned(), id.to_string().into());
        }
        Intent::Update { .. } => {
            input.remove("id");
        }
    }
}

/// Returns the document that a PATCH is merged into: the stored one, but without `config` when the PATCH names another
/// plugin. Kong merges the configurations of both plugins, and then rejects the old plugin's fields.
fn merge_base<'a>(kind: Kind, stored: &'a Doc, plugin: Option<&PluginDeclaration>, plugins: &Plugins) -> Cow<'a, Doc> {
    match kind.plugin_fields().zip(plugin) {
        Some((fields, plugin)) if plugin_of(kind, stored, None, plugins).is_none_or(|it| it.name != plugin.name) => {
            let mut stored = stored.clone();
            stored.shift_remove(fields.config);
            Cow::Owned(stored)
        }
        _ => Cow::Borrowed(stored),
    }
}

/// Removes `ttl` from the input and returns the time, in Unix seconds, at which the entity expires. Without `ttl` in the
/// input the stored time remains. `None`: the entity does not expire.
fn take_expiry(
    kind: Kind,
    input: &mut Doc,
    stored: Option<&Doc>,
    intent: &Intent<'_>,
    now_s: i64,
) -> Result<Option<i64>, Rejection> {
    if !kind.ttl {
        return Ok(None);
    }
    let Some(ttl) = input.remove(TTL) else { return Ok(stored.and_then(expires_at)) };
    let max = if matches!(intent, Intent::Document { .. }) { TIME_MAX_S } else { TTL_MAX_S };
    match check::integer(&ttl) {
        _ if ttl.is_null() => Ok(None),
        Some(0) if matches!(intent, Intent::Document { hashes_secrets: false }) => Ok(Some(now_s - 1)),
        Some(0) => Ok(None),
        Some(ttl @ 1..=TTL_MAX_S) if !matches!(intent, Intent::Document { hashes_secrets: true }) => {
            Ok(Some(now_s.saturating_add(ttl)))
        }
        Some(time) if (0..=max).contains(&time) => Ok(Some(time)),
        // Kong responds with an internal error when the value is not a number.
        _ => Err(Rejection::InvalidOptions(vec![(TTL, format!("must be an integer between 0 and {max}"))])),
    }
}

/// Returns the declaration of the plugin that an entity of the kind `plugins` names.
fn plugin_of(kind: Kind, doc: &Doc, stored: Option<&Doc>, plugins: &Plugins) -> Option<&'static PluginDeclaration> {
    let name = kind.plugin_fields()?.name;
    plugins.named(doc.get(name).or_else(|| stored?.get(name))?.as_str()?)
}

#[cfg(test)]
mod tests;
