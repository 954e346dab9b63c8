//! `/admin_tokens`: creates, lists and deletes named tokens. A token cannot be changed, and its secret is shown once.

use std::sync::Arc;

use http::{Method, StatusCode};
use serde_json::json;
use tidegate_access::token::{NamedToken, TokenSecret};
use tidegate_admin_http::reply::{self, Reply, ReplyResult};
use tidegate_admin_http::time;
use tidegate_entity::catalog::ListFilter;
use tidegate_entity::declare::check::UNKNOWN;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::declare::violations::Violations;
use tidegate_entity::stored::checked::expired;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::access::identity::RESERVED_NAMES;
use crate::answers::tokens::{IssuedToken, ShownToken};
use crate::entities::address::EntityAddress;
use crate::entities::list::PageRequest;
use crate::entities::planned_write::PlannedWrite;
use crate::entities::writer::WriteOutcome;
use crate::entities::{AdminRequest, EntityApi};

const TOKENS: Kind = Kind::ADMIN_TOKENS;

/// The members that a client can send.
const INPUT: [&str; 4] = ["name", "role", "ttl", "scope"];

/// What every answer about tokens says on a node that requires none.
pub(crate) const UNPROTECTED: &str = "this node has no admin_token, so a request without a token has all permissions: \
    set admin_token on every node";

/// `/admin_tokens`. `is_open`: whether the node requires no token.
pub(crate) async fn collection(entities: EntityApi<'_>, request: AdminRequest<'_>, is_open: bool) -> Reply {
    if request.method == Method::GET {
        return warned(list(&entities, &request).unwrap_or_else(reply::rejected), is_open);
    }
    let is_dry_run = request.query.is_on("dry_run");
    match plan_creation(entities, request.body.into_entity_doc(TOKENS, entities.plugins, None), is_open) {
        Ok(write) => warned(entities.execute(write, is_dry_run).await, is_open),
        Err(refusal) => refusal,
    }
}

/// `/admin_tokens/{token}`
pub(crate) async fn single(entities: EntityApi<'_>, key: &str, request: AdminRequest<'_>, is_open: bool) -> Reply {
    let address = match EntityAddress::parse(TOKENS, key) {
        Ok(address) => address,
        Err(rejection) => return reply::rejected(rejection),
    };
    let missing =
        || reply::message(StatusCode::NOT_FOUND, "no token has this name or id: GET /admin_tokens lists them");
    if request.method == Method::GET {
        let found = entities.find(TOKENS, &address);
        return warned(found.map_or_else(missing, |token| reply::ok(&shown(&entities, &token))), is_open);
    }
    let delete: PlannedWrite<'_> = Box::new(move |draft| {
        // Unlike for other entities, a mistyped name is an error: the token would stay valid unnoticed.
        if address.find(TOKENS, draft).is_none() {
            return Ok(missing());
        }
        entities.writer(TOKENS).remove(draft, &address)?;
        Ok(reply::empty(StatusCode::NO_CONTENT))
    });
    warned(entities.execute(delete, request.query.is_on("dry_run")).await, is_open)
}

fn list(entities: &EntityApi<'_>, request: &AdminRequest<'_>) -> ReplyResult {
    let asked = PageRequest::parse(TOKENS, &request.query)?;
    let page = entities.ledger.read(|catalog| catalog.page(TOKENS, &ListFilter::default(), asked.after, asked.size));
    let is_valid = |token: &&Arc<Entity>| !expired(TOKENS, &token.doc(), entities.now_s);
    let data = page.entities.iter().filter(is_valid).map(|token| json!(shown(entities, token))).collect();
    Ok(reply::page(data, asked.next(request.path, page.next)))
}

fn plan_creation(entities: EntityApi<'_>, mut input: Doc, is_open: bool) -> Result<PlannedWrite<'_>, Reply> {
    let invalid = |field: &str, text: &str| Rejection::Schema(Violations::field(field, text));
    if let Some(name) = input.keys().find(|name| !INPUT.contains(&name.as_str())) {
        return Err(reply::rejected(invalid(name, UNKNOWN)));
    }
    let name = value_at(&input, "name").as_str().unwrap_or_default();
    if RESERVED_NAMES.contains(&name) || Uuid::try_parse(name).is_ok() {
        let text = format!("'{name}' would be taken for another actor or for an id: choose another name");
        return Err(reply::rejected(invalid("name", &text)));
    }
    if let Some(ttl_s) = value_at(&input, "ttl").as_str().and_then(|text| time::count::<u64>(text, time::SECOND)) {
        // A `ttl` of 0 never expires, which `0s` does not say.
        input.extend((ttl_s > 0).then(|| ("ttl".to_owned(), ttl_s.into())));
    }
    let text = TokenSecret::generate();
    let derived = TokenSecret::parse(text.as_bytes()).and_then(|secret| Some((secret.hash(), secret.public_key()?)));
    let (hash, public_key) = derived.ok_or_else(|| reply::unexpected(&"cannot derive the key of a token"))?;
    input.extend([("hash".to_owned(), hash.into()), ("public_key".to_owned(), public_key.into())]);
    Ok(Box::new(move |draft| {
        let WriteOutcome::Created(token) = entities.writer(TOKENS).insert(draft, input.clone())? else {
            return Ok(reply::unexpected(&"a new token was not created"));
        };
        NamedToken::of(&token).map_err(|reason| invalid("scope", &reason))?;
        let warning = is_open.then(|| UNPROTECTED.to_owned());
        let body = IssuedToken { shown: shown(&entities, &token), token: text.clone(), warning };
        Ok(reply::json(StatusCode::CREATED, &body))
    }))
}

/// Returns a token without the values that are derived from its secret.
fn shown(entities: &EntityApi<'_>, token: &Entity) -> ShownToken {
    let doc = tidegate_entity::write::present(TOKENS, token.doc(), entities.plugins, entities.now_s);
    // A token that this version cannot read is still listed, so that it can be deleted.
    serde_json::from_value(doc.into()).unwrap_or_else(|_| ShownToken { id: token.id(), ..ShownToken::default() })
}

fn warned(reply: Reply, is_open: bool) -> Reply {
    if is_open { reply::with_notices(reply, &[UNPROTECTED]) } else { reply }
}
