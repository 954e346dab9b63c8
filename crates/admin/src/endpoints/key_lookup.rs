//! `POST /api-keys/lookup`: whose key a text is. The key is in the body, so that no URL and no log has it.

use http::StatusCode;
use serde_json::Value;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed;
use tidegate_core::traffic::key_uses::KEY_USES;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kinds::credentials::keyauth_credential::KeyauthCredential;
use tidegate_entity::stored::api_key::{hint_of, name_of};
use tidegate_entity::{Doc, Entity, Kind};

use crate::answers::keys::KeySummary;
use crate::answers::shared::NamedEntity;
use crate::entities::EntityApi;

const KEYS: Kind = Kind::KEYAUTH_CREDENTIALS;

pub(super) fn respond(entities: EntityApi<'_>, body: &Doc) -> Reply {
    let Some(key) = body.get("key").and_then(Value::as_str).filter(|key| !key.is_empty()) else {
        return reply::bad_request("key: required: send the API key in the body");
    };
    if !entities.caller.sees_secrets(KEYS) {
        let text = "this token may not look up keys by their secret: that needs the role consumers, write or admin";
        return reply::message(StatusCode::FORBIDDEN, text);
    }

    let found = entities.ledger.read(|catalog| {
        let with_expired = Draft::new(catalog, 0);
        let entity = with_expired.by_key(KEYS, "key", key).filter(|it| entities.caller.sees(it, &with_expired))?;
        summary(&entity, &with_expired, entities.now_s)
    });
    let unknown =
        "no consumer has this key: it is incomplete, was never issued here, was revoked, or has expired some time ago";
    let hidden =
        if entities.caller.identity.scope().is_some() { "; or it is outside the scope of the token" } else { "" };
    found.map_or_else(|| reply::message(StatusCode::NOT_FOUND, &format!("{unknown}{hidden}")), typed::ok)
}

pub(super) fn summary(key: &Entity, draft: &Draft<'_>, now_s: i64) -> Option<KeySummary> {
    let KeyauthCredential { id, consumer, expires_at, .. } = key.read().ok()?;
    let owner = draft.get(Kind::CONSUMERS, consumer.id)?;
    let owner_name = owner.text_member("username").or_else(|| owner.text_member("custom_id"));
    Some(KeySummary {
        id,
        name: name_of(key),
        key_hint: hint_of(key),
        consumer: NamedEntity { id: consumer.id, name: owner_name.map(String::from) },
        tags: key.tags(),
        last_used_at: KEY_USES.last_use_s(id),
        expires_at: expires_at.map(i64::unsigned_abs),
        expired: expires_at.is_some_and(|end_s| end_s <= now_s),
    })
}
