//! Decides which copy of the usage is asked what, and when.
//!
//! An *offer* pushes new usage to a peer, a *survey* asks which versions of the parts a copy has, and a *fetch* gets the
//! newer ones. A node surveys each peer that connects, one peer every 30 s, and several for some seconds after the members
//! have changed. The database cannot fetch, so the nodes that are near it store the parts of all processes there.

use std::collections::BTreeMap;

use tidegate_proto::call::CallError;

use crate::keeper::{KeeperPeer, PeerPresence};
use crate::meter::day_of;
use crate::metering::copies::{UsageCopy, by_span, digest, spans};
use crate::metering::message::{
    PIECES_LEN, PartVersion, UsageAnswer, UsageFetch, UsageOffer, UsagePiece, UsageQuestion, UsageSurvey, len_of,
};
use crate::metering::own::OwnParts;
use crate::metering::part::PartId;
use crate::metering::shelf::Shelf;
use crate::rights::Now;

/// Maximum number of bytes of the pieces in an offer to a peer. A `Query` frame has at most 256 KiB.
const OFFER_LEN_MAX: usize = 200 << 10;
/// Maximum number of parts in one call, and of fetches at a time.
const PARTS_MAX: usize = 64;
const FETCHES_MAX: usize = 8;
/// Interval in ms of the surveys of peers.
const SURVEY_INTERVAL_MS: u64 = 30_000;
/// After a change: the number of ticks with surveys, and the number of peers in each.
const EAGER: (u32, usize) = (6, 4);
/// Intervals in ms at which the last two days in the database are surveyed, and all days.
const DATABASE_INTERVAL_MS: (u64, u64) = (5_000, 600_000);
/// Number of increments of a part in the database above which it is replaced with the whole part.
const INCREMENTS_MAX: u32 = 500;
/// Pause in ms between the offers of a stopping node to a peer that still fetches.
const HANDOVER_PAUSE_MS: u64 = 100;

/// A question for another copy. Its result goes to `UsageKeeper::on_answer`, with the errand.
#[derive(Debug)]
pub struct UsageCall {
    pub errand: UsageErrand,
    pub question: UsageQuestion,
}

/// Whom a call asks, and why.
#[derive(Debug)]
pub struct UsageErrand {
    /// The id of the node; `None` for the database.
    pub peer: Option<String>,
    /// The id of this node.
    pub sender: String,
    incarnation: u64,
    purpose: Purpose,
}

#[derive(Debug)]
enum Purpose {
    Offer { collection: u64, invites: bool },
    Survey { round: u64, from_day: u32 },
    Fetch(Vec<PartId>),
}

/// What this node has.
pub(super) struct Stock {
    pub shelf: Shelf,
    pub own: OwnParts,
    pub retention_days: u32,
}

/// Times are monotonic.
#[derive(Default)]
pub(super) struct CallPlanner {
    pub members: Vec<KeeperPeer>,
    /// Whether a report or a peer has asked for a call.
    pub is_asked: bool,
    /// The database under `None`, and the connected peers, each with its incarnation.
    copies: BTreeMap<Option<String>, (u64, UsageCopy)>,
    /// The versions in the database; `None` before its first survey.
    stored: Option<BTreeMap<PartId, PartVersion>>,
    /// Whether the database may lack something.
    is_store_due: bool,
    /// Number of the last collection with increments, and these if they fit an offer.
    collection: (u64, Vec<UsagePiece>),
    /// Number of the last refresh for a report.
    round: u64,
    /// The parts that are being fetched, each with the copy that is asked.
    fetching: BTreeMap<PartId, Option<String>>,
    eager_ticks: u32,
    /// Times of the next regular survey of a peer, and of all days in the database.
    survey_ms: u64,
    database_ms: u64,
    is_stopping: bool,
}

impl Stock {
    /// Returns the first day that has not expired.
    pub(super) fn first_day(&self, now: Now) -> u32 {
        today(now).saturating_sub(self.retention_days)
    }
}

