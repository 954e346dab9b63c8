//! The running rollout, as the answers about other subjects name it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct RolloutNotice {
    /// The name of the rollout; null if the token does not see it.
    pub name: Option<String>,
    /// Which clients get its changes, and how to abort it.
    pub message: String,
}
