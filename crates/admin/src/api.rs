//! The Admin API as a function from a request to a response.
//!
//! Checks have the same order as in Kong: media type (415, even for unknown paths), path (404), method (405), query
//! arguments and body (400). After them the endpoint is executed.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::FutureExt;
use http::request::Parts;
use http::{Method, Request, StatusCode};
use tidegate_access::right::Right;
use tidegate_admin_http::body::{MediaType, ParsedBody};
use tidegate_admin_http::query::{self, QueryArguments};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::server::service::{self, AdminHeaderOptions, AdminService};
use tidegate_base::pace;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::linked::LinkedEntities;
use tidegate_lua::custom::admin_calls;
use tidegate_lua::custom::admin_route::AdminRoute;
use tidegate_proto::Revision;
use tidegate_store::ledger::room::WriteRoom;
use tokio::sync::Semaphore;

use crate::access::identity::Identity;
use crate::access::token_auth::TokenAuth;
use crate::caller::Caller;
use crate::endpoints::audit::AuditSubject;
use crate::endpoints::config::ConfigLoader;
use crate::endpoints::info::NodeInfo;
use crate::endpoints::kind_endpoints::{self, EndpointContext};
use crate::endpoints::table::{self, BodyUse, EndpointCall, FixedEndpoint, WriteEffect};
use crate::endpoints::wait_for_all::WaitForAll;
use crate::endpoints::{consumer_groups, of_custom_plugins, strict, upstream_health};
use crate::entities::conditional::{self, RequestConditions};
use crate::entities::planned_write::{DecisionPlace, OnlyRevokes, PlanResult};
use crate::entities::{AdminRequest, EntityApi, linked, pending_review};
use crate::handles::AdminHandles;
use crate::paths::{self, AdminEndpoint, PathKey};
use crate::rollouts::header::{self, RolloutUse};
use crate::rollouts::notice;

/// Size in bytes above which bodies are parsed one at a time. Parsed JSON can take 30 times the memory of its text.
const LARGE_BODY_BYTES: usize = 256 * 1024;

const NOT_IN_EFFECT: &str = "the write is stored, but not yet in effect: this node still serves requests with the earlier \
                             configuration; if that lasts, see 'tidegate cluster status' and the error log";

/// Has one permit, so that only one write of very many entities takes memory at a time.
static LARGE_WRITES: Semaphore = Semaphore::const_new(1);

/// The service behind the listeners of the Admin API.
pub(crate) struct AdminApi {
    /// For the writes that run in the background.
    pub this: Weak<Self>,
    pub node_info: Arc<NodeInfo>,
    pub handles: AdminHandles,
    pub auth: TokenAuth,
    pub header_options: AdminHeaderOptions,
    pub loader: Arc<ConfigLoader>,
    /// Has one permit, so that only one request with more than `LARGE_BODY_BYTES` is processed at a time.
    pub large_bodies: Semaphore,
}

/// What the path of a request names.
enum Target<'a> {
    Fixed(&'static FixedEndpoint, Vec<PathKey<'a>>),
    Entities(AdminEndpoint<'a>),
    Custom(&'static AdminRoute),
}

impl Target<'_> {
    fn methods(&self) -> String {
        match self {
            Self::Fixed(endpoint, _) => endpoint.methods(),
            Self::Entities(endpoint) => endpoint.methods().to_owned(),
            Self::Custom(route) => route.methods.clone(),
        }
    }

    fn right(&self) -> Right {
        match self {
            Self::Fixed(endpoint, _) => endpoint.right,
            Self::Entities(endpoint) => kind_endpoints::right_of(endpoint),
            // Its code can read and write all entities.
            Self::Custom(_) => Right::ADMIN,
        }
    }

    fn body(&self) -> BodyUse {
        match self {
            Self::Fixed(endpoint, _) => endpoint.body,
            Self::Entities(_) | Self::Custom(_) => BodyUse::Parsed,
        }
    }

    fn effect(&self) -> WriteEffect {
        match self {
            Self::Fixed(endpoint, _) => endpoint.effect,
            Self::Entities(endpoint) if kind_endpoints::writes_entities(endpoint) => WriteEffect::ChangesUnlessDryRun,
            Self::Entities(_) | Self::Custom(_) => WriteEffect::Changes,
        }
    }

    fn rollout_use(&self) -> RolloutUse {
        match self {
            Self::Fixed(endpoint, _) => endpoint.rollout_use(),
            Self::Entities(endpoint) if kind_endpoints::fits_rollouts(endpoint) => RolloutUse::Honoured,
            Self::Entities(_) | Self::Custom(_) => RolloutUse::Refused,
        }
    }

    fn entities(&self) -> Option<&AdminEndpoint<'_>> {
        match self {
            Self::Fixed(..) | Self::Custom(_) => None,
            Self::Entities(endpoint) => Some(endpoint),
        }
    }
}

