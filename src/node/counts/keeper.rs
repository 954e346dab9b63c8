//! The count book of this node: collects changed counts, writes them to the disk, and merges what the database and the
//! peers have. All methods may block.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_cluster::core::view::{Cluster, MemberState};
use tidegate_core::clock::unix_ms;
use tidegate_core::problems::ProblemBoard;
use tidegate_limits::books::{
    CountBook, CounterId, CountingProcess, FOLDED, HashKey, MergeRules, ProcessId, ProcessTable, SIGN_OF_LIFE_MS, Total,
};
use tidegate_limits::counter::{ChangeMarks, Consistency, CounterOptions, Counters};
use tidegate_store::counts::CountFile;

/// Time after its start from which a process has the last totals of the processes that ended before.
const INFORMED_AFTER: Duration = Duration::from_secs(600);
/// Interval at which the states of the peers are recorded. Shorter than the time for which a node that left is listed.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(60);
/// Pause after a failed write to the disk.
const DISK_RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Number of recent totals up to which they are not merged into the book, however small it is.
const RECENT_MIN: usize = 16_384;
/// Maximum number of books that wait for the database. At the bound, they are merged into one.
const UNSENT_MAX: usize = 32;

/// What the disk had at the start.
pub(in crate::node) struct LoadedCounts {
    /// The counters of the node, with the stored counts and key.
    pub counters: Arc<Counters>,
    /// Whether no earlier process has stored counts on this disk.
    pub(super) is_new_disk: bool,
    /// Whether the disk suggests that peers run.
    pub(super) suggests_peers: bool,
    key: HashKey,
    book: CountBook,
    file: CountFile,
}

/// The counts of long windows as this node has them.
pub(super) struct CountKeeper {
    counters: Arc<Counters>,
    cluster: Arc<dyn Cluster>,
    problems: Arc<ProblemBoard>,
    me: CountingProcess,
    pub key: HashKey,
    book: Arc<CountBook>,
    /// Changes that `book` lacks.
    recent: Vec<CountBook>,
    /// Number of books at the start of `recent` that the file has.
    written: usize,
    marks: ChangeMarks,
    file: CountFile,
    /// Books that the database lacks, the oldest first; `None` without a database.
    pub unsent: Option<VecDeque<CountBook>>,
    /// Processes of peers that store their own counts, unlike those of the release 0.1.0.
    pub storing_peers: BTreeSet<ProcessId>,
    /// Local counts in the database, until a node with a new disk has chosen those that it continues.
    inheritance: Option<CountBook>,
    /// Whether this process has admitted a request in a long window.
    pub has_counted: bool,
    started: Instant,
    observed: Instant,
    /// Unix time in ms of the last sign of life.
    signed_ms: u64,
    disk_failed: Option<Instant>,
}

impl LoadedCounts {
    /// Creates the counters, and restores the file under `prefix` into them. The key in `options` is used if the file
    /// has none.
    pub(in crate::node) fn load(prefix: &Path, node_id: &str, options: CounterOptions) -> Self {
        let (file, now_ms, started) = (CountFile::new(prefix), unix_ms(), Instant::now());
        let found = file.load();
        if let Some(defect) = found.defect {
            tracing::warn!("cannot read all of {}: {defect}: continuing with the other counts", file.path().display());
        }
        let book =
            CountBook::merge(&found.books, MergeRules { now_ms, capacity: options.capacity, is_informed: false });
        drop(found.books);
        let key = book.key.unwrap_or(HashKey { created_ms: now_ms, bytes: options.key });
        let counters = Arc::new(Counters::new(CounterOptions { key: key.bytes, ..options }));
        for totals in book.by_key() {
            CountBook::restore_local(totals, &counters, now_ms);
            CountBook::restore_shared(totals, None, &counters, now_ms);
        }
        if !book.is_empty() {
            let (counters, elapsed_ms) = (counters.stats().counters, started.elapsed().as_millis());
            tracing::info!(counters, elapsed_ms, "loaded the counts of rate limits from the disk");
        }
        let is_new_disk = book.key.is_none();
        // The release 0.1.0 leaves no counts on the disk.
        let suggests_peers = is_new_disk && prefix.join("incarnation").exists() || has_running_peer(&book, node_id);
        // Local counts are own counts from here on, so the first save stores them again.
        let book = if book.totals().iter().any(|total| total.counter.is_local) { shared_part(&book) } else { book };
        Self { counters, is_new_disk, suggests_peers, key, book, file }
    }
}

