//! Finds the consumer of an explained request: the one that the caller names, or else the owner of its API key.

use std::sync::Arc;

use serde_json::Value;
use tidegate_admin_http::typed::InvalidArgument;
use tidegate_auth::key_auth::valid_credential;
use tidegate_base::clock::unix_s;
use tidegate_core::plugin::directory::Principal;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use tidegate_store::ledger::Ledger;

use crate::endpoints::explain::request::ExplainedRequest;

/// Returns the consumer, and a sentence about it if the caller has not named it. `plan`: the route that matches.
/// `looks_up_keys`: whether the caller may learn that a key is valid.
pub(super) fn find(
    snapshot: &Snapshot,
    ledger: &Ledger,
    plan: Option<&RoutePlan>,
    request: &ExplainedRequest,
    looks_up_keys: bool,
) -> Result<(Option<Arc<Principal>>, Option<String>), InvalidArgument> {
    let directory = &*snapshot.directory;
    let chain = plan.map_or(&snapshot.unmatched, |plan| &plan.chain);
    if let Some(name) = &request.consumer {
        let unknown = || InvalidArgument::new("consumer", &format!("there is no consumer '{name}'"));
        return Ok((Some(directory.find_by_id_or_username(name).ok_or_else(unknown)?), None));
    }
    let key_auth = chain.applicable(None).find(|instance| looks_up_keys && &*instance.name == "key-auth");
    let entity = key_auth.and_then(|it| ledger.read(|catalog| Draft::new(catalog, unix_s()).get(Kind::PLUGINS, it.id)));
    let Some((place, key)) = entity.and_then(|entity| sent_key(entity.doc().get("config")?, request)) else {
        let note =
            "the plugins for single consumers and groups are left out: name the consumer (--consumer) to see them";
        return Ok((None, chain.depends_on_consumer().then(|| note.to_owned())));
    };
    let consumer = valid_credential(directory, &key, unix_s()).map(|credential| Arc::clone(&credential.consumer));
    let note = match consumer {
        Some(_) => format!("the consumer is the owner of the API key in {place}"),
        None => format!("the API key in {place} is unknown or has expired, so key-auth does not accept it"),
    };
    Ok((consumer, Some(note)))
}

/// Returns where `key-auth` with this config finds a key, and the key.
fn sent_key(config: &Value, request: &ExplainedRequest) -> Option<(String, String)> {
    let dashed = |name: &str| name.to_ascii_lowercase().replace('_', "-");
    let in_header = |name: &str| {
        let (header, value) = request.headers.iter().find(|(header, _)| dashed(header.as_str()) == dashed(name))?;
        Some((format!("the header {header}"), value.to_str().ok()?.to_owned()))
    };
    let in_query = |name: &str| {
        let (_, value) = form_urlencoded::parse(request.query.as_ref()?.as_bytes()).find(|(other, _)| other == name)?;
        Some((format!("the query argument {name}"), value.into_owned()))
    };
    config["key_names"].as_array()?.iter().filter_map(Value::as_str).find_map(|name| {
        let found = in_header(name).filter(|_| config["key_in_header"] != false);
        found.or_else(|| in_query(name).filter(|_| config["key_in_query"] != false))
    })
}
