//! Whether a token may make the edits of a transaction. Each entity must be the token's to write, before and after.

use tidegate_base::clock::unix_s;
use tidegate_core::traffic::redaction::ADDRESSED_BY_SECRET;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::stored::checked::expired;
use tidegate_entity::{Entity, Kind};

use crate::access::right::Right;
use crate::access::scope::{EntityStates, ScopeView, owners};
use crate::access::token::{NamedToken, Role};
use crate::access::{neighbours, reach};

/// The kinds that plugins issue to clients. Whoever may delete one of their owners need not have them in the scope.
const ISSUED: [Kind; 2] = [Kind::OAUTH2_TOKENS, Kind::OAUTH2_AUTHORIZATION_CODES];

/// The error says what is refused and why. `draft` has the edits already.
pub(crate) fn check(token: &NamedToken, edits: &[EntityEdit], draft: &Draft<'_>) -> Result<(), String> {
    if token.role == Role::Admin {
        return Ok(());
    }
    let states: EntityStates = edits.iter().map(|edit| ((edit.kind, edit.id), edit.before.clone())).collect();
    for edit in edits {
        // Any write can remove an expired entity, to take its unique key.
        let before = edit.before.as_deref().filter(|it| !it.kind().ttl || !expired(it.kind(), &it.doc(), unix_s()));
        if let Some(before) = before {
            let is_gone =
                |(_, kind, id): (&str, Kind, _)| states.contains_key(&(kind, id)) && draft.get(kind, id).is_none();
            let is_cascade =
                edit.after.is_none() && owners(edit.kind, &before.indexed_members()).into_iter().any(is_gone);
            let view = token.scope.as_ref().map(|scope| ScopeView { scope, draft, states: Some(&states) });
            check_replaced(token, view, before, is_cascade)?;
        }
        if let Some(after) = &edit.after {
            check_written(token, after, draft)?;
            let view = token.scope.as_ref().map(|scope| ScopeView { scope, draft, states: None });
            if let Some(reason) = view.and_then(|view| neighbours::interference(&view, after, before)) {
                return Err(refusal(token, after, reason));
            }
        }
    }
    Ok(())
}

/// As `check`, for edits that `actor` was allowed to make earlier. That stands if the token has ended since.
pub(crate) fn check_again(actor: &str, edits: &[EntityEdit], draft: &Draft<'_>) -> Result<(), String> {
    let token = draft.by_key(Kind::ADMIN_TOKENS, "name", actor).and_then(|entity| NamedToken::of(&entity).ok());
    token.map_or(Ok(()), |token| check(&token, edits, draft))
}

/// Checks the new state of one entity, as far as that needs no search.
pub(crate) fn check_written(token: &NamedToken, entity: &Entity, draft: &Draft<'_>) -> Result<(), String> {
    if token.role == Role::Admin {
        return Ok(());
    }
    let outside = token.scope.as_ref().and_then(|scope| {
        let view = ScopeView { scope, draft, states: None };
        view.check(entity).err().map(|outside| outside.explain(scope)).or_else(|| neighbours::misuse(&view, entity))
    });
    let reason = lack_of_role(token, entity, reach::of_written).or(outside);
    reason.map_or(Ok(()), |reason| Err(refusal(token, entity, &reason)))
}

/// Checks the state that a write changes or deletes. `is_cascade`: the entity is deleted with its owner.
fn check_replaced(
    token: &NamedToken,
    view: Option<ScopeView<'_>>,
    entity: &Entity,
    is_cascade: bool,
) -> Result<(), String> {
    let kind = entity.kind();
    if view.is_some_and(|view| !view.contains(entity)) && !(is_cascade && ISSUED.contains(&kind)) {
        let verb = if is_cascade { "also delete" } else { "change" };
        return Err(format!(
            "the token '{}' may not do this: it would {verb} {kind} outside its scope: ask an operator to tag or \
             remove them",
            token.name
        ));
    }
    let reason = if is_cascade { None } else { lack_of_role(token, entity, reach::of_stored) };
    reason.map_or(Ok(()), |reason| Err(refusal(token, entity, &reason)))
}

fn lack_of_role(token: &NamedToken, entity: &Entity, reach: fn(&Entity) -> Option<String>) -> Option<String> {
    let right = Right::of_kind(entity.kind());
    if !right.admits(token.role, true) {
        return Some(format!("that needs the role {}", right.spoken_roles(true)));
    }
    reach(entity).map(|reach| format!("it {reach}, which needs the role admin"))
}

fn refusal(token: &NamedToken, entity: &Entity, reason: &str) -> String {
    let kind = entity.kind();
    let members = entity.indexed_members();
    let fields = ["name"].into_iter().chain(kind.endpoint_key.filter(|_| !ADDRESSED_BY_SECRET.contains(&kind)));
    let name = fields.filter_map(|field| members.get(field)?.as_str()).map(|name| format!("'{name}'")).next();
    let name = name.unwrap_or_else(|| "this entity".to_owned());
    format!("the token '{}' may not write {name} of {kind}: {reason}", token.name)
}
