//! The option `secret` with the value null, which stands for a random secret of each process, as in Kong.

use std::sync::LazyLock;

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;
use tidegate_entity::write::random_secret;

const WITHOUT_SECRET: &str =
    "secret is null, so a session is valid only on the node that began it, and until that restarts: set secret";

/// Not the option's default, which other configs have too and show to their readers.
static OF_PROCESS: LazyLock<String> = LazyLock::new(random_secret);

/// Warns about a config without a secret.
#[derive(Debug)]
pub struct SessionReview;

impl ConfigReview for SessionReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        let lacks_secret = plugin == "session" && config.get("secret").is_none_or(Value::is_null);
        Vec::from_iter(lacks_secret.then(|| WITHOUT_SECRET.to_owned()))
    }
}

pub(super) fn or_random(secret: Option<&str>) -> Result<&str, &'static str> {
    match secret {
        Some("") => Err("the option secret is empty: set it to a random text"),
        Some(secret) => Ok(secret),
        None => Ok(OF_PROCESS.as_str()),
    }
}