impl AdminService for AdminApi {
    fn header_options(&self) -> &AdminHeaderOptions {
        &self.header_options
    }

    fn rejection(&self, head: &Parts, is_loopback: bool) -> Option<Reply> {
        let endpoint = (head.method == Method::POST).then(|| table::find(head.uri.path())).flatten();
        let only_reads = endpoint.is_some_and(|(endpoint, _)| endpoint.only_reads(&head.method));
        let unauthorized = self.auth.rejection(if only_reads { &Method::GET } else { &head.method }, &head.headers);
        unauthorized.or_else(|| self.header_options.sites.rejection(head, is_loopback))
    }

    async fn answer(&self, request: Request<Bytes>) -> Reply {
        if self.may_take_long(&request)
            && let Some(api) = self.this.upgrade()
        {
            let processing = async move { api.process(request).await }.boxed();
            return pace::poll_in_background(processing).await.unwrap_or_else(|panic| reply::unexpected(&panic));
        }
        self.process(request).boxed().await
    }
}

impl AdminApi {
    /// Whether a request may be a write that parses or compiles for seconds. On a thread of the runtime, which may be the
    /// only one, it would delay revocations and heartbeats.
    fn may_take_long(&self, request: &Request<Bytes>) -> bool {
        if request.method().is_safe() {
            return false;
        }
        let path = request.uri().path();
        let is_ahead = |endpoint: AdminEndpoint<'_>| matches!(decision_place(&endpoint), DecisionPlace::Ahead);
        table::find(path).is_some() || paths::find(path, &self.handles.plugins).is_some_and(is_ahead)
    }