impl CountKeeper {
    pub(super) fn new(
        loaded: LoadedCounts,
        me: CountingProcess,
        cluster: Arc<dyn Cluster>,
        problems: Arc<ProblemBoard>,
        has_database: bool,
    ) -> Self {
        let LoadedCounts { counters, key, book, file, .. } = loaded;
        let book = Arc::new(book);
        cluster.use_count_book(book.clone(), &CountBook::default());
        Self {
            counters,
            cluster,
            problems,
            me,
            key,
            book,
            recent: Vec::new(),
            written: 0,
            marks: ChangeMarks::default(),
            file,
            unsent: has_database.then(VecDeque::new),
            storing_peers: BTreeSet::new(),
            inheritance: None,
            has_counted: false,
            started: Instant::now(),
            observed: Instant::now(),
            signed_ms: 0,
            disk_failed: None,
        }
    }

    /// Whether `inherit` and `save` have nothing to do, because the node has no counts.
    pub(super) fn is_idle(&self) -> bool {
        let has_counts = self.counters.stats().counters > 0 || !self.book.is_empty() || self.inheritance.is_some();
        !has_counts && !self.is_sign_due() && self.file.is_open() && self.written == self.recent.len()
    }

    /// Writes the changes since the last call to the disk, and queues them for the database.
    pub(super) fn save(&mut self) {
        let is_sign_due = self.is_sign_due();
        self.collect(is_sign_due);
        self.observe_peers(is_sign_due);
        // Rewriting with each sign of life removes expired windows.
        self.write(is_sign_due);
        if self.recent.iter().map(CountBook::len).sum::<usize>() > RECENT_MIN.max(self.book.len() / 2) {
            self.merge_recent();
        }
    }

    /// Saves after the last request, and records the end of this process.
    pub(super) fn save_last(&mut self) {
        (self.me.ended_ms, self.disk_failed) = (unix_ms(), None);
        self.collect(true);
        self.write(false);
    }

    /// Returns the answer to a peer: all shared counts, or only those of this node's processes.
    pub(super) fn answer(&mut self, is_whole: bool) -> Vec<u8> {
        self.collect(false);
        self.write(false);
        self.merge_recent();
        let of_this_node = self.book.processes.iter().filter(|(_, process)| process.node_id == self.me.node_id);
        let own: BTreeSet<ProcessId> = of_this_node.map(|(id, _)| id).collect();
        let mut answer =
            self.book.select(|total| !total.counter.is_local && (is_whole || own.contains(&total.process)));
        answer.key = Some(self.key);
        answer.processes.insert(self.me.clone());
        answer.encode()
    }

    /// Merges the books of peers or of the database, and lets the counters decide with the result. Returns the totals
    /// that have changed.
    pub(super) fn learn(&mut self, mut books: Vec<CountBook>) -> CountBook {
        for book in books.iter_mut().filter(|book| book.totals().iter().any(|total| total.counter.is_local)) {
            *book = shared_part(book);
        }
        if let Some(key) = books.iter().filter_map(|book| book.key).min().filter(|key| *key < self.key) {
            self.adopt(key);
        }
        // The lengths spare the comparison when a node starts without counts.
        let has_news = |book: &CountBook| {
            self.book.len() < book.len()
                || book.totals().iter().any(|total| total.process == FOLDED)
                || !book.shared_beyond(&self.book).is_empty()
        };
        if !books.iter().any(has_news) {
            if !self.book.is_empty() {
                self.recent.extend(books.into_iter().map(|book| CountBook::new(None, book.processes, Vec::new())));
            }
            self.write(false);
            return CountBook::default();
        }
        self.collect(false);
        self.write(false);
        let (rules, recent) = (self.rules(), std::mem::take(&mut self.recent));
        let mut merged = CountBook::merge(books.iter().chain([&*self.book]).chain(&recent), rules);
        merged.key = Some(self.key);
        drop((books, recent));
        let (changed, me) = (merged.shared_beyond(&self.book), self.me.id());
        let mut merged_of = merged.reader();
        for totals in changed.by_key().map(move |totals| merged_of(totals[0].counter.key)) {
            CountBook::restore_shared(totals, Some(me), &self.counters, rules.now_ms);
        }
        self.book = Arc::new(merged);
        self.cluster.use_count_book(self.book.clone(), &changed);
        // The book has the changes already; they pass through `recent` only to reach the file.
        (self.recent, self.written) = (vec![changed.clone()], 0);
        self.write(false);
        (self.recent, self.written) = (Vec::new(), 0);
        changed
    }

