//! The reads and writes from which `db.lua` builds `kong.db`. The first argument of each is the name of a kind.

use std::sync::Arc;

use mlua::{IntoLuaMulti, Lua, Table, Value};
use serde_json::json;
use tidegate_base::clock::unix_s;
use tidegate_core::plugin::entry::WORKSPACE;
use tidegate_core::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
use tidegate_entity::catalog::{Catalog, ListFilter, TagFilter};
use tidegate_entity::declare::rules::is_reference;
use tidegate_entity::declare::{Field, FieldType};
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::credentials::keyauth_credential::key_of;
use tidegate_entity::stored::checked::expired;
use tidegate_entity::syntax::key_hash::{hash, is_stored_form};
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::present;
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, nil_and, nothing, one};
use crate::engine::current::{check_may_wait, phase, tools, with_request};
use crate::engine::host_function::{HostFunction, Wait, plain, waiting};
use crate::node::mirror;
use crate::pdk::json::{NullMembers, from_doc, from_json, to_json};
use crate::shared::values::node;

/// Number of entities in a page by default, and at most, as in Kong.
const PAGE_SIZE: f64 = 1_000.0;
const PAGE_SIZE_MAX: f64 = 50_000.0;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.db.schema", |lua, arguments| one(lua, kind(arguments).ok().map(|it| schema(lua, it)).transpose()?)),
    plain("internal.db.workspace", |lua, _| one(lua, WORKSPACE.to_string())),
    plain("internal.db.follow_changes", follow_changes),
    plain("internal.db.select", select),
    plain("internal.db.select_by", select_by),
    plain("internal.db.select_by_cache_key", select_by_cache_key),
    plain("internal.db.page", page),
    // Takes a unique field and its value.
    plain("internal.db.not_found", |lua, arguments| {
        let key = Doc::from_iter([(arguments.text(0, "field")?, arguments.text(1, "value")?.into())]);
        rejected(lua, &Rejection::NotFound { key })
    }),
    waiting("internal.db.write", write),
];

/// Returns the members of a schema that plugins read.
pub(super) fn schema(lua: &Lua, kind: Kind) -> LuaResult<Value> {
    let field = |field: &Field| {
        let described = match field.field_type {
            FieldType::Foreign { kind, .. } => json!({"type": "foreign", "reference": kind}),
            _ => json!({"unique": field.unique, "required": field.required}),
        };
        (field.name.to_owned(), described)
    };
    let schema = json!({
        "name": kind.name,
        "primary_key": ["id"],
        "cache_key": (!kind.cache_key.is_empty()).then_some(kind.cache_key),
        "endpoint_key": kind.endpoint_key,
        "ttl": kind.ttl,
        "fields": kind.fields.iter().map(field).collect::<Doc>(),
    });
    from_json(lua, &schema, NullMembers::Drop)
}

/// Returns a stored document as Lua code gets it.
pub(super) fn row(lua: &Lua, kind: Kind, doc: Doc, nulls: NullMembers) -> LuaResult<Table> {
    from_doc(lua, &present(kind, doc, &Plugins::default(), unix_s()), nulls)
}

fn follow_changes(lua: &Lua, _: &LuaArguments) -> LuaResult {
    node(lua).use_entities();
    nothing()
}

/// Takes the options and an id.
fn select(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let Some(id) = id(arguments.value(2)) else { return rejected(lua, &Rejection::InvalidPrimaryKey) };
    select_one(lua, arguments, None, |catalog, kind| catalog.get(kind, id).cloned())
}

/// Takes the options, a unique field and its value.
fn select_by(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let field = arguments.text(2, "field")?;
    let value = arguments.value(3).as_string().ok_or_else(|| failure(format!("{field} must be a string")))?.to_str();
    let value = value.as_deref().ok();
    select_one(lua, arguments, value, |catalog, kind| catalog.by_key(kind, &field, value?).cloned())
}

/// Takes the options and a key.
fn select_by_cache_key(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let key = String::from_utf8(arguments.bytes(2, "cache_key")?);
    let key = key.as_deref().ok();
    select_one(lua, arguments, key, |catalog, kind| mirror::by_cache_key(catalog, kind, key?).cloned())
}

/// `searched` is the text by which `find` searches, unless that is an id.
fn select_one(
    lua: &Lua,
    arguments: &LuaArguments,
    searched: Option<&str>,
    find: impl FnOnce(&Catalog, Kind) -> Option<Arc<Entity>>,
) -> LuaResult {
    let kind = kind(arguments)?;
    let nulls = nulls(arguments)?;
    let doc = node(lua).read_entities(|catalog| find(catalog, kind)).and_then(|entity| unexpired(&entity));
    let api_key = doc.as_ref().filter(|_| kind == Kind::KEYAUTH_CREDENTIALS).and_then(key_of);
    match searched.zip(api_key) {
        // Code would cache the result under the clear key, and no change of the entity could remove it from there.
        Some((_, key)) if is_stored_form(key) => {
            return Err(failure("the API key is stored as a hash: kong.db selects it only by its id".to_owned()));
        }
        // The catalog also finds a clear key by its hash, which must not authenticate a client.
        Some((searched, key)) if searched.contains(&hash(key)) => return one(lua, Value::Nil),
        // Nor must the text of a reference.
        Some((_, key)) if is_reference(key.as_bytes()) => return one(lua, Value::Nil),
        _ => {}
    }
    one(lua, doc.map(|doc| row(lua, kind, doc, nulls)).transpose()?)
}

