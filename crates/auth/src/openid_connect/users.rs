//! Derives the id of a user's credential, for requests and for the Admin API.

use serde_json::Value;
use uuid::Uuid;

use crate::digest::user_id;

/// Stands for the id of any tenant in the issuer of Entra's documents for several tenants.
pub(crate) const ANY_TENANT: &str = "{tenantid}";

/// Returns the ids that the user with this name may have under a config of `openid-connect`: one for each issuer that the
/// config names, with and without a slash at its end.
pub fn possible_ids(config: &Value, name: &str) -> Vec<Uuid> {
    let allowed = config["issuers_allowed"].as_array().into_iter().flatten();
    let issuers = allowed.chain([&config["issuer"]]).filter_map(Value::as_str).map(bare_issuer);
    let forms = issuers.flat_map(|issuer| [issuer.to_owned(), of_any_tenant(issuer)]);
    forms.flat_map(|issuer| [user_id(&issuer, name), user_id(&format!("{issuer}/"), name)]).collect()
}

/// Returns the issuer of a provider with tenants, which a user has whose token names no `iss`.
fn of_any_tenant(issuer: &str) -> String {
    let segments = issuer.split('/').map(|segment| if Uuid::try_parse(segment).is_ok() { ANY_TENANT } else { segment });
    Vec::from_iter(segments).join("/")
}

/// Returns an issuer without the path of its discovery document, and without a slash at its end.
pub(crate) fn bare_issuer(issuer: &str) -> &str {
    issuer.split_once("/.well-known/").map_or(issuer, |(issuer, _)| issuer).trim_end_matches('/')
}
