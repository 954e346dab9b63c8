//! Fingerprints of revisions: random UUIDs that the database assigns (table `marks`). If a revision number has another
//! fingerprint than before, the database has another history, for example of an older backup.

use std::collections::VecDeque;
use std::sync::Mutex;

use tidegate_core::lock::Lock;
use tidegate_proto::Revision;
use uuid::Uuid;

/// Maximum number of fingerprints in memory. Only those of the latest revisions are compared.
const FINGERPRINTS_MAX: usize = 64;

/// The fingerprints that this process has read, oldest first.
#[derive(Debug, Default)]
pub struct RevisionFingerprints(Mutex<VecDeque<(Revision, Uuid)>>);

impl RevisionFingerprints {
    pub fn insert(&self, revision: Revision, fingerprint: Uuid) {
        let mut fingerprints = self.0.locked();
        fingerprints.retain(|(known, _)| *known != revision);
        fingerprints.push_back((revision, fingerprint));
        if fingerprints.len() > FINGERPRINTS_MAX {
            fingerprints.pop_front();
        }
    }

    pub fn find(&self, revision: Revision) -> Option<Uuid> {
        let fingerprints = self.0.locked();
        fingerprints.iter().find(|(known, _)| *known == revision).map(|(_, fingerprint)| *fingerprint)
    }
}
