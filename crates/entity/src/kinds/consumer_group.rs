//! The kind `consumer_groups`: groups of consumers to which plugins can be limited. Kong has them in its Enterprise
//! edition only.

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::{Declaration, Field, KindEndpoint, LinkedList, OnKeyConflict};

/// The endpoints below respond with the `ETag` of the consumer group in the path.
const GROUP: Option<&str> = Some("consumer_groups");

pub static DECLARATION: Declaration = Declaration {
    name: "consumer_groups",
    path: Some("consumer_groups"),
    nested_path: "consumer_groups",
    endpoint_key: Some("name"),
    fields: &[ID, CREATED_AT, UPDATED_AT, Field::string("name").required().unique(), TAGS],
    on_key_conflict: OnKeyConflict::ClearKey,
    linked: Some(LinkedList {
        links: "consumer_group_consumers",
        owner_field: "consumer_group",
        member: "consumers",
        member_field: "consumer",
    }),
    endpoints: &[
        // GET also returns the consumers of the group.
        KindEndpoint {
            path: &["*"],
            methods: "DELETE, GET, HEAD, OPTIONS, PATCH, PUT",
            name: "consumer-group",
            tag_of: GROUP,
        },
        KindEndpoint {
            path: &["*", "consumers"],
            methods: "DELETE, GET, HEAD, OPTIONS, POST",
            name: "group-members",
            tag_of: GROUP,
        },
        KindEndpoint {
            path: &["*", "consumers", "*"],
            methods: "DELETE, GET, HEAD, OPTIONS",
            name: "group-member",
            tag_of: GROUP,
        },
    ],
    ..Declaration::EMPTY
};

/// The fields of a consumer group that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct ConsumerGroup {
    pub id: uuid::Uuid,
    pub name: Option<String>,
}
