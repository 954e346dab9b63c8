//! The kind `consumers`: users or applications that authenticate against services.

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::{Declaration, DocumentRule, Field, KindEndpoint, OnKeyConflict};
use crate::kinds::{billing_tags, setting_tags};

pub static DECLARATION: Declaration = Declaration {
    name: "consumers",
    path: Some("consumers"),
    nested_path: "consumers",
    endpoint_key: Some("username"),
    lookup: &["custom_id"],
    fields: &[
        ID,
        CREATED_AT,
        UPDATED_AT,
        Field::string("username").unique(),
        Field::string("custom_id").unique(),
        TAGS,
    ],
    rules: &[DocumentRule::AtLeastOneOf(&["custom_id", "username"])],
    on_key_conflict: OnKeyConflict::ClearKey,
    endpoints: &[
        KindEndpoint {
            path: &["*", "consumer_groups"],
            methods: "DELETE, GET, HEAD, OPTIONS, POST",
            name: "groups-of-consumer",
            tag_of: None,
        },
        KindEndpoint {
            path: &["*", "consumer_groups", "*"],
            methods: "DELETE, GET, HEAD, OPTIONS",
            name: "group-of-consumer",
            tag_of: None,
        },
    ],
    notices: Some(|consumer| Vec::from_iter(billing_tags::billing_day_notice(consumer))),
    tag_warnings: Some(|consumer| setting_tags::misspelt(consumer, "consumers")),
    ..Declaration::EMPTY
};

/// The fields of a consumer that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Consumer {
    pub id: uuid::Uuid,
    pub username: Option<String>,
    pub custom_id: Option<String>,
}
