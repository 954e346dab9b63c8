//! Tests of `GET /openapi.json` that need no other program. `tests/counterparts/openapi.rs` validates the description,
//! and the responses of nodes against it.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidegate_plugins::bundled;

use crate::tests::AdminTestNode;

async fn description(node: &AdminTestNode) -> Value {
    let answer = node.call("GET /openapi.json", Value::Null).await;
    assert_eq!(answer.status, 200);
    answer.json()
}

#[tokio::test]
async fn the_description_needs_the_token() {
    let node = AdminTestNode::with(false, |options| options.token = Some("secret".to_owned()));
    assert_eq!(node.call("GET /openapi.json", Value::Null).await.status, 401);
    assert_eq!(node.call_status("GET /openapi.json", "").await.status, 404);
}

#[tokio::test]
async fn operations_have_unique_ids_and_a_sentence() {
    let description = description(&AdminTestNode::new()).await;
    let items = description["paths"].as_object().unwrap().values().flat_map(|item| item.as_object().unwrap());
    let mut ids = BTreeSet::new();
    for (_, operation) in items.filter(|(name, _)| *name != "parameters") {
        let (id, summary) = (operation["operationId"].as_str().unwrap(), operation["summary"].as_str().unwrap());
        assert!(ids.insert(id), "{id} is not unique");
        assert!(id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_'), "{id}");
        assert!(summary.starts_with(char::is_uppercase) && summary.ends_with('.'), "{id}: {summary}");
    }
    assert!(ids.is_superset(&["list_services", "create_route_of_service", "get_service_of_route"].into()));
}

#[tokio::test]
async fn the_forms_of_an_entity_differ_in_defaults_and_required_members() {
    let description = description(&AdminTestNode::new()).await;
    let schemas = &description["components"]["schemas"];
    let defaults =
        ["Service", "ServiceInput", "ServicePatch"].map(|name| &schemas[name]["properties"]["port"]["default"]);
    assert_eq!(defaults, [&Value::Null, &json!(80), &Value::Null]);
    assert!(schemas["Service"]["required"].as_array().unwrap().contains(&json!("port")));
    assert_eq!(schemas["CertificateInput"]["required"], json!(["cert", "key"]));
    assert_eq!(schemas["CertificatePatch"].get("required"), None);
    // A client would send the default, `true`, also for gRPC routes, which refuse it.
    assert_eq!(schemas["RouteInput"]["properties"]["strip_path"].get("default"), None);
    assert_eq!(schemas["SessionConfigInput"]["properties"]["secret"].get("default"), None);
}

#[tokio::test]
async fn only_enabled_plugins_are_described() {
    let node_with = |names: &[String]| AdminTestNode::with_plugins(false, bundled::declarations().only(names), |_| {});
    let with_acl = description(&node_with(&["acl".to_owned()])).await;
    let mapping = &with_acl["components"]["schemas"]["PluginInput"]["discriminator"]["mapping"];
    assert_eq!(*mapping, json!({ "acl": "#/components/schemas/AclPluginInput" }));
    assert!(with_acl["paths"].get("/acls").is_some() && with_acl["paths"].get("/key-auths").is_none());
    // An empty `oneOf` is not valid.
    assert_eq!(description(&node_with(&[])).await["components"]["schemas"]["Plugin"]["type"], "object");
}
