//! The response to `POST /config`: all entities as `{"KIND":{"ID":{…},…},…}`.
//!
//! The text takes more memory than the entities themselves. So a long one is created part by part while it is sent, and
//! once before that to find its length.

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::header::CONTENT_LENGTH;
use serde_json::Value;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_base::pace;
use tidegate_entity::Entity;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::write::present_for_export;

/// Number of entities in one part of the text.
const PART_ENTITIES: usize = 1_000;

/// The entities of a response, grouped by kind.
struct ListedEntities {
    entities: Vec<Arc<Entity>>,
    plugins: Plugins,
}

/// Returns the response with status 201. `entities` must be grouped by kind. Call this on a background thread.
pub(super) fn created(entities: Vec<Arc<Entity>>, plugins: &Plugins) -> Reply {
    let parts = entities.len().div_ceil(PART_ENTITIES);
    let listed = Arc::new(ListedEntities { entities, plugins: plugins.clone() });
    match parts {
        0 => return reply::created("{}".to_owned()),
        1 => return reply::created(listed.part(0)),
        _ => {}
    }
    let len: usize = (0..parts).map(|number| listed.part(number).len()).sum();
    let texts = stream::iter(0..parts).then(move |number| {
        let listed = Arc::clone(&listed);
        // After a panic, the body is too short for its length, and the client notices the failure.
        async move { Bytes::from(pace::run_in_background(move || listed.part(number)).await.unwrap_or_default()) }
    });
    let mut reply = reply::created(String::new());
    reply.headers_mut().insert(CONTENT_LENGTH, len.into());
    reply.extensions_mut().insert(ReplyStream::new(texts.boxed()));
    reply
}

impl ListedEntities {
    fn part(&self, number: usize) -> String {
        let mut json = String::new();
        for (at, entity) in self.entities.iter().enumerate().skip(number * PART_ENTITIES).take(PART_ENTITIES) {
            pace::yield_point();
            let kind = entity.kind();
            let _ = match at.checked_sub(1).map(|before| self.entities[before].kind()) {
                None => write!(json, "{{\"{kind}\":{{"),
                Some(previous) if previous != kind => write!(json, "}},\"{kind}\":{{"),
                Some(_) => write!(json, ","),
            };
            let doc = Value::Object(present_for_export(kind, entity.doc(), &self.plugins));
            let _ = write!(json, "\"{}\":{doc}", entity.id());
            if at + 1 == self.entities.len() {
                json.push_str("}}");
            }
        }
        json
    }
}

#[cfg(test)]
mod tests {
    use tidegate_entity::Kind;
    use tidegate_plugins::bundled;
    use uuid::Uuid;

    use super::*;

    #[tokio::test]
    async fn a_response_in_parts_is_one_document_of_the_stated_length() {
        let entity = |number: usize| {
            let kind = if number < PART_ENTITIES { Kind::SERVICES } else { Kind::CONSUMERS };
            Arc::new(Entity::from_text(kind, &format!(r#"{{"id":"{}"}}"#, Uuid::from_u128(number as u128))).unwrap())
        };
        let reply = created((0..=2 * PART_ENTITIES).map(entity).collect(), &bundled::declarations());
        let parts: Vec<Bytes> = reply.extensions().get::<ReplyStream>().unwrap().take().unwrap().collect().await;
        let text = parts.concat();
        assert_eq!(reply.headers()[CONTENT_LENGTH], text.len().to_string());
        let document: Value = serde_json::from_slice(&text).unwrap();
        let counts = ["services", "consumers"].map(|kind| document[kind].as_object().unwrap().len());
        assert_eq!(counts, [PART_ENTITIES, PART_ENTITIES + 1]);
    }
}
