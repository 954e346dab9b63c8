//! The replica's part in logouts: it ends sessions, checks them, and reads the logouts that its node has missed.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tidegate_base::lock::Lock;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{LogoutAnswer, LogoutQuery, SessionHead, SessionQuery};
use tokio::time::{Instant, sleep, timeout};

use crate::plugin::tools::sessions::catch_up::{JOINING, PeerContact};
use crate::plugin::tools::sessions::marks::{LoginStamp, SessionLifetime, SessionLogin};
use crate::plugin::tools::sessions::peers::{PeerProcess, SessionPeers, ask_patiently, call_patiently};
use crate::plugin::tools::sessions::replica::{PeerUnreachable, SessionReplica};

/// Number of records that are searched for one answer. Their heads take 150 KB.
const PAGE_LEN: usize = 4_096;
/// Maximum number of answers that are read from a peer in a row; more than a full table has.
const PAGES_MAX: usize = 128;
/// Pause between two looks for peers.
const PAUSE: Duration = Duration::from_millis(25);
/// Time after which a request no longer asks the peers that connect meanwhile.
const ASKING_MAX: Duration = Duration::from_secs(15);
/// Longest time for which a logout waits for the disk.
const SAVE_WAIT: Duration = Duration::from_secs(2);
/// Seconds by which the clock of another node may be ahead.
const SKEW_S: u64 = 60;
/// Shortest time in seconds after a login for which its mark is not replaced, unless the memory is full.
const MARK_AGE_MIN_S: u64 = 86_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionStanding {
    Open,
    Ended,
    /// A peer may have a logout that this node lacks: call `ask_for_logout`.
    InDoubt,
}

impl SessionReplica {
    /// As `activate`, for a route that accepts sessions for this long.
    pub fn activate_for(&self, lifetime: SessionLifetime) {
        let longest = &mut self.state.locked().longest;
        longest.after_login_s = longest.after_login_s.max(lifetime.after_login_s);
        longest.unrenewed_s = longest.unrenewed_s.max(lifetime.unrenewed_s);
        self.activate();
    }

    /// Returns the longest lifetimes of all routes that this process has had.
    pub fn longest_lifetime(&self) -> SessionLifetime {
        self.state.locked().longest
    }

    /// Sets the number of marks above which cutoffs replace some.
    pub fn set_marks_max(&self, marks_max: usize) {
        self.state.locked().table.marks_max = Some(marks_max);
    }

    /// Sets the time after the start for which sessions wait for the first peer. It is a few seconds at least.
    pub fn expect_peers(&self, wait_max: Duration) {
        self.state.locked().catch_up.alone_max = wait_max.max(JOINING);
    }

    /// Returns whether a logout has ended a session. Asks no peer.
    pub fn standing(&self, login: &SessionLogin, now_s: u64) -> SessionStanding {
        let state = self.state.locked();
        if state.table.has_ended(login, now_s) {
            SessionStanding::Ended
        } else if self.peers.is_some() && state.catch_up.is_in_doubt(login.mark_id, Instant::now(), now_s) {
            SessionStanding::InDoubt
        } else {
            SessionStanding::Open
        }
    }

    /// Fetches the logout of a session in doubt, if a peer has one. Afterwards the session is open unless its `standing`
    /// is `Ended`. Fails if peers are connected and none answers.
    pub async fn ask_for_logout(&self, login: &SessionLogin, now_s: u64) -> Result<(), PeerUnreachable> {
        let Some(peers) = self.peers.as_deref() else { return Ok(()) };
        let asked_at = Instant::now();
        loop {
            self.update_connected(peers, now_s);
            let unasked = self.state.locked().catch_up.unasked(login.mark_id);
            join_all(unasked.iter().map(|contact| self.ask_peer(peers, contact, login, now_s))).await;

            if let Some(outcome) = self.outcome_of_asking(login, &unasked, asked_at, now_s) {
                return outcome;
            }
            sleep(PAUSE).await;
        }
    }

