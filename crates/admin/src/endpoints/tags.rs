//! `/tags`: read-only lists of the tags of all entities.

use serde_json::{Value, json};
use tidegate_admin_http::query::{encode_offset, is_utf8, link};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_entity::Kind;
use tidegate_entity::declare::check;
use tidegate_entity::declare::violations::Violations;
use tidegate_entity::validate::rejection::Rejection;
use uuid::Uuid;

use crate::entities::{AdminRequest, EntityApi, list};

/// A tag, and the kind and id of an entity that has it.
type Row = (String, Kind, Uuid);

/// Lists all pairs of a tag and an entity that has it, or only those with the tag `tag`.
pub(crate) fn list(entities: &EntityApi<'_>, tag: Option<&str>, request: &AdminRequest<'_>) -> Reply {
    let (size, after) = match position_and_size(tag, request) {
        Ok(page) => page,
        Err(rejection) => return reply::rejected(rejection),
    };
    let position = after.as_ref().map(|(tag, kind, id)| (tag.as_str(), *kind, *id));
    let mut rows = entities.read(|draft| draft.tagged(tag, position, size + 1));
    let more = rows.len() > size;
    rows.truncate(size);
    let next = rows.last().filter(|_| more).map(|last| {
        let offset = encode_offset(&(&last.0, last.1.name, last.2));
        let size = request.query.first("size").filter(|_| tag.is_none());
        let next = link(request.path, &[("offset", Some(&offset)), ("size", size)]);
        (offset, next)
    });
    reply::page(rows.iter().map(show).collect(), next)
}

/// Returns the response to a POST. As in Kong, it is a schema violation.
pub(crate) fn refuse_write() -> Reply {
    let text = "does not support insert/upsert/update/delete operations";
    reply::rejected(Rejection::Schema(Violations::field("tags", text)))
}

/// Returns the size of the requested page and the row after which it begins, `None` for the first page.
fn position_and_size(tag: Option<&str>, request: &AdminRequest<'_>) -> Result<(usize, Option<Row>), Rejection> {
    if let Some(tag) = tag {
        if !is_utf8(request.path) {
            let message = format!("invalid tag '{tag}': expected printable ascii or valid utf-8 sequences");
            return Err(Rejection::InvalidKey { field: "tag", message });
        }
        check_tag(tag)?;
    }
    let size = request.query.size()?;
    let Some((tag, kind, id)) = request.query.offset::<(String, String, Uuid)>()? else { return Ok((size, None)) };
    let kind = Kind::named(&kind).ok_or_else(|| Rejection::InvalidOffset {
        offset: request.query.first("offset").unwrap_or_default().to_owned(),
        why: "bad json encoding".to_owned(),
    })?;
    Ok((size, Some((tag, kind, id))))
}

fn check_tag(tag: &str) -> Result<(), Rejection> {
    let Some(field) = Kind::all().iter().find_map(|kind| list::tag_field(*kind)) else { return Ok(()) };
    check::all(field, &Value::from(tag)).map_err(|message| Rejection::InvalidKey { field: "tag", message })
}

fn show((tag, kind, id): &Row) -> Value {
    json!({ "entity_name": kind.name, "entity_id": id, "tag": tag })
}
