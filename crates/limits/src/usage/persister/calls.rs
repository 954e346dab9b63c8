//! Decides which calls the usage persister makes to its peers and to the database, and when.
//!
//! There are three calls. An *offer* pushes new usage, a *survey* asks which versions of the parts the other side has,
//! and a *fetch* downloads the newer ones. A node surveys each peer when it connects, and from then on in periodic
//! *rounds* (`crate::pacing`). *Eager* rounds come sooner and survey more peers.
//!
//! The database cannot fetch. So the node nearest to it writes the parts of all processes there. The other near nodes
//! are on *standby*, and write only what their surveys find missing.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::call::CallError;

use crate::checkpoint::persister::{PeerPresence, PersisterPeer};
use crate::database_poll::DatabasePoll;
use crate::pacing::Rounds;
use crate::process::Now;
use crate::usage::copies::{PARTS_MAX, UsageCopy, by_span, digest, spans};
use crate::usage::message::{
    DAMAGED_VERSION, PartVersion, UsageAnswer, UsageFetch, UsageOffer, UsagePiece, UsageQuestion, UsageSurvey, len_of,
};
use crate::usage::part::PartId;
use crate::usage::persister::database::StoredParts;
use crate::usage::persister::deputies;
use crate::usage::persister::errand::{Purpose, UsageCall, UsageErrand};
use crate::usage::persister::stock::{Stock, today};

/// Maximum number of bytes of the pieces in an offer to a peer. A `Query` frame has at most 256 KiB.
const OFFER_LEN_MAX: usize = 200 << 10;
/// Maximum number of fetches at a time.
const FETCHES_MAX: usize = 8;
/// Maximum number of parts that are evicted between two polls.
const EVICTIONS_MAX: usize = 64;
/// Number of eager (faster and wider) rounds of surveys after the members have changed.
const ROUNDS_AFTER_CHANGE: u32 = 6;
/// Interval in ms of eager rounds. It is 0 because rounds begin only in `tick`, which already spaces them.
const EAGER_INTERVAL_MS: u64 = 0;
/// Pause in ms between the offers of a stopping node to a peer that still fetches.
const HANDOVER_PAUSE_MS: u64 = 100;
/// Time in ms for which new usage waits for that of the other nodes, so that one write to the database takes it all.
const WRITE_DELAY_MS: u64 = 400;

/// Plans the offers, surveys and fetches to all peers and to the database. Times are monotonic.
#[derive(Default)]
pub(super) struct CallPlanner {
    pub members: Vec<PersisterPeer>,
    /// Whether a report has requested a refresh or a peer has sent an offer. Either activates an idle persister.
    pub is_asked: bool,
    /// The state of the exchange with each reachable peer, by node id, and with the database, under `None`.
    copies: BTreeMap<Option<String>, UsageCopy>,
    stored: StoredParts,
    /// Sequence number of the latest collection from the meter that produced increments.
    collection: u64,
    /// The latest collection that the peers which are no deputies get an offer for.
    announced: u64,
    /// Whether this node does not need each increment of its peers at once.
    pub can_wait: bool,
    /// The increments of the latest collection. Empty if they exceed `OFFER_LEN_MAX`; peers then fetch them.
    collected: Vec<UsagePiece>,
    /// Sequence number of the latest refresh: the survey of all peers and the database that precedes a report.
    refresh: u64,
    /// The parts that are being fetched, each with the peer that was asked, or `None` for the database.
    fetching: BTreeMap<PartId, Option<String>>,
    rounds: Rounds,
    /// Whether this node writes the usage of all nodes to the database, and the time of its next write.
    is_writer: bool,
    write_ms: Option<u64>,
    is_stopping: bool,
}

impl CallPlanner {
    pub(super) fn new(has_database: bool) -> Self {
        let mut planner = Self::default();
        if has_database {
            planner.copies.entry(None).or_default().request_survey(0);
        }
        planner
    }

    pub(super) fn database(&self) -> Option<&UsageCopy> {
        self.copies.get(&None)
    }

    pub(super) fn copy_of(&self, peer: &PersisterPeer) -> Option<&UsageCopy> {
        self.copies.get(&Some(peer.node_id.clone()))
    }

    pub(super) fn connected(&self) -> impl Iterator<Item = &UsageCopy> {
        self.copies.values()
    }