    /// Merges the contents of the database, and queues what it lacks. A node with a new disk also keeps its local counts
    /// for `inherit`.
    pub(super) fn learn_database(&mut self, stored: CountBook, is_new_disk: bool) {
        self.inheritance = is_new_disk.then(|| stored.select(|total| total.counter.is_local));
        self.queue_for_database(self.book.shared_beyond(&stored));
        self.learn(vec![stored]);
    }

    /// Continues the local counts of this node's earlier processes. If there are none, the node replaces another one, and
    /// continues the greatest counts of the nodes that are no members.
    pub(super) fn inherit(&mut self) {
        let Some(book) = self.inheritance.take().filter(|book| !book.is_empty()) else { return };
        let (me, view, now_ms) = (self.me.id(), self.cluster.view(), unix_ms());
        let processes_of = |is_selected: &dyn Fn(&str) -> bool| -> BTreeSet<ProcessId> {
            book.processes.iter().filter(|(_, process)| is_selected(&process.node_id)).map(|(id, _)| id).collect()
        };
        let is_member =
            |node_id: &str| view.nodes.iter().any(|node| node.node_id == node_id && node.state == MemberState::Alive);
        let (own, members) = (processes_of(&|node_id| node_id == self.me.node_id), processes_of(&is_member));
        let mut inherited = book.select(|total| total.process != me && own.contains(&total.process));
        if inherited.is_empty() {
            inherited = book.select(|total| total.process != me && !members.contains(&total.process));
        }
        inherited.by_key().for_each(|totals| CountBook::restore_local(totals, &self.counters, now_ms));
    }

    /// Queues a book for the database, if it has totals.
    pub(super) fn queue_for_database(&mut self, book: CountBook) {
        if !book.is_empty() {
            self.queue(book);
        }
    }

    pub(super) fn rules(&self) -> MergeRules {
        let capacity = usize::try_from(self.counters.stats().capacity).unwrap_or(usize::MAX);
        MergeRules { now_ms: unix_ms(), capacity, is_informed: self.started.elapsed() >= INFORMED_AFTER }
    }

    fn is_sign_due(&self) -> bool {
        unix_ms().abs_diff(self.signed_ms) >= SIGN_OF_LIFE_MS
    }

    fn queue(&mut self, book: CountBook) {
        if self.unsent.as_ref().is_some_and(|unsent| unsent.len() >= UNSENT_MAX) {
            // These books are only a part of the counts, so they are no basis for folding.
            let rules = MergeRules { is_informed: false, ..self.rules() };
            self.unsent = self.unsent.take().map(|unsent| VecDeque::from([CountBook::merge(&unsent, rules)]));
        }
        if let Some(unsent) = &mut self.unsent {
            unsent.push_back(book);
        }
    }

    fn adopt(&mut self, key: HashKey) {
        if key.bytes != self.key.bytes && self.counters.stats().admitted > 0 {
            tracing::warn!("adopted the older counter key of the cluster: the counts of this node alone start again");
        }
        self.key = key;
        self.counters.set_hash_key(key.bytes);
        self.recent.push(CountBook::new(Some(key), ProcessTable::default(), Vec::new()));
    }

