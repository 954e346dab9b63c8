//! Records the plan and the credits of each customer among the usage, so that statements outlast the configuration.
//!
//! The *terms* of a customer under one limit are the plan, the included units and the credits in one period. A *note*
//! is a line without usage that records terms. A *review* compares the configuration and the credits with the latest
//! notes of the running periods, and writes a note for each difference.
//!
//! A note is dated with the time at which its node received that configuration, and the latest note wins. So a node
//! with an old configuration cannot override newer notes, and any node may review. No process writes a note for a
//! period that it has closed.
//!
//! A review visits only the *outdated* customers, whose configuration or notes have changed since the last review. The
//! result is the same as if it visited all customers. All customers become outdated when a period begins or ends.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::Arc;

use foldhash::quality::FixedState;
use tidegate_base::sorted_index::SortedIndex;
use uuid::Uuid;

use crate::counter::strict::StrictCounters;
use crate::counter::{AnyPeriod, Consistency, Counters};
use crate::usage::erasures::ErasedCustomers;
pub use tidegate_counters::usage::context::PlanCustomer;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use tidegate_counters::usage::entry::{DAY_S, TOTAL_MAX, UsageKey, UsageNames};
use tidegate_counters::usage::line::UsageLine;

/// Maximum number of customers whose notes are tracked in one period, at 28 bytes each. Further customers get no notes;
/// their statements use the terms recorded with their requests.
const CUSTOMERS_MAX: usize = 2_000_000;
/// Maximum number of outdated customers that are kept by id. With more, all count as outdated.
const OUTDATED_MAX: usize = 8_192;
/// A digest that matches no terms, so that the next review writes a note.
const UNKNOWN: TermsDigest = [0; 5];
/// Marks of a latest note: the running review has found its terms in the configuration; a review has left the next note
/// to another node.
const LISTED: u8 = 1;
const MISSED: u8 = 2;

/// The plans of one configuration.
pub trait PlanSource: Send + Sync {
    /// Returns an id of the configuration. Two sources that exist at the same time have equal ids only if their
    /// configurations are the same.
    fn identity(&self) -> usize;

    /// Calls `visit` for each limit of a day or longer that a consumer has at `unix_s`. If a consumer has several
    /// limits with the same name and period, the first one is used.
    fn list(&self, counters: &Counters, unix_s: u64, visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms));

    /// As `list`, for some consumers.
    fn list_some(
        &self,
        customers: &BTreeSet<Uuid>,
        counters: &Counters,
        unix_s: u64,
        visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms),
    ) {
        self.list(counters, unix_s, &mut |customer, terms| {
            if customers.contains(&customer.id) {
                visit(customer, terms);
            }
        });
    }

    /// Returns this configuration's position in the history of changes, to be passed to `changed_since` of a later
    /// source; `None` if changes are not tracked.
    fn position(&self) -> Option<u64> {
        None
    }

    /// Returns the consumers whose limits may have changed since the source with this `position`; `None` if any may
    /// have.
    fn changed_since(&self, _position: u64) -> Option<Vec<Uuid>> {
        None
    }

    /// Returns the subject of a customer's counter for the limits with this name.
    fn subject(&self, counters: &Counters, customer: Uuid, limit_name: &str) -> u64;
}

/// The latest note of each customer in each period that this process has not closed.
#[derive(Default)]
pub(super) struct NotedTerms {
    periods: BTreeMap<LimitPeriod, PeriodNotes>,
    closed_s: u64,
    /// The customers whose terms may differ from their latest notes. `None` stands for all.
    outdated: Option<BTreeSet<Uuid>>,
    /// The range of Unix seconds in which the last review stays valid: from its time until a period begins or ends.
    reviewed_s: Range<u64>,
}

#[derive(Default)]
struct PeriodNotes {
    latest: NotesById,
    credits: NotedCredits,
}

/// Notes by customer id. The first 4 bytes of the id are the tag in the index, and the other 12 are stored with the
/// note.
type NotesById = SortedIndex<([u8; 12], LatestNote)>;

/// The credits in the latest notes. Not in `LatestNote`, because few customers have any.
#[derive(Default)]
struct NotedCredits(BTreeMap<Uuid, u64>);

/// A hash of a customer's names and terms. Five bytes long, so that a `LatestNote` takes 12 bytes.
type TermsDigest = [u8; 5];