impl CallPlanner {
    pub(super) fn new(has_database: bool) -> Self {
        let database = UsageCopy { survey_from: Some(0), ..UsageCopy::default() };
        Self { copies: has_database.then_some((None, (0, database))).into_iter().collect(), ..Self::default() }
    }

    pub(super) fn database(&self) -> Option<&UsageCopy> {
        self.copies.get(&None).map(|(_, copy)| copy)
    }

    pub(super) fn copy_of(&self, peer: &KeeperPeer) -> Option<&UsageCopy> {
        self.copies.get(&Some(peer.node_id.clone())).map(|(_, copy)| copy)
    }

    pub(super) fn connected(&self) -> impl Iterator<Item = &UsageCopy> {
        self.copies.values().map(|(_, copy)| copy)
    }

    pub(super) fn set_peers(&mut self, peers: Vec<KeeperPeer>) {
        let connected = || peers.iter().filter(|peer| peer.presence == PeerPresence::Connected);
        self.copies.retain(|id, (incarnation, _)| {
            id.is_none()
                || connected().any(|peer| (Some(&peer.node_id), peer.incarnation) == (id.as_ref(), *incarnation))
        });
        self.fetching.retain(|_, asked| self.copies.contains_key(asked));
        for peer in connected() {
            let copy = UsageCopy { survey_from: Some(0), is_invited: true, ..UsageCopy::default() };
            self.copies.entry(Some(peer.node_id.clone())).or_insert((peer.incarnation, copy));
        }
        self.members = peers;
        self.eager_ticks = EAGER.0;
    }

    pub(super) fn on_collected(&mut self, pieces: Vec<UsagePiece>) {
        if !pieces.is_empty() {
            let fitting = if len_of(&pieces) <= OFFER_LEN_MAX { pieces } else { Vec::new() };
            self.collection = (self.collection.0 + 1, fitting);
        }
    }

    /// Stores what a peer offers. Returns whether this node still needs the peer.
    pub(super) fn on_offer(&mut self, peer: &str, offer: &UsageOffer, stock: &mut Stock, now: Now) -> bool {
        self.is_asked = true;
        for piece in &offer.pieces {
            let _ = stock.shelf.take(piece, false);
        }
        // The offer can arrive before `set_peers` lists its sender. That call then plans to ask for the sender's versions.
        let Some((_, copy)) = self.copies.get_mut(&Some(peer.to_owned())) else { return true };
        copy.learn(&offer.versions, &stock.shelf, stock.first_day(now));
        if offer.invites {
            copy.request_survey(0);
        }
        let is_surveying = copy.survey_from.is_some() || copy.survey.free_ms > now.mono_ms;
        !self.is_stopping
            && stock.shelf.failure.is_none()
            && (is_surveying || copy.has_more(&stock.shelf, &(0..=u32::MAX)))
    }

    /// Plans a survey of all copies, and returns its number.
    pub(super) fn refresh(&mut self, from_day: u32) -> u64 {
        for (_, copy) in self.copies.values_mut() {
            copy.request_survey(from_day);
        }
        (self.round, self.is_asked) = (self.round + 1, true);
        self.round
    }

    /// Plans the regular surveys, and the next write to the database.
    pub(super) fn tick(&mut self, is_near: bool, stock: &Stock, now: Now) {
        let is_eager = self.eager_ticks > 0 || self.members.iter().any(|peer| peer.presence == PeerPresence::Indirect);
        if is_eager || self.survey_ms <= now.mono_ms {
            self.eager_ticks = self.eager_ticks.saturating_sub(1);
            self.survey_ms = now.mono_ms + SURVEY_INTERVAL_MS;
            let mut peers = Vec::from_iter(self.peers_mut());
            peers.sort_by_key(|copy| copy.surveyed_ms);
            for copy in peers.into_iter().take(if is_eager { EAGER.1 } else { 1 }) {
                copy.request_survey(0);
            }
        }
        let has_deputy = self.peers_mut().any(|copy| !copy.is_older && copy.offer.failures == 0);
        let Some((_, database)) = self.copies.get_mut(&None) else { return };
        let has_parts = !stock.shelf.is_empty() || stock.own.has_parts();
        self.is_store_due |= is_near || !has_deputy || self.is_stopping;
        if is_near && has_parts && self.database_ms <= now.mono_ms {
            database.request_survey(0);
        } else if is_near && has_parts && database.surveyed_ms + DATABASE_INTERVAL_MS.0 <= now.mono_ms {
            // An earlier day that has parts shows whether the database was replaced, even after a long downtime.
            let earlier = self.stored.iter().flat_map(|stored| stored.keys()).rfind(|id| id.day < today(now));
            database.request_survey(earlier.map_or(today(now).saturating_sub(1), |id| id.day));
        }
    }