    async fn process(&self, request: Request<Bytes>) -> Reply {
        let (mut head, body) = request.into_parts();
        if TokenAuth::has_named_token(&head.headers) {
            self.handles.live.wake_gate.opened().await;
        }
        let path = head.uri.path().to_owned();
        let fixed = table::find(&path).map(|(endpoint, keys)| Target::Fixed(endpoint, keys));
        let target = fixed.or_else(|| paths::find(&path, &self.handles.plugins).map(Target::Entities));
        let target = target.or_else(|| admin_calls::find(&path).map(Target::Custom));
        let body_use = target.as_ref().map_or(BodyUse::Parsed, Target::body);
        let has_body = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
        let media = if has_body { MediaType::of(&head.headers, &body) } else { Some(MediaType::Nothing) };
        let media = match media {
            Some(MediaType::Yaml) if body_use != BodyUse::Configuration => return reply::unsupported_media_type(),
            Some(media) => media,
            None => return reply::unsupported_media_type(),
        };
        let Some(target) = target else { return reply::not_found() };
        if head.method == Method::OPTIONS {
            return service::options(&target.methods(), &head.headers);
        }
        if !paths::allows(&target.methods(), &head.method) {
            return reply::method_not_allowed();
        }
        if head.method == Method::HEAD {
            head.method = Method::GET;
        }
        let only_reads = matches!(&target, Target::Fixed(endpoint, _) if endpoint.only_reads(&head.method));
        let is_write = head.method != Method::GET && !only_reads;
        let caller = match self.authorize(&head, &target, is_write) {
            Ok(caller) => caller,
            Err(refusal) => return refusal,
        };
        if head.method == Method::PUT && !query::is_utf8(&path) {
            return reply::bad_request(&format!("the path {path} is not UTF-8: percent-encode the name as UTF-8"));
        }
        let Ok(query) = QueryArguments::parse(head.uri.query()) else {
            return reply::bad_request("Too many arguments");
        };
        let wait = match WaitForAll::parse(&query) {
            Ok(wait) => wait.filter(|_| is_write),
            Err(text) if is_write => return reply::bad_request(&text),
            Err(_) => None,
        };
        let is_dry_run = match query.is_dry_run() {
            Ok(is_dry_run) => is_dry_run && is_write,
            Err(text) if is_write => return reply::bad_request(&text),
            Err(_) => false,
        };
        if is_dry_run && target.effect() == WriteEffect::Changes {
            return reply::bad_request("dry_run is not available for this path: nothing was done");
        }
        let conditions = RequestConditions::parse(&head.headers);
        let is_live = !is_dry_run && caller.rollout.is_none();
        let is_audited = is_write && is_live && target.effect() != WriteEffect::ChangesNothing;
        let is_large = body.len() > LARGE_BODY_BYTES && body_use != BodyUse::Configuration;
        let mut permit = if is_large { self.large_bodies.acquire().await.ok() } else { None };
        let parsed = match body_use {
            BodyUse::Parsed => ParsedBody::read(media, &head.headers, body.clone()).await,
            BodyUse::Raw | BodyUse::Configuration => Ok(ParsedBody::default()),
        };
        let request = match parsed {
            Ok(body) => AdminRequest { method: head.method.clone(), path: &path, query, body },
            Err(error) => return error.reply(),
        };
        let fields = if is_audited { request.body.field_names() } else { Vec::new() };
        let subject = is_audited.then(|| AuditSubject::of(&self.handles, &path, target.entities()));
        let strict_write_s = (is_audited && strict::is_mentioned(&body)).then(tidegate_base::clock::unix_s);
        let entities = EntityApi::of(&self.handles, &caller);
        let reply = match &target {
            Target::Fixed(endpoint, keys) => {
                let Self { node_info, handles, loader, .. } = self;
                let headers = &head.headers;
                let raw_body = (media, body);
                let is_open = self.auth.is_open();
                endpoint
                    .respond(EndpointCall {
                        node_info,
                        handles,
                        loader,
                        entities,
                        keys,
                        headers,
                        request,
                        raw_body,
                        is_open,
                    })
                    .await
            }
            Target::Entities(endpoint) if is_write && kind_endpoints::writes_entities(endpoint) => {
                self.write(entities, endpoint, request, &conditions, is_dry_run).await
            }
            Target::Entities(endpoint) => self.read(entities, endpoint, request, &conditions).await,
            Target::Custom(route) => {
                // The code can wait for long, and has its own limit of memory.
                drop(permit.take());
                of_custom_plugins::respond(route, &head, body, request.body.into_doc(), &caller).await
            }
        };
        let reply = header::confirm(reply, caller.rollout.as_deref());
        let mut reply = notice::add_warning(reply, &self.handles, &caller.identity, &path);
        self.auth.named.limit_stream(&caller.identity, &reply);
        if let Some(subject) = subject {
            subject.record(&self.handles, &caller, &head.method, fields, &reply);
        }
        // Requests that the client sends after this response have to meet the change.
        let revision = if is_write { self.confirmed_revision(&target, &reply) } else { None };
        let mut is_revoked = false;
        match revision {
            Some(revision) if reply.extensions().get::<OnlyRevokes>().is_some() => {
                is_revoked = self.handles.live.wait_for_revocation(revision).await;
            }
            Some(revision) => self.handles.live.wait_for(revision).await,
            None => {}
        }
        // The snapshot now has what the write has compiled.
        reply.extensions_mut().remove::<WriteRoom>();
        // The permit is held until the snapshot is built, because the build parses a large entity again.
        drop(permit);
        let reply = pending_review::finish(reply, &self.handles.ledger).await;
        let reply = match strict_write_s {
            Some(began_s) => strict::after_write(&self.handles, reply, began_s).await,
            None => reply,
        };
        let reply = match wait {
            Some(wait) => wait.hold(reply, &self.handles).await,
            None => reply,
        };
        match revision {
            Some(revision) if !is_revoked && !self.handles.live.is_in_effect(revision) => {
                reply::with_notices(reply, &[NOT_IN_EFFECT])
            }
            _ => reply,
        }
    }

