//! A provider in memory, with the clock of the test's runtime.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, OutboundError};
use tidegate_entity::write::random_secret;
use tokio::time::Instant;

use crate::login::Login;
use crate::testing::NOW_S;
use crate::testing::tools::reply;

pub(super) const ISSUER: &str = "https://id.test/realm";
/// Time that the provider takes for a response.
const LATENCY: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(super) struct MockProvider(Arc<Mutex<MockState>>, Instant);

#[derive(Default)]
pub(super) struct MockState {
    /// The published keys. The first one signs.
    pub(super) keys: Vec<Arc<MockKey>>,
    /// The keys of other providers, by the host and the path of their URLs.
    pub(super) other_keys: HashMap<String, Arc<MockKey>>,
    /// Members that replace those of the discovery document.
    pub(super) discovery: Value,
    /// Members that are added to the published keys.
    pub(super) key_members: Value,
    /// A further host under which the provider responds.
    pub(super) alias: String,
    pub(super) is_away: bool,
    /// The status and the error code of endpoints that fail.
    pub(super) failures: HashMap<&'static str, (u16, &'static str)>,
    /// The results of introspection by token.
    pub(super) opaque: HashMap<String, Value>,
    /// Claims that replace those of the next ID tokens.
    pub(super) id_claims: Value,
    /// Members that replace those of the next responses of the token endpoint.
    pub(super) token_members: Value,
    /// The calls that have arrived: the last segment of the path, and the arguments.
    pub(super) calls: Vec<(String, Arguments)>,
    pub(super) running_max: usize,
    running: usize,
    /// The arguments of logins by their codes.
    codes: HashMap<String, Arguments>,
    /// Each is valid once.
    pub(super) refresh_tokens: Vec<String>,
}

pub(super) type Arguments = HashMap<String, String>;

pub(super) struct MockKey {
    pub(super) id: String,
    pair: EcdsaKeyPair,
}

impl MockKey {
    pub(super) fn new(id: &str) -> Arc<Self> {
        Arc::new(Self { id: id.to_owned(), pair: EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap() })
    }

    pub(super) fn jwk(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": encode(x), "y": encode(y)})
    }

    /// Signs claims. `header` replaces members of the usual header.
    pub(super) fn sign(&self, header: &Value, claims: &Value) -> String {
        let text = signed_text(&merged(json!({"alg": "ES256", "kid": self.id, "typ": "at+jwt"}), header), claims);
        format!("{text}.{}", encode(self.pair.sign(&SystemRandom::new(), text.as_bytes()).unwrap()))
    }
}

impl MockProvider {
    pub(super) fn new() -> Self {
        Self(
            Arc::new(Mutex::new(MockState { keys: vec![MockKey::new("first")], ..MockState::default() })),
            Instant::now(),
        )
    }

