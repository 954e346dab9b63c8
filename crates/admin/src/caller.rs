//! Who sends a request to the Admin API, and what that caller may see and change.

use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;
use http::{HeaderMap, StatusCode};
use tidegate_access::edits;
use tidegate_access::effects::review;
use tidegate_access::right::Right;
use tidegate_access::scope::ScopeView;
use tidegate_access::token::Role;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::server::service::ClientIp;
use tidegate_base::clock::unix_s;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::write::twins;
use tidegate_entity::{Change, Entity, Kind};
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::access::identity::Identity;
use crate::customer_name::{self, AmbiguousName};

#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub client: Option<IpAddr>,
    pub identity: Identity,
    pub origin: WriteOrigin,
    /// The rollout that the request reads and writes; `None` for the live configuration.
    pub rollout: Option<Arc<OpenRollout>>,
    /// The order of routes on this node, by which writes are judged.
    pub route_order: RouteOrder,
}

/// The rollout in the header `Tidegate-Rollout`.
#[derive(Debug)]
pub(crate) struct OpenRollout {
    pub id: Uuid,
    pub name: String,
    /// Its changes when the request arrived. Empty for a write, which reads them within its transaction.
    pub states: Vec<Change>,
}

/// What the history records about a request besides its token. It gives no rights.
#[derive(Clone, Debug)]
pub(crate) struct WriteOrigin {
    forwarded_for: Option<IpAddr>,
    consumer: Option<String>,
    /// As `HistoryAuthor::action`.
    pub action: Option<String>,
}

impl Caller {
    pub(crate) fn of(head: &Parts, identity: Identity, route_order: RouteOrder) -> Self {
        let client = head.extensions.get::<ClientIp>().map(|client| client.0);
        Self { client, identity, origin: WriteOrigin::of(client, &head.headers), rollout: None, route_order }
    }

    /// Returns the author of the caller's entries in the history.
    pub(crate) fn author(&self) -> HistoryAuthor {
        let WriteOrigin { forwarded_for, consumer, action } = self.origin.clone();
        HistoryAuthor { actor: self.actor(), client: forwarded_for.or(self.client), consumer, action }
    }

    /// Returns the name of the token, or of the setting that has it.
    pub(crate) fn actor(&self) -> String {
        self.identity.name().to_owned()
    }

    /// Whether the role may read the kind, and the entity is in the scope.
    pub(crate) fn sees(&self, entity: &Entity, draft: &Draft<'_>) -> bool {
        self.identity.has(Right::of_kind(entity.kind()), false) && self.has_in_scope(entity, draft)
    }

    /// As `sees`, whatever the role.
    pub(crate) fn has_in_scope(&self, entity: &Entity, draft: &Draft<'_>) -> bool {
        self.identity.scope().is_none_or(|scope| ScopeView { scope, draft, states: None }.contains(entity))
    }

    /// Whether the entities of a kind that the caller sees are shown with their secrets.
    pub(crate) fn sees_secrets(&self, kind: Kind) -> bool {
        let role = self.identity.role();
        role != Role::Read && Right::of_kind(kind).admits(role, true)
    }

    /// Returns the id of the consumer with this id, username or `custom_id`, if the caller sees it.
    pub(crate) fn find_consumer(&self, ledger: &Ledger, key: &str) -> Result<Option<Uuid>, AmbiguousName> {
        ledger.read(|catalog| {
            let draft = Draft::new(catalog, unix_s());
            let is_seen = |id: &Uuid| draft.get(Kind::CONSUMERS, *id).is_some_and(|it| self.sees(&it, &draft));
            Ok(customer_name::find(&draft, key)?.filter(is_seen))
        })
    }

    /// Refuses a transaction unless the caller may make all its edits. `draft` has them already.
    pub(crate) fn check_edits(&self, edits: &[EntityEdit], draft: &Draft<'_>) -> Result<(), Reply> {
        let Some(token) = self.identity.token() else { return Ok(()) };
        // The transaction may have brought a deletion that this node lacked when it accepted the token.
        let deletes_itself = || edits.iter().any(|edit| (edit.kind, edit.id) == (Kind::ADMIN_TOKENS, token.id));
        if draft.get(Kind::ADMIN_TOKENS, token.id).is_none() && !deletes_itself() {
            return Err(reply::unauthorized("the token is not valid"));
        }
        edits::check_in(self.route_order, token, edits, draft).map_err(forbidden)
    }

    /// Returns the warnings about the twins that the edits miss. If the caller may read routes, also those about the
    /// requests that lose a protection.
    pub(crate) fn review_edits(&self, edits: &[EntityEdit], draft: &Draft<'_>) -> Vec<String> {
        let mut warnings = self.twin_warnings(edits, draft);
        if self.gets_reviews() {
            warnings.extend(review::warnings(self.route_order, draft, edits, self.identity.scope()));
        }
        warnings
    }

    /// Returns the warnings about the twins that the edits miss.
    pub(crate) fn twin_warnings(&self, edits: &[EntityEdit], draft: &Draft<'_>) -> Vec<String> {
        twins::of_edits(edits, draft, |twin| self.sees(twin, draft))
    }

    /// Whether the caller is warned of requests that lose a protection. These warnings name routes.
    pub(crate) fn gets_reviews(&self) -> bool {
        self.identity.has(Right::ROUTING, false)
    }

    /// The part of `check_edits` that precedes the response about one entity. A batch could otherwise write what it may
    /// not, read the response, and take the write back.
    pub(crate) fn check_written(&self, entity: &Entity, draft: &Draft<'_>) -> Result<(), Reply> {
        self.identity.token().map_or(Ok(()), |token| edits::check_written(token, entity, draft).map_err(forbidden))
    }
}

impl WriteOrigin {
    /// Reads the headers that a route of this gateway adds. Only a client on this machine is believed.
    fn of(client: Option<IpAddr>, headers: &HeaderMap) -> Self {
        let is_local = client.is_some_and(|client| client.to_canonical().is_loopback());
        let text = |name: &str| std::str::from_utf8(headers.get(name).filter(|_| is_local)?.as_bytes()).ok();
        let consumer = ["x-consumer-username", "x-consumer-custom-id", "x-consumer-id"].into_iter().find_map(text);
        let forwarded_for = text("x-real-ip").and_then(|address| address.parse().ok());
        Self { forwarded_for, consumer: consumer.map(str::to_owned), action: None }
    }
}

fn forbidden(text: String) -> Reply {
    reply::message(StatusCode::FORBIDDEN, &text)
}