    /// Whether a responsive peer or the database may have parts from before today that this node has not fetched yet.
    pub(super) fn is_catching_up(&self, stock: &Stock, now: Now) -> bool {
        self.connected().any(|copy| !copy.survey.has_failed() && !copy.is_fetched_before(&stock.segments, today(now)))
    }

    pub(super) fn set_peers(&mut self, peers: Vec<PersisterPeer>) {
        let connected = || peers.iter().filter(|peer| peer.presence.is_reached());
        self.copies.retain(|id, copy| {
            let Some(id) = id else { return true };
            connected().any(|peer| peer.node_id == *id && peer.incarnation == copy.incarnation)
        });
        self.fetching.retain(|_, asked| self.copies.contains_key(asked));

        for peer in connected() {
            let incarnation = peer.incarnation;
            let copy = UsageCopy { incarnation, survey_from: Some(0), is_invited: true, ..UsageCopy::default() };
            self.copies.entry(Some(peer.node_id.clone())).or_insert(copy);
        }
        self.members = peers;
        self.rounds.hurry(ROUNDS_AFTER_CHANGE);
    }

    pub(super) fn on_collected(&mut self, pieces: Vec<UsagePiece>, is_announced: bool) {
        if !pieces.is_empty() {
            self.collection += 1;
            self.collected = if len_of(&pieces) <= OFFER_LEN_MAX { pieces } else { Vec::new() };
        }
        if is_announced {
            self.announced = self.collection;
        }
    }

    pub(super) fn on_polled(&mut self, poll: DatabasePoll, now: Now) {
        self.stored.on_polled(poll, now);
    }

    pub(super) fn set_standby(&mut self, is_standby: bool) {
        self.stored.is_standby = is_standby;
    }

    /// Evicts the oldest parts that exceed the disk budget, if a recent survey has confirmed that the database has
    /// them.
    pub(super) fn evict(&self, stock: &mut Stock, now: Now) {
        if self.is_stopping || !self.stored.is_confirmed(now) {
            return;
        }
        let mut surplus = stock.surplus(now);
        surplus.retain(|id| self.stored.version(*id).rank() == stock.segments.rank(*id));
        for id in surplus.into_iter().take(EVICTIONS_MAX) {
            // The error can be ignored: `UsagePersister::disk_problem` reports a failing disk.
            let _ = stock.segments.evict(id);
        }
    }

    /// Stores the pieces that a peer offers. Returns whether this node still has to survey the peer or fetch from it.
    pub(super) fn on_offer(&mut self, peer: &str, offer: &UsageOffer, stock: &mut Stock, now: Now) -> bool {
        self.is_asked = true;
        for piece in &offer.pieces {
            // A piece that is not stored is fetched later.
            let _ = stock.segments.take(piece, false);
        }
        self.on_received(&offer.pieces, now);

        // The offer can arrive before `set_peers` lists its sender. That call then plans to ask for the sender's
        // versions.
        let Some(copy) = self.copies.get_mut(&Some(peer.to_owned())) else { return true };
        copy.growing = offer.versions.iter().map(PartVersion::id).max();
        copy.announced_ms = now.mono_ms;
        copy.learn(&offer.versions, &stock.segments, stock.first_day(now));
        if offer.invites {
            copy.request_survey(0);
        }

        let can_fetch = !self.is_stopping && stock.segments.failure.is_none();
        can_fetch && (copy.is_surveying(now.mono_ms) || copy.has_more(&stock.segments, &(0..=u32::MAX)))
    }

    /// Plans a survey of all peers and the database from `from_day` on, and returns the sequence number of this
    /// refresh.
    pub(super) fn refresh(&mut self, from_day: u32) -> u64 {
        for copy in self.copies.values_mut() {
            copy.request_survey(from_day);
        }
        self.is_asked = true;
        self.refresh += 1;
        self.refresh
    }