#[derive(Clone, Default)]
struct LatestNote {
    /// The lower six bytes of the Unix time in ms, which last until the year 10889.
    as_of_ms: [u8; 6],
    digest: TermsDigest,
    /// The bits `LISTED` and `MISSED`.
    marks: u8,
}

/// Which of the missing notes a review writes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NoteWriting {
    All,
    /// Those that the last review of this kind has missed too.
    Overdue,
    Nothing,
}

/// The result of comparing a customer's terms with the latest note.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Recorded,
    /// The terms need a note that this review does not write.
    Missing,
    /// The note is newer than this node's configuration, or the review leaves its period out.
    Postponed,
}

/// The state that one review records. Times are cluster time.
pub(super) struct TermsReview<'a> {
    pub source: &'a dyn PlanSource,
    pub counters: &'a Counters,
    pub erased: &'a ErasedCustomers,
    /// The periods that contain this Unix time in seconds are reviewed.
    pub at_s: u64,
    /// Periods that end after this Unix time in seconds are left out.
    pub until_s: u64,
    pub writing: NoteWriting,
    /// Unix time in ms at which the node received these plans and credits. New notes are dated with it.
    pub as_of_ms: u64,
    pub now_ms: u64,
}

impl NotedTerms {
    pub(super) fn closed_s(&self) -> u64 {
        self.closed_s
    }

    pub(super) fn close(&mut self, closed_s: u64) {
        self.closed_s = closed_s;
        self.periods.retain(|period, _| period.end_s > closed_s);
    }

    pub(super) fn periods(&self) -> impl Iterator<Item = &LimitPeriod> {
        self.periods.keys()
    }

    pub(super) fn len(&self) -> usize {
        self.periods.values().map(|notes| notes.latest.len()).sum()
    }

    /// Marks these customers for the next review.
    pub(super) fn outdate(&mut self, customers: impl IntoIterator<Item = Uuid>) {
        let Some(outdated) = &mut self.outdated else { return };
        outdated.extend(customers);
        if outdated.len() > OUTDATED_MAX {
            self.outdate_all();
        }
    }

    pub(super) fn outdate_all(&mut self) {
        self.outdated = None;
    }

    pub(super) fn add(&mut self, note: &UsageLine) {
        let UsageNames { username, custom_id, .. } = &note.names;
        let id = note.key.consumer;
        let customer = PlanCustomer { id, username: username.as_deref(), custom_id: custom_id.as_deref() };
        for terms in note.limits() {
            let Some((latest, credits)) = self.latest(id, &terms.period) else { continue };
            let digest = digest(customer, terms);
            let digest_before = latest.digest;
            if note.as_of_ms > latest.as_of_ms() {
                *latest = LatestNote { digest, ..LatestNote::default() };
                latest.set_as_of_ms(note.as_of_ms);
                credits.set(id, terms.credited);
            } else if note.as_of_ms == latest.as_of_ms() && digest != latest.digest {
                latest.digest = UNKNOWN;
            }
            if latest.digest != digest_before {
                self.outdate([id]);
            }
        }
    }

    /// Starts to track the customer of a request if the configuration does not list that customer, so that reviews
    /// record the customer's credits. Returns whether a note still has to be written.
    pub(super) fn add_unlisted(&mut self, line: &UsageLine) -> bool {
        let mut needs_note = false;
        for terms in line.limits().iter().filter(|terms| terms.is_unlisted) {
            needs_note |= self.latest(line.key.consumer, &terms.period).is_some_and(|(it, _)| it.digest == UNKNOWN);
        }
        self.outdate(needs_note.then_some(line.key.consumer));
        needs_note
    }

    /// Compares the outdated customers' current terms with their latest notes, and calls `write` with a new note for
    /// each difference, as far as `review.writing` allows. Returns whether a note is still missing.
    pub(super) fn review(&mut self, review: &TermsReview<'_>, mut write: impl FnMut(UsageLine)) -> bool {
        let outdated = self.outdated.take().filter(|_| self.reviewed_s.contains(&review.at_s));
        let mut still_outdated = BTreeSet::new();
        let mut is_missing = false;
        let mut compare = |latest: &mut LatestNote, credits: &mut NotedCredits, customer: PlanCustomer<'_>, terms| {
            let comparison = review.compare(latest, credits, customer, terms, &mut write);
            is_missing |= comparison == Comparison::Missing;
            if comparison != Comparison::Recorded && still_outdated.len() <= OUTDATED_MAX {
                still_outdated.insert(customer.id);
            }
        };

