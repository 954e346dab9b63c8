//! Many customers for a declarative configuration.

use serde_json::{Value, json};

/// Returns the consumers `customer-0` and following, with the keys `key-0` and following, as members of these groups.
pub fn generate(count: usize, groups: &[&str]) -> Value {
    let groups = Value::from_iter(groups.iter().map(|name| json!({"name": name})));
    let customer = |number| {
        let key = json!({"key": format!("key-{number}")});
        json!({"username": format!("customer-{number}"), "keyauth_credentials": [key], "groups": groups})
    };
    (0..count).map(customer).collect()
}