    /// Plans the regular surveys, and the next write to the database.
    pub(super) fn tick(&mut self, is_near: bool, stock: &Stock, now: Now) {
        if self.members.iter().any(|peer| peer.presence == PeerPresence::Indirect) {
            self.rounds.hurry(1);
        }
        if self.rounds.due_ms(EAGER_INTERVAL_MS) <= now.mono_ms {
            let peers = self.copies.iter_mut().filter(|(id, _)| id.is_some());
            let candidates = peers.map(|(_, copy)| (copy.surveyed_ms, copy)).collect();
            for copy in self.rounds.begin(candidates, now.mono_ms) {
                copy.request_survey(0);
            }
        }

        let can_wait = !is_near || self.database().is_none();
        if std::mem::replace(&mut self.can_wait, can_wait) && !can_wait {
            // The peers learn from the answers to their surveys that this node now needs each increment.
            for (_, copy) in self.copies.iter_mut().filter(|(id, _)| id.is_some()) {
                copy.is_invited = true;
            }
        }

        let has_deputy = self.copies.iter().any(|(id, copy)| id.is_some() && copy.takes_offers());
        let Some(database) = self.copies.get_mut(&None) else { return };
        self.is_writer = is_near && !self.stored.is_standby;
        if !has_deputy || self.is_stopping {
            self.stored.is_write_due = true;
        } else if self.is_writer {
            self.write_ms.get_or_insert(now.mono_ms + WRITE_DELAY_MS);
        }
        if is_near
            && stock.has_parts()
            && let Some(from_day) = self.stored.due_survey(database.surveyed_ms, now)
        {
            database.request_survey(from_day);
        }

        let needs_confirmation = || !stock.segments.lost.is_empty() || !stock.surplus(now).is_empty();
        if !self.stored.is_confirmed(now) && !database.is_surveying(now.mono_ms) && needs_confirmation() {
            database.request_survey(0);
        }
    }

    /// Plans the last offers to the peers and the last write to the database, so that they have all parts before this
    /// process exits.
    pub(super) fn stop(&mut self) {
        self.is_stopping = true;
        self.stored.is_write_due = true;
        for copy in self.copies.values_mut() {
            copy.is_invited = true;
            copy.offer.clear_failures();
            copy.survey.clear_failures();
        }

        if let Some(database) = self.copies.get_mut(&None) {
            database.request_survey(0);
            database.offer.reset();
            database.survey.reset();
        }
    }

    pub(super) fn is_handed_over(&self) -> bool {
        let is_served = |(id, copy): (&Option<String>, &UsageCopy)| match id {
            Some(_) => copy.offer.has_failed() || !self.is_offer_due(copy),
            None => copy.offer.has_failed() || copy.survey.has_failed() || !copy.is_invited,
        };
        !self.is_stopping || self.copies.iter().all(is_served)
    }

    /// Returns the next time at which a write is due, or a backoff or the timeout of a call ends.
    pub(super) fn wake_ms(&self, now_ms: u64) -> u64 {
        let lanes = self.connected().flat_map(|copy| [&copy.offer, &copy.survey, &copy.fetch]);
        lanes
            .map(|lane| lane.free_ms())
            .filter(|free_ms| *free_ms > now_ms)
            .chain(self.write_ms)
            .min()
            .unwrap_or(u64::MAX)
    }