        let mut visit_listed = |customer: PlanCustomer<'_>, terms: LimitTerms| {
            let Some((latest, credits)) = self.latest(customer.id, &terms.period) else { return };
            let was_listed = latest.set_mark(LISTED, true);
            if !was_listed {
                compare(latest, credits, customer, terms);
            }
        };
        match &outdated {
            Some(customers) => review.source.list_some(customers, review.counters, review.at_s, &mut visit_listed),
            None => review.source.list(review.counters, review.at_s, &mut visit_listed),
        }

        for (period, PeriodNotes { latest: customers, credits }) in &mut self.periods {
            visit_notes(customers, outdated.as_ref(), |id, latest| {
                let is_listed = latest.set_mark(LISTED, false);
                if !is_listed && period.contains(review.at_s) {
                    let customer = PlanCustomer { id, ..PlanCustomer::default() };
                    compare(latest, credits, customer, LimitTerms::new(period.clone(), None, 0).unlisted());
                }
            });
        }

        self.outdated = Some(BTreeSet::new());
        self.outdate(still_outdated);
        self.reviewed_s = review.at_s..self.next_boundary_s(review.at_s);
        is_missing
    }

    /// Returns the first Unix time in seconds after `at_s` at which a period may begin or end.
    fn next_boundary_s(&self, at_s: u64) -> u64 {
        // `periods` no longer has the closed periods, so their boundaries are unknown. Assume one in the next second.
        if at_s < self.closed_s {
            return at_s + 1;
        }
        let boundaries = self.periods().flat_map(|period| [period.start_s, period.end_s]);
        boundaries.filter(|boundary_s| *boundary_s > at_s).min().unwrap_or(u64::MAX)
    }

    /// Returns the customer's latest note in a period, and the period's credits. Inserts an empty note for a new
    /// customer. `None` if the period has closed, or has no room for another customer.
    fn latest(&mut self, customer: Uuid, period: &LimitPeriod) -> Option<(&mut LatestNote, &mut NotedCredits)> {
        if period.end_s > self.closed_s && !self.periods.contains_key(period) {
            self.periods.insert(period.clone(), PeriodNotes::default());
        }
        let PeriodNotes { latest, credits } = self.periods.get_mut(period)?;
        if latest.len() < CUSTOMERS_MAX && find_note(latest, customer).is_none() {
            let (tag, rest) = split_id(customer);
            latest.insert(tag, (rest, LatestNote::default()), |(other, _)| *other < rest);
        }
        Some((find_note(latest, customer)?, credits))
    }
}

impl LatestNote {
    fn as_of_ms(&self) -> u64 {
        self.as_of_ms.iter().fold(0, |time, byte| time << 8 | u64::from(*byte))
    }

    fn set_as_of_ms(&mut self, time_ms: u64) {
        let [_, _, lower @ ..] = time_ms.min(u64::MAX >> 16).to_be_bytes();
        self.as_of_ms = lower;
    }

    /// Sets or clears a mark, and returns whether it was set.
    fn set_mark(&mut self, mark: u8, is_set: bool) -> bool {
        let was_set = self.marks & mark != 0;
        self.marks = if is_set { self.marks | mark } else { self.marks & !mark };
        was_set
    }
}

impl NotedCredits {
    fn of(&self, customer: Uuid) -> u64 {
        self.0.get(&customer).copied().unwrap_or(0)
    }

    fn set(&mut self, customer: Uuid, credited: u64) {
        if credited > 0 {
            self.0.insert(customer, credited);
        } else {
            self.0.remove(&customer);
        }
    }
}