    /// Returns the revision that the response to a write confirms. `None` if the write has stored nothing.
    fn confirmed_revision(&self, target: &Target<'_>, reply: &Reply) -> Option<Revision> {
        // The code of a plugin may have written any entities. Status 304 confirms an earlier `POST /config`, whose
        // snapshot may still be in the making.
        if matches!(target, Target::Custom(_)) || reply.status() == StatusCode::NOT_MODIFIED {
            return Some(self.handles.ledger.read(|catalog| catalog.revision()));
        }
        reply.headers().get(reply::REVISION)?.to_str().ok()?.parse().ok()
    }

    /// Checks the token again, because it may have been deleted while the body arrived. Opens the caller's rollout.
    fn authorize(&self, head: &Parts, target: &Target<'_>, is_write: bool) -> Result<Caller, Reply> {
        let of_console = head.extensions.get::<Identity>().cloned();
        let identity = of_console.map_or_else(|| self.auth.identify(&head.headers), Ok)?;
        identity.require(target.right(), is_write)?;
        let caller = Caller::of(head, identity, RouteOrder::of(&self.handles.plugins));
        let rollout = header::open(&self.handles, &caller, &head.headers, target.rollout_use(), !is_write)?;
        Ok(Caller { rollout, ..caller })
    }

    /// Executes a request that writes entities, if its `If-Match` and `If-None-Match` conditions are met.
    async fn write(
        &self,
        entities: EntityApi<'_>,
        endpoint: &AdminEndpoint<'_>,
        request: AdminRequest<'_>,
        conditions: &RequestConditions,
        is_dry_run: bool,
    ) -> Reply {
        let has_tag = !conditions.is_empty() || matches!(request.method, Method::PUT | Method::PATCH);
        if has_tag {
            self.prepare_tag(entities, endpoint).await;
        }
        // With one key, the path is that of a group or of all its members.
        let deletes_members =
            request.method == Method::DELETE && matches!(endpoint, AdminEndpoint::Extra(_, keys) if keys.len() == 1);
        if deletes_members && long_list(entities, endpoint).is_some() {
            return self.write_in_background(entities.caller, request, conditions, is_dry_run).await;
        }

        let reply = match guarded_write(entities, endpoint, request, conditions) {
            Ok(write) => entities.execute_at(decision_place(endpoint), write, is_dry_run).await,
            Err(refusal) => refusal,
        };
        with_request_id(endpoint, reply)
    }

    /// As `write`, for a request that changes very many entities.
    async fn write_in_background(
        &self,
        caller: &Caller,
        request: AdminRequest<'_>,
        conditions: &RequestConditions,
        is_dry_run: bool,
    ) -> Reply {
        let AdminRequest { method, path, query, body } = request;
        let path = path.to_owned();
        let handles = self.handles.clone();
        let caller = caller.clone();
        let conditions = conditions.clone();
        let permit = LARGE_WRITES.acquire().await;
        let write = async move {
            let _permit = permit;
            let Some(endpoint) = paths::find(&path, &handles.plugins) else { return reply::not_found() };
            let entities = EntityApi::of(&handles, &caller);
            let request = AdminRequest { method, path: &path, query, body };
            let write = match guarded_write(entities, &endpoint, request, &conditions) {
                Ok(write) => write,
                Err(refusal) => return refusal,
            };
            entities.execute_at(DecisionPlace::OwnTransaction, write, is_dry_run).await
        };
        pace::run_async_in_background(write).await.unwrap_or_else(|panic| reply::unexpected(&panic))
    }

    /// Does the work for the `ETag` of a large group in the background.
    async fn prepare_tag(&self, entities: EntityApi<'_>, endpoint: &AdminEndpoint<'_>) {
        if let Some(list) = long_list(entities, endpoint) {
            linked::prepare_digest(&self.handles.ledger, list).await;
        }
    }

    /// Responds to a request that does not write entities. Adds the `ETag` of the shown entity or collection.
    async fn read(
        &self,
        entities: EntityApi<'_>,
        endpoint: &AdminEndpoint<'_>,
        request: AdminRequest<'_>,
        conditions: &RequestConditions,
    ) -> Reply {
        let allowed =
            entities.read(|draft| kind_endpoints::check_path(entities.caller, &request.method, endpoint, draft));
        if let Err(refusal) = allowed {
            return refusal;
        }
        if request.method != Method::GET || !conditional::is_offered(entities.caller, endpoint) {
            return with_request_id(endpoint, self.respond(entities, endpoint, request).await);
        }
        self.prepare_tag(entities, endpoint).await;
        // The tag is determined before the response, so it never belongs to a later state than the response shows.
        let (refusal, tag) = entities
            .read(|draft| (conditions.check(&Method::GET, endpoint, draft), conditional::current_tag(endpoint, draft)));
        if let Some(refusal) = refusal {
            return refusal;
        }
        let reply = with_request_id(endpoint, self.respond(entities, endpoint, request).await);
        match tag.filter(|_| reply.status() == StatusCode::OK) {
            Some(tag) => conditional::with_tag(reply, &tag),
            None => reply,
        }
    }

