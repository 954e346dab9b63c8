//! The marks of logouts, and the cutoffs that replace them.
//!
//! A mark never expires, because a route with longer timeouts may exist or be added. It is removed only for a cutoff, which
//! ends all sessions of a group of users that began up to the mark's login. Marks and cutoffs are records with a stamp in
//! place of the expiry. So the later of two cutoffs wins, and nodes that have no stamps still store and forward both.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::call::messages::SessionHead;
use uuid::Uuid;

/// Number of groups into which users are divided. A prime, so that all bits of their ids count.
const GROUPS: u128 = 4_093;
/// The group that has all users.
const EVERYBODY: u16 = u16::MAX;
/// The bit that distinguishes a stamp from an expiry.
const STAMP_BIT: u64 = 1 << 62;
/// The first half of the id of a cutoff.
const CUTOFF_PREFIX: u64 = u64::from_be_bytes(*b"cutoffs\0");

/// What all copies of a session's cookie have in common.
#[derive(Clone, Copy, Debug)]
pub struct SessionLogin {
    pub mark_id: Uuid,
    pub user: Uuid,
    /// Unix time in seconds.
    pub login_s: u64,
}

/// The longest times in seconds for which a route accepts a session; `u64::MAX`: unlimited.
#[derive(Clone, Copy, Debug, Default)]
pub struct SessionLifetime {
    pub after_login_s: u64,
    /// For a cookie that is no longer renewed.
    pub unrenewed_s: u64,
}

/// The time of a login, and the group of its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LoginStamp {
    pub(super) login_s: u64,
    group: u16,
}

/// The orders in which marks are replaced by cutoffs.
#[derive(Default)]
pub(super) struct MarkIndex {
    by_age: BTreeSet<(LoginStamp, Uuid)>,
    groups: BTreeMap<u16, BTreeSet<(u64, Uuid)>>,
    /// The groups by their numbers of marks.
    by_size: BTreeSet<(usize, u16)>,
}

impl SessionLogin {
    pub(super) fn stamp(&self) -> LoginStamp {
        LoginStamp { login_s: self.login_s, group: (self.user.as_u128() % GROUPS) as u16 }
    }

    /// Returns the ids of the records that can end the session.
    pub(super) fn record_ids(&self) -> [Uuid; 3] {
        let [of_group, of_everybody] = self.stamp().cutoff_ids();
        [self.mark_id, of_group, of_everybody]
    }
}

impl LoginStamp {
    pub(super) fn of_everybody(login_s: u64) -> Self {
        Self { login_s, group: EVERYBODY }
    }

    /// Returns the stamp of a mark or a cutoff; `None` for a record that expires.
    pub(super) fn of(head: &SessionHead) -> Option<Self> {
        let bits = head.expires_s.checked_sub(STAMP_BIT).filter(|_| head.version == SessionHead::ENDED)?;
        Some(Self { login_s: bits >> u16::BITS, group: bits as u16 })
    }

    pub(super) fn mark(self, id: Uuid) -> SessionHead {
        let bits = (self.login_s << u16::BITS) | u64::from(self.group);
        SessionHead { id, version: SessionHead::ENDED, expires_s: STAMP_BIT.saturating_add(bits) }
    }

    pub(super) fn cutoff(self) -> SessionHead {
        self.mark(cutoff_id(self.group))
    }

    /// Returns the ids of the cutoffs that apply to this login.
    pub(super) fn cutoff_ids(self) -> [Uuid; 2] {
        [self.group, EVERYBODY].map(cutoff_id)
    }
}

impl MarkIndex {
    pub(super) fn len(&self) -> usize {
        self.by_age.len()
    }

    pub(super) fn insert(&mut self, stamp: LoginStamp, id: Uuid) {
        self.by_age.insert((stamp, id));
        self.change_group(stamp.group, |marks| marks.insert((stamp.login_s, id)));
    }

    pub(super) fn remove(&mut self, stamp: LoginStamp, id: Uuid) {
        self.by_age.remove(&(stamp, id));
        self.change_group(stamp.group, |marks| marks.remove(&(stamp.login_s, id)));
    }

    pub(super) fn oldest(&self) -> Option<LoginStamp> {
        self.by_age.first().map(|(stamp, _)| *stamp)
    }

    /// Returns the oldest mark of the group with most marks, so that a flood ends the sessions of the user who causes it.
    pub(super) fn oldest_of_largest_group(&self) -> Option<LoginStamp> {
        let &(_, group) = self.by_size.last()?;
        let &(login_s, _) = self.groups.get(&group)?.first()?;
        Some(LoginStamp { login_s, group })
    }

    /// Returns one of the marks that a cutoff replaces.
    pub(super) fn replaced_by(&self, cutoff: LoginStamp) -> Option<Uuid> {
        let &(login_s, id) = self.groups.get(&cutoff.group)?.first()?;
        (login_s <= cutoff.login_s).then_some(id)
    }

    fn change_group(&mut self, group: u16, change: impl FnOnce(&mut BTreeSet<(u64, Uuid)>) -> bool) {
        let marks = self.groups.entry(group).or_default();
        self.by_size.remove(&(marks.len(), group));
        change(marks);

        if marks.is_empty() {
            self.groups.remove(&group);
        } else {
            self.by_size.insert((marks.len(), group));
        }
    }
}

/// Whether a record is a cutoff, and not that of one session.
pub(super) fn is_cutoff(id: Uuid) -> bool {
    id.as_u64_pair().0 == CUTOFF_PREFIX
}

fn cutoff_id(group: u16) -> Uuid {
    Uuid::from_u64_pair(CUTOFF_PREFIX, group.into())
}
