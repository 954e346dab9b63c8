//! Connects the count persister (`tidegate_limits::checkpoint::persister`) with its driver, its file and its calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join;
use tidegate_base::memory::MemoryShare;
use tidegate_base::problem_codes::{COUNTERS_FULL, COUNTS_DATABASE};
use tidegate_base::problems::ProblemBoard;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::member_record::MemberFate;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::checkpoint::Checkpoint;
use tidegate_limits::checkpoint::persister::{
    BookQuestion, CountPersister, DatabaseReach, PersisterHost, PersisterInput, PersisterTask, StartWait,
};
use tidegate_limits::database_poll::DatabasePoll;
use tidegate_limits::escrow::Now;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{BookQuery, BookReceipt};
use tidegate_proto::call::topics::{COUNT_BOOK, COUNT_PARTS, SHORT_COUNTS, STORE_COUNTS};
use tidegate_store::StoreError;
use tidegate_store::counts::CountFile;

use crate::node::counts::database;
use crate::node::counts::driver::{NextCalls, Persister, PersisterDriver, Surroundings};
use crate::settings::general::COUNTER_BYTES;

pub(super) type CountDriver = PersisterDriver<CountPersister>;

#[derive(Default)]
pub(super) struct CountRequests {
    /// The argument for `CountPersister::await_counts`, when the proxy is ready to open.
    pub start: Option<Option<StartWait>>,
    /// Whether an insertion has found that the rows should be merged.
    is_merge_due: bool,
}

/// The file and the counter sync of the persister. The file reports its own failures.
pub(super) struct NodeHost {
    pub file: CountFile,
    pub cluster: Arc<dyn Cluster>,
}

pub(super) fn add_handlers(driver: &Arc<CountDriver>, handlers: &mut Handlers) {
    handlers.on(STORE_COUNTS, driver, store_for_peer);
    handlers.on(COUNT_PARTS, driver, |driver, digests| answer(driver, BookQuestion::Beyond(digests)));
    handlers.on(SHORT_COUNTS, driver, |driver, ()| answer_short(driver));
    handlers.on(COUNT_BOOK, driver, |driver, query| {
        answer(driver, if query.whole { BookQuestion::Whole } else { BookQuestion::Own })
    });
}

impl Persister for CountPersister {
    type Call = PersisterTask;
    type Outcome = PersisterInput;
    type Requests = CountRequests;

    const NAME: &'static str = "counts";
    const TOTALS: &'static str = "the counts of rate limits";
    const DATABASE_PROBLEM: &'static str = COUNTS_DATABASE;

    fn update(&mut self, surroundings: Surroundings, requests: CountRequests, now: Now) {
        self.on(PersisterInput::Peers(surroundings.peers), now);
        self.on(PersisterInput::Policies(surroundings.limits.periods), now);
        if requests.is_merge_due {
            self.on(PersisterInput::MergeDue, now);
        }
        if let Some(wait) = requests.start {
            self.await_counts(wait, now);
        }
    }

    fn apply_poll(&mut self, poll: DatabasePoll, _: Now) {
        self.on_database_poll(poll);
    }

    fn advance(&mut self, outcomes: Vec<PersisterInput>, reach: DatabaseReach, now: Now) -> NextCalls<PersisterTask> {
        for outcome in outcomes {
            self.on(outcome, now);
        }
        let calls = self.poll(reach, now);
        NextCalls { calls, wake_ms: self.wake_ms(now) }
    }

    fn may_block(&self, now: Now) -> bool {
        !self.is_idle(now)
    }

    async fn perform(driver: Arc<CountDriver>, task: PersisterTask) -> PersisterInput {
        try_perform(&driver, task).await.unwrap_or_else(|error| {
            driver.on_database_error(&error);
            PersisterInput::Failed
        })
    }

    fn waits_for_database(&self) -> bool {
        self.status().is_blocked
    }

    fn report(&self, problems: &ProblemBoard) {
        problems.update(COUNTERS_FULL, self.room_problem().map(|cause| format!("{cause}: {}", way_out(self.room()))));
    }

    fn begin_handover(&mut self, now: Now) {
        self.stop(now);
    }

    fn is_handover_done(&self) -> bool {
        self.status().is_finished
    }
}

impl PersisterHost for NodeHost {
    fn take_received(&mut self) -> Checkpoint {
        self.cluster.take_received_counts()
    }

    fn use_book(&mut self, checkpoint: Arc<Checkpoint>, changed: &Checkpoint) {
        self.cluster.use_count_book(checkpoint, changed);
    }

    fn has_peer_slots(&self) -> bool {
        self.cluster.has_peer_slots()
    }

