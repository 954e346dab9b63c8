//! Writes of the Admin API as functions on a draft.
//!
//! Such a function is created from the request, and the ledger calls it (`DecisionPlace`). So the same code commits a
//! single write, tries it out (`?dry_run=1`), and combines several writes (`POST /batch`).

use http::{Method, StatusCode};
use tidegate_access::edits;
use tidegate_admin_http::body::ParsedBody;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::declare::Nesting;
use tidegate_entity::revocation;
use tidegate_entity::rollout::{StoredRollout, changes, live_write};
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{idle_blocks, link_warning, may_have_warnings, warnings, ways_out};
use tidegate_entity::{Doc, Kind};
use tidegate_proto::Revision;
use tidegate_proto::rollout::RolloutState;
use tidegate_snapshot::build::revocations;
use tidegate_store::ledger::WriteError;

use crate::caller::OpenRollout;
use crate::entities::address::EntityAddress;
use crate::entities::staged::DeletionTarget;
use crate::entities::writer::{
    ChildInPath, DraftWriter, InputNotes, ParentInPath, RejectedWrite, WriteOutcome, WriteResult,
};
use crate::entities::{AdminRequest, EntityApi, conditional, pending_review};
use crate::paths::{AdminEndpoint, NestedCollection};

/// Executes a write on a draft and returns the response. After an error response, the draft has no changes of this
/// write. After a `Rejection` it may have some, so the draft must be dropped. A forwarded write may be
/// executed several times, on different drafts.
pub(crate) type PlannedWrite<'a> = Box<dyn Fn(&mut Draft<'_>) -> Result<Reply, Rejection> + Send + Sync + 'a>;

/// The write of a request, or the error response if the request is invalid whatever the stored entities are.
pub(crate) type PlanResult<'a> = Result<PlannedWrite<'a>, Reply>;

/// Where a write is decided.
#[derive(Clone, Copy)]
pub(crate) enum DecisionPlace {
    /// Before its transaction, because it may compile. The caller runs in the background.
    Ahead,
    /// Within its transaction, or for a peer that commits it. For the quick writes of customers.
    Transaction,
    /// Within a transaction of this node, because its lookups would take more memory than its changes. For a write of
    /// very many entities. The caller runs in the background.
    OwnTransaction,
}

/// An extension of the response to a write that is in effect as soon as its revocations are (`revocations::only_revoke`).
#[derive(Clone, Copy)]
pub(crate) struct OnlyRevokes;

impl<'a> EntityApi<'a> {
    /// As `execute_at`, before the transaction. Call this in the background.
    pub(crate) async fn execute(self, write: PlannedWrite<'_>, is_dry_run: bool) -> Reply {
        self.execute_at(DecisionPlace::Ahead, write, is_dry_run).await
    }

