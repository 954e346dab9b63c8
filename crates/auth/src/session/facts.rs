//! What the console, the review and scoped tokens know about `session`.

use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::facts::{NAMES_CONSUMER, identity_headers_and};
use crate::session::property::SessionProperty;

/// The facts about `session`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "cookies login logout remember browser",
    main_fields: &[
        "secret",
        "storage",
        "cookie_name",
        "cookie_secure",
        "idling_timeout",
        "rolling_timeout",
        "absolute_timeout",
    ],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: true,
    forwarding: Some(Forwarding {
        removed_headers: |config| identity_headers_and(SessionProperty::header_names(config.list("request_headers"))),
        ..NAMES_CONSUMER
    }),
    protection: None,
    counting: None,
};