/// Takes the options, the size and the offset; then a foreign key and an id, to list only the entities that refer to it.
fn page(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let kind = kind(arguments)?;
    let nulls = nulls(arguments)?;
    let size = if arguments.value(2).is_nil() { PAGE_SIZE } else { arguments.number(2, "size")? };
    if size.fract() != 0.0 || !(1.0..=PAGE_SIZE_MAX).contains(&size) {
        let message = format!("size must be an integer between 1 and {PAGE_SIZE_MAX}");
        return rejected(lua, &Rejection::InvalidSize { message });
    }
    let after = id(arguments.value(3));
    if after.is_none() && !arguments.value(3).is_nil() {
        let why = "it is not the result of an earlier page".to_owned();
        return rejected(lua, &Rejection::InvalidOffset { offset: arguments.text(3, "offset")?, why });
    }
    let field = arguments.text(4, "field").ok().and_then(|name| kind.field(&name));
    let parent = match (field, id(arguments.value(5))) {
        (Some(_), None) => return rejected(lua, &Rejection::InvalidPrimaryKey),
        (field, id) => field.map(|field| field.name).zip(id),
    };
    let filter = ListFilter { parent, tags: tags(arguments)? };
    let page = node(lua).read_entities(|catalog| {
        catalog.unexpired_page(kind, &filter, after, size as usize, tidegate_base::clock::unix_s())
    });
    let docs = page.entities.iter().map(|entity| entity.doc());
    let rows = lua.create_table()?;
    for doc in docs {
        rows.raw_push(row(lua, kind, doc, nulls)?)?;
    }
    (rows, Value::Nil, Value::Nil, page.next.map(|id| id.to_string())).into_lua_multi(lua)
}

/// Takes the options, an id, an entity, and true if that has only the changes. Without the id it inserts, and without
/// the entity it deletes.
fn write(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let kind = kind(arguments)?;
    let nulls = nulls(arguments)?;
    let writer = writer(lua);
    let mut doc = match to_json(arguments.value(3))? {
        serde_json::Value::Null => None,
        serde_json::Value::Object(doc) => Some(doc),
        _ => return Err(failure("entity must be a table with named fields")),
    };
    if let (Some(doc), Some(ttl_s)) = (&mut doc, option::<i64>(arguments, "ttl")?) {
        doc.insert("ttl".to_owned(), ttl_s.into());
    }
    if check_may_wait().is_err() {
        return Err(failure(format!("kong.db cannot write in the phase {}: use ngx.timer.at", phase().name())));
    }
    let lua = lua.clone();
    let has_id = !arguments.value(2).is_nil();
    let id = id(arguments.value(2));
    let is_update = *arguments.value(4) == Value::Boolean(true);
    Wait::until(async move {
        let written = match (id, doc) {
            (None, Some(doc)) if !has_id => writer.insert(kind, doc).await.map(Some),
            (Some(id), Some(doc)) if is_update => writer.update(kind, id, doc).await.map(Some),
            (Some(id), Some(doc)) => writer.replace(kind, id, doc).await.map(Some),
            (Some(id), None) => writer.delete(kind, id).await.map(|_| None),
            (None, _) => Err(EntityWriteError::Rejected(Rejection::InvalidPrimaryKey)),
        };
        match written {
            Ok(Some(doc)) => one(&lua, from_doc(&lua, &doc, nulls)?),
            Ok(None) => one(&lua, true),
            Err(EntityWriteError::Rejected(rejection)) => rejected(&lua, &rejection),
            Err(error @ EntityWriteError::Unavailable(_)) => nil_and(&lua, &error.to_string()),
        }
    })
}

/// Returns the writer for the running code. That of `api.lua` writes in the name of the Admin API's caller.
fn writer(lua: &Lua) -> Arc<dyn EntityWriter> {
    let of_node = Arc::clone(&tools(lua).entity_writer);
    let of_caller = with_request(|call| of_node.on_behalf_of(call?.exchange.extensions.find::<HistoryAuthor>()?));
    of_caller.unwrap_or(of_node)
}

/// Returns nil, the message, and Kong's table of the error.
fn rejected(lua: &Lua, rejection: &Rejection) -> LuaResult {
    (Value::Nil, rejection.message(), from_doc(lua, &rejection.body(), NullMembers::Drop)?).into_lua_multi(lua)
}

fn unexpired(entity: &Entity) -> Option<Doc> {
    Some(entity.doc()).filter(|doc| !expired(entity.kind(), doc, unix_s()))
}

fn kind(arguments: &LuaArguments) -> LuaResult<Kind> {
    let name = arguments.text(0, "kind")?;
    mirror::kinds().find(|kind| kind.name == name).ok_or_else(|| failure(format!("there is no kind {name}")))
}

fn id(value: &Value) -> Option<Uuid> {
    value.as_string()?.to_str().ok()?.parse().ok()
}

/// Returns a member of the options, which are the second argument.
fn option<T: mlua::FromLua>(arguments: &LuaArguments, name: &str) -> LuaResult<Option<T>> {
    if arguments.value(1).is_nil() { Ok(None) } else { arguments.table(1, "options")?.get(name) }
}

fn nulls(arguments: &LuaArguments) -> LuaResult<NullMembers> {
    Ok(if option(arguments, "nulls")? == Some(true) { NullMembers::Keep } else { NullMembers::Drop })
}

fn tags(arguments: &LuaArguments) -> LuaResult<Option<TagFilter>> {
    let is_any = option::<String>(arguments, "tags_cond")?.as_deref() == Some("or");
    Ok(option(arguments, "tags")?.map(if is_any { TagFilter::Any } else { TagFilter::All }))
}