    /// Commits a write, or executes it without storing anything for `?dry_run=1`. If the store is read-only, the write is
    /// only tried out, so that an invalid request still gets its specific error.
    pub(crate) async fn execute_at(self, place: DecisionPlace, write: PlannedWrite<'_>, is_dry_run: bool) -> Reply {
        if is_dry_run {
            return reply::with_dry_run(self.try_out(write));
        }
        if !self.ledger.store().writable() {
            return self.try_out(write);
        }

        let room = self.ledger.write_room();
        let recorded = |draft: &mut Draft<'_>| -> Result<Reply, Rejection> {
            let reply = room.admit(|| self.checked(&write, draft))??;
            self.record(draft);
            Ok(reply)
        };
        let mut reply = response_to(match place {
            DecisionPlace::Ahead => self.ledger.write_ahead(self.now_s, recorded).await,
            DecisionPlace::Transaction => self.ledger.write_from_anywhere(self.now_s, recorded).await,
            DecisionPlace::OwnTransaction => self.ledger.write(self.now_s, recorded).await,
        });
        if !room.is_empty() {
            reply.extensions_mut().insert(room);
        }
        reply
    }

    /// Returns the write of a request. `None` if the endpoint is not one of the generic endpoints for entities.
    pub(crate) fn plan(self, endpoint: &AdminEndpoint<'_>, request: AdminRequest<'_>) -> Option<PlanResult<'a>> {
        Some(match endpoint {
            AdminEndpoint::Collection(kind) => Ok(self.plan_insert(*kind, request.body)),
            AdminEndpoint::Single(kind, key) => self.plan_single(*kind, key, request),
            AdminEndpoint::Children(nested) => self.plan_insert_child(nested, request.body),
            AdminEndpoint::Child(nested, key) => self.plan_child(nested, key, request),
            AdminEndpoint::Parent { child, key, field, parent } => {
                self.plan_parent(*child, key, field, *parent, request)
            }
            AdminEndpoint::Extra(..) => return None,
        })
    }

    fn plan_insert(self, kind: Kind, body: ParsedBody) -> PlannedWrite<'a> {
        let writer = self.writer(kind);
        let input = body.into_entity_doc(kind, self.plugins, None);
        self.planned(kind, move |draft| writer.insert(draft, input.clone()))
    }

    /// PUT, PATCH and DELETE of `/services/{service}`.
    pub(crate) fn plan_single(self, kind: Kind, key: &str, request: AdminRequest<'_>) -> PlanResult<'a> {
        let address = EntityAddress::parse(kind, key).map_err(reply::rejected)?;
        let writer = self.writer(kind);
        let method = request.method;
        let body = request.body;
        let target =
            (method == Method::DELETE).then(|| DeletionTarget { kind, parent: None, address: address.clone() });
        let write = self.planned(kind, move |draft| {
            if let EntityAddress::Listed { list, .. } = &address
                && method != Method::PUT
                && address.find(kind, draft).is_none()
            {
                return Ok(WriteOutcome::Unlisted(list.not_found.unwrap_or_default()));
            }
            let body = body.clone();
            match method {
                Method::PUT => writer.replace(draft, &address, body.into_entity_doc(kind, self.plugins, None)),
                Method::PATCH => {
                    let input = match patch(&writer, draft, &address, body) {
                        Some(input) => input,
                        None => return Ok(WriteOutcome::Missing),
                    };
                    writer.update(draft, &address, input)
                }
                _ => writer.remove(draft, &address),
            }
        });
        Ok(self.unless_staged(target, write))
    }

    fn plan_insert_child(self, nested: &NestedCollection<'_>, body: ParsedBody) -> PlanResult<'a> {
        let kind = nested.child;
        let parent_in_path = ParentInPath::parse(nested).map_err(reply::rejected)?;
        let writer = self.writer(kind);
        let input = body.into_entity_doc(kind, self.plugins, None);
        Ok(self.planned(kind, move |draft| writer.insert_child(draft, &parent_in_path, input.clone())))
    }

    /// PUT, PATCH and DELETE of `/services/{service}/routes/{route}`.
    fn plan_child(self, nested: &NestedCollection<'_>, key: &str, request: AdminRequest<'_>) -> PlanResult<'a> {
        let kind = nested.child;
        let (parent_in_path, address) = ParentInPath::parse_with_child(nested, key).map_err(reply::rejected)?;
        let writer = self.writer(kind);
        let method = request.method;
        let body = request.body;
        let target = (method == Method::DELETE).then(|| DeletionTarget {
            kind,
            parent: Some(parent_in_path.clone()),
            address: address.clone(),
        });
        let write = self.planned(kind, move |draft| match method {
            Method::PUT if kind.nesting == Nesting::Ordinary => {
                let input = body.clone().into_entity_doc(kind, self.plugins, None);
                writer.replace_child(draft, &parent_in_path, &address, input)
            }
            Method::PUT | Method::PATCH => {
                let plugin = writer.plugin_name(draft, &address);
                let input = body.clone().into_entity_doc(kind, self.plugins, plugin.as_deref());
                writer.update_child(draft, &parent_in_path, &address, input)
            }
            _ => writer.remove_child(draft, &parent_in_path, &address),
        });
        Ok(self.unless_staged(target, write))
    }

    /// Makes a deletion fail if only a rollout has its `target`.
    fn unless_staged(self, target: Option<DeletionTarget>, write: PlannedWrite<'a>) -> PlannedWrite<'a> {
        let Some(target) = target else { return write };
        Box::new(move |draft| target.refusal(self.caller, draft, self.now_s).map_or_else(|| write(draft), Ok))
    }

    /// PUT, PATCH and DELETE of `/routes/{route}/service`.
    fn plan_parent(
        self,
        child: Kind,
        key: &str,
        field: &'static str,
        kind: Kind,
        request: AdminRequest<'_>,
    ) -> PlanResult<'a> {
        let address = EntityAddress::parse(child, key).map_err(reply::rejected)?;
        let child_in_path = ChildInPath { kind: child, address, field };
        let writer = self.writer(kind);
        let method = request.method;
        let input = request.body.into_entity_doc(kind, self.plugins, None);
        Ok(self.planned(kind, move |draft| match method {
            Method::PUT => writer.replace_parent(draft, &child_in_path, input.clone()),
            Method::PATCH => writer.update_parent(draft, &child_in_path, input.clone()),
            _ if child_in_path.parent(draft).is_some() => Ok(WriteOutcome::NotAllowed),
            _ => Ok(WriteOutcome::Missing),
        }))
    }

    /// Executes a write, and takes it back unless the caller may make its edits. With a rollout, the write runs on top of
    /// its changes, and the draft then has only the rollout's new records.
    fn checked(&self, write: &PlannedWrite<'_>, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let rollout = self.caller.rollout.as_deref();
        if let Some(Err(text)) = rollout.map(|rollout| enter(rollout, draft)) {
            return Ok(reply::message(StatusCode::CONFLICT, &text));
        }
        let mut reply = write(draft)?;
        let edits = draft.edits();
        if rollout.is_none() && edits.iter().any(|edit| revokes(edit, self.now_s)) {
            reply = reply::as_revocation(reply);
        }
        if rollout.is_none() && !edits.is_empty() {
            reply.extensions_mut().remove::<OnlyRevokes>();
            if revocations::only_revoke(&edits) {
                reply.extensions_mut().insert(OnlyRevokes);
            }
        }
        let stored = self.caller.check_edits(&edits, draft).and_then(|()| {
            pending_review::attach(&mut reply, self.caller, &edits, draft);
            let mut warnings = self.caller.twin_warnings(&edits, draft);
            warnings.extend(idle_blocks::of_edits(&edits, draft, self.plugins));
            if let Some(rollout) = rollout {
                changes::store(draft, rollout.id, edits).map_err(|text| reply::bad_request(&text))?;
            }
            Ok(reply::with_notices(reply, &warnings))
        });
        Ok(stored.inspect_err(|_| draft.reset()).unwrap_or_else(|refusal| refusal))
    }

    /// Adds the entry of the history for what has been written to the configuration in a draft, and aborts the running
    /// rollout that changes the same entities.
    pub(crate) fn record(&self, draft: &mut Draft<'_>) {
        if self.caller.rollout.is_none() {
            live_write::record(draft, &self.caller.author());
        }
    }

    /// Executes a write on a draft that is not committed.
    fn try_out(&self, write: PlannedWrite<'_>) -> Reply {
        let room = self.ledger.write_room();
        let catalog = self.ledger.view();
        let mut draft = Draft::new(&catalog, self.now_s);
        let tried = room.admit(|| self.checked(&write, &mut draft)).flatten().and_then(|reply| {
            self.ledger.check_for_members(&catalog, &[], &draft.into_changes())?;
            Ok(reply)
        });
        tried.unwrap_or_else(reply::rejected)
    }

    /// Returns the planned write that executes `decide` and responds with its outcome.
    fn planned(
        self,
        kind: Kind,
        decide: impl Fn(&mut Draft<'_>) -> WriteResult + Send + Sync + 'a,
    ) -> PlannedWrite<'a> {
        Box::new(move |draft| {
            let outcome = match decide(draft).and_then(|outcome| self.complete_tags(outcome, draft)) {
                Ok(outcome) => outcome,
                Err(RejectedWrite { rejection, advice: mut suggestions }) => {
                    suggestions.extend(ways_out::of_second_instance(kind, &rejection, draft, self.plugins));
                    if suggestions.is_empty() {
                        return Err(rejection);
                    }
                    draft.reset();
                    return Ok(reply::with_notices(reply::rejected(rejection), &suggestions));
                }
            };
            if let Some(Err(refusal)) = outcome.entity().map(|entity| self.caller.check_written(entity, draft)) {
                draft.reset();
                return Ok(refusal);
            }
            Ok(self.write_response(kind, &outcome, &InputNotes::default(), draft))
        })
    }

    /// Adds the tag that a team's plugin needs to tighten a foreign one.
    fn complete_tags(&self, outcome: WriteOutcome, draft: &mut Draft<'_>) -> WriteResult {
        let Some((token, entity)) = self.caller.identity.token().zip(outcome.entity()) else { return Ok(outcome) };
        let Some(tags) = edits::completed_tags(token, entity, draft) else { return Ok(outcome) };
        let input = Doc::from_iter([("tags".to_owned(), tags.into())]);
        let tagged = self.writer(entity.kind()).update(draft, &EntityAddress::Id(entity.id()), input)?;
        Ok(outcome.with_entity_of(&tagged))
    }

    fn write_response(&self, kind: Kind, outcome: &WriteOutcome, notes: &InputNotes, draft: &Draft<'_>) -> Reply {
        let (status, entity) = match outcome {
            WriteOutcome::Created(entity) => (StatusCode::CREATED, entity),
            WriteOutcome::Stored(entity) => (StatusCode::OK, entity),
            WriteOutcome::Annotated(outcome, notes) => return self.write_response(kind, outcome, notes, draft),
            // A repeated deletion has no edits, but other nodes may still lack the first one.
            WriteOutcome::Deleted if kind.gives_access() && self.caller.rollout.is_none() => {
                let mut reply = reply::as_revocation(reply::empty(StatusCode::NO_CONTENT));
                if kind.is_credential() {
                    reply.extensions_mut().insert(OnlyRevokes);
                }
                return reply;
            }
            WriteOutcome::Deleted => return reply::empty(StatusCode::NO_CONTENT),
            WriteOutcome::Missing => return reply::not_found(),
            WriteOutcome::Unlisted(text) => return reply::message(StatusCode::NOT_FOUND, text),
            WriteOutcome::NotAllowed => return reply::method_not_allowed(),
        };
        debug_assert_eq!(entity.kind(), kind);
        let mut notices = notes.warnings.clone();
        if may_have_warnings(kind) {
            notices.extend(warnings(kind, &entity.doc(), self.plugins).into_iter().chain(link_warning(entity, draft)));
            notices.extend(tidegate_entity::write::plan_overlaps::of_write(entity, draft));
            notices.extend(tidegate_entity::write::advice(entity, self.plugins));
            notices.dedup();
        }
        let mut shown = self.show_in(entity, draft);
        if let Some(key) = notes.clear_key.as_deref() {
            shown["key"] = key.into();
        }
        let reply = reply::with_notices(reply::json(status, &shown), &notices);
        conditional::with_tag(reply, &conditional::entity_tag(entity, draft))
    }
}