    /// Plans the handover of all parts.
    pub(super) fn stop(&mut self) {
        self.is_stopping = true;
        self.is_store_due = true;
        for (id, (_, copy)) in &mut self.copies {
            copy.is_invited = true;
            copy.offer.failures = 0;
            copy.survey.failures = 0;
            if id.is_none() {
                copy.request_survey(0);
                for lane in [&mut copy.offer, &mut copy.survey] {
                    lane.free_ms = 0;
                }
            }
        }
    }

    pub(super) fn is_handed_over(&self) -> bool {
        let is_served = |(id, (_, copy)): (&Option<String>, &(u64, UsageCopy))| match id {
            Some(_) => !self.is_offer_due(copy) || copy.offer.failures > 0,
            None => copy.offer.failures + copy.survey.failures > 0 || !copy.is_invited,
        };
        !self.is_stopping || self.copies.iter().all(is_served)
    }

    /// Returns the time at which the next pause ends.
    pub(super) fn wake_ms(&self, now_ms: u64) -> u64 {
        let lanes = self.connected().flat_map(|copy| [&copy.offer, &copy.survey, &copy.fetch]);
        lanes.map(|lane| lane.free_ms).filter(|free_ms| *free_ms > now_ms).min().unwrap_or(u64::MAX)
    }

    /// Returns the calls that are due.
    pub(super) fn begin(&mut self, stock: &mut Stock, now: Now) -> Vec<UsageCall> {
        let mut copies = std::mem::take(&mut self.copies);
        let mut calls = Vec::new();
        for (peer, (incarnation, copy)) in copies.iter_mut().filter(|(_, (_, copy))| !copy.is_older) {
            let offer = if peer.is_some() { self.offer(copy, stock, now) } else { self.store(copy, stock, now) };
            let due =
                [offer, self.survey(copy, peer.is_some(), stock, now), self.fetch(copy, peer.as_deref(), stock, now)];
            calls.extend(due.into_iter().flatten().map(|(purpose, question)| UsageCall {
                errand: UsageErrand {
                    peer: peer.clone(),
                    sender: stock.own.next.node_id.clone(),
                    incarnation: *incarnation,
                    purpose,
                },
                question,
            }));
        }
        self.copies = copies;
        calls
    }

