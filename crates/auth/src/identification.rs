//! Which blocks the authentication plugins can apply.

use serde_json::Value;
use tidegate_entity::kind::identification::Identification;

use crate::{forward_auth, jwt, ldap_auth, mtls_auth, oauth2, openid_connect};

/// Returns how much an instance of the bundled authentication plugin `name` finds out about a client.
pub fn of_plugin(name: &str, config: &Value) -> Identification {
    let with_issuer = [&jwt::PLUGIN, &openid_connect::PLUGIN, &openid_connect::community::PLUGIN];
    let with_user = [&ldap_auth::PLUGIN, &mtls_auth::PLUGIN, &oauth2::PLUGIN];
    if with_issuer.iter().any(|plugin| plugin.declaration.name == name) {
        Identification::UserAndIssuer
    } else if with_user.iter().any(|plugin| plugin.declaration.name == name) {
        Identification::User
    } else if name == forward_auth::PLUGIN.declaration.name {
        if config["user_header"].is_string() { Identification::User } else { Identification::Nobody }
    } else {
        Identification::Consumer
    }
}