    async fn respond(&self, entities: EntityApi<'_>, endpoint: &AdminEndpoint<'_>, request: AdminRequest<'_>) -> Reply {
        let result = match endpoint {
            AdminEndpoint::Collection(kind) => entities.collection(*kind, &request),
            AdminEndpoint::Single(kind, key) => entities.single(*kind, key),
            AdminEndpoint::Children(nested) => entities.children(nested, &request),
            AdminEndpoint::Child(nested, key) => entities.child(nested, key),
            AdminEndpoint::Parent { child, key, field, parent } => entities.parent(*child, key, field, *parent),
            AdminEndpoint::Extra(declared, keys)
                if declared.name == consumer_groups::SINGLE
                    && consumer_groups::lists_consumers(&request)
                    && long_list(entities, endpoint).is_some() =>
            {
                let group = keys.first().map_or("", |key| key);
                Ok(consumer_groups::streamed(&self.handles, entities.caller, group).await)
            }
            AdminEndpoint::Extra(endpoint, keys) => {
                if let Some(upstream) = keys.first().filter(|_| endpoint.name == upstream_health::REPORT) {
                    upstream_health::wait_for_names(&entities, upstream).await;
                }
                let context = EndpointContext { node_id: self.node_info.node_uuid(), cluster: &*self.handles.cluster };
                kind_endpoints::respond(endpoint, keys, entities, &context, request)
            }
        };
        result.unwrap_or_else(reply::rejected)
    }
}

/// Returns where the writes of an endpoint are decided. Those of customers are many, and compile nothing.
fn decision_place(endpoint: &AdminEndpoint<'_>) -> DecisionPlace {
    let kind = match endpoint {
        AdminEndpoint::Collection(kind) | AdminEndpoint::Single(kind, _) => *kind,
        AdminEndpoint::Children(nested) | AdminEndpoint::Child(nested, _) => nested.child,
        AdminEndpoint::Parent { parent, .. } => *parent,
        // Only groups and their memberships are written by these.
        AdminEndpoint::Extra(..) => return DecisionPlace::Transaction,
    };
    if kind.decides_access() { DecisionPlace::Transaction } else { DecisionPlace::Ahead }
}

/// Returns the write of a request, which first checks the caller's scope and the conditions.
fn guarded_write<'a>(
    entities: EntityApi<'a>,
    endpoint: &'a AdminEndpoint<'_>,
    request: AdminRequest<'_>,
    conditions: &'a RequestConditions,
) -> PlanResult<'a> {
    let method = request.method.clone();
    let write = kind_endpoints::plan_write(endpoint, entities, request)?;
    Ok(Box::new(move |draft| {
        let refusal = kind_endpoints::check_path(entities.caller, &method, endpoint, draft).err();
        refusal.or_else(|| conditions.check(&method, endpoint, draft)).map_or_else(|| write(draft), Ok)
    }))
}

/// Returns the members of the group in the path, if they are too many to be read at once.
fn long_list(entities: EntityApi<'_>, endpoint: &AdminEndpoint<'_>) -> Option<LinkedEntities> {
    entities.read(|draft| linked::long_list(&*conditional::tagged_by_extra(endpoint, draft)?, draft))
}

/// Adds a request id to a 404 for `/consumers/{consumer}/acls/{group}`. Kong's endpoint for ACLs reports this error in
/// the format that its proxy uses.
fn with_request_id(endpoint: &AdminEndpoint<'_>, reply: Reply) -> Reply {
    match endpoint {
        AdminEndpoint::Child(nested, _)
            if reply.status() == StatusCode::NOT_FOUND
                && nested.child.nested_key.is_some()
                && nested.child.path.is_some() =>
        {
            reply::not_found_with_request_id()
        }
        _ => reply,
    }
}