    /// Ends all copies of a session on this node. The future waits for the disk and for the peers.
    pub fn log_out(self: &Arc<Self>, login: &SessionLogin, now_s: u64) -> impl Future<Output = ()> + Send + use<> {
        // Only here, because a node that serves requests has built all its routes.
        let age_max_s = self.longest_lifetime().after_login_s.max(MARK_AGE_MIN_S).saturating_add(SKEW_S);
        self.change_table(|table| table.cut_off_before(now_s.saturating_sub(age_max_s)));

        // A cutoff in the future would refuse new logins.
        let login = SessionLogin { login_s: login.login_s.min(now_s + SKEW_S), ..*login };
        let mark = login.stamp().mark(login.mark_id);
        let change = self.change_table(|table| {
            table.merge(mark, None, false, now_s);
            table.last_logout
        });

        let replica = Arc::clone(self);
        async move {
            let offer = SessionQuery::Offer(vec![mark]);
            let (answers, ()) = join(replica.ask_all(&offer, now_s), replica.until_written(change)).await;
            if answers.iter().any(Option::is_none) {
                tracing::warn!("a node has not confirmed a logout; it gets it when it answers again");
            }
        }
    }

    /// Ends all sessions that began up to `login_s`, because logouts of them were lost.
    pub fn end_all(&self, login_s: u64) {
        self.change_table(|table| table.cut_off(LoginStamp::of_everybody(login_s)));
    }

    /// Whether a session has ended after the change of the last `report_write`.
    pub fn has_new_logout(&self) -> bool {
        let last_logout = self.state.locked().table.last_logout;
        Some(last_logout) > *self.written.borrow()
    }

    /// Reports the end of a try to write the changes up to this number. After the first call, logouts wait for that.
    pub fn report_write(&self, change: u64) {
        self.written.send_replace(Some(change));
    }

    /// Notices new connections and suspensions. Call it every second, and when the members change. Returns the
    /// peers for which `catch_up` has work.
    pub fn watch_peers(&self, now_s: u64) -> Vec<PeerProcess> {
        let Some(peers) = self.peers.as_deref() else { return Vec::new() };
        self.update_connected(peers, now_s);

        let members = peers.members();
        let catch_up = &mut self.state.locked().catch_up;
        catch_up.tick(&members, now_s);
        catch_up.unread().into_iter().map(|contact| contact.peer).collect()
    }

    /// Reads the logouts of a peer that `watch_peers` has returned.
    pub async fn catch_up(&self, node_id: &str, now_s: u64) {
        let Some(peers) = self.peers.as_deref() else { return };
        self.update_connected(peers, now_s);

        let unread = self.state.locked().catch_up.unread();
        if let Some(contact) = unread.iter().find(|contact| contact.peer.0 == node_id) {
            self.read_peer(peers, contact, now_s).await;
        }
        self.update_connected(peers, now_s);
    }

    /// Answers the call of a peer.
    pub fn answer_logouts(&self, query: LogoutQuery, now_s: u64) -> LogoutAnswer {
        let state = self.state.locked();
        let mut change = state.table.last_change();
        let records: Vec<_> = match query {
            LogoutQuery::Of(ids) => ids.iter().take(PAGE_LEN).filter_map(|id| state.table.find(*id, now_s)).collect(),
            LogoutQuery::After(known) => {
                let page: Vec<_> = state.table.changed_after(known.min(change)).take(PAGE_LEN).collect();
                change = page.get(PAGE_LEN - 1).map_or(change, |(_, change)| *change);
                page.into_iter().map(|(record, _)| record).collect()
            }
        };

        LogoutAnswer {
            marks: records.iter().filter(|record| record.has_ended()).map(|record| record.head).collect(),
            change,
            is_last: change == state.table.last_change(),
            has_joined: state.catch_up.has_joined,
        }
    }

