//! What a response of the server means for the client and for the service.

use futures_util::{StreamExt, stream};
use http::header::{CONTENT_TYPE, SERVER, SET_COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue};
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::PluginResponse;
use tidegate_core::plugin::exchange::external_user::ExternalUser;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply};
use tidegate_core::traffic::cause::message_in;
use tidegate_plugin_kit::decode::header_config::{header_name, remove_connection_headers, spelled_header};
use tidegate_plugin_kit::refusal::shown_text;
use uuid::Uuid;

use crate::digest::digest_id;
use crate::forward_auth::config::Config;

pub(super) enum Decision {
    /// `cookies` are the values of `Set-Cookie`, which the client gets with the response of the service.
    Admitted { approval: Approval, cookies: Vec<HeaderValue> },
    /// `names` are the names of the response's headers in the server's spelling.
    Refused { response: PluginResponse, names: Vec<SpelledName> },
}

/// What the server has stated about a request that it admits.
pub(super) struct Approval {
    /// The headers for the service.
    pub(super) headers: Vec<(SpelledName, HeaderValue)>,
    /// The user, and the value of the header that names them.
    pub(super) user: Option<(ExternalUser, HeaderValue)>,
}

/// The options by which responses are read.
pub(super) struct ResponseRules {
    /// The names in `upstream_headers` and `user_header`, each once.
    pub(super) copied: Vec<SpelledName>,
    user_header: Option<HeaderName>,
    /// Separates the ids of this server's users from those of other servers, other plugins and consumers.
    user_namespace: Uuid,
}

impl ResponseRules {
    pub(super) fn new(config: &Config, url: &HttpUrl) -> Result<Self, String> {
        let mut copied: Vec<SpelledName> = Vec::new();
        for name in config.upstream_headers.iter().chain(&config.user_header) {
            let name = spelled_header(name)?;
            if !copied.iter().any(|other| other.header() == name.header()) {
                copied.push(name);
            }
        }

        // Stored counts and usage depend on these parts. The query is none, because it usually has a route's policy.
        let user_header = config.user_header.as_deref().map(header_name).transpose()?;
        let server = url.remote.to_string().to_ascii_lowercase();
        let parts = ["forward-auth", &server, &url.path, user_header.as_ref().map_or("", HeaderName::as_str)];
        let user_namespace = digest_id(parts);
        Ok(Self { copied, user_header, user_namespace })
    }

    /// Returns the decision in the reply to `call`, or the reason why it has none. `names` are those of the reply's
    /// headers.
    pub(super) fn read(&self, call: &HttpCall, reply: HttpReply, names: Vec<SpelledName>) -> Result<Decision, String> {
        match reply.status.as_u16() {
            200..=299 => {
                let approval = self.approval(&reply.headers).map_err(|fault| format!("{} {fault}", call.remote))?;
                let cookies = reply.headers.get_all(SET_COOKIE).iter().cloned().collect();
                Ok(Decision::Admitted { approval, cookies })
            }
            300..=499 => Ok(refusal(call, reply, names)),
            status => Err(format!("{} responded with status {status}", call.remote)),
        }
    }

    fn approval(&self, received: &HeaderMap) -> Result<Approval, String> {
        let mut headers = Vec::new();
        for spelled in &self.copied {
            let name = spelled.header();
            for value in received.get_all(name) {
                // A clone would keep the whole read buffer of the connection alive in the cache.
                let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| format!("sent a bad {name}"))?;
                // Servers pass tokens in these headers, so logs show only the user.
                value.set_sensitive(Some(name) != self.user_header.as_ref());
                headers.push((spelled.clone(), value));
            }
        }

        let mut names = headers.iter().filter(|(name, _)| Some(name.header()) == self.user_header.as_ref());
        let user = match (names.next(), names.next()) {
            (Some((header, _)), Some(_)) => return Err(format!("named several users in {}", header.as_str())),
            (Some((_, name)), None) if !name.is_empty() => Some((self.user(name.as_bytes()), name.clone())),
            _ => None,
        };
        Ok(Approval { headers, user })
    }

    fn user(&self, name: &[u8]) -> ExternalUser {
        ExternalUser::new(Uuid::new_v5(&self.user_namespace, name), &String::from_utf8_lossy(name))
    }
}

/// Returns the server's response in the form for the client.
fn refusal(call: &HttpCall, reply: HttpReply, mut names: Vec<SpelledName>) -> Decision {
    let HttpReply { status, mut headers, body } = reply;
    remove_connection_headers(&mut headers);
    headers.remove(SERVER);
    let passed = headers.iter().filter(|(name, value)| !instructs_proxies(name, value));
    let headers: Vec<_> = passed.map(|(name, value)| (name.clone(), value.clone())).collect();
    names.retain(|name| headers.iter().any(|(passed, _)| name == passed));

    // Operators see the message in the body of an `Exit` as the cause of the refusal. It must not show them a token.
    let repeats_request = message_in(&body).is_some_and(|message| shown_text(message.as_bytes(), call) != message);
    let response = if repeats_request {
        PluginResponse::Stream { status, headers, body: stream::iter([Ok(body)]).boxed_local() }
    } else {
        PluginResponse::Exit { status, headers, body }
    };
    Decision::Refused { response, names }
}

/// Whether a header would make nginx or Fly.io's proxy send the refused request elsewhere, past the gateway.
fn instructs_proxies(name: &HeaderName, value: &HeaderValue) -> bool {
    let is_replay_type = || value.as_bytes().to_ascii_lowercase().starts_with(b"application/vnd.fly.replay");
    name.as_str().starts_with("x-accel-")
        || name.as_str().starts_with("fly-replay")
        || (*name == CONTENT_TYPE && is_replay_type())
}
