//! The phases of an instance of `openid-connect` or `oidc`.

use std::sync::Arc;

use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::credential_names::CredentialNames;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildResult, Exchange, LoginPlugin, Phases, Plugin, Step};
use tidegate_entity::Doc;

use crate::openid_connect::access;
use crate::openid_connect::browser::login::BrowserLogin;
use crate::openid_connect::config::EngineConfig;
use crate::openid_connect::engine::OpenidEngine;
use crate::openid_connect::responses::write_response_headers;
use crate::openid_connect::skipped;

/// Maximum length in bytes of a request body that is searched for parameters.
const BODY_MAX: usize = 64 << 10;

struct OpenidConnect(Arc<OpenidEngine>);

/// Builds an instance from the config of `openid-connect`, or from the translation of another one.
pub(crate) fn build(config: Doc, tools: &Tools) -> BuildResult {
    Ok(Box::new(OpenidConnect(Arc::new(OpenidEngine::new(&EngineConfig::new(config), tools)?))))
}

impl Plugin for OpenidConnect {
    fn phases(&self) -> Phases {
        let OpenidEngine { search, sessions, login, logout, downstream_headers, .. } = &*self.0;
        let reads_body =
            search.reads_body() || logout.reads_body() || login.as_ref().is_some_and(BrowserLogin::reads_body);
        let header_filter = sessions.is_some() || login.is_some() || !downstream_headers.is_empty();
        let request_body_max = if reads_body { BODY_MAX } else { 0 };
        Phases { header_filter, request_body_max, ..Phases::default() }
    }

    fn reads_only_body_fields(&self) -> bool {
        true
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        access::run(&self.0, exchange)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        write_response_headers(exchange, head);
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for OpenidConnect {
    fn add_credential_names(&self, names: &mut CredentialNames) {
        self.0.search.add_names(names);
    }

    fn acts_if_skipped(&self) -> bool {
        self.0.hides_session || self.0.sessions.is_some() || self.0.login.is_some()
    }

    fn access_skipped(&self, exchange: &mut Exchange<'_>, has_later_login: bool) -> Step {
        skipped::run(&self.0, exchange, has_later_login)
    }
}
