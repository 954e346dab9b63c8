//! The requests and responses that exist only for calls.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::call::format::{Format, Message, json, read_each, split_rows};
// Names of earlier releases.
#[doc(hidden)]
pub use crate::call::messages::{AcmeQuery as ShelfQuery, AcmeValue as ShelfEntry, AcmeValues as ShelfEntries};

/// Selects the traffic of the last seconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct TrafficQuery {
    pub window_s: u64,
    /// `None`: all routes.
    pub route: Option<Uuid>,
}

/// The id of an API key's credential, and the hour of its last use, counted from 1970.
pub type KeyUse = (Uuid, u32);

/// What a node sends or asks about the uses of API keys.
#[derive(Clone, Serialize, Deserialize)]
pub enum KeyUseQuery {
    /// The caller has accepted these keys. The response is empty.
    Report(Vec<KeyUse>),
    /// Asks for the uses in the groups of keys for which the peer has other digests.
    Compare(Vec<u64>),
}

/// What a node asks about the sessions that the cluster keeps.
#[derive(Clone, Serialize, Deserialize)]
pub enum SessionQuery {
    /// The caller has these records.
    Offer(Vec<SessionHead>),
    Keep(Vec<SessionRecord>),
    /// Asks for a record that is newer than `version`. With `claim`, the caller wants to refresh the session, and that is
    /// its rank.
    Find {
        id: Uuid,
        version: Option<u64>,
        claim: Option<Uuid>,
    },
}

#[derive(Default, Serialize, Deserialize)]
pub struct SessionAnswer {
    /// The offered records that the peer lacks.
    pub wanted: Vec<Uuid>,
    pub record: Option<SessionRecord>,
    /// Whether the peer refreshes the session, or has asked for that with a smaller rank.
    pub is_claimed: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SessionRecord {
    pub head: SessionHead,
    /// Encrypted by the plugin.
    pub content: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionHead {
    pub id: Uuid,
    pub version: u64,
    /// Unix time in seconds.
    pub expires_s: u64,
}

impl SessionHead {
    /// The version of a session after its logout. Such a record has no content.
    pub const ENDED: u64 = u64::MAX;
}

/// Selects stored responses of `proxy-cache` that must no longer be served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CachePurge {
    All,
    Key([u8; 32]),
    Url(UrlPattern),
    Prefix(UrlPattern),
    /// The hashes of URLs to which requests have written.
    Written(Vec<u64>),
    OfRoutes(OfRoutes<UrlRange>),
}

/// A request that is limited to some routes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfRoutes<T> {
    pub routes: BTreeSet<Uuid>,
    pub query: T,
}

/// One URL, or all that begin with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UrlRange {
    pub url: UrlPattern,
    pub is_prefix: bool,
}

/// A host and a percent-decoded path, with ASCII letters in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UrlPattern {
    /// `None`: all hosts.
    pub host: Option<String>,
    pub path: String,
}

/// A purge with its place among those of the process that has made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeRecord {
    /// A random number that identifies the series of purges.
    pub origin: u64,
    /// The first one is 1.
    pub number: u64,
    /// Unix time in seconds.
    pub at_s: u64,
    /// Whether the record stands for all earlier ones of its origin too. Its purge is `All` then.
    pub covers_earlier: bool,
    pub purge: CachePurge,
}

/// For each origin, the number up to which a node has applied all its purges.
pub type PurgeProgress = BTreeMap<u64, u64>;

/// Asks for the records that mark logouts.
#[derive(Clone, Serialize, Deserialize)]
pub enum LogoutQuery {
    /// The next ones after the peer's change with this number.
    After(u64),
    /// Those with these ids.
    Of(Vec<Uuid>),
}

#[derive(Serialize, Deserialize)]
pub struct LogoutAnswer {
    pub marks: Vec<SessionHead>,
    /// Number of the peer's last change that the answer covers.
    pub change: u64,
    pub is_last: bool,
    /// Whether the peer has read the logouts of its own peers since its start.
    pub has_joined: bool,
}

/// The traffic of a node by route.
#[derive(Serialize, Deserialize)]
pub struct NodeTraffic<Routes> {
    pub region: String,
    pub routes: Routes,
}

/// An event with the node on which it happened.
#[derive(Serialize, Deserialize)]
pub struct NodeEvent<Event> {
    #[serde(flatten)]
    pub event: Event,
    pub node: String,
    pub region: String,
}

/// A counter on one node.
#[derive(Clone, Serialize, Deserialize)]
pub struct CounterRow {
    pub key: u64,
    pub period: String,
    pub window_end: u64,
    pub limit: u64,
    pub is_strict: bool,
    /// The requests that this node has admitted.
    pub own: u64,
    /// The requests of all nodes, as far as they were reported to this one.
    pub counted: u64,
    pub credit: u64,
    pub name: Option<RowName>,
}

/// Whose requests a counter has.
#[derive(Clone, Serialize, Deserialize)]
pub struct RowName {
    pub limit_by: String,
    pub identifier: String,
    pub route: Option<Uuid>,
    pub service: Option<Uuid>,
}

/// Selects users of identity providers: those with the `ids`, and those with the `subject`.
#[derive(Serialize, Deserialize)]
pub struct UserQuery {
    pub ids: Vec<Uuid>,
    pub subject: Option<String>,
}