    /// Returns `None` if the node has to wait for further peers.
    fn outcome_of_asking(
        &self,
        login: &SessionLogin,
        asked: &[PeerContact],
        asked_at: Instant,
        now_s: u64,
    ) -> Option<Result<(), PeerUnreachable>> {
        let state = self.state.locked();
        let catch_up = &state.catch_up;
        let has_answer = catch_up.has_answer(login.mark_id);
        // A session that began after the start has not ended while the node was away.
        let is_new = now_s.saturating_sub(login.login_s) <= asked_at.duration_since(catch_up.since).as_secs();
        let has_new_peer = catch_up.unasked(login.mark_id).iter().any(|contact| !asked.contains(contact));
        let awaits_peers = catch_up.awaits_peers(Instant::now()) && !(is_new && has_answer);

        if state.table.has_ended(login, now_s) {
            Some(Ok(()))
        } else if has_new_peer && asked_at.elapsed() > ASKING_MAX {
            Some(Err(PeerUnreachable))
        } else if has_new_peer || awaits_peers {
            None
        } else {
            Some(if has_answer || catch_up.is_alone() { Ok(()) } else { Err(PeerUnreachable) })
        }
    }

    async fn ask_peer(&self, peers: &dyn SessionPeers, contact: &PeerContact, login: &SessionLogin, now_s: u64) {
        let (node_id, _) = &contact.peer;
        let query = LogoutQuery::Of(login.record_ids().to_vec());
        let answer = match call_patiently(|| peers.ask_logouts(node_id, &query)).await {
            Err(CallError::Unknown) => ask_older_release(peers, node_id, login).await,
            answer => answer.ok(),
        };

        if let Some(answer) = answer {
            self.receive_logouts(contact, &answer, now_s);
            self.state.locked().catch_up.record_answer(contact, login.mark_id);
        }
    }

    async fn read_peer(&self, peers: &dyn SessionPeers, contact: &PeerContact, now_s: u64) {
        let (node_id, _) = &contact.peer;
        for _ in 0..PAGES_MAX {
            let query = LogoutQuery::After(self.state.locked().catch_up.read_change(contact));
            let answer = match peers.ask_logouts(node_id, &query).await {
                Ok(answer) => answer,
                Err(CallError::Unknown) => {
                    return self.state.locked().catch_up.record_older_release(contact, Instant::now());
                }
                Err(CallError::Busy | CallError::TooLong | CallError::Lost) => return,
            };

            self.receive_logouts(contact, &answer, now_s);
            self.state.locked().catch_up.record_page(contact, answer.change, answer.is_last);
            if answer.is_last {
                return;
            }
        }
    }

    fn receive_logouts(&self, contact: &PeerContact, answer: &LogoutAnswer, now_s: u64) {
        for mark in &answer.marks {
            self.receive(*mark, None, now_s);
        }
        if answer.has_joined {
            self.state.locked().catch_up.record_member(contact);
        }
    }

    fn update_connected(&self, peers: &dyn SessionPeers, now_s: u64) {
        let connected = peers.connected();
        self.state.locked().catch_up.set_connected(connected, Instant::now(), now_s);
    }

    async fn until_written(&self, change: u64) {
        let is_done = |written: &Option<u64>| written.is_none_or(|written| written >= change);
        let mut written = self.written.subscribe();
        if !is_done(&written.borrow()) {
            let _ = timeout(SAVE_WAIT, written.wait_for(is_done)).await;
        }
    }
}

/// Asks a peer without the call `logouts` for each record that can end a session.
async fn ask_older_release(peers: &dyn SessionPeers, node_id: &str, login: &SessionLogin) -> Option<LogoutAnswer> {
    let queries =
        login.record_ids().map(|id| SessionQuery::Find { id, version: Some(SessionHead::ENDED - 1), claim: None });
    let mut marks = Vec::new();
    for answer in join_all(queries.iter().map(|query| ask_patiently(peers, node_id, query))).await {
        marks.extend(answer?.record.map(|record| record.head));
    }
    Some(LogoutAnswer { marks, change: 0, is_last: true, has_joined: true })
}
