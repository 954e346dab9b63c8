//! Finds the consumer that an argument names: by its id, its username or its `custom_id`.

use http::StatusCode;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::syntax::excerpt::shorten;
use uuid::Uuid;

/// A name that is the username of one consumer, and the `custom_id` of another.
#[derive(Debug)]
pub(crate) struct AmbiguousName(String);

/// As for erasures, an id takes precedence, and a name may have the form of an id.
pub(crate) fn find(draft: &Draft<'_>, key: &str) -> Result<Option<Uuid>, AmbiguousName> {
    if let Some(consumer) = key.parse().ok().and_then(|id| draft.get(Kind::CONSUMERS, id)) {
        return Ok(Some(consumer.id()));
    }
    match ["username", "custom_id"].map(|field| draft.by_key(Kind::CONSUMERS, field, key).map(|it| it.id())) {
        [Some(one), Some(other)] if one != other => Err(AmbiguousName(key.to_owned())),
        [by_username, by_custom_id] => Ok(by_username.or(by_custom_id)),
    }
}

impl AmbiguousName {
    pub(crate) fn reply(self) -> Reply {
        let message = format!(
            "consumer: '{}' is the username of one consumer and the custom_id of another: name one by its id",
            shorten(&self.0)
        );
        reply::message(StatusCode::CONFLICT, &message)
    }
}