    fn departed(&self) -> BTreeMap<String, u64> {
        // Not `Replaced`, because that node may run on the original of a copied disk.
        let records = self.cluster.member_records().into_iter();
        let departed = records.filter(|record| matches!(record.fate, MemberFate::Left | MemberFate::Removed));
        departed.map(|record| (record.node_id, record.incarnation)).collect()
    }

    fn is_file_full(&self) -> bool {
        self.file.is_full()
    }

    fn append(&mut self, checkpoints: &[Checkpoint]) -> bool {
        self.file.append(checkpoints).is_ok()
    }

    fn rewrite(&mut self, checkpoint: &Checkpoint) -> bool {
        self.file.rewrite(checkpoint).is_ok()
    }
}

/// Returns the advice for the operator when tables for `room` counters are full.
fn way_out(room: usize) -> String {
    let fitting = MemoryShare::Limits.current_bytes() / COUNTER_BYTES;
    if fitting > room + room / 4 {
        format!("increase limit_counters_max, for which the memory allows up to {fitting}")
    } else {
        "give the node more memory".to_owned()
    }
}

async fn try_perform(driver: &CountDriver, task: PersisterTask) -> Result<PersisterInput, StoreError> {
    let context = &driver.context;
    match task {
        PersisterTask::Ask { node_id, incarnation, question } => {
            let cluster = &context.cluster;
            let checkpoint = match question {
                BookQuestion::Whole => cluster.call(COUNT_BOOK, &node_id, &BookQuery { whole: true }).await,
                BookQuestion::Own => cluster.call(COUNT_BOOK, &node_id, &BookQuery { whole: false }).await,
                BookQuestion::Beyond(digests) => cluster.call(COUNT_PARTS, &node_id, &digests).await,
            };
            Ok(PersisterInput::Answer { node_id, incarnation, book: checkpoint })
        }
        PersisterTask::Probe => database::table(context)?.last_id().await.map(PersisterInput::Probed),
        PersisterTask::Read { rules, replaces } => {
            database::read(context, rules, replaces).await.map(PersisterInput::Read)
        }
        PersisterTask::Store(checkpoint) => {
            let is_merge_due = database::store(context, checkpoint).await?;
            on_inserted(driver, is_merge_due);
            Ok(PersisterInput::Stored)
        }
    }
}

async fn answer(driver: Arc<CountDriver>, question: BookQuestion) -> Result<Vec<u8>, CallError> {
    driver.change(move |persister, now| persister.answer(&question, now)).await.ok_or(CallError::Lost)
}

async fn answer_short(driver: Arc<CountDriver>) -> Result<Vec<u8>, CallError> {
    let cluster = driver.context.cluster.clone();
    let book = move |persister: &mut CountPersister, now| {
        persister.status().is_open.then(|| persister.short_book(cluster.short_totals().unwrap_or_default(), now))
    };
    driver.change(book).await.flatten().ok_or(CallError::Busy)
}

/// Fetches and merges all totals that a peer knows.
pub(super) async fn fetch_all(driver: &Arc<CountDriver>, peer: &str) -> Result<(), CallError> {
    let cluster = driver.context.cluster.clone();
    let (long, short) =
        join(cluster.call(COUNT_BOOK, peer, &BookQuery { whole: true }), cluster.call(SHORT_COUNTS, peer, &())).await;

    let merge = move |persister: &mut CountPersister, now| {
        if let Some(book) = decode_answer(long)? {
            persister.learn(&book, now);
        }
        if let Some(book) = decode_answer(short)? {
            cluster.inherit_totals(&book);
        }
        Ok(())
    };
    driver.change(merge).await.unwrap_or(Err(CallError::Lost))
}

/// `None` if the peer's release lacks the call.
fn decode_answer(answer: Result<Vec<u8>, CallError>) -> Result<Option<Checkpoint>, CallError> {
    match answer {
        Ok(bytes) => Checkpoint::decode(&mut &bytes[..]).map(Some).map_err(|_| CallError::Lost),
        Err(CallError::Unknown) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes a checkpoint that a peer has sent to the database.
async fn store_for_peer(driver: Arc<CountDriver>, checkpoint: Vec<u8>) -> Result<BookReceipt, CallError> {
    Checkpoint::decode(&mut &checkpoint[..]).map_err(|_| CallError::Unknown)?;

    let table = database::table(&driver.context).map_err(|_| CallError::Lost)?;
    let is_merge_due = table.append(&checkpoint).await.map_err(|_| CallError::Lost)?;
    on_inserted(&driver, is_merge_due);
    Ok(BookReceipt::Stored)
}

fn on_inserted(driver: &CountDriver, is_merge_due: bool) {
    if is_merge_due {
        driver.request(|requests| requests.is_merge_due = true);
    }
}
