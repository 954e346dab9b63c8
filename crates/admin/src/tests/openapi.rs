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
    let mapping = &with_acl["components"]["schemas"]["PluginInput"]["anyOf"][0]["discriminator"]["mapping"];
    assert_eq!(*mapping, json!({ "acl": "#/components/schemas/AclPluginInput" }));
    assert!(with_acl["paths"].get("/acls").is_some() && with_acl["paths"].get("/key-auths").is_none());
    // An empty `oneOf` is not valid.
    assert_eq!(description(&node_with(&[])).await["components"]["schemas"]["Plugin"]["type"], "object");
}

#[tokio::test]
async fn a_labelled_name_has_the_schemas_of_its_plugin() {
    let node = AdminTestNode::new();
    let description = description(&node).await;
    let pattern = description["components"]["schemas"]["LabelledPluginInput"]["properties"]["name"]["pattern"].as_str();
    let (described, _) = pattern.unwrap().trim_start_matches("^(").split_once(')').unwrap();
    for name in bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name) {
        let has_labels = node.handles.plugins.named(&format!("{name}.a")).is_some();
        assert_eq!(described.split('|').any(|other| other == name), has_labels, "{name}");
        for path in ["/schemas/plugins", "/plugins/schema"] {
            let plain = node.call(&format!("GET {path}/{name}"), Value::Null).await;
            let labelled = node.call(&format!("GET {path}/{name}.a"), Value::Null).await;
            assert!(if has_labels { labelled.body == plain.body } else { labelled.status == 404 }, "{path}/{name}");
        }
    }
}