/// The requests of one subject that one limit in shadow mode would have refused on one node.
#[derive(Serialize, Deserialize)]
pub struct ShadowRow {
    pub plugin: Uuid,
    pub subject: u64,
    pub limit_by: String,
    pub identifier: String,
    pub requests: u64,
    pub first_ms: u64,
    pub last_ms: u64,
}

/// A `ShadowRow`, with the further members of a validation that only notifies.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct DetailedShadowRow {
    #[serde(flatten)]
    pub row: ShadowRow,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// What was wrong with the last request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl From<ShadowRow> for DetailedShadowRow {
    fn from(row: ShadowRow) -> Self {
        Self { row, operation: None, reason: None }
    }
}

/// What a node reports about a target or an upstream, each by its id.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpstreamFinding {
    Target(Uuid, TargetProblem),
    Retries(Uuid, RetryFigures),
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TargetProblem {
    Unhealthy,
    /// The circuit breaker is open.
    Paused,
    DnsError,
    /// Only some of the addresses are unavailable.
    Degraded,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct RetryFigures {
    pub retries: u64,
    pub refused: u64,
    pub budget_used: f64,
}

/// The keyed hash of a subject, its requests in progress, and the number of slots that it would fill.
pub type PlaceRow = (u64, u32, u32);

/// One amount that the running requests of a node occupy. Its JSON is an array, whose length shows the variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum InFlightRow {
    /// Concurrency slots: the keyed hash of a subject, the slots that it holds, and the number that it would fill.
    Slots(u64, u32, u32),
    /// Units whose price is open: the subject, the code of the period, the number of the window, the held units, and
    /// the sender's own count in that window at the same moment.
    Units(u64, u32, u32, u64, u64),
}

/// Asks for a count book.
#[derive(Serialize, Deserialize)]
pub struct BookQuery {
    /// Whether the totals of other nodes are wanted too.
    pub whole: bool,
}

/// Asks for the parts of a count book that the caller lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BookDigests {
    /// The digests of the parts that the caller can send.
    pub offered: Vec<u64>,
    /// Further digests, and ids of processes, whose parts it does not want.
    pub unwanted: Vec<u64>,
}

/// Confirms that a count book is in the database.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BookReceipt {
    Stored,
}

/// A part of the rights that a leaving node gives to its heir.
pub struct BequestPart {
    /// A UUID of version 7 for the whole bequest.
    pub id: Uuid,
    pub offset: u32,
    /// Length of the whole bequest.
    pub len: u32,
    pub bytes: Vec<u8>,
}

/// The accounts, challenges and certificates of `acme`, by key.
pub type AcmeValues = BTreeMap<String, AcmeValue>;

/// Of two entries with one key, the greater wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AcmeValue {
    pub written_ms: u64,
    pub value: String,
    pub expires_at: Option<i64>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AcmeQuery {
    /// Entries for the receiver to store.
    pub entries: AcmeValues,
    /// Asks for all entries, unless they have this digest.
    pub digest: Option<Uuid>,
}

/// Consecutive events of the Lua code of one process.
#[derive(Debug, Serialize, Deserialize)]
pub struct EventBatch {
    /// A UUID of version 7, so that older processes sort first.
    pub process: Uuid,
    /// Number of the first event.
    pub first: u64,
    /// Whether the receiver lacks earlier events, which the sender no longer has.
    pub has_gap: bool,
    /// Each with its channel, and its data in Base64.
    pub events: Vec<(String, String)>,
}

impl EventBatch {
    /// Returns the number after that of the last event.
    pub fn end(&self) -> u64 {
        self.first.saturating_add(self.events.len() as u64)
    }
}

impl<Route: Message> NodeTraffic<Vec<Route>> {
    /// Each report has the region and some of the routes.
    pub(super) const FORMAT: Format<Self> = Format {
        write: |all| split_rows(&all.routes, &|routes| json(&NodeTraffic { region: all.region.clone(), routes })),
        read: |parts| {
            let parts = read_each::<Self>(parts)?;
            let region = parts.first().map(|part| part.region.clone()).unwrap_or_default();
            Some(Self { region, routes: parts.into_iter().flat_map(|part| part.routes).collect() })
        },
    };
}

impl BequestPart {
    pub(super) const FORMAT: Format<Self> = Format {
        write: |part| {
            vec![[&part.id.as_bytes()[..], &part.offset.to_le_bytes(), &part.len.to_le_bytes(), &part.bytes].concat()]
        },
        read: |parts| {
            let (id, rest) = parts.first()?.split_first_chunk()?;
            let (offset, rest) = rest.split_first_chunk()?;
            let (len, bytes) = rest.split_first_chunk()?;
            let offset = u32::from_le_bytes(*offset);
            let len = u32::from_le_bytes(*len);
            Some(Self { id: Uuid::from_bytes(*id), offset, len, bytes: bytes.to_vec() })
        },
    };
}

impl AcmeValue {
    /// Each report is an object with some of the entries.
    pub(super) const FORMAT: Format<AcmeValues> = Format {
        write: |all| split_rows(&Vec::from_iter(all), &|entries| json(&BTreeMap::from_iter(entries.iter().copied()))),
        read: |parts| Some(read_each::<AcmeValues>(parts)?.into_iter().flatten().collect()),
    };
}
