//! Many customers for a declarative configuration.

use serde_json::{Value, json};

/// Returns the consumers `customer-0` and following, each with its [`key`], as members of these groups.
pub fn generate(count: usize, groups: &[&str]) -> Vec<Value> {
    let customer = |number| {
        let mut consumer =
            json!({"username": format!("customer-{number}"), "keyauth_credentials": [{"key": key(number)}]});
        if !groups.is_empty() {
            consumer["groups"] = groups.iter().map(|name| json!({"name": name})).collect();
        }
        consumer
    };
    (0..count).map(customer).collect()
}

pub fn key(number: usize) -> String {
    format!("key-{number}")
}