    /// Adds the changed counts of this process and of its peers to `recent`. `is_sign_due`: whether this process is
    /// recorded even without a change.
    fn collect(&mut self, is_sign_due: bool) {
        let (now_ms, process, mut totals) = (unix_ms(), self.me.id(), Vec::new());
        self.counters.lasting_changes(&mut self.marks, now_ms, |reading| {
            let previous = reading.previous.filter(|_| reading.window.period.is_sliding());
            let counts = previous.into_iter().chain([(reading.window, reading.own)]).filter(|(_, count)| *count > 0);
            totals.extend(counts.map(|(window, count)| {
                let counter =
                    CounterId { key: reading.key, window, is_local: reading.consistency == Consistency::Local };
                Total { counter, process, count, limit: reading.limit }
            }));
        });
        self.me.seen_ms = now_ms;
        self.has_counted |= !totals.is_empty();
        if is_sign_due {
            self.signed_ms = now_ms;
        }
        if is_sign_due || !totals.is_empty() {
            let mut own = CountBook::new(Some(self.key), ProcessTable::default(), totals);
            own.processes.insert(self.me.clone());
            if self.unsent.is_some() {
                self.queue(own.clone());
            }
            self.recent.push(own);
        }
        let received = self.cluster.take_received_counts();
        if received.is_empty() {
            return;
        }
        if self.unsent.is_some() {
            let is_unstored =
                |total: &Total| !self.storing_peers.contains(&total.process) && !self.book.includes(total);
            self.queue_for_database(received.select(is_unstored));
        }
        self.recent.push(received);
    }

    /// Records the peers that have left, and with each sign of life those that run.
    fn observe_peers(&mut self, is_sign_due: bool) {
        let has_counts = || !self.book.is_empty() || self.recent.iter().any(|book| !book.is_empty());
        if !(is_sign_due || self.observed.elapsed() >= OBSERVE_INTERVAL) || !has_counts() {
            return;
        }
        let (mut processes, now_ms) = (ProcessTable::default(), unix_ms());
        for peer in self.cluster.view().nodes.iter().skip(1) {
            let process = CountingProcess::new(&peer.node_id, peer.incarnation, 0);
            match peer.state {
                MemberState::Left => processes.insert(CountingProcess { ended_ms: now_ms, ..process }),
                MemberState::Alive if is_sign_due => processes.insert(CountingProcess { seen_ms: now_ms, ..process }),
                MemberState::Alive | MemberState::Suspect | MemberState::Dead => continue,
            };
        }
        self.observed = Instant::now();
        if !processes.is_empty() {
            self.recent.push(CountBook::new(None, processes, Vec::new()));
        }
    }

    /// Appends the books that the file lacks, or rewrites it. After a failure, the file is rewritten after a pause.
    fn write(&mut self, rewrites: bool) {
        let is_due = rewrites || self.written < self.recent.len() || !self.file.is_open();
        if !is_due || self.disk_failed.is_some_and(|failed| failed.elapsed() < DISK_RETRY_PAUSE) {
            return;
        }
        let written = if rewrites || !self.file.is_open() || self.file.is_full() {
            self.merge_recent();
            self.file.rewrite(&self.book)
        } else {
            self.file.append(&self.recent[self.written..])
        };
        (self.written, self.disk_failed) = (self.recent.len(), written.is_err().then(Instant::now));
        let sentence = |error| {
            format!(
                "cannot write the counts of rate limits to the file 'counts' under prefix: {error}: repair the disk, or a restart loses them"
            )
        };
        self.problems.update("counts_disk", written.err().map(sentence));
    }

    /// Merges `recent` into the book. The file must have them, or be rewritten next.
    fn merge_recent(&mut self) {
        if self.recent.is_empty() {
            return;
        }
        let recent = std::mem::take(&mut self.recent);
        let mut merged = CountBook::merge([&*self.book].into_iter().chain(&recent), self.rules());
        merged.key = Some(self.key);
        (self.book, self.written) = (Arc::new(merged), 0);
        self.cluster.use_count_book(self.book.clone(), &CountBook::default());
    }
}

/// Whether a book has counts of a process of another node that may still run.
pub(super) fn has_running_peer(book: &CountBook, node_id: &str) -> bool {
    let now_ms = unix_ms();
    book.processes.iter().any(|(_, process)| process.node_id != node_id && process.may_run(now_ms))
}

fn shared_part(book: &CountBook) -> CountBook {
    book.select(|total| !total.counter.is_local)
}
