//! `POST /erasures`: deletes a consumer, and erases its names. The name is in the body, so that no log gets it.
//!
//! The request changes the entities in one transaction, and then the usage. If it fails between them, a repetition finds
//! the name in the usage. Each node then clears its own files and memory (`node::erasures`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use http::StatusCode;
use serde_json::Value;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::pace;
use tidegate_counters::usage::entry::UsageNames;
use tidegate_entity::erasure::eraser::{self, NameEraser};
use tidegate_entity::erasure::search;
use tidegate_entity::{Entity, Kind, history, rollout};
use tidegate_limits::counter::consumption::credits::CreditRecord;
use tidegate_limits::usage::report::UsageArchive;
use tidegate_proto::Revision;
use tidegate_store::ledger::WriteError;
use uuid::Uuid;

use crate::answers::usage::ErasureReport;
use crate::caller::Caller;
use crate::endpoints::usage::selection::ConsumptionError;
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::handles::audit_log::AuditedClient;

const UNKNOWN_ID: &str = "neither the configuration nor its history has this id: check it in the report of usage";

struct ErasureRequest {
    handles: AdminHandles,
    caller: Caller,
    /// An id or a name.
    key: String,
    takes_all: bool,
    is_dry_run: bool,
}

pub(crate) async fn respond(handles: &AdminHandles, caller: &Caller, request: AdminRequest<'_>) -> Reply {
    let request = match ErasureRequest::parse(handles, caller, request) {
        Ok(request) => request,
        Err(text) => return reply::bad_request(&text),
    };
    // The thread also completes the erasure of a client that has hung up.
    match pace::run_async_in_background(async move { request.execute().await }).await {
        Ok(reply) => reply.unwrap_or_else(ConsumptionError::reply),
        Err(panic) => reply::unexpected(&panic),
    }
}

/// Erases the names from the credits of a node without a store. Its peers adopt the new records.
pub fn erase_unstored_credits(handles: &AdminHandles, eraser: &NameEraser) {
    let Some(counters) = handles.cluster.counters() else { return };
    let erased = unstored_credits(handles).into_iter().filter_map(|record| {
        let note = Some(eraser.erased_note(record.note.as_ref()?)?);
        Some(Arc::new(CreditRecord { note, ..Arc::unwrap_or_clone(record) }))
    });
    counters.credits().add(Vec::from_iter(erased), &handles.queries.node_id, counters.cluster_ms(unix_ms()) / 1_000);
}

impl ErasureRequest {
    fn parse(handles: &AdminHandles, caller: &Caller, request: AdminRequest<'_>) -> Result<Self, String> {
        let is_dry_run = request.query.is_dry_run()?;
        let mut body = request.body.into_doc();
        let key = match body.shift_remove("consumer") {
            Some(Value::String(key)) if !key.is_empty() => key,
            _ => return Err("consumer: send one id, username or custom_id as a string in the body".to_owned()),
        };
        let takes_all = match body.shift_remove("all").unwrap_or(Value::Bool(false)) {
            all if all == true || all == "true" => true,
            all if all == false || all == "false" => false,
            _ => return Err("all: expected true or false".to_owned()),
        };
        // Ignoring a misplaced `dry_run` would erase for good.
        if let Some(name) = body.keys().next() {
            return Err(format!("unknown field '{name}': the body takes consumer and all"));
        }
        Ok(Self { handles: handles.clone(), caller: caller.clone(), key, takes_all, is_dry_run })
    }

    async fn execute(&self) -> Result<Reply, ConsumptionError> {
        let ledger = &self.handles.ledger;
        ledger.catch_up().await.map_err(|error| reply::store_failed(&error))?;
        let archive = self.handles.live.usage.get().and_then(Weak::upgrade).ok_or_else(without_usage)?;
        let in_usage = self.search_usage(archive.clone()).await?;
        let report = self.select(in_usage.keys().copied().collect())?;
        if self.is_dry_run {
            return Ok(reply::with_dry_run(typed::ok(report)));
        }

        let customers = report.erased.clone();
        let revision = self.erase_entities(&customers, in_usage).await?;
        if !archive.erase(customers.clone()).await {
            let text = "the usage may still have the names, because this node cannot write it: repeat the request";
            return Err(unavailable(&format!("{text} at another node, for {}", listed(&customers))));
        }

        let mut reply = typed::ok(report);
        reply.extensions_mut().insert(AuditedClient::Customers(customers));
        let Some(revision) = revision else { return Ok(reply) };
        Ok(reply::with_revision(reply::as_revocation(reply), revision))
    }

    async fn search_usage(
        &self,
        archive: Arc<dyn UsageArchive>,
    ) -> Result<BTreeMap<Uuid, UsageNames>, ConsumptionError> {
        // Until tomorrow, because the clocks of peers may be ahead.
        let all = archive.period(0..unix_ms() / 1_000 + 86_400).await.ok_or_else(without_usage)?;
        let key = self.key.clone();
        let search = pace::run_in_background(move || all.customers_named(&key));
        search.await.map_err(|panic| reply::unexpected(&panic))?.map_err(|error| unavailable(&error))
    }

