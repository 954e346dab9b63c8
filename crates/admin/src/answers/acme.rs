//! The answer to `GET /acme/names`.

use schemars::JsonSchema;
use serde::Serialize;
use tidegate_snapshot::acme::NameState;

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct AcmeNames {
    /// The names in alphabetical order.
    pub data: Vec<AcmeName>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct AcmeName {
    /// The domain name.
    pub host: String,
    /// `own_certificate`: an SNI of yours serves the name. `not_renewed`: the config no longer asks for it.
    #[schemars(with = "String", extend("enum" = ["valid", "waiting", "ordering", "failing", "own_certificate", "not_renewed"]))]
    pub state: NameState,
    /// The end of the certificate's validity in Unix seconds.
    pub expires_at: Option<i64>,
    /// The time of the next order in Unix seconds; null if none is planned.
    pub next_attempt_at: Option<i64>,
    /// The number of orders that have failed in a row.
    pub failures: u32,
    /// Why the last order failed; null after a success.
    pub last_error: Option<String>,
    /// The node that orders now, or else the one that received the certificate.
    pub node: Option<String>,
}
