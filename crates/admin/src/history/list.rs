//! `GET /history` and `GET /history/{id}`. Entries are read in the background, because a search may read all of them.

use std::cell::Cell;
use std::sync::Arc;

use http::StatusCode;
use tidegate_access::right::Right;
use tidegate_access::token::Role;
use tidegate_admin_http::query::{QueryArguments, encode_offset, link};
use tidegate_admin_http::reply::{self, Reply, ReplyResult};
use tidegate_admin_http::typed::{self, InvalidArgument};
use tidegate_base::clock::unix_ms;
use tidegate_base::pace;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::format::{HistoryEntry, StoredHistory};
use tidegate_entity::history::lines::ChangeLine;
use tidegate_entity::history::retention::HistoryLimits;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::access::team::RolloutOwner;
use crate::answers::history::{EntryPage, HistoryPage, ShownChange, ShownEntry};
use crate::caller::Caller;
use crate::entities::EntityApi;
use crate::history::entity_filter::{EntityFilter, find_kind};
use crate::history::time;
use crate::history::visible::ChangeSieve;

/// Maximum number of changes that a list shows of one entry.
const LISTED_CHANGES_MAX: usize = 100;
/// Number of changes that `GET /history/{id}` shows without `size`.
const CHANGES_DEFAULT: usize = 1_000;
/// Stored bytes of changes after which a response ends. As JSON they take about five times as much.
const RESPONSE_BYTES: usize = 2 << 20;
const FILTERS: [&str; 4] = ["kind", "entity", "actor", "since"];

#[derive(Default)]
struct HistoryFilter {
    kind: Option<Kind>,
    entity: Option<EntityFilter>,
    actor: Option<String>,
    since_ms: u64,
}

/// Converts changes for one response.
struct ChangeReader {
    history: StoredHistory,
    ledger: Arc<Ledger>,
    caller: Caller,
    plugins: Plugins,
    filter: HistoryFilter,
    /// Stored bytes of the changes that were converted.
    bytes: Cell<usize>,
}

/// `GET /history`
pub(crate) async fn entries(ledger: &Arc<Ledger>, entities: EntityApi<'_>, query: &QueryArguments) -> ReplyResult {
    let size = query.size()?;
    let end = query.offset::<Uuid>()?;
    let mut reader = match HistoryFilter::parse(query) {
        Ok(filter) => ChangeReader::new(ledger, entities, filter),
        Err(invalid) => return Ok(invalid.reply()),
    };
    let query = query.clone();
    let respond = move || {
        reader.resolve_custom_ids();
        let (data, has_more) = reader.entries(end, size);
        let offset = data.last().filter(|_| has_more).map(|last| encode_offset(&last.id));
        let bytes = reader.history.size();
        let bytes_max = HistoryLimits::of_process().bytes;
        typed::ok(HistoryPage { data, next: next("/history", &query, offset.as_deref()), offset, bytes, bytes_max })
    };
    Ok(pace::run_in_background(respond).await.unwrap_or_else(|panic| reply::unexpected(&panic)))
}

/// `GET /history/{id}`
pub(crate) async fn entry(
    ledger: &Arc<Ledger>,
    entities: EntityApi<'_>,
    id: &str,
    query: &QueryArguments,
) -> ReplyResult {
    let size = if query.first("size").is_some() { query.size()? } else { CHANGES_DEFAULT };
    let first = query.offset::<usize>()?.unwrap_or(0);
    let reader = ChangeReader::new(ledger, entities, HistoryFilter::default());
    let query = query.clone();
    let Some(entry) = id.parse().ok().and_then(|id| reader.history.entry(id)) else { return Ok(no_entry(id)) };
    let id = id.to_owned();
    let respond = move || {
        let Some(entry) = reader.seen(entry) else { return no_entry(&id) };
        let (changes, has_more) = reader.changes(&entry, first, size);
        let offset = has_more.then(|| encode_offset(&(first + changes.len())));
        let next = next(&format!("/history/{}", entry.id), &query, offset.as_deref());
        typed::ok(EntryPage { entry: ShownEntry::new(entry, changes), next, offset })
    };
    Ok(pace::run_in_background(respond).await.unwrap_or_else(|panic| reply::unexpected(&panic)))
}

pub(super) fn no_entry(id: &str) -> Reply {
    let text = format!("the history has no entry '{id}': it may have been trimmed; GET /history lists the ids");
    reply::message(StatusCode::NOT_FOUND, &text)
}

/// Parses the argument `kind`.
pub(super) fn kind_named(name: &str) -> Result<Kind, InvalidArgument> {
    let reason = format!("'{name}' is no kind of entity: use a plural such as services, plugins or key-auths");
    find_kind(name).ok_or_else(|| InvalidArgument::new("kind", &reason))
}

fn next(path: &str, query: &QueryArguments, offset: Option<&str>) -> Option<String> {
    let kept = FILTERS.into_iter().chain(["size"]).map(|name| (name, query.first(name)));
    offset.map(|offset| link(path, &kept.chain([("offset", Some(offset))]).collect::<Vec<_>>()))
}