impl TermsReview<'_> {
    /// Writes a note if `terms` differ from the customer's latest note, and `writing` allows it.
    fn compare(
        &self,
        latest: &mut LatestNote,
        credits: &mut NotedCredits,
        mut customer: PlanCustomer<'_>,
        mut terms: LimitTerms,
        write: &mut impl FnMut(UsageLine),
    ) -> Comparison {
        if terms.period.end_s > self.until_s {
            return Comparison::Postponed;
        }
        let Some(window) = terms.period.window_at(self.at_s) else { return Comparison::Recorded };
        let id = customer.id;
        let key_of = |name: &str| Counters::key(self.source.subject(self.counters, id, name), window.period);
        if self.counters.credits().exist() {
            let key = key_of(&terms.period.name);
            terms.credited = self.counters.credits().in_window(key, window).on_node(None).min(TOTAL_MAX);
        }
        // After a suspension, the reviewed window may have expired and its credits may be deleted. Keep the recorded
        // credits then.
        if window.expires_s() <= self.now_ms / 1_000 {
            terms.credited = terms.credited.max(credits.of(customer.id));
        }
        if self.erased.contains(customer.id) {
            customer = PlanCustomer { id: customer.id, ..PlanCustomer::default() };
        }

        // A newer note wins, unless it is dated in the future. That comes from a wrong clock, and would block all
        // changes until that time.
        let is_overruled = (self.as_of_ms..=self.now_ms).contains(&latest.as_of_ms()) && latest.digest != UNKNOWN;
        let digest = digest(customer, &terms);
        let was_missed = latest.set_mark(MISSED, false);
        if digest == latest.digest {
            return Comparison::Recorded;
        }
        if is_overruled {
            return Comparison::Postponed;
        }

        // Skip the first note of an unused daily limit without credits. One note for each idle customer on each day would
        // outgrow the usage, and the lines of later requests record their terms. Earlier requests may have had others.
        let is_first = latest.digest == UNKNOWN && latest.as_of_ms() == 0;
        let is_plain_day = window.period.length_s() == DAY_S && terms.credited == 0 && !terms.is_unlisted;
        if is_first && is_plain_day && !self.is_used(key_of(&terms.period.name), window.period) {
            latest.digest = digest;
            return Comparison::Recorded;
        }

        let is_overdue = self.writing == NoteWriting::Overdue && was_missed;
        if self.writing != NoteWriting::All && !is_overdue {
            latest.set_mark(MISSED, self.writing == NoteWriting::Overdue);
            return Comparison::Missing;
        }

        latest.digest = digest;
        credits.set(customer.id, terms.credited);
        latest.set_as_of_ms(self.as_of_ms.max(latest.as_of_ms() + 1));
        let key = UsageKey { consumer: customer.id, ..UsageKey::default() };
        let [username, custom_id] = [customer.username, customer.custom_id].map(|name| name.map(str::to_owned));
        let context = Arc::new(UsageContext::new(None, None, vec![terms]));
        write(UsageLine::new(key, Some(context), UsageNames { username, custom_id, service: None }, latest.as_of_ms()));
        Comparison::Recorded
    }

    /// Whether this node knows of a request in the reviewed window of a counter, be it strict or not.
    fn is_used(&self, key: u64, period: AnyPeriod) -> bool {
        let subjects = [key, StrictCounters::twin_of(key)].map(|key| Counters::subject_of(key, period));
        let counts = |subject| self.counters.window_counts(subject, Consistency::Cluster, period, self.at_s * 1_000);
        subjects.into_iter().any(|subject| counts(subject).current > 0)
    }
}

fn find_note(notes: &mut NotesById, customer: Uuid) -> Option<&mut LatestNote> {
    let (tag, rest) = split_id(customer);
    let (found, note) = notes.find_mut(tag, |(other, _)| *other < rest)?;
    (*found == rest).then_some(note)
}

/// Visits the notes of some customers; with `None`, all notes.
fn visit_notes(
    notes: &mut NotesById,
    customers: Option<&BTreeSet<Uuid>>,
    mut visit: impl FnMut(Uuid, &mut LatestNote),
) {
    let Some(customers) = customers else {
        for (tag, (rest, note)) in notes.entries_mut() {
            visit(joined_id(tag, rest), note);
        }
        return;
    };
    for &customer in customers {
        if let Some(note) = find_note(notes, customer) {
            visit(customer, note);
        }
    }
}

fn split_id(id: Uuid) -> (u32, [u8; 12]) {
    let [first, second, third, fourth, rest @ ..] = id.into_bytes();
    (u32::from_be_bytes([first, second, third, fourth]), rest)
}

fn joined_id(tag: u32, rest: &[u8; 12]) -> Uuid {
    Uuid::from_u128(rest.iter().fold(u128::from(tag), |id, byte| id << 8 | u128::from(*byte)))
}

fn digest(customer: PlanCustomer<'_>, terms: &LimitTerms) -> TermsDigest {
    let terms = (&terms.plan, terms.included, terms.credited, terms.is_unlisted);
    let [digest @ .., _, _, _] = (FixedState::default().hash_one((customer, terms)) | 1).to_le_bytes();
    digest
}
