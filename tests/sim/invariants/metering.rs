//! The usage of a process: its requests, its files, its copy in the database, and the calls of its persister.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::sync::{Arc, Mutex};

use tidegate_counters::usage::context::UsageContext;
use tidegate_counters::usage::entry::{DAY_S, UsageCounts, UsageKey};
use tidegate_counters::usage::line::UsageLine;
use tidegate_counters::usage::{MeteredRequest, MeteredStart};
use tidegate_limits::counter::Counters;
use tidegate_limits::escrow::Now;
use tidegate_limits::sync::SyncIdentity;
use tidegate_limits::usage::files::{PartSource, UsageFiles};
use tidegate_limits::usage::head::PartDetails;
use tidegate_limits::usage::message::{PartVersion, UsageAnswer, UsagePiece, UsageQuestion};
use tidegate_limits::usage::part::{PartHead, PartId, PartReader, PartWriter};
use tidegate_limits::usage::persister::{UsageCall, UsageErrand, UsageOptions, UsagePersister, UsageRefresh};
use tidegate_limits::usage::record::PartIncrement;
use tidegate_proto::call::CallError;
use uuid::Uuid;

use crate::invariants::cluster::{Job, LimitCluster};
use crate::invariants::customers::Customer;
use crate::invariants::moves::REGIONS;
use crate::invariants::storage::{DATABASE_MS, Volume};

/// Time in ms for which a report waits for the other copies.
const REFRESH_MS: u64 = 3_000;
/// The database of the simulation counts each increment this many times, so that parts are stored whole much sooner.
const INCREMENT_WEIGHT: u32 = 50;

pub struct Metering {
    pub persister: UsagePersister,
    /// The requests that wait for their response, each with its virtual time in ms, and the cluster time of its admission.
    pub open: Vec<(u64, u64, Customer, MeteredRequest)>,
    /// The reports that wait for the other copies, each with its time limit.
    pub reports: Vec<(u64, UsageRefresh)>,
    /// The same for statements, each also with its Unix time in seconds.
    pub statements: Vec<(u64, u64, UsageRefresh)>,
}

pub enum UsageJob {
    Call(UsageCall),
    Answer(UsageErrand, Result<UsageAnswer, CallError>),
}

/// The tables of the usage: for each part its head, its details, its lines, and the number of increments since it was whole.
#[derive(Clone, Default)]
pub struct UsageRows(BTreeMap<PartId, (PartHead, PartDetails, Vec<UsageLine>, u32)>);

struct Files(Arc<Mutex<Volume>>);

impl Metering {
    pub fn new(cluster: &LimitCluster, node: usize, me: &SyncIdentity, counters: Arc<Counters>, now: Now) -> Self {
        let options = UsageOptions {
            node_id: me.node_id.clone(),
            incarnation: me.incarnation,
            region: (node % REGIONS).to_string(),
            retention_days: 400,
            has_database: cluster.world.database.is_some(),
        };
        let persister = UsagePersister::new(options, counters, Arc::new(Files(cluster.volumes[node].clone())), now);
        Self { persister, open: Vec::new(), reports: Vec::new(), statements: Vec::new() }
    }
}

impl UsageFiles for Files {
    fn list(&self) -> io::Result<Vec<PartId>> {
        Ok(self.0.lock().unwrap().usage.keys().copied().collect())
    }

    fn open(&self, id: PartId) -> io::Result<Box<dyn PartSource>> {
        Ok(Box::new(Cursor::new(self.0.lock().unwrap().usage.get(&id).ok_or(io::ErrorKind::NotFound)?.clone())))
    }

    /// A full disk takes half of the bytes.
    fn append(&self, id: PartId, bytes: &[u8], _: bool) -> io::Result<()> {
        let Volume { usage, is_full, .. } = &mut *self.0.lock().unwrap();
        usage.get_mut(&id).ok_or(io::ErrorKind::NotFound)?.extend(&bytes[..bytes.len() >> usize::from(*is_full)]);
        if *is_full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn replace(&self, id: PartId, bytes: &[u8]) -> io::Result<()> {
        let Volume { usage, is_full, .. } = &mut *self.0.lock().unwrap();
        (!*is_full).then(|| _ = usage.insert(id, bytes.to_vec())).ok_or(io::ErrorKind::StorageFull.into())
    }

    fn remove(&self, id: PartId) -> io::Result<()> {
        self.0.lock().unwrap().usage.remove(&id);
        Ok(())
    }
}

impl UsageRows {
    /// Returns a hash of the versions of the last two days that have usage.
    pub fn digest(&self) -> u64 {
        let last_day = self.0.keys().next_back().map_or(0, |id| id.day);
        let recent = self.0.iter().filter(|(id, _)| id.day + 1 >= last_day);
        recent.fold(u64::from(last_day) << 48, |sum, (_, (head, ..))| sum + (1 << 32) + head.version)
    }