impl HistoryFilter {
    fn parse(query: &QueryArguments) -> Result<Self, InvalidArgument> {
        let [kind, entity, actor, since] = FILTERS.map(|name| query.first(name).filter(|text| !text.is_empty()));
        let kind = kind.map(kind_named);
        let since_ms = since.map_or(Ok(0), |text| time::past("since", text, unix_ms()).map(|since| since.unix_ms))?;
        Ok(Self {
            kind: kind.transpose()?,
            entity: entity.map(EntityFilter::new),
            actor: actor.map(str::to_owned),
            since_ms,
        })
    }

    fn admits(&self, entry: &HistoryEntry) -> bool {
        let is_author = self.actor.is_none() || [&entry.actor, &entry.consumer, &entry.client].contains(&&self.actor);
        let has_drafted = entry.rollout.as_ref().is_some_and(|rollout| Some(&rollout.author) == self.actor.as_ref());
        (is_author || has_drafted) && entry.at_ms >= self.since_ms
    }

    /// Whether a change is of the kind, and of the entity or of one that belongs to it. `text` is its line.
    fn admits_change(&self, line: &ChangeLine<'_>, text: &str) -> bool {
        self.kind.is_none_or(|kind| kind.name == line.kind)
            && self.entity.as_ref().is_none_or(|entity| entity.admits(line, text))
    }
}

impl ChangeReader {
    fn new(ledger: &Arc<Ledger>, entities: EntityApi<'_>, filter: HistoryFilter) -> Self {
        let history = entities.ledger.read(|catalog| StoredHistory::of(&Draft::new(catalog, entities.now_s)));
        let ledger = ledger.clone();
        let caller = entities.caller.clone();
        Self { history, ledger, caller, plugins: entities.plugins.clone(), filter, bytes: Cell::new(0) }
    }

    /// Adds the present and the former consumers to the filter whose `custom_id` it names, if the caller sees them.
    fn resolve_custom_ids(&mut self) {
        let Some(filter) = self.filter.entity.as_mut().filter(|it| it.custom_ids().next().is_some()) else { return };
        let present = filter.custom_ids().filter_map(|key| self.caller.find_consumer(&self.ledger, key).ok()?);
        filter.consumers = present.collect();

        for entry in self.history.newest_first(None).filter(|entry| entry.at_ms >= self.filter.since_ms) {
            let mut sieve = ChangeSieve::new(&self.caller, &self.ledger);
            for chunk in self.history.chunks(&entry).flatten() {
                for text in chunk.lines() {
                    pace::yield_point();
                    let change = filter.change_with_custom_id(text).filter(|line| sieve.admits(line));
                    filter.consumers.extend(change.map(|line| line.id));
                }
            }
        }
    }

    /// Returns an entry with the number of the changes that the caller sees; `None` if it sees nothing of the entry.
    fn seen(&self, mut entry: HistoryEntry) -> Option<HistoryEntry> {
        if self.caller.identity.role() == Role::Admin {
            return Some(entry);
        }
        if let Some(rollout) = entry.rollout.as_mut().filter(|_| !self.caller.identity.has(Right::CLUSTER, false)) {
            // The reason may name the routes of others.
            rollout.reason = None;
        }
        if let Some(rollout) = entry.empty_abort() {
            let is_seen = RolloutOwner::in_history(rollout).admits(&self.caller.identity);
            return is_seen.then_some(entry);
        }

        entry.count = ChangeSieve::new(&self.caller, &self.ledger).count(&self.history, &entry);
        (entry.count > 0).then_some(entry)
    }

    /// Returns the entries before `end` that the filter admits, and whether there are more.
    fn entries(&self, end: Option<Uuid>, size: usize) -> (Vec<ShownEntry>, bool) {
        let mut found = Vec::new();
        let is_search = self.filter.kind.is_some() || self.filter.entity.is_some();
        for entry in self
            .history
            .newest_first(end)
            .filter(|entry| self.filter.admits(entry) && !self.history.repeats_abort(entry))
            .filter_map(|entry| self.seen(entry))
        {
            let is_full = found.len() == size || self.bytes.get() > RESPONSE_BYTES;
            let (changes, _) = self.changes(&entry, 0, LISTED_CHANGES_MAX);
            match (is_search && changes.is_empty(), is_full) {
                (true, _) => {}
                (false, true) => return (found, true),
                (false, false) => found.push(ShownEntry::new(entry, changes)),
            }
        }
        (found, false)
    }

    /// Returns up to `size` of the admitted changes of an entry from the position `first` on, and whether there are more.
    fn changes(&self, entry: &HistoryEntry, mut first: usize, size: usize) -> (Vec<ShownChange>, bool) {
        let mut changes = Vec::new();
        let mut sieve = ChangeSieve::new(&self.caller, &self.ledger);
        for chunk in self.history.chunks(entry).flatten() {
            for text in chunk.lines() {
                pace::yield_point();
                let line =
                    ChangeLine::parse(text).filter(|line| sieve.admits(line) && self.filter.admits_change(line, text));
                match line {
                    None => {}
                    Some(_) if first > 0 => first -= 1,
                    Some(_) if changes.len() == size || (self.bytes.get() > RESPONSE_BYTES && !changes.is_empty()) => {
                        return (changes, true);
                    }
                    Some(line) => {
                        self.bytes.set(self.bytes.get() + text.len());
                        changes.push(ShownChange::of(&line, &self.plugins));
                    }
                }
            }
        }
        (changes, false)
    }
}
