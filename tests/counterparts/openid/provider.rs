//! Runs the npm package `oidc-provider`; `provider.mjs` has its configuration.

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::counterparts::npm;
use crate::counterparts::programs::Programs;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

/// A running provider. It ends when this is dropped.
pub(super) struct RealProvider {
    programs: Programs,
    pub(super) address: SocketAddr,
}

impl RealProvider {
    /// Starts a provider with a new key. Browsers may return to `return_urls`.
    pub(super) fn start(address: SocketAddr, return_urls: &[String]) -> Self {
        let mut programs = Programs::with(&["node"]);
        let library = npm::package("oidc-provider").join("lib/index.js");
        programs.write("provider.mjs", include_str!("provider.mjs"));
        std::os::unix::fs::symlink(library, programs.path("library.js")).unwrap();
        let urls = format!("http://app.test/unused {}", return_urls.join(" "));
        programs.serve(address, &format!("node provider.mjs ./library.js {} {urls}", address.port()));
        Self { programs, address }
    }

    /// Obtains an access token of the client `job`: a signed one for `resource`, or else an opaque one.
    pub(super) fn token(&self, resource: Option<&str>) -> String {
        let resource = resource.map(|name| format!("&resource={name}")).unwrap_or_default();
        let response = self.post("/token", &format!("grant_type=client_credentials&scope=read{resource}"));
        response["access_token"].as_str().unwrap_or_else(|| panic!("{response}")).to_owned()
    }

    /// Sends a form as the client `job`.
    pub(super) fn post(&self, path: &str, form: &str) -> Value {
        let secret: String = form_urlencoded::byte_serialize(secret_of("job").as_bytes()).collect();
        let headers =
            [("Authorization", basic("job", &secret)), ("Content-Type", "application/x-www-form-urlencoded".into())];
        let headers = headers.map(|(name, value)| (name.to_owned(), value));
        let response =
            Client::new(self.address, false).request("POST", path, &headers, form.as_bytes(), WAIT_MAX).unwrap();
        response.json().unwrap_or_default()
    }

    /// Returns how often the provider has reported a request, such as `GET /jwks`, or an event.
    pub(super) fn count(&self, line: &str) -> usize {
        self.log().lines().filter(|other| *other == line).count()
    }

    pub(super) fn log(&self) -> String {
        self.programs.read("log")
    }
}

/// Returns a config of `openid-connect` for the provider at `address` and the client `web`, with further members.
pub(super) fn config(address: SocketAddr, further: &Value) -> Value {
    let mut config =
        json!({"issuer": format!("http://{address}"), "client_id": ["web"], "client_secret": [secret_of("web")]});
    config.as_object_mut().unwrap().extend(further.as_object().unwrap().clone());
    config
}

/// Returns the secret of a client, which has characters that must be encoded.
pub(super) fn secret_of(client: &str) -> String {
    format!("{client}+secret/1 %41")
}

pub(super) fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}