    pub(super) fn state(&self) -> MutexGuard<'_, MockState> {
        self.0.lock().unwrap()
    }

    pub(super) fn now_ms(&self) -> u64 {
        NOW_S * 1_000 + self.1.elapsed().as_millis() as u64
    }

    pub(super) fn now_s(&self) -> u64 {
        self.now_ms() / 1_000
    }

    pub(super) fn key(&self) -> Arc<MockKey> {
        Arc::clone(&self.state().keys[0])
    }

    /// Returns valid claims for five minutes, with `changes`. Null removes a claim.
    pub(super) fn claims(&self, changes: &Value) -> Value {
        let now_s = self.now_s();
        merged(json!({"iss": ISSUER, "sub": "ann", "aud": "api", "iat": now_s, "exp": now_s + 300}), changes)
    }

    pub(super) fn token(&self, changes: &Value) -> String {
        self.key().sign(&Value::Null, &self.claims(changes))
    }

    pub(super) fn count(&self, endpoint: &str) -> usize {
        self.state().calls.iter().filter(|(name, _)| name == endpoint).count()
    }

    pub(super) fn last(&self, endpoint: &str) -> Arguments {
        self.state().calls.iter().rfind(|(name, _)| name == endpoint).unwrap().1.clone()
    }

    /// Logs a user in at the address of a redirect. Returns the arguments with which the browser returns.
    pub(super) fn log_in(&self, address: &str) -> String {
        let arguments = arguments_of(address);
        let code = format!("code-{}", uuid::Uuid::new_v4());
        let returned = format!("code={code}&state={}", arguments["state"]);
        self.state().codes.insert(code, arguments);
        returned
    }

    pub(super) async fn respond(self, call: HttpCall) -> Result<HttpReply, OutboundError> {
        if let Some(key) = self.state().other_keys.get(&format!("{}{}", call.remote.host, call.target)) {
            return Ok(reply(200, &json!({"keys": [key.jwk()]}).to_string()));
        }
        let is_known = &*call.remote.host == "id.test" || self.state().alias == *call.remote.host;
        if self.state().is_away || !is_known {
            return Err(OutboundError::Connect { remote: call.remote.to_string(), reason: "refused".to_owned() });
        }
        let endpoint = call.target.rsplit('/').next().unwrap();
        let mut arguments: Arguments = form_urlencoded::parse(&call.body).into_owned().collect();
        let authorization = call.headers.get("authorization").map(|value| value.to_str().unwrap()).unwrap_or_default();
        if let Some(login) = Login::parse_basic(authorization.as_bytes()) {
            arguments.insert("client_id".to_owned(), login.user().to_owned());
            arguments.insert("client_secret".to_owned(), String::from_utf8_lossy(login.password()).into_owned());
        }
        {
            let mut state = self.state();
            state.calls.push((endpoint.to_owned(), arguments.clone()));
            state.running += 1;
            state.running_max = state.running_max.max(state.running);
        }
        tokio::time::sleep(LATENCY).await;
        self.state().running -= 1;
        if let Some((status, code)) = self.state().failures.get(endpoint) {
            return Ok(reply(*status, &json!({"error": code}).to_string()));
        }
        let is_client =
            arguments.get("client_id").map(|id| format!("secret-of-{id}")).as_ref() == arguments.get("client_secret");
        let (status, body) = match endpoint {
            "openid-configuration" => (200, merged(discovery(), &self.state().discovery)),
            "keys" => {
                let state = self.state();
                let keys: Vec<_> = state.keys.iter().map(|key| merged(key.jwk(), &state.key_members)).collect();
                (200, json!({ "keys": keys }))
            }
            "userinfo" if authorization.contains("invented") => (401, Value::Null),
            "userinfo" => (200, json!({"sub": "ann", "preferred_username": "Ann", "groups": ["staff"]})),
            _ if !is_client => (401, json!({"error": "invalid_client", "error_description": format!("{arguments:?}")})),
            "introspect" => {
                (200, self.state().opaque.get(&arguments["token"]).cloned().unwrap_or(json!({"active": false})))
            }
            "revoke" => return Ok(reply(200, "")),
            _ => self.grant(&arguments).map_or((400, json!({"error": "invalid_grant"})), |tokens| (200, tokens)),
        };
        Ok(reply(status, &body.to_string()))
    }

    fn grant(&self, arguments: &Arguments) -> Option<Value> {
        let (client, mut nonce) = (&arguments["client_id"], None);
        match &*arguments["grant_type"] {
            "client_credentials" => {
                let tokens = json!({"access_token": self.token(&json!({"sub": client})), "expires_in": 300});
                return Some(merged(tokens, &self.state().token_members));
            }
            "password" => (arguments["username"] == "ann" && arguments["password"] == "right").then_some(())?,
            "refresh_token" => {
                let mut state = self.state();
                let position = state.refresh_tokens.iter().position(|token| *token == arguments["refresh_token"])?;
                state.refresh_tokens.remove(position);
            }
            _ => {
                let login = self.state().codes.remove(&arguments["code"])?;
                let challenge = encode(digest(&SHA256, arguments["code_verifier"].as_bytes()));
                (challenge == login["code_challenge"] && arguments["redirect_uri"] == login["redirect_uri"])
                    .then_some(())?;
                nonce = Some(login["nonce"].clone());
            }
        }
        let refresh = format!("refresh-{}", uuid::Uuid::new_v4());
        self.state().refresh_tokens.push(refresh.clone());
        let id_claims = merged(json!({"aud": client, "nonce": nonce}), &self.state().id_claims);
        let tokens = json!({
            "access_token": self.token(&json!({"scope": "openid"})), "id_token": self.token(&id_claims),
            "refresh_token": refresh, "expires_in": 300,
        });
        Some(merged(tokens, &self.state().token_members))
    }
}

fn discovery() -> Value {
    let at = |name: &str| format!("{ISSUER}/{name}");
    json!({
        "issuer": ISSUER, "jwks_uri": at("keys"), "authorization_endpoint": at("login"), "token_endpoint": at("token"),
        "introspection_endpoint": at("introspect"), "userinfo_endpoint": at("userinfo"),
        "revocation_endpoint": at("revoke"), "end_session_endpoint": at("logout"), "scopes_supported": ["openid"],
    })
}

/// Returns the claim `groups` with this many ids, which compress as badly as real ones.
pub(super) fn groups(count: usize) -> Value {
    json!({"groups": (0..count).map(|_| random_secret()).collect::<Vec<_>>()})
}

pub(super) fn arguments_of(address: &str) -> Arguments {
    form_urlencoded::parse(address.split_once('?').unwrap().1.as_bytes()).into_owned().collect()
}

/// Returns an object with the members of `changes`. Null removes a member.
pub(super) fn merged(mut object: Value, changes: &Value) -> Value {
    let members = object.as_object_mut().unwrap();
    members.extend(changes.as_object().cloned().unwrap_or_default());
    members.retain(|_, value| !value.is_null());
    object
}

pub(super) fn signed_text(header: &Value, claims: &Value) -> String {
    format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
}

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
