//! The logout: recognises its request, revokes the tokens, and ends the provider's session (RP-Initiated Logout 1.0).

use bytes::Bytes;
use http::{Method, StatusCode};
use tidegate_core::plugin::values::parameter::ParameterValue;
use tidegate_core::plugin::{PluginResponse, Step};

use crate::openid_connect::config::{EngineConfig, of_client};
use crate::openid_connect::failure::AuthFailure;
use crate::openid_connect::provider::endpoints::{CallContext, ProviderEndpoints};
use crate::openid_connect::provider::extras::{CallAdditions, with_query};
use crate::openid_connect::request::RequestParameters;
use crate::openid_connect::responses::{no_store, redirect};
use crate::openid_connect::tokens::TokenSet;

pub(crate) struct BrowserLogout {
    methods: Vec<Method>,
    /// The whole path of a logout, with any method.
    path: Option<String>,
    path_suffix: Option<String>,
    query_argument: Option<String>,
    body_field: Option<String>,
    pub(crate) revoked: RevokedTokens,
    /// Replaces the provider's `end_session_endpoint`.
    address: Option<String>,
    sends_id_token: bool,
    /// Cognito has a name of its own for `post_logout_redirect_uri`.
    is_of_cognito: bool,
    /// By client: where the browser goes in the end.
    redirect_uris: Vec<String>,
}

/// The tokens that a logout revokes at the provider.
#[derive(Clone, Copy)]
pub(crate) struct RevokedTokens {
    pub(crate) access: bool,
    pub(crate) refresh: bool,
}

impl RevokedTokens {
    pub(crate) async fn revoke(self, tokens: &TokenSet, endpoints: &ProviderEndpoints, context: &CallContext) {
        let refresh = tokens.refresh.as_ref().filter(|_| self.refresh);
        let access = self.access.then_some(&tokens.access);
        for (token, kind) in [(refresh, "refresh_token"), (access, "access_token")] {
            let Some(token) = token else { continue };
            if let Err(failure) = endpoints.revoke(token, kind, context).await {
                let reason = if let AuthFailure::Provider(reason) = &failure { reason } else { "too many calls" };
                tracing::warn!("openid-connect: the {kind} of a session that has ended was not revoked: {reason}");
            }
        }
    }
}

impl BrowserLogout {
    pub(crate) fn new(config: &EngineConfig) -> Self {
        let revokes = |option: &str| config.flag("logout_revoke") && config.flag(option);
        Self {
            methods: config.texts("logout_methods").iter().filter_map(|method| method.parse().ok()).collect(),
            path: config.text("logout_path"),
            path_suffix: config.text("logout_uri_suffix"),
            query_argument: config.text("logout_query_arg"),
            body_field: config.text("logout_post_arg"),
            revoked: RevokedTokens {
                access: revokes("logout_revoke_access_token"),
                refresh: revokes("logout_revoke_refresh_token"),
            },
            address: config.text("logout_uri"),
            sends_id_token: !config.flag("logout_without_hint"),
            is_of_cognito: config.issuer().contains("cognito-idp"),
            redirect_uris: config.texts("logout_redirect_uri"),
        }
    }

    pub(crate) fn reads_body(&self) -> bool {
        self.body_field.is_some()
    }

    pub(crate) fn is_requested(&self, request: &RequestParameters<'_, '_>) -> bool {
        let path = request.exchange.path;
        let is_marked = || {
            self.path_suffix.as_ref().is_some_and(|suffix| path.ends_with(suffix.as_bytes()))
                || self.query_argument.as_ref().is_some_and(|name| request.in_query(name) != ParameterValue::Missing)
                || self.body_field.as_ref().is_some_and(|name| request.in_body(name) != ParameterValue::Missing)
        };
        self.path.as_ref().is_some_and(|own| own.as_bytes() == path)
            || (self.methods.contains(&request.exchange.request.method) && is_marked())
    }

    /// Returns the response to a logout, even if the provider is away.
    pub(crate) async fn respond(
        &self,
        id_token: Option<&str>,
        endpoints: &ProviderEndpoints,
        context: &CallContext,
    ) -> Step {
        if self.address.is_some() {
            return self.response(id_token, context.client);
        }
        let Ok(Some(address)) = endpoints.url(&endpoints.end_session).await else {
            return self.response(None, context.client);
        };
        redirect(&self.with_arguments(&address, id_token, endpoints.clients.id(context.client), context.client))
    }

    /// Returns the response to a logout that does not lead to the provider's endpoint.
    fn response(&self, id_token: Option<&str>, client: usize) -> Step {
        match (&self.address, of_client(&self.redirect_uris, client)) {
            (Some(address), _) => {
                redirect(&self.with_arguments(address, id_token.filter(|_| self.sends_id_token), "", client))
            }
            (None, Some(uri)) => redirect(uri),
            (None, None) => Step::Respond(PluginResponse::Exit {
                status: StatusCode::OK,
                headers: vec![no_store()],
                body: Bytes::new(),
            }),
        }
    }

    fn with_arguments(&self, address: &str, id_token: Option<&str>, client_id: &str, client: usize) -> String {
        let return_uri = of_client(&self.redirect_uris, client).map_or("", String::as_str);
        let arguments = [
            ("id_token_hint", id_token.unwrap_or_default()),
            ("client_id", client_id),
            ("post_logout_redirect_uri", return_uri),
            ("logout_uri", if self.is_of_cognito { return_uri } else { "" }),
        ];
        with_query(address, &CallAdditions::default().form(&arguments, &[]))
    }
}