    pub(super) fn on_answer(
        &mut self,
        UsageErrand { peer, incarnation, purpose, .. }: UsageErrand,
        answer: Result<UsageAnswer, CallError>,
        stock: &mut Stock,
        now: Now,
    ) {
        let pieces = answer.iter().flat_map(|answer| &answer.pieces);
        let is_stored = pieces.filter(|piece| stock.shelf.take(piece, false).is_err()).count() == 0;
        if matches!(purpose, Purpose::Fetch(_)) {
            self.fetching.retain(|_, asked| *asked != peer);
        }
        let Some((_, copy)) = self.copies.get_mut(&peer).filter(|(known, _)| *known == incarnation) else { return };
        copy.is_older = answer.as_ref().is_err_and(|error| *error == CallError::Unknown);
        let answer = answer.ok().filter(|_| is_stored);
        let lane = match purpose {
            Purpose::Offer { .. } => &mut copy.offer,
            Purpose::Survey { .. } => &mut copy.survey,
            Purpose::Fetch(_) => &mut copy.fetch,
        };
        lane.leave(answer.is_none(), now.mono_ms);
        let Some(answer) = answer else {
            copy.failed_round = self.round;
            // A database that has failed may come back with other contents.
            if peer.is_none() || matches!(purpose, Purpose::Survey { .. }) {
                copy.request_survey(0);
            }
            return;
        };
        copy.learn(&answer.versions, &stock.shelf, stock.first_day(now));
        match (purpose, &mut self.stored) {
            (Purpose::Offer { .. }, Some(stored)) if peer.is_none() => {
                let before: Vec<_> = answer.versions.iter().map(|new| stored.insert(new.id(), *new)).collect();
                let changes = || answer.versions.iter().zip(&before);
                self.is_store_due |= changes().any(|(new, before)| Some(*new) != *before);
                if changes().any(|(new, before)| before.is_some_and(|old| new.version < old.version)) {
                    self.database_ms = 0;
                }
            }
            (Purpose::Offer { collection, invites }, _) => {
                copy.offered = collection;
                copy.is_behind = answer.is_behind;
                copy.is_invited &= !invites || collection != self.collection.0 && self.is_stopping;
                copy.offer.free_ms += if answer.is_behind { HANDOVER_PAUSE_MS } else { 0 };
            }
            (Purpose::Survey { round, from_day }, stored) => {
                copy.answered_round = round;
                copy.closed_s = answer.closed_s;
                if peer.is_none() {
                    let stored = stored.get_or_insert_default();
                    let before = stored.split_off(&PartId { day: from_day, process: 0 });
                    stored.extend(answer.versions.iter().map(|new| (new.id(), *new)));
                    // Versions go back if the database was restored or replaced.
                    if before.iter().any(|(id, old)| stored.get(id).is_none_or(|new| new.version < old.version)) {
                        self.database_ms = 0;
                    }
                    self.is_store_due |= self.is_stopping;
                }
            }
            (Purpose::Fetch(ids), _) => {
                let served = Vec::from_iter(ids.iter().take(answer.served.max(1) as usize));
                let is_lacking = |id: &&PartId| copy.wanted.get(id).is_some_and(|it| *it > stock.shelf.version(**id));
                // Only a new survey shows whether the copy has lost such a part, or has a later version by now.
                if served.iter().any(is_lacking) {
                    copy.answered_round = 0;
                    copy.request_survey(0);
                    copy.fetch.leave(true, now.mono_ms);
                }
                for id in served {
                    copy.wanted.remove(id);
                }
                self.eager_ticks = self.eager_ticks.max(u32::from(answer.pieces.iter().any(|piece| piece.is_whole)));
            }
        }
    }

    fn peers_mut(&mut self) -> impl Iterator<Item = &mut UsageCopy> {
        self.copies.iter_mut().filter(|(id, _)| id.is_some()).map(|(_, (_, copy))| copy)
    }

    fn is_offer_due(&self, copy: &UsageCopy) -> bool {
        !copy.is_older && (copy.offered < self.collection.0 || copy.is_invited || copy.is_behind && self.is_stopping)
    }

    fn offer(&self, copy: &mut UsageCopy, stock: &Stock, now: Now) -> Option<(Purpose, UsageQuestion)> {
        let has_parts = !stock.shelf.is_empty() || stock.own.has_parts();
        if !(has_parts && self.is_offer_due(copy) && copy.offer.enter(now.mono_ms)) {
            return None;
        }
        let (collection, pieces) = &self.collection;
        let invites = copy.is_invited;
        let pieces = if copy.offered < *collection { pieces.clone() } else { Vec::new() };
        let offer = UsageOffer { pieces, versions: stock.own.latest_versions(), invites };
        Some((Purpose::Offer { collection: *collection, invites }, UsageQuestion::Offer(offer)))
    }

