//! All calls between nodes.
//!
//! A call whose messages contain records of a higher crate is a function with their types as parameters. The module that
//! makes and answers the call fixes them in one constant.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;

use crate::VersionVector;
use crate::call::format::{Format, Message};
use crate::call::messages::{
    AcmeQuery, AcmeValue, AcmeValues, BequestPart, BookDigests, BookQuery, BookReceipt, CounterRow, DetailedShadowRow,
    EventBatch, InFlightRow, KeyUse, KeyUseQuery, LogoutAnswer, LogoutQuery, NodeEvent, NodeTraffic, OfRoutes,
    PlaceRow, PurgeProgress, PurgeRecord, SessionAnswer, SessionQuery, ShadowRow, TrafficQuery, UpstreamFinding,
    UserQuery,
};
use crate::call::{Call, Extent, Priority, Topic};
use crate::rollout::{RolloutQuery, RolloutReport};
use crate::trial::TrialEvidence;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Commits a write to the database for the caller. The time limit is a little more than that of the write.
pub const fn write<Request: Message, Answer: Message>() -> Call<Request, Answer> {
    let topic = Topic { concurrent_max: 1_024, ..finite("write", 64 * KIB, 2_500, Priority::Urgent) };
    Call { topic, request: Format::JSON, response: Format::JSON }
}

/// Returns the count book of the peer.
pub const COUNT_BOOK: Call<BookQuery, Vec<u8>> = Call {
    topic: finite("count_book", 256 * MIB, 60_000, Priority::Normal),
    request: Format::JSON,
    response: Format::BYTES,
};

/// Returns the parts of the peer's count book that the caller lacks.
pub const COUNT_PARTS: Call<BookDigests, Vec<u8>> = Call {
    topic: finite("count_parts", 256 * MIB, 60_000, Priority::Normal),
    request: Format::BINCODE,
    response: Format::BYTES,
};

/// Returns the peer's rate limit counts for windows below an hour, which `COUNT_BOOK` lacks, in the same format.
pub const SHORT_COUNTS: Call<(), Vec<u8>> = Call {
    topic: finite("short_counts", 256 * MIB, 60_000, Priority::Normal),
    request: Format::NOTHING,
    response: Format::BYTES,
};

/// Writes a count book to the database for the caller.
pub const STORE_COUNTS: Call<Vec<u8>, BookReceipt> = Call {
    topic: finite("store_counts", KIB, 1_000, Priority::Normal),
    request: Format::BYTES,
    response: Format::JSON,
};

/// Offers, compares or fetches the usage that `metering` records. The messages are protocol buffers, like its files.
pub const METERING: Call<Vec<u8>, Vec<u8>> = Call {
    topic: Topic { concurrent_max: 1_024, ..finite("metering", 256 * MIB, 60_000, Priority::Normal) },
    request: Format::BYTES,
    response: Format::BYTES,
};

/// Gives the peer rights of strict limits. The response tells whether it has taken the part.
pub const STRICT_BEQUEST: Call<BequestPart, bool> = Call {
    topic: finite("strict_bequest", KIB, 6_000, Priority::Urgent),
    request: BequestPart::FORMAT,
    response: Format::JSON,
};

/// Returns the shares of strict limits that the peer has in the windows that have begun; none while its disk fails.
pub const fn strict_shares<Share: Message>() -> Call<(), Option<Vec<Share>>> {
    let topic = finite("strict_shares", MIB, 2_000, Priority::Urgent);
    Call { topic, request: Format::NOTHING, response: Format::BINCODE }
}

/// Tells the peer the ticket with which the caller waits to change the weights, and returns the peer's own.
pub const fn strict_turn<Report: Message>() -> Call<u64, Report> {
    Call { topic: finite("strict_turn", KIB, 2_000, Priority::Urgent), request: Format::JSON, response: Format::JSON }
}

/// Returns the rights of the peer for a reclaim; none if they may have changed since that has begun.
pub const fn strict_holdings<Query: Message, Holdings: Message>() -> Call<Query, Option<Holdings>> {
    let topic = finite("strict_holdings", 64 * MIB, 20_000, Priority::Normal);
    Call { topic, request: Format::BINCODE, response: Format::BINCODE }
}

/// Lets the peer write the first weights of strict limits. The response is the reason if it refuses.
pub const STRICT_BEGIN: Call<(), Option<String>> = Call {
    topic: finite("strict_begin", 4 * KIB, 6_000, Priority::Normal),
    request: Format::NOTHING,
    response: Format::JSON,
};

