//! Finds the consumer of an explained request: the one that the caller names, or else the owner of its API key.

use std::sync::Arc;

use http::header::AUTHORIZATION;
use serde_json::Value;
use tidegate_admin_http::typed::InvalidArgument;
use tidegate_auth::key_auth::valid_credential;
use tidegate_base::clock::unix_s;
use tidegate_core::plugin::directory::Principal;
use tidegate_core::plugin::directory::api_keys::bearer_token;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::endpoints::explain::request::ExplainedRequest;

#[derive(Default)]
pub(super) struct ExplainedClient {
    pub consumer: Option<Arc<Principal>>,
    /// The id of the request's API key, if that is valid.
    pub credential: Option<Uuid>,
    /// The instance that finds an API key in the request.
    pub key_auth: Option<Uuid>,
    /// A sentence about a consumer that the caller has not named.
    pub note: Option<String>,
}

/// `plan`: the route that matches. `looks_up_keys`: whether the caller may learn that a key is valid.
pub(super) fn find(
    snapshot: &Snapshot,
    ledger: &Ledger,
    plan: Option<&RoutePlan>,
    request: &ExplainedRequest,
    looks_up_keys: bool,
) -> Result<ExplainedClient, InvalidArgument> {
    let directory = &*snapshot.directory;
    let chain = plan.map_or(&snapshot.unmatched, |plan| &plan.chain);
    if let Some(name) = &request.consumer {
        let unknown = || InvalidArgument::new("consumer", &format!("there is no consumer '{name}'"));
        let consumer = directory.find_by_id_or_username(name).ok_or_else(unknown)?;
        return Ok(ExplainedClient { consumer: Some(consumer), ..ExplainedClient::default() });
    }
    let key_auth = chain.applicable(None).find(|instance| looks_up_keys && &*instance.name == "key-auth");
    let entity = key_auth.and_then(|it| ledger.read(|catalog| Draft::new(catalog, unix_s()).get(Kind::PLUGINS, it.id)));
    let Some((place, keys)) = entity.and_then(|entity| sent_key(entity.doc().get("config")?, request)) else {
        let note =
            "the plugins for single consumers and groups are left out: name the consumer (--consumer) to see them";
        let note = chain.depends_on_consumer().then(|| note.to_owned());
        return Ok(ExplainedClient { note, ..ExplainedClient::default() });
    };
    let credential = keys.iter().find_map(|key| valid_credential(directory, key, unix_s()));
    let consumer = credential.as_ref().map(|credential| Arc::clone(&credential.consumer));
    let note = match consumer {
        Some(_) => format!("the consumer is the owner of the API key in {place}"),
        None => format!("the API key in {place} is unknown or has expired, so key-auth does not accept it"),
    };
    let credential = credential.map(|credential| credential.reference.id);
    Ok(ExplainedClient { consumer, credential, key_auth: key_auth.map(|instance| instance.id), note: Some(note) })
}

/// Returns where `key-auth` with this config finds a key, and the readings of the key in their order.
fn sent_key(config: &Value, request: &ExplainedRequest) -> Option<(String, Vec<String>)> {
    let dashed = |name: &str| name.to_ascii_lowercase().replace('_', "-");
    let in_header = |name: &str| {
        let (header, value) = request.headers.iter().find(|(header, _)| dashed(header.as_str()) == dashed(name))?;
        let mut keys = vec![value.to_str().ok()?.to_owned()];
        if header.as_str() == AUTHORIZATION.as_str() {
            keys.extend(bearer_token(value.as_bytes()).map(|token| String::from_utf8_lossy(token).into_owned()));
        }
        Some((format!("the header {header}"), keys))
    };
    let in_query = |name: &str| {
        let (_, value) = form_urlencoded::parse(request.query.as_ref()?.as_bytes()).find(|(other, _)| other == name)?;
        Some((format!("the query argument {name}"), vec![value.into_owned()]))
    };
    config["key_names"].as_array()?.iter().filter_map(Value::as_str).find_map(|name| {
        let found = in_header(name).filter(|_| config["key_in_header"] != false);
        found.or_else(|| in_query(name).filter(|_| config["key_in_query"] != false))
    })
}