    /// Returns the offer of what the database lacks, the latest days first.
    fn store(&mut self, copy: &mut UsageCopy, stock: &mut Stock, now: Now) -> Option<(Purpose, UsageQuestion)> {
        let is_surveying = copy.survey_from.is_some() || copy.survey.free_ms > now.mono_ms;
        let is_due = self.is_store_due && copy.offer.free_ms <= now.mono_ms && !(self.is_stopping && is_surveying);
        let stored = self.stored.as_ref().filter(|_| is_due)?;
        let mut pieces = Vec::new();
        let mut parts = 0;
        for (id, version) in stock.own.versions(&stock.shelf, stock.first_day(now)).into_iter().rev() {
            let theirs = stored.get(&id).copied().unwrap_or_default();
            let head = stock.shelf.head(id).filter(|head| head.version >= theirs.version);
            let is_untidy =
                head.is_some_and(|it| theirs.increments > INCREMENTS_MAX || it.is_folded && !theirs.is_folded);
            if (is_untidy || version > theirs.version) && parts < PARTS_MAX && len_of(&pieces) < PIECES_LEN {
                pieces.extend(is_untidy.then(|| stock.shelf.whole(id)).flatten());
                let after = if is_untidy { stock.shelf.version(id) } else { theirs.version };
                pieces.extend(stock.own.excerpt(&mut stock.shelf, id, after));
                parts += 1;
            }
        }
        self.is_store_due = false;
        copy.is_invited &= !pieces.is_empty();
        let offer = UsageOffer { pieces, ..UsageOffer::default() };
        (!offer.pieces.is_empty() && copy.offer.enter(now.mono_ms))
            .then_some((Purpose::Offer { collection: 0, invites: false }, UsageQuestion::Offer(offer)))
    }

    fn survey(
        &mut self,
        copy: &mut UsageCopy,
        is_peer: bool,
        stock: &Stock,
        now: Now,
    ) -> Option<(Purpose, UsageQuestion)> {
        let from_day = copy.survey_from.take_if(|_| copy.survey.enter(now.mono_ms))?;
        let first_day = stock.first_day(now);
        let is_for_report = copy.answered_round < self.round;
        copy.surveyed_ms = now.mono_ms;
        let mut survey = UsageSurvey { days: vec![from_day.max(first_day)], is_for_report, ..UsageSurvey::default() };
        if is_peer {
            let versions = stock.shelf.heads(first_day).map(|(id, head)| (id, head.version)).collect();
            survey.days = spans(first_day, today(now));
            survey.digests = by_span(&survey.days, &versions).map(digest).collect();
        } else if from_day == 0 {
            survey.retention_days = stock.retention_days;
            self.database_ms = now.mono_ms + DATABASE_INTERVAL_MS.1;
        }
        Some((Purpose::Survey { round: self.round, from_day }, UsageQuestion::Survey(survey)))
    }

    fn fetch(
        &mut self,
        copy: &mut UsageCopy,
        peer: Option<&str>,
        stock: &Stock,
        now: Now,
    ) -> Option<(Purpose, UsageQuestion)> {
        if copy.fetch.free_ms > now.mono_ms || self.is_stopping {
            return None;
        }
        copy.wanted.retain(|id, version| *version > stock.shelf.version(*id));
        let mut asked = Vec::from_iter(self.fetching.values());
        asked.sort_unstable();
        asked.dedup();
        let is_free = |id: &PartId| !self.fetching.contains_key(id);
        let ids: Vec<PartId> = copy.wanted.keys().rev().copied().filter(is_free).take(PARTS_MAX).collect();
        if ids.is_empty() || asked.len() >= FETCHES_MAX || !copy.fetch.enter(now.mono_ms) {
            return None;
        }
        self.fetching.extend(ids.iter().map(|id| (*id, peer.map(str::to_owned))));
        let versions = ids.iter().map(|id| PartVersion::new(*id, stock.shelf.version(*id))).collect();
        Some((Purpose::Fetch(ids), UsageQuestion::Fetch(UsageFetch { versions })))
    }
}

fn today(now: Now) -> u32 {
    day_of(now.cluster_ms / 1_000)
}
