//! A purge as the field `key` of an entity of `cache_purges`.

use serde_json::Value;
use tidegate_proto::call::messages::CachePurge;

use crate::plugin::tools::response_cache::key::CacheKey;

pub fn write(purge: &CachePurge) -> Value {
    match purge {
        CachePurge::All => Value::Null,
        CachePurge::Key(key) => CacheKey::from(*key).to_hex().into(),
        other => serde_json::to_string(other).ok().into(),
    }
}

/// A form that this release does not know removes everything.
pub fn read(field: Option<&Value>) -> CachePurge {
    let Some(text) = field.and_then(Value::as_str) else { return CachePurge::All };
    match CacheKey::parse(text) {
        Some(key) => CachePurge::Key(key.into()),
        None => serde_json::from_str(text).unwrap_or(CachePurge::All),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tidegate_proto::call::messages::{OfRoutes, UrlPattern, UrlRange};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn stored_samples_keep_their_meaning() {
        let pattern = |host: Option<&str>| UrlPattern { host: host.map(Into::into), path: "/a".into() };
        let query = UrlRange { url: pattern(None), is_prefix: true };
        let of_routes = concat!(
            r#"{"of_routes":{"routes":["00000000-0000-0000-0000-000000000001"],"#,
            r#""query":{"url":{"host":null,"path":"/a"},"is_prefix":true}}}"#
        );
        for (sample, purge) in [
            (json!(null), CachePurge::All),
            (json!("0a".repeat(32)), CachePurge::Key([10; 32])),
            (json!(r#"{"url":{"host":"a.test","path":"/a"}}"#), CachePurge::Url(pattern(Some("a.test")))),
            (json!(r#"{"prefix":{"host":null,"path":"/a"}}"#), CachePurge::Prefix(pattern(None))),
            (json!(of_routes), CachePurge::OfRoutes(OfRoutes { routes: [Uuid::from_u128(1)].into(), query })),
        ] {
            assert_eq!(read(Some(&sample)), purge);
            assert_eq!(write(&purge), sample);
        }
        assert_eq!(read(Some(&json!(r#"{"later":1}"#))), CachePurge::All);
    }
}