/// Follows the amounts in flight of the peer. It is silent while it has none, so the caller applies the time limit.
pub const IN_FLIGHT: Call<(), Vec<InFlightRow>> =
    Call { topic: endless("in_flight", None, Priority::Urgent), request: Format::NOTHING, response: Format::SOME_ROWS };

/// Follows the concurrency slots of a peer that lacks `IN_FLIGHT`.
pub const IN_PROGRESS: Call<(), Vec<PlaceRow>> = Call {
    topic: endless("in_progress", Some(Duration::from_secs(6)), Priority::Urgent),
    request: Format::NOTHING,
    response: Format::SOME_ROWS,
};

/// Returns all credits and resets of a peer without a store.
pub const fn credits<Credit: Message>() -> Call<(), Vec<Credit>> {
    let topic = finite("credits", 256 * MIB, 10_000, Priority::Normal);
    Call { topic, request: Format::NOTHING, response: Format::ENDED_ROWS }
}

/// Returns the present and earlier billing dates of the consumers of a peer without a store.
pub const fn billing_anchors<Anchors: Message>() -> Call<(), Anchors> {
    let topic = finite("billing_anchors", 64 * MIB, 10_000, Priority::Normal);
    Call { topic, request: Format::NOTHING, response: Format::BINCODE }
}

/// Returns the transactions that the peer has, and whether it has caught up after its own start or suspension.
pub const PROGRESS: Call<(), (VersionVector, bool)> = Call {
    topic: finite("progress", MIB, 1_000, Priority::Urgent),
    request: Format::NOTHING,
    response: Format::BINCODE,
};

/// Returns the JSON text of the credit with this id, if the peer has it.
pub const CREDIT: Call<Uuid, Option<String>> =
    Call { topic: finite("credit", MIB, 2_000, Priority::Urgent), request: Format::BINCODE, response: Format::BINCODE };

/// Returns the counts of the peer for some counters.
pub const fn usage<Query: Message, Usage: Message>() -> Call<Query, Vec<Usage>> {
    let topic = Topic { concurrent_max: 256, ..finite("usage", MIB, 2_000, Priority::Urgent) };
    Call { topic, request: Format::JSON, response: Format::JSON }
}

/// Exchanges the accounts, challenges and certificates of nodes without a store.
pub const ACME: Call<AcmeQuery, AcmeValues> = Call {
    topic: finite("acme", 256 * MIB, 5_000, Priority::Normal),
    request: Format::JSON,
    response: AcmeValue::FORMAT,
};

/// Delivers events of Lua code. The response is `true`.
pub const LUA_EVENTS: Call<EventBatch, bool> =
    Call { topic: finite("lua_events", KIB, 5_000, Priority::Normal), request: Format::JSON, response: Format::JSON };

/// Shares the sessions that the cluster keeps, and decides which node refreshes one.
pub const SESSIONS: Call<SessionQuery, SessionAnswer> = Call {
    topic: Topic { concurrent_max: 1_024, ..finite("sessions", MIB, 2_000, Priority::Urgent) },
    request: Format::BINCODE,
    response: Format::BINCODE,
};

/// Returns logouts that the caller may have missed.
pub const LOGOUTS: Call<LogoutQuery, LogoutAnswer> = Call {
    topic: Topic { concurrent_max: 1_024, ..finite("logouts", MIB, 4_000, Priority::Urgent) },
    request: Format::BINCODE,
    response: Format::BINCODE,
};

/// Applies a purge to the peer's cache. The response tells whether the purge is by a key that the peer had.
pub const PURGE: Call<PurgeRecord, bool> = Call {
    topic: Topic { concurrent_max: 1_024, ..finite("purge", KIB, 2_000, Priority::Urgent) },
    request: Format::BINCODE,
    response: Format::BINCODE,
};

/// Returns the purges that the caller lacks.
pub const MISSED_PURGES: Call<PurgeProgress, Vec<PurgeRecord>> = Call {
    topic: finite("missed_purges", 2 * MIB, 3_000, Priority::Normal),
    request: Format::BINCODE,
    response: Format::BINCODE,
};

/// Returns the part of the peer in a rollout. May also announce an abort, or ask for a hold.
pub const ROLLOUT: Call<RolloutQuery, RolloutReport> =
    Call { topic: finite("rollout", 64 * KIB, 1_000, Priority::Urgent), request: Format::JSON, response: Format::JSON };

/// Returns what the peer has seen in the stages of the rollout with this id.
pub const ROLLOUT_EVIDENCE: Call<Uuid, TrialEvidence> = Call {
    topic: finite("rollout_evidence", 8 * MIB, 1_500, Priority::Normal),
    request: Format::JSON,
    response: Format::JSON,
};