    /// Returns the customers to erase. `found` are those that have the name in the usage.
    fn select(&self, mut found: BTreeSet<Uuid>) -> Result<ErasureReport, ConsumptionError> {
        let ledger = &self.handles.ledger;
        let id = self.key.parse().ok().filter(|id: &Uuid| !id.is_nil());
        let mut entities = ledger.read(|catalog| {
            found.extend(search::present_holders(catalog, &self.key));
            let erased = catalog.all(Kind::ERASURES).filter_map(|record| search::erased_by(record));
            found.extend(erased.filter(|other| Some(*other) == id));
            search::candidates(catalog, &id.into_iter().collect())
        });
        entities.extend(unstored_credits(&self.handles).iter().filter_map(|record| as_entity(record)));
        found.extend(search::customers_known_as(&entities, &self.key));

        // A name can have the form of an id, as the subjects of many identity providers do.
        let warning = found.is_empty().then(|| UNKNOWN_ID.to_owned());
        let id = id.filter(|id| found.is_empty() || found.contains(id));
        let erased = id.map_or_else(|| Vec::from_iter(found), |id| vec![id]);
        let mut deleted = erased.clone();
        ledger.read(|catalog| deleted.retain(|id| catalog.get(Kind::CONSUMERS, *id).is_some()));

        if erased.is_empty() {
            return Err(ConsumptionError::Missing("no customer has or had this name, or it is erased already".into()));
        }
        if erased.len() > 1 && !self.takes_all {
            let advice = "name one by its id, or add all=true, or in a command --all";
            return Err(conflict(&format!("several customers had this name ({}): {advice}", listed(&erased))));
        }
        if !deleted.is_empty() && !ledger.store().writable() {
            let advice = "remove it there on all nodes, and repeat the request";
            return Err(conflict(&format!("the declarative configuration has the consumer {}: {advice}", deleted[0])));
        }
        Ok(ErasureReport { erased, deleted, warning })
    }

    /// Returns the revision of the change, if the node has a store.
    async fn erase_entities(
        &self,
        customers: &[Uuid],
        in_usage: BTreeMap<Uuid, UsageNames>,
    ) -> Result<Option<Revision>, ConsumptionError> {
        let ledger = &self.handles.ledger;
        let ids = customers.iter().copied().collect();
        let entities = ledger.read(|catalog| search::candidates(catalog, &ids));
        let mut eraser = NameEraser::new(ids, &entities);
        for (id, names) in in_usage.into_iter().filter(|(id, _)| customers.contains(id)) {
            for name in names.username.into_iter().chain(names.custom_id) {
                eraser.add_name(name, id);
            }
        }
        ledger.read(|catalog| eraser.spare_others(catalog));

        if !ledger.store().writable() {
            erase_unstored_credits(&self.handles, &eraser);
            return Ok(None);
        }
        let written = self.write(customers, &eraser, &eraser.affected(&entities)).await;
        let (allowed, revision) = written.map_err(reply::write_failed)?;
        allowed.map(|()| Some(revision))
    }

    async fn write(
        &self,
        customers: &[Uuid],
        eraser: &NameEraser,
        affected: &[(Kind, Uuid)],
    ) -> Result<(Result<(), ConsumptionError>, Revision), WriteError> {
        let mut author = self.caller.author();
        author.action = Some(format!("erase {}", listed(customers)));
        let writing = self.handles.ledger.write(unix_s(), |draft| {
            for id in customers {
                draft.delete(Kind::CONSUMERS, *id)?;
            }
            let edits = draft.take_edits();
            if let Err(refusal) = self.caller.check_edits(&edits, draft) {
                draft.reset();
                return Ok(Err(refusal.into()));
            }

            rollout::abort_concerned(draft, &author.actor, &edits, unix_ms());
            history::record_as(draft, &author, edits);
            eraser.apply(draft, affected);
            for id in customers {
                eraser::record(draft, *id);
            }
            Ok(Ok(()))
        });
        writing.await
    }
}

fn unstored_credits(handles: &AdminHandles) -> Vec<Arc<CreditRecord>> {
    let counters = handles.cluster.counters().filter(|_| !handles.ledger.store().writable());
    counters.map(|counters| counters.credits().records_with_ended()).unwrap_or_default()
}

fn as_entity(record: &CreditRecord) -> Option<Arc<Entity>> {
    Entity::from_text(Kind::LIMIT_CREDITS, &serde_json::to_string(record).ok()?).map(Arc::new)
}

fn listed(ids: &[Uuid]) -> String {
    Vec::from_iter(ids.iter().map(Uuid::to_string)).join(", ")
}

fn conflict(text: &str) -> ConsumptionError {
    reply::message(StatusCode::CONFLICT, &format!("nothing was erased: {text}")).into()
}

fn unavailable(text: &str) -> ConsumptionError {
    reply::message(StatusCode::SERVICE_UNAVAILABLE, text).into()
}

fn without_usage() -> ConsumptionError {
    unavailable("nothing was erased: this node cannot read the usage now: ask another")
}
