//! The plugin `standard-webhooks` accepts the same messages as the reference library of the standard.

use serde_json::json;

use crate::counterparts::python;
use crate::harness::backend::Backend;
use crate::harness::process::Node;

#[test]
fn messages_pass_if_the_reference_library_accepts_them() {
    // With and without the prefix, and with and without padding.
    let key = "dGhlIHNlY3JldCBvZiBhIHRlc3QsIDMyIGJ5dGVzID8";
    let secrets = [format!("whsec_{key}="), format!("whsec_{key}"), format!("{key}=")];
    let scripts: Option<Vec<_>> = secrets.iter().map(|_| python::script("webhooks.py")).collect();
    let Some(scripts) = scripts else { return };
    let (node, backend) = (Node::started([("database", "embedded")]), Backend::responding_ok());
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    for (number, (secret, mut script)) in secrets.iter().zip(scripts).enumerate() {
        let route = node.admin_ok("POST", "/services/s/routes", &json!({"paths": [format!("/{number}")]}));
        let plugin =
            json!({"name": "standard-webhooks", "route": {"id": route["id"]}, "config": {"secret_v1": secret}});
        node.admin_ok("POST", "/plugins", &plugin);
        let results = python::json_output(script.arg(format!("http://{}/{number}", node.proxy)).arg(secret));
        for (name, result) in results.as_object().unwrap() {
            assert_eq!(result["status"], if result["is_valid"] == true { 200 } else { 400 }, "{secret}: {name}");
        }
        assert_eq!(backend.request_count(), 6 * (number + 1), "{results}");
    }
}