    #[cfg(test)]
    pub fn requests(&self) -> u64 {
        let hours = self.0.values().flat_map(|(_, _, lines, _)| lines).flat_map(|line| &line.hours);
        hours.map(|(_, totals)| totals.counts.requests).sum()
    }

    fn answer(&mut self, question: UsageQuestion) -> UsageAnswer {
        let ids: Vec<PartId> = match question {
            UsageQuestion::Offer(offer) => offer.pieces.iter().map(|piece| self.store(piece)).collect(),
            UsageQuestion::Survey(survey) => self.0.keys().copied().filter(|id| id.day >= survey.days[0]).collect(),
            UsageQuestion::Fetch(fetch) => {
                let pieces = fetch.versions.iter().filter_map(|theirs| self.0.get(&theirs.id())).map(
                    |(head, details, lines, _)| {
                        let mut writer = PartWriter::default();
                        writer.add_unsorted(lines.clone());
                        UsagePiece { bytes: writer.into_bytes(head.clone(), details.clone()), is_whole: true }
                    },
                );
                return UsageAnswer {
                    pieces: pieces.collect(),
                    served: fetch.versions.len() as u32,
                    ..UsageAnswer::default()
                };
            }
        };
        let version = |id: PartId| match self.0.get(&id) {
            Some((head, details, _, count)) => {
                PartVersion { is_folded: head.is_folded, increments: *count, ..PartVersion::new(id, head.version) }
                    .with_details(details.are_complete)
            }
            None => PartVersion::new(id, 0),
        };
        UsageAnswer { versions: ids.into_iter().map(version).collect(), ..UsageAnswer::default() }
    }

    fn store(&mut self, piece: &UsagePiece) -> PartId {
        let version = |id: PartId| self.0.get(&id).map_or(0, |(head, ..)| head.version);
        if piece.is_whole {
            let mut reader = PartReader::new(Cursor::new(&piece.bytes)).unwrap();
            let (id, lines) = (reader.head.id(), reader.blocks_from(Uuid::nil()).flat_map(Result::unwrap).collect());
            if reader.head.version >= version(id) {
                self.0.insert(id, (reader.head, reader.details, lines, 0));
            }
            return id;
        }
        let increment = PartIncrement::decode(&mut &piece.bytes[..]).unwrap();
        let id = increment.head.id();
        if increment.after == version(id) {
            let (head, details, lines, count) = self.0.entry(id).or_default();
            (*head, *details, *count) = (increment.head, increment.details, *count + INCREMENT_WEIGHT);
            lines.extend(increment.lines);
        }
        id
    }
}

impl Customer {
    /// Several customers are the credentials of one consumer.
    pub fn usage_key(self) -> UsageKey {
        let id = |number: u128| Uuid::from_u128(1 + number);
        UsageKey { consumer: id(self as u128 / 2), credential: id(self as u128), service: id(0) }
    }

    fn units(self) -> u64 {
        self as u64 % 3
    }
}

impl LimitCluster {
    /// Counts a request that a limit has decided. An admitted one gets its response after `response_ms`.
    pub fn meter(&mut self, node: usize, customer: Customer, is_admitted: bool, response_ms: u64) {
        if !self.invoices.is_metered {
            return;
        }
        let (now_ms, at_ms, process) =
            (self.now_ms(), self.now(node).cluster_ms, self.processes[node].as_mut().unwrap());
        let (key, limit) = (customer.usage_key(), process.plan(customer).limit);
        let variant = limit << 8 | customer as u64;
        let start = MeteredStart { key, variant, units: customer.units(), now_ms: at_ms, ..MeteredStart::default() };
        let context = || UsageContext::new(None, None, Vec::from_iter(customer.terms(limit, at_ms / 1_000)));
        let mut request = process.counters.meter().start(start, || (None, context()));
        if is_admitted {
            process.metering.open.push((now_ms + response_ms, at_ms, customer, request));
            return self.respond(node, now_ms);
        }
        request.refuse();
        self.note_usage(node, customer, at_ms, UsageCounts { refused: 1, ..UsageCounts::default() });
    }

