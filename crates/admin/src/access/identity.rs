//! Which token a request has, and the search for named tokens in the catalog.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use tidegate_access::right::Right;
use tidegate_access::token::{NamedToken, Role, TokenScope, TokenSecret};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::{Entity, Kind};
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

/// The names of the identities that are no named tokens. No token can have one of them.
pub(crate) const RESERVED_NAMES: [&str; 3] = ["anonymous", "admin_token", "admin_token_readonly"];

/// Interval at which an open stream checks whether its token has expired.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// In the extensions of a request, it replaces the token in the headers: the console has checked its session already.
#[derive(Clone, Debug)]
pub(crate) enum Identity {
    /// A request to a node that requires no token.
    Anonymous,
    AdminToken,
    /// `admin_token_readonly`, which reads everything, also secrets.
    ReadonlyToken,
    Named {
        token: Arc<NamedToken>,
        /// Whether this node accepts no writes, because it has only `admin_token_readonly`.
        is_read_only: bool,
    },
}

/// The named tokens in the catalog of this node.
#[derive(Clone)]
pub(crate) struct NamedTokens {
    pub ledger: Arc<Ledger>,
    pub live: Arc<LiveSnapshot>,
    /// As in `Identity::Named`.
    pub is_read_only: bool,
}

impl Identity {
    pub(crate) fn name(&self) -> &str {
        let [anonymous, full, readonly] = RESERVED_NAMES;
        match self {
            Self::Anonymous => anonymous,
            Self::AdminToken => full,
            Self::ReadonlyToken => readonly,
            Self::Named { token, .. } => &token.name,
        }
    }

    pub(crate) fn token(&self) -> Option<&NamedToken> {
        if let Self::Named { token, .. } = self { Some(token) } else { None }
    }

    pub(crate) fn role(&self) -> Role {
        self.token().map_or(Role::Admin, |token| token.role)
    }

    pub(crate) fn scope(&self) -> Option<&TokenScope> {
        self.token()?.scope.as_ref()
    }

    /// Whether any write is allowed.
    pub(crate) fn may_write(&self) -> bool {
        match self {
            Self::Anonymous | Self::AdminToken => true,
            Self::ReadonlyToken => false,
            Self::Named { token, is_read_only } => !is_read_only && token.role != Role::Read,
        }
    }

    pub(crate) fn has(&self, right: Right, is_write: bool) -> bool {
        (!is_write || self.may_write())
            && right.admits(self.role(), is_write)
            && (right.admits_scopes || self.scope().is_none())
    }

    /// Returns why a request that needs `right` is refused, or `None` if it is allowed.
    pub(crate) fn lack(&self, right: Right, is_write: bool) -> Option<String> {
        let name = self.name();
        let role = self.role();
        Some(match self {
            _ if self.has(right, is_write) => return None,
            Self::Named { is_read_only: true, .. } if is_write => {
                "this node has only admin_token_readonly, so every token may only read: write to another node".into()
            }
            _ if is_write && !self.may_write() => "the token may only read".to_owned(),
            _ if !right.admits(role, is_write) => format!(
                "the token '{name}' has the role {}, but this needs the role {}",
                role.name(),
                right.spoken_roles(is_write)
            ),
            _ => format!("the token '{name}' has a scope, but this is about all entities: use a token without a scope"),
        })
    }

    /// As `lack`, with a response as the error.
    pub(crate) fn require(&self, right: Right, is_write: bool) -> Result<(), Reply> {
        self.lack(right, is_write).map_or(Ok(()), |text| Err(reply::message(StatusCode::FORBIDDEN, &text)))
    }
}

impl NamedTokens {
    /// Returns `None` if no token has the secret, or if it has expired.
    pub(crate) fn by_secret(&self, secret: TokenSecret<'_>) -> Option<Identity> {
        let hash = secret.hash();
        self.find(|draft| draft.by_key(Kind::ADMIN_TOKENS, "hash", &hash))
    }

    pub(crate) fn by_id(&self, id: Uuid) -> Option<Identity> {
        self.find(|draft| draft.get(Kind::ADMIN_TOKENS, id))
    }

    /// Whether the node uses no configuration yet. Its catalog may lack tokens, and have deleted ones.
    pub(crate) fn is_waiting(&self) -> bool {
        self.live.load().is_none()
    }

    /// Makes the stream of a response end when the token of `identity` is deleted or expires.
    pub(crate) fn limit_stream(&self, identity: &Identity, reply: &Reply) {
        let Some((token, stream)) = identity.token().zip(reply.extensions().get::<ReplyStream>()) else { return };
        let tokens = self.clone();
        let id = token.id;
        stream.end_with(async move {
            let mut revisions = tokens.ledger.revisions();
            while tokens.by_id(id).is_some() {
                // The channel stays open, because `tokens` keeps the ledger.
                let _ = tokio::time::timeout(EXPIRY_INTERVAL, revisions.changed()).await;
            }
        });
    }

    fn find(&self, find: impl FnOnce(&Draft<'_>) -> Option<Arc<Entity>>) -> Option<Identity> {
        if self.is_waiting() {
            return None;
        }
        let entity = self.ledger.read(|catalog| find(&Draft::new(catalog, unix_s())))?;
        Some(Identity::Named { token: Arc::new(NamedToken::of(&entity).ok()?), is_read_only: self.is_read_only })
    }
}
