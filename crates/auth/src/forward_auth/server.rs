//! The calls to the server that decides.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound, OutboundError};

/// Maximum length in bytes of the body of a response. It has room for a login page with inline styles.
const BODY_MAX: usize = 256 << 10;

pub(super) struct AuthServer {
    outbound: Arc<dyn Outbound>,
    /// The call without its headers.
    template: HttpCall,
}

impl AuthServer {
    pub(super) fn new(outbound: Arc<dyn Outbound>, url: &HttpUrl, timeout: Duration) -> Self {
        let get = HttpCall::get(url.remote.clone(), url.target());
        Self { outbound, template: HttpCall { connect_timeout: timeout, timeout, body_max: BODY_MAX, ..get } }
    }

    pub(super) fn call_with(&self, headers: HeaderMap) -> HttpCall {
        HttpCall { headers, ..self.template.clone() }
    }

    /// Makes a call within one time limit, which includes its wait behind other calls. `Outbound::http_spelled`
    /// describes the names.
    ///
    /// A server may close an idle connection just as a call uses it, so a call whose connection breaks is made once more.
    pub(super) async fn send(
        &self,
        call: &HttpCall,
        names: &[SpelledName],
    ) -> Result<(HttpReply, Vec<SpelledName>), OutboundError> {
        let tries = async {
            match self.outbound.http_spelled(call.clone(), names).await {
                Err(OutboundError::Broken { .. }) => self.outbound.http_spelled(call.clone(), names).await,
                result => result,
            }
        };
        let result = tokio::time::timeout(call.timeout, tries).await;
        result.unwrap_or_else(|_| Err(OutboundError::Timeout { remote: call.remote.to_string() }))
    }
}