    /// Settles the requests whose responses come until this virtual time.
    pub fn respond(&mut self, node: usize, until_ms: u64) {
        let open = &mut self.processes[node].as_mut().unwrap().metering.open;
        for (_, at_ms, customer, mut request) in Vec::from_iter(open.extract_if(.., |(due_ms, ..)| *due_ms <= until_ms))
        {
            request.admit(None);
            self.note_usage(
                node,
                customer,
                at_ms,
                UsageCounts { requests: 1, units: customer.units(), ..UsageCounts::default() },
            );
        }
    }

    /// Begins a report from the day before the start of the run until a Unix time in seconds, and asks for the statements
    /// of the first day and of now.
    pub fn begin_report(&mut self, node: usize, to_s: u64) {
        let (limit_ms, from_s) = (self.now_ms() + REFRESH_MS, self.invoices.first_s);
        let (process, now) = self.enter(node);
        let refresh = process.metering.persister.refresh(from_s..to_s, now);
        process.metering.reports.push((limit_ms, refresh));
        for at_s in [from_s + DAY_S, now.cluster_ms / 1_000] {
            process.metering.statements.push((
                limit_ms,
                at_s,
                process.metering.persister.refresh_statements(at_s, now),
            ));
        }
    }

    pub fn poll_usage(&mut self, node: usize, is_near: bool) {
        let (now_ms, is_metered) = (self.now_ms(), self.invoices.is_metered);
        self.respond(node, now_ms);
        if is_metered {
            self.poll_statements(node);
        }
        let (process, now) = self.enter(node);
        let Metering { persister, reports, .. } = &mut process.metering;
        if is_metered && process.plans.is_some() {
            persister.start_metering();
        }
        let calls = persister.poll(is_near, now);
        let ready =
            reports.extract_if(.., |(limit_ms, refresh)| *limit_ms <= now_ms || persister.is_refreshed(refresh));
        for period in Vec::from_iter(ready.map(|(_, refresh)| persister.period(&refresh, now))) {
            self.check_invoice(node, &period);
        }
        for call in calls {
            let delay_ms = self.usage_delay_ms(node, &call.errand);
            self.after_at(node, delay_ms, Job::Usage(UsageJob::Call(call)));
        }
    }

    /// Answers a call where it arrives, or passes its result to the persister.
    pub fn perform_usage(&mut self, node: usize, job: UsageJob) {
        let UsageCall { errand, question } = match job {
            UsageJob::Call(call) => call,
            UsageJob::Answer(errand, answer) => {
                let (process, now) = self.enter(node);
                return process.metering.persister.on_answer(errand, answer, now);
            }
        };
        let bytes = question.into_bytes(&errand.sender);
        let (sender, question) = UsageQuestion::from_bytes(&bytes).unwrap();
        let answer = match &errand.peer {
            None => self.is_database_up().then(|| self.counts.usage.answer(question)),
            Some(peer) => {
                let peer = self.callee(node, peer);
                peer.map(|peer| {
                    let (process, now) = self.enter(peer);
                    process.metering.persister.answer(&sender, question, now)
                })
            }
        };
        if errand.peer.is_some() {
            let answer_len = answer.as_ref().map_or(0, |answer| answer.to_bytes().len());
            self.invoices.peer_bytes += (bytes.len() + answer_len) as u64;
        }
        let is_late = answer.is_none() && errand.peer.is_some();
        let delay_ms = if is_late { 3_000 } else { self.usage_delay_ms(node, &errand) };
        self.after_at(node, delay_ms, Job::Usage(UsageJob::Answer(errand, answer.ok_or(CallError::Lost))));
    }

    fn usage_delay_ms(&self, node: usize, errand: &UsageErrand) -> u64 {
        let peer = errand.peer.as_ref().and_then(|peer| self.world.link(node, peer));
        peer.map_or(DATABASE_MS / 2, |(_, peer)| self.world.network.rtt_us(node, peer) / 2_000 + 1)
    }
}
