//! The steps of a request: describe it, ask the cache or the server, and apply the decision.

use std::sync::Arc;
use std::time::Duration;

use http::header::SET_COOKIE;
use http::{HeaderName, HeaderValue, StatusCode};
use serde::Deserialize;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, GroupList};
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::HttpCall;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, LoginPlugin, Phases, Plugin, Step};
use tidegate_plugin_kit::decode::header_config::spelled_header;
use tidegate_plugin_kit::identity::{accept_token, identity_headers};
use tidegate_plugin_kit::steps::{refuse, wait_then};

use crate::authentication::set_external_user;
use crate::forward_auth::aliases::remove_aliases;
use crate::forward_auth::cache::ApprovalCache;
use crate::forward_auth::config::Config;
use crate::forward_auth::decision::{Approval, Decision, ResponseRules};
use crate::forward_auth::request::{DescribedRequest, spelled_names, stated_names};
use crate::forward_auth::server::AuthServer;

/// The headers that some frameworks take for the path. The service would serve another path than the server has judged.
pub(super) static PATH_OVERRIDES: [HeaderName; 2] =
    [HeaderName::from_static("x-original-url"), HeaderName::from_static("x-rewrite-url")];

/// An instance of the plugin. It shares its options with the requests that wait for the server.
struct ForwardAuth(Arc<Options>);

struct Options {
    server: AuthServer,
    request_headers: Vec<HeaderName>,
    /// The names whose spelling the gateway or `request_headers` decides.
    own_names: Vec<SpelledName>,
    rules: ResponseRules,
    cache: Option<ApprovalCache>,
}

/// The cookies that the server has set while it admitted the request, in `Exchange::extensions`.
struct RefreshedCookies(Vec<HeaderValue>);

pub(super) fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let url = HttpUrl::parse(&config.url, config.ssl_verify)?;
    let listed: Vec<SpelledName> =
        config.request_headers.iter().map(|name| spelled_header(name)).collect::<Result<_, _>>()?;
    Ok(Box::new(ForwardAuth(Arc::new(Options {
        server: AuthServer::new(Arc::clone(&build.tools.outbound), &url, Duration::from_millis(config.timeout)),
        request_headers: listed.iter().map(|name| name.header().clone()).collect(),
        own_names: stated_names().chain(listed).collect(),
        rules: ResponseRules::new(&config, &url)?,
        cache: ApprovalCache::new(&config),
    }))))
}

impl Plugin for ForwardAuth {
    fn phases(&self) -> Phases {
        Phases { header_filter: true, ..Phases::default() }
    }

    fn reads_response_map(&self) -> bool {
        false
    }

    fn may_refuse(&self) -> bool {
        true
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        remove_aliases(exchange, identity_headers().chain(&PATH_OVERRIDES));
        let Some(request) = DescribedRequest::of(exchange, &self.0.request_headers) else { return malformed() };
        let headers_digest = request.headers_digest;

        let now_ms = exchange.now_ms;
        let key = self.0.cache.as_ref().map(|cache| cache.key(&request));
        if let Some(approval) = key.and_then(|key| ApprovalCache::find(&key, now_ms)) {
            return self.0.admit(exchange, &approval, headers_digest);
        }

        let Some(headers) = request.into_headers() else { return malformed() };
        let names = spelled_names(exchange, &headers, &self.0.own_names);
        let decision = Arc::clone(&self.0).ask(self.0.server.call_with(headers), names);
        let options = Arc::clone(&self.0);
        wait_then(decision, move |exchange, decision| match decision {
            Ok(Decision::Admitted { approval, cookies }) => {
                let approval = Arc::new(approval);
                if !cookies.is_empty() {
                    exchange.extensions.insert(RefreshedCookies(cookies));
                } else if let Some((cache, key)) = options.cache.as_ref().zip(key) {
                    cache.store(&key, &approval, now_ms);
                }
                options.admit(exchange, &approval, headers_digest)
            }
            Ok(Decision::Refused { response, names }) => {
                for name in &names {
                    exchange.extensions.spelling.add(name);
                }
                Step::Respond(response)
            }
            Err(reason) => Step::Fail(format!("authorization server: {reason}").into()),
        })
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Some(RefreshedCookies(cookies)) = exchange.extensions.remove() else { return };
        let headers = exchange.response_map(head);
        for cookie in cookies {
            headers.append(SET_COOKIE, cookie);
        }
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for ForwardAuth {}

impl Options {
    async fn ask(self: Arc<Self>, call: HttpCall, names: Vec<SpelledName>) -> Result<Decision, String> {
        let (reply, reply_names) = self.server.send(&call, &names).await.map_err(|error| error.to_string())?;
        self.rules.read(&call, reply, reply_names)
    }

    /// Sets the user of the exchange, and the headers for the service.
    fn admit(&self, exchange: &mut Exchange<'_>, approval: &Approval, headers_digest: [u8; 32]) -> Step {
        match &approval.user {
            Some((user, name)) => {
                // `acl` refuses a client whose groups are unknown. What earlier plugins have found remains.
                if exchange.credential.is_none() && exchange.extensions.find::<AuthenticatedGroups>().is_none() {
                    exchange.extensions.insert(AuthenticatedGroups(GroupList::new(Vec::new())));
                }
                // A consumer that an earlier plugin has authenticated remains; the anonymous one does not.
                let consumer = exchange.consumer.filter(|_| exchange.credential.is_some());
                set_external_user(exchange, consumer, user.clone(), Some(name.clone()));
            }
            // Any of the headers may have identified the client, so `proxy-cache` must keep clients apart by all.
            None => accept_token(exchange, headers_digest.into()),
        }

        remove_aliases(exchange, self.rules.copied.iter().map(SpelledName::header));
        let edits = &mut exchange.request_edits.headers;
        for name in &self.rules.copied {
            edits.remove(name);
        }
        for (name, value) in &approval.headers {
            edits.append_spelled(name, value.clone());
        }
        Step::Continue
    }
}

fn malformed() -> Step {
    refuse(StatusCode::BAD_REQUEST, "The host or the query of the request is not valid")
}