fn revokes(edit: &EntityEdit, now_s: i64) -> bool {
    revocation::revokes(edit.kind, edit.before.as_deref(), edit.after.as_deref(), now_s)
}

/// Returns the response to a transaction. `AdminApi` holds it back until its revision is in effect.
fn response_to(written: Result<(Reply, Revision), WriteError>) -> Reply {
    match written {
        // After an error response, nothing was written.
        Ok((reply, _)) if !reply.status().is_success() => reply,
        Ok((reply, revision)) => reply::with_revision(reply, revision),
        Err(error) => reply::write_failed(error),
    }
}

/// Makes the changes of a rollout in a draft, without edits. The error says why the rollout takes no writes.
fn enter(rollout: &OpenRollout, draft: &mut Draft<'_>) -> Result<(), String> {
    let state = StoredRollout::by_id(draft, rollout.id).map(|stored| stored.course.state());
    if state != Some(RolloutState::Draft) {
        let (name, state) = (&rollout.name, state.map_or("deleted", RolloutState::name));
        return Err(format!("the rollout '{name}' is {state}, and takes no further changes: create another one"));
    }
    let states = changes::states(changes::edits(draft, rollout.id)?);
    draft.apply(&states);
    draft.take_edits();
    Ok(())
}

/// Returns the body of a PATCH as a document. `None` if the name of the plugin is unknown, because the body has none
/// and the plugin entity does not exist. Kong then responds with a plain 404.
fn patch(writer: &DraftWriter<'_>, draft: &Draft<'_>, address: &EntityAddress, body: ParsedBody) -> Option<Doc> {
    let kind = writer.kind;
    let stored = writer.plugin_name(draft, address);
    let has_type = kind.plugin_fields().is_none_or(|fields| body.has(fields.name) || stored.is_some());
    has_type.then(|| body.into_entity_doc(kind, writer.plugins, stored.as_deref()))
}
