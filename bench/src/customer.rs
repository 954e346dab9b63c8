//! Generates customers: consumers with one key each.

use serde_json::{Value, json};

/// Returns a customer as an entity of a declarative configuration.
pub fn consumer(number: usize) -> Value {
    json!({"username": format!("customer-{number}"), "keyauth_credentials": [{"key": key(number)}]})
}

pub fn key(number: usize) -> String {
    format!("key-{number}")
}