    /// Returns the calls that are due.
    pub(super) fn begin(&mut self, stock: &mut Stock, now: Now) -> Vec<UsageCall> {
        self.stored.is_write_due |= self.write_ms.take_if(|write_ms| *write_ms <= now.mono_ms).is_some();
        let mut copies = std::mem::take(&mut self.copies);
        deputies::choose(&mut copies, &stock.own.next.node_id);
        let awaited = deputies::awaited_parts(&copies, now.mono_ms);
        let mut calls = Vec::new();
        for (peer, copy) in copies.iter_mut().filter(|(_, copy)| !copy.is_older) {
            let offer = if peer.is_some() { self.offer(copy, stock, now) } else { self.write(copy, stock, now) };
            let survey = self.survey(copy, peer.is_some(), stock, now);
            let fetch = self.fetch(copy, peer.as_deref(), &awaited, stock, now);

            for (purpose, question) in [offer, survey, fetch].into_iter().flatten() {
                let sender = stock.own.next.node_id.clone();
                let errand = UsageErrand { peer: peer.clone(), sender, incarnation: copy.incarnation, purpose };
                calls.push(UsageCall { errand, question });
            }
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
        let are_stubs = matches!(purpose, Purpose::Fetch { are_stubs: true, .. });
        let mut is_stored = true;
        for piece in answer.iter().flat_map(|answer| &answer.pieces) {
            let taken =
                if are_stubs { stock.segments.take_stub(&piece.bytes) } else { stock.segments.take(piece, false) };
            is_stored &= taken.is_ok();
        }
        if matches!(purpose, Purpose::Fetch { .. }) {
            self.on_received(answer.as_ref().map_or(&[], |answer| &answer.pieces), now);
            self.fetching.retain(|_, asked| *asked != peer);
        }

        let announced = deputies::announced_parts(&self.copies, now.mono_ms);
        let Some(copy) = self.copies.get_mut(&peer).filter(|copy| copy.incarnation == incarnation) else { return };
        copy.is_older = matches!(answer, Err(CallError::Unknown));
        let lane = match purpose {
            Purpose::Offer { .. } | Purpose::Write => &mut copy.offer,
            Purpose::Survey { .. } => &mut copy.survey,
            Purpose::Fetch { .. } => &mut copy.fetch,
        };
        let Some(mut answer) = answer.ok().filter(|_| is_stored) else {
            lane.fail(now.mono_ms);
            copy.failed_refresh = self.refresh;
            // A database that has failed may come back with other contents.
            if peer.is_none() || matches!(purpose, Purpose::Survey { .. }) {
                copy.request_survey(0);
            }
            if peer.is_none() {
                self.stored.confirmed_ms = None;
            }
            return;
        };
        lane.reset();

        if let (None, Purpose::Survey { from_day, .. }) = (&peer, &purpose) {
            if *from_day == 0 {
                self.stored.confirmed_ms = Some(copy.surveyed_ms);
            }
            self.stored.on_surveyed(*from_day, &answer.versions);
            self.stored.is_write_due |= self.is_stopping || self.stored.is_standby;
            if stock.segments.check_stubs(stock.first_day(now), |id| self.stored.version(id)) {
                self.rounds.hurry(ROUNDS_AFTER_CHANGE);
            }
        }

        let is_regular_survey = matches!(purpose, Purpose::Survey { refresh, .. } if refresh <= copy.answered_refresh);
        if is_regular_survey && self.can_wait {
            answer.versions.retain(|theirs| theirs.version == DAMAGED_VERSION || !announced.contains(&theirs.id()));
        }
        if matches!(purpose, Purpose::Offer { .. } | Purpose::Survey { .. }) {
            copy.can_wait = answer.can_wait();
        }

        copy.learn(&answer.versions, &stock.segments, stock.first_wanted_day(copy, now));
        match purpose {
            Purpose::Write => self.stored.on_written(&answer.versions),
            Purpose::Offer { collection, invites } => {
                copy.offered = collection;
                copy.is_behind = answer.is_behind;
                copy.is_invited &= !invites || collection != self.collection && self.is_stopping;
                if answer.is_behind {
                    copy.offer.reset_at(now.mono_ms + HANDOVER_PAUSE_MS);
                }
            }
            Purpose::Survey { refresh, .. } => copy.on_surveyed(refresh, &answer),
            Purpose::Fetch { mut ids, .. } => {
                ids.truncate(answer.served.max(1) as usize);
                copy.on_fetched(&ids, &stock.segments, now.mono_ms);
                if answer.pieces.iter().any(|piece| piece.is_whole) {
                    self.rounds.hurry(1);
                }
            }
        }
    }

    fn on_received(&mut self, pieces: &[UsagePiece], now: Now) {
        if self.is_writer && !pieces.is_empty() {
            self.write_ms.get_or_insert(now.mono_ms + WRITE_DELAY_MS);
        }
    }

    fn is_offer_due(&self, copy: &UsageCopy) -> bool {
        let due = if copy.is_deputy { self.collection } else { self.announced };
        !copy.is_older && (copy.offered < due || copy.is_invited || copy.is_behind && self.is_stopping)
    }

    fn offer(&self, copy: &mut UsageCopy, stock: &Stock, now: Now) -> Option<(Purpose, UsageQuestion)> {
        if !(stock.has_parts() && self.is_offer_due(copy) && copy.offer.is_free(now.mono_ms)) {
            return None;
        }
        copy.offer.begin(now.mono_ms);

        let invites = copy.is_invited;
        // The pieces are of no use to a peer that lacks earlier ones.
        let is_next = if copy.is_deputy { copy.offered < self.collection } else { copy.offered + 1 == self.collection };
        let pieces = if is_next { self.collected.clone() } else { Vec::new() };
        let offer = UsageOffer { pieces, versions: stock.own.latest_versions(), invites };
        Some((Purpose::Offer { collection: self.collection, invites }, UsageQuestion::Offer(offer)))
    }

    fn write(&mut self, database: &mut UsageCopy, stock: &mut Stock, now: Now) -> Option<(Purpose, UsageQuestion)> {
        if !database.offer.is_free(now.mono_ms) || self.is_stopping && database.is_surveying(now.mono_ms) {
            return None;
        }
        let pieces = self.stored.take_lacking(stock, now)?;
        if pieces.is_empty() {
            database.is_invited = false;
            return None;
        }

        database.offer.begin(now.mono_ms);
        Some((Purpose::Write, UsageQuestion::Offer(UsageOffer { pieces, ..UsageOffer::default() })))
    }

    fn survey(
        &mut self,
        copy: &mut UsageCopy,
        is_peer: bool,
        stock: &Stock,
        now: Now,
    ) -> Option<(Purpose, UsageQuestion)> {
        let from_day = copy.survey_from.take_if(|_| copy.survey.is_free(now.mono_ms))?;
        copy.survey.begin(now.mono_ms);
        copy.surveyed_ms = now.mono_ms;

        let first_day = stock.first_wanted_day(copy, now);
        let is_for_report = copy.answered_refresh < self.refresh;
        let mut survey = UsageSurvey { days: vec![from_day.max(first_day)], is_for_report, ..UsageSurvey::default() };
        if is_peer {
            let versions = stock.segments.ranks(first_day).collect();
            survey.days = spans(first_day, today(now));
            survey.digests = by_span(&survey.days, &versions).map(digest).collect();
        } else if from_day == 0 && copy.is_surveyed {
            // Let the database delete expired days only after this node has fetched its parts: they may mention quota
            // periods that require earlier days to be kept.
            if copy.is_fetched_before(&stock.segments, today(now)) {
                survey.retention_days = stock.retention_days;
            }
            self.stored.begin_full_survey(now);
        }
        Some((Purpose::Survey { refresh: self.refresh, from_day }, UsageQuestion::Survey(survey)))
    }

    fn fetch(
        &mut self,
        copy: &mut UsageCopy,
        peer: Option<&str>,
        awaited: &BTreeSet<PartId>,
        stock: &Stock,
        now: Now,
    ) -> Option<(Purpose, UsageQuestion)> {
        if !copy.fetch.is_free(now.mono_ms) || self.is_stopping {
            return None;
        }
        copy.wanted.retain(|id, rank| stock.segments.wants(*id, *rank));

        if copy.wanted.is_empty() || BTreeSet::from_iter(self.fetching.values()).len() >= FETCHES_MAX {
            return None;
        }

        // A part of an evicted day would be evicted at once, so only its stub is fetched, from the database.
        let evicted_day = stock.segments.last_evicted_day();
        let needs_stub = |id: &PartId| {
            evicted_day.is_some_and(|day| id.day <= day) && self.stored.version(*id).rank() >= copy.wanted[id]
        };
        let is_taken =
            |id: &PartId| self.fetching.contains_key(id) || awaited.contains(id) && copy.growing != Some(*id);
        let is_due = |id: &PartId| !is_taken(id) && (peer.is_none() || !needs_stub(id));
        let mut due = copy.wanted.keys().rev().copied().filter(is_due).peekable();
        let are_stubs = needs_stub(due.peek()?);
        let ids: Vec<PartId> = due.filter(|id| needs_stub(id) == are_stubs).take(PARTS_MAX).collect();

        copy.fetch.begin(now.mono_ms);
        self.fetching.extend(ids.iter().map(|id| (*id, peer.map(str::to_owned))));
        let known = |id: &PartId| {
            if are_stubs {
                return PartVersion::for_stub(*id);
            }
            if stock.segments.is_stub(*id) {
                return PartVersion::new(*id, 0).with_details(true);
            }
            let own = stock.segments.rank(*id);
            let lacks_details = own.version > 0 && !own.has_details && copy.wanted[id].has_details;
            PartVersion::new(*id, own.version).with_details(lacks_details)
        };
        let versions = ids.iter().map(known).collect();
        Some((Purpose::Fetch { ids, are_stubs }, UsageQuestion::Fetch(UsageFetch { versions })))
    }
}