/// Shares the hours in which API keys were last used.
pub const KEY_USES: Call<KeyUseQuery, Vec<KeyUse>> = Call {
    topic: finite("key_uses", 128 * MIB, 10_000, Priority::Normal),
    request: Format::BINCODE,
    response: Format::BINCODE,
};

/// Follows the requests of the peer as they end.
pub const fn requests<Filter: Message, Event: Message>() -> Call<Filter, NodeEvent<Event>> {
    Call { topic: endless("requests", None, Priority::Display), request: Format::JSON, response: Format::JSON }
}

/// Returns the last failed requests of the peer. They are JSON like the events of `requests`, so that both can gain members.
pub const fn failures<Query: Message, Request: Message>() -> Call<Query, Vec<Request>> {
    Call { topic: shown("failures"), request: Format::JSON, response: Format::SOME_ROWS }
}

/// Returns the traffic of the peer by route.
pub const fn traffic<Route: Message>() -> Call<TrafficQuery, NodeTraffic<Vec<Route>>> {
    Call { topic: shown("traffic"), request: Format::JSON, response: NodeTraffic::FORMAT }
}

/// Returns the course of the peer's traffic.
pub const fn timeline<Timeline: Message>() -> Call<TrafficQuery, Timeline> {
    Call { topic: shown("timeline"), request: Format::JSON, response: Format::JSON }
}

/// As `requests`, for some routes. It is no further member of that call, which earlier releases would ignore.
pub const fn route_requests<Filter: Message, Event: Message>() -> Call<OfRoutes<Filter>, NodeEvent<Event>> {
    Call { topic: endless("route_requests", None, Priority::Display), request: Format::JSON, response: Format::JSON }
}

/// As `failures`, for some routes.
pub const fn route_failures<Query: Message, Request: Message>() -> Call<OfRoutes<Query>, Vec<Request>> {
    Call { topic: shown("route_failures"), request: Format::JSON, response: Format::SOME_ROWS }
}

/// As `timeline`, for some routes.
pub const fn route_timeline<Timeline: Message>() -> Call<OfRoutes<TrafficQuery>, Timeline> {
    Call { topic: shown("route_timeline"), request: Format::JSON, response: Format::JSON }
}

/// Returns the last changes that the peer has received through its Admin API.
pub const fn audit<Entry: Message>() -> Call<(), Vec<Entry>> {
    Call { topic: shown("audit"), request: Format::JSON, response: Format::ROWS }
}

/// Returns the calls to language models within a number of hours.
pub const fn models<Use: Message>() -> Call<u64, Vec<Use>> {
    Call { topic: shown("models"), request: Format::JSON, response: Format::ROWS }
}

/// Returns the requests that limits in shadow mode would have refused.
pub const SHADOW: Call<(), Vec<ShadowRow>> =
    Call { topic: shown("shadow"), request: Format::JSON, response: Format::ROWS };

/// The same call as `SHADOW`, with all members of its rows.
pub const DETAILED_SHADOW: Call<(), Vec<DetailedShadowRow>> =
    Call { topic: SHADOW.topic, request: Format::JSON, response: Format::ROWS };

/// Returns the fullest counters of the peer, for a list of the given length.
pub const FULLEST_COUNTERS: Call<usize, Vec<CounterRow>> =
    Call { topic: shown("fullest_counters"), request: Format::JSON, response: Format::JSON };

/// Returns the subjects of users that have sent requests to the peer lately, by their ids.
pub const USERS: Call<UserQuery, BTreeMap<Uuid, String>> =
    Call { topic: shown("users"), request: Format::JSON, response: Format::JSON };

/// Returns what is wrong with targets, and the retries of upstreams.
pub const UPSTREAM_STATES: Call<(), Vec<UpstreamFinding>> =
    Call { topic: shown("upstream_states"), request: Format::JSON, response: Format::SOME_ROWS };

const fn finite(name: &'static str, len_max: usize, timeout_ms: u64, priority: Priority) -> Topic {
    let extent = Extent::Finite { len_max, timeout: Duration::from_millis(timeout_ms) };
    Topic { name, extent, priority, concurrent_max: 64 }
}

/// Every peer may keep such a call open.
const fn endless(name: &'static str, silence_max: Option<Duration>, priority: Priority) -> Topic {
    Topic { name, extent: Extent::Endless { silence_max }, priority, concurrent_max: 4_096 }
}

const fn shown(name: &'static str) -> Topic {
    finite(name, 64 * MIB, 2_000, Priority::Display)
}
