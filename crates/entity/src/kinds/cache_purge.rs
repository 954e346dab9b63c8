//! The kind `cache_purges`: requests to remove stored responses of the plugin `proxy-cache`, for the nodes that
//! do not get the call between nodes.
//!
//! Kong has no such entity; it announces purges in its table `cluster_events`. The Admin API has no endpoint for the
//! kind. Entities expire after `TTL_S`. By then, every reachable node has removed the responses.

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Declaration, Field};

/// Number of seconds for which a purge is stored. Kong stores its events equally long.
pub const TTL_S: i64 = 3_600;

pub static DECLARATION: Declaration = Declaration {
    name: "cache_purges",
    fields: &[
        ID,
        CREATED_AT,
        // Key of the stored response as 64 hexadecimal digits, or a URL or prefix as JSON. Null removes all responses.
        Field::string("key"),
    ],
    ttl: true,
    exported: false,
    ..Declaration::EMPTY
};
